import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import Testing

@testable import WorkflowTrials

@Suite("Deferred rollbacks, and the code that they need")
struct DeferredCodeTests {
    private static let outage: [String: SagaProvider.Health] = ["card": .rejecting, "refund": .rejecting]

    @Test("W281: a deferred rollback never runs with a replaced item", arguments: [false, true])
    func replacedItemIsNotRefunded(waits: Bool) throws {
        let shop = try SagaShop(Self.outage) { workflow, provider in
            try await workflow.forEach("pay", over: [provider.state.price]) { branch, cents in
                let request = SagaProvider.Request(order: "lamp", cents: cents)
                do {
                    _ = try await branch.reversible("card", input: "lamp") { _, attempt in
                        try await provider.perform("card", request, key: attempt.idempotencyKey)
                    } rollback: { _, step in
                        try await provider.reverse(request, key: step.idempotencyKey)
                    }
                } catch is StepFailure {}
            }
            if waits { try await workflow.idle() }
        }
        try shop.node.run(for: .seconds(5))
        shop.deploy { $0.price = 120 }
        shop.provider.set([:])
        try shop.node.run(for: .minutes(5))
        #expect(try shop.provider.state.reversed.isEmpty && shop.owed().count == 1)
        // A run that has not ended stalls instead, which its status shows.
        let error: String = try #require(try shop.owed().first?["error"]?["message"]?.string)
        #expect(error.ranges(of: "the last retry could not replay the run").count == (waits ? 0 : 1))
        shop.deploy { $0.price = 100 }
        try shop.node.run(for: .minutes(5))
        #expect(try Array(shop.provider.state.reversed.values) == [100] && shop.owed().isEmpty)
    }

    @Test("W281: a skipped message keeps the retries of its deferred rollback")
    func skipRetriesDeferredRollback() throws {
        let shop = try SagaShop(Self.outage) { workflow, provider in
            try await workflow.consume("orders", from: \.orders) { scope, _ in
                try await scope.payWithFallback(provider)
            }
        }
        shop.provider.set(Self.outage.merging(["wallet": .busy]) { $1 })
        try shop.order("lamp")
        try shop.node.run(for: .seconds(5))
        try shop.send(.skipMessage(nil, queue: nil))
        try shop.node.run(for: .minutes(2))
        shop.provider.set([:])
        try shop.node.run(for: .minutes(5))
        #expect(try shop.owed().isEmpty && shop.status() == "waiting")
    }

    enum Change: CaseIterable { case none, insertedStep, removedRollback, removedFinalRollback }

    @Test(
        "A deploy check replays an ended run while it has a deferred rollback", arguments: Change.allCases,
        [false, true])
    func deployCheckReplaysEndedRun(change: Change, isResolved: Bool) async throws {
        func script(_ change: Change) -> Sale.Script {
            { workflow, provider in
                if change == .insertedStep { try await workflow.step("added") {} }
                do {
                    try await workflow.pay(provider, by: "card", isReversible: change != .removedRollback)
                } catch is StepFailure {
                    let isReversible: Bool = change != .removedFinalRollback
                    try await workflow.pay(provider, by: "wallet", isReversible: isReversible)
                }
            }
        }
        let saved: ActorCopy = try savedRun(of: script(.none), isResolved: isResolved)
        let kinds = try RegistryReader.kinds(of: Sales(sale: Sale(parent: script(change))))
        let mismatch: String? = try await ReplayChecker.mismatch(of: saved, for: kinds)
        let breaksRollback: Bool = change == .insertedStep || change == .removedRollback
        #expect((mismatch != nil) == (breaksRollback && !isResolved), "\(mismatch ?? "")")
    }

    private func savedRun(of script: @escaping Sale.Script, isResolved: Bool) throws -> ActorCopy {
        let shop = try SagaShop(Self.outage, script)
        try shop.node.run(for: .seconds(5))
        if isResolved { try shop.send(.resolveRollback(nil)) }
        #expect(try shop.status() == "completed")
        return try ActorCopy(savedRun: shop.document(.read(ReadSavedRun()), of: SagaShop.sale).text)
    }
}

extension Workflow<Sale> {
    /// Pays by card, or else by wallet.
    mutating func payWithFallback(_ provider: SagaProvider) async throws {
        do {
            try await pay(provider)
        } catch is StepFailure {
            try await pay(provider, by: "wallet")
        }
    }

    fileprivate mutating func pay(
        _ provider: SagaProvider, by service: String, isReversible: Bool
    ) async throws {
        if isReversible {
            try await use(service, of: provider)
        } else {
            _ = try await step(service, input: SagaProvider.Request(order: "lamp")) { request, _ in
                request.cents
            }
        }
    }
}
