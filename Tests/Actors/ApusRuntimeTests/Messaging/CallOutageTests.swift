import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusRuntime
import Testing

@testable import WorkflowTrials

/// The ways in which a run's call can reach a wallet.
private enum Route: String, CaseIterable, Codable {
    case action, destroyingAction, request, keyedRequest
}

private struct Ledger: DurableActor {
    struct State: DurableState { var debits: Int = 0 }
    struct Actions: Declarations {
        let add = Action<NoInput, NoOutput> { turn in turn.state.debits += 1 }
    }
}

private struct Wallet: DurableActor {
    struct Queues: Declarations { let debits = CompletableQueue<Int, Int>() }
    struct Actions: Declarations {
        let debit = AsyncAction<Bool, NoOutput> { context, destroys in
            try await context.turn { turn in turn.call(\Bank.ledger, "l") { $0.add() } }
            try await context.turn { turn in if destroys { turn.destroy() } }
        }
    }

    let retention: RetentionPolicy

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.loop("debits") { (loop) -> Void in
            let debit = try await loop.next("next", from: \.debits)
            try await loop.turn("book") { turn in turn.call(\Bank.ledger, "l") { $0.add() } }
            try await debit.complete(debit.body)
        }
    }
}

private struct Buyer: DurableActor {
    typealias Input = Route

    func run(_ workflow: inout Workflow<Self>) async throws {
        let route: Route = try workflow.requiredInput
        switch route {
        case .action: try await workflow.call("pay", \Bank.wallet, "w") { $0.debit(false) }
        case .destroyingAction: _ = try? await workflow.call("pay", \Bank.wallet, "w") { $0.debit(true) }
        case .request, .keyedRequest:
            let key: String? = route == .keyedRequest ? "order" : nil
            _ = try await workflow.request(
                "pay", 1, to: \.debits, of: \Bank.wallet, "w", deduplicationKey: key)
        }
    }
}

private struct Bank: Registry {
    var wallet = Wallet(retention: .forever)
    let ledger = Ledger()
    let buyer = Buyer()
}

@Suite("Stored calls after a long outage")
struct CallOutageTests {
    /// Runs a payment whose node crashes after a number of records, and then stays down for three days.
    /// - Returns: Whether the node has crashed before the payment ended.
    private func pay(by route: Route, retention: RetentionPolicy, crashingAfter records: Int) throws -> Bool {
        let node = try SteppedNode(Bank(wallet: Wallet(retention: retention)))
        node.restart(crashingAfter: records)
        let firstStore = node.store
        var hasCrashed: Bool = false
        node.beforeRound = { node in
            guard !hasCrashed, node.store !== firstStore else { return }
            hasCrashed = true
            node.clock.advance(by: .days(3))
        }
        try node.submit(.getOrCreate(input: Payload("\"\(route.rawValue)\"")), to: "buyer/b")
        try node.run(for: .seconds(10))
        try node.run(for: .seconds(10))
        let place: Comment = "\(route), with a crash after \(records) records"
        let isInDoubt: Bool = try node.json("run", "error", of: "buyer/b")?.contains("interrupted") == true
        let isAction: Bool = route == .action || route == .destroyingAction
        #expect(try node.status(of: "buyer/b") == "completed" || isAction && isInDoubt, place)
        #expect(try node.json("state", "debits", of: "ledger/l") == "1", place)
        return hasCrashed
    }

    @Test(
        "A213: a call takes effect once, wherever an outage of several days interrupts it",
        arguments: [RetentionPolicy.forever, RetentionPolicy(idle: .hours(1))])
    func callTakesEffectOnce(retention: RetentionPolicy) throws {
        for route in Route.allCases {
            var records: Int = 1
            while try pay(by: route, retention: retention, crashingAfter: records) { records += 1 }
            #expect(records > 5, "\(route)")
        }
    }
}
