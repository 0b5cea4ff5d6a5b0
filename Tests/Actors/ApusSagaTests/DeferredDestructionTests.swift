import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import Testing

@testable import WorkflowTrials

@Suite("Destroying an actor whose run has deferred rollbacks")
struct DeferredDestructionTests {
    private static let outage: [String: SagaProvider.Health] = ["card": .rejecting, "refund": .rejecting]

    /// The part of the run that calls `destroy()`.
    enum Site: CaseIterable { case turn, commit, branch, rollbackTurn, rollbackCommit }

    private static func script(destroyingIn site: Site) -> Sale.Script {
        { workflow, provider in
            if site == .rollbackTurn {
                try await workflow.turn("open") { _ in
                } rollback: {
                    $0.destroy()
                }
            }
            if site == .rollbackCommit {
                try await workflow.reversible("open", input: NoInput()) { _, _ in
                } commit: { _ in
                } rollback: { _, _ in
                } rollbackCommit: {
                    $0.destroy()
                }
            }
            do {
                try await workflow.use("card", of: provider)
            } catch is StepFailure {}
            switch site {
            case .turn: try await workflow.turn("done") { $0.destroy() }
            case .commit:
                try await workflow.step("done") {
                    provider.change { $0.price += 1 }
                } commit: {
                    $0.destroy()
                }
            case .branch:
                try await workflow.withDeadline("end", in: .days(1)) { branch in
                    try await branch.turn("done") { $0.destroy() }
                }
            case .rollbackTurn, .rollbackCommit: throw Unretryable("the order has failed")
            }
        }
    }

    private func exists(_ path: String, on node: SteppedNode) throws -> Bool {
        let result = try node.submit(.describe, to: path)
        try node.run()
        guard case .failure(let error)? = result() else { return true }
        #expect(error.is(.actorNotFound))
        return false
    }

    @Test(
        "W287: a destroying turn waits until the deferred rollback has succeeded or is resolved",
        arguments: Site.allCases, [false, true])
    func destructionWaits(site: Site, resolves: Bool) throws {
        for restarts in [false, true] {
            let shop = try SagaShop(Self.outage, Self.script(destroyingIn: site))
            try shop.node.run(for: .minutes(3))
            if restarts { shop.node.restart() }
            try #require(try exists(SagaShop.sale, on: shop.node))
            let owed: Payload = try #require(try shop.owed().first { $0["operation"]?.string == "card" })
            if resolves {
                try shop.send(.resolveRollback(owed["id"]?.integer))
            } else {
                shop.provider.set([:])
            }
            try shop.node.run(for: .minutes(3))
            #expect(try !exists(SagaShop.sale, on: shop.node))
            #expect(shop.provider.state.reversalCount == (resolves ? 0 : 1))
            #expect(shop.provider.state.price == (site == .commit ? 101 : 100))
        }
    }

    @Test("W287: a crash after any record leaves the actor destroyed and its charge refunded")
    func destructionSurvivesCrashes() throws {
        for site in Site.allCases {
            for records in 0..<12 {
                let shop = try SagaShop(Self.outage, Self.script(destroyingIn: site))
                try shop.node.run(for: .minutes(1))
                shop.provider.set([:])
                shop.node.restart(crashingAfter: records)
                try shop.node.run(for: .minutes(5))
                #expect(try !exists(SagaShop.sale, on: shop.node), "\(site) after \(records)")
                #expect(shop.provider.state.reversed.count == 1, "\(site) after \(records)")
            }
        }
    }

    @Test("W287: a destroying turn waits for a deferred rollback that a failed handler has taken over")
    func destructionWaitsForHandler() throws {
        let shop = try SagaShop(["card": .rejecting, "refund": .busy]) { workflow, provider in
            let consumer = Branch<Sale, NoOutput>("consumer") { branch -> Void in
                try await branch.consume("orders", from: \.orders) { scope, _ in try await scope.pay(provider)
                }
            }
            let end = Branch<Sale, NoOutput>("end") { branch -> Void in
                try await branch.sleep("open", for: .minutes(1))
                try await branch.turn("done") { $0.destroy() }
            }
            _ = try await workflow.join("shop", consumer, end)
        }
        try shop.order("lamp")
        try shop.node.run(for: .minutes(5))
        shop.provider.set([:])
        try shop.node.run(for: .minutes(20))
        #expect(try !exists(SagaShop.sale, on: shop.node) && shop.provider.state.reversalCount == 1)
    }

    @Test("An action destroys the actor at once")
    func actionDestroys() throws {
        let shop = try SagaShop(Self.outage, Self.script(destroyingIn: .turn))
        try shop.node.run(for: .seconds(5))
        try shop.node.perform(.action("withdraw", input: .null), on: SagaShop.sale)
        #expect(try !exists(SagaShop.sale, on: shop.node))
    }

    private struct Order: DurableActor {
        struct State: DurableState { var notes: [String] = [] }

        let provider: SagaProvider

        func run(_ workflow: inout Workflow<Self>) async throws {
            let request = SagaProvider.Request(order: "lamp")
            _ = try await workflow.reversible("card", input: request) {
                try await provider.perform("card", $0, key: $1.idempotencyKey)
            } rollback: {
                try await provider.reverse($0, key: $1.idempotencyKey)
            }
        }

        func onFailure(_ turn: inout Turn<Self>, _ failure: RunFailure) {
            guard failure.subject == .run else { return }
            turn.state.notes.append("failed")
            turn.destroy()
        }

        func onDestroy(_ turn: inout Turn<Self>) { turn.state.notes.append("destroyed") }
    }

    private struct Orders: Registry {
        var order = Order(provider: SagaProvider())
    }

    @Test("W287: a hook commits its other changes, leaves the actor, and warns", arguments: [false, true])
    func hookLeavesActor(isDeferred: Bool) throws {
        let provider = SagaProvider()
        provider.set(isDeferred ? Self.outage : ["card": .rejecting])
        let node = try SteppedNode(Orders(order: Order(provider: provider)))
        try node.perform(.create(input: nil), on: "order/a")
        try node.run(for: .seconds(5))
        provider.set([:])
        try node.run(for: .minutes(3))
        #expect(provider.state.reversalCount == 1)
        #expect(node.logLines(with: "did not destroy").count == (isDeferred ? 1 : 0))
        try #require(try exists("order/a", on: node) == isDeferred)
        if isDeferred { #expect(try node.json("state", "notes", of: "order/a") == #"["failed"]"#) }
    }
}
