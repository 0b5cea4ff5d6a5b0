import Apus
import ApusProtocol
import Testing

@testable import WorkflowTrials

@Suite("Reversible steps with a commit, and steps that a deploy makes reversible")
struct ReversibleCommitTests {
    @Sendable private static func charge(
        _ workflow: inout Workflow<Sale>, _ provider: SagaProvider
    ) async throws {
        try await workflow.reversible("card", input: SagaProvider.Request(order: "lamp")) {
            request, attempt in
            try await provider.perform("card", request, key: attempt.idempotencyKey)
        } commit: { turn, cents in
            turn.state.paid += cents
        } rollback: { request, step in
            try await provider.reverse(request, key: step.idempotencyKey)
        } rollbackCommit: { turn, cents in
            turn.state.paid -= cents
        }
    }

    /// Charges the card under a deadline that passes, and then pays from the wallet.
    private static let fallback: Sale.Script = { workflow, provider in
        do {
            try await workflow.withDeadline("limit", in: .seconds(20)) { body in
                try await charge(&body, provider)
                try await body.idle()
            }
        } catch is StepFailure {
            try await workflow.pay(provider, by: "wallet")
        }
    }

    @Test(
        "W54: a deadline reverses the charge, and the commit only if it ran",
        arguments: [SagaProvider.Health.up, .hangs, .losesResponses], 1...8)
    func deadlineReversesCharge(health: SagaProvider.Health, records: Int) throws {
        let shop = try SagaShop(["card": health], Self.fallback)
        shop.node.restart(crashingAfter: records)
        try shop.node.run(for: .minutes(2))
        #expect(try shop.status() == "completed" && shop.paid() == 100)
        #expect(shop.provider.open.map(\.service) == ["wallet"])
    }

    @Test("W281: a rollback is deferred only if it has no commit to reverse", arguments: [false, true])
    func commitPreventsDeferral(hasCommitted: Bool) throws {
        let shop = try SagaShop(["card": hasCommitted ? .up : .hangs, "refund": .busy], Self.fallback)
        try shop.node.run(for: .minutes(2))
        #expect(shop.provider.open.map(\.service) == (hasCommitted ? ["card"] : ["card", "wallet"]))
        shop.provider.set([:])
        try shop.node.run(for: .hours(1))
        #expect(try shop.status() == "completed" && shop.paid() == 100 && shop.owed().isEmpty)
        #expect(shop.provider.open.map(\.service) == ["wallet"])
    }

    @Test("A step on a worker commits its result, and its rollback reverses both")
    func remoteStepIsReversed() throws {
        let shop = try SagaShop { workflow, provider in
            let request = SagaProvider.Request(order: "lamp")
            try await workflow.reversible("card", on: Sale.task, input: request) { turn, cents in
                turn.state.paid += cents
            } rollback: { request, step in
                try await provider.reverse(request, key: step.idempotencyKey)
            } rollbackCommit: { turn, cents in
                turn.state.paid -= cents
            }
            try await workflow.idle()
        }
        try shop.work()
        #expect(try shop.paid() == 100 && shop.provider.balance == 100)
        try shop.send(.cancel(rollback: true))
        #expect(try shop.paid() == 0 && shop.provider.balance == 0)
    }

    /// Returns a shop whose unfinished step a deploy has made reversible. Until it ends, the
    /// `step(rollback:)` of release 0.11 has the history of a plain step.
    private func deployDuringStep(_ health: SagaProvider.Health) throws -> SagaShop {
        let shop = try SagaShop(["card": health]) { workflow, provider in
            try await workflow.withDeadline("limit", in: .minutes(10)) { body in
                if provider.state.isDeployed {
                    try await Self.charge(&body, provider)
                } else {
                    try await body.step("card", timeout: nil) { attempt in
                        try await provider.perform("card", .init(order: "lamp"), key: attempt.idempotencyKey)
                    } commit: { turn, cents in
                        turn.state.paid += cents
                    }
                }
                try await body.idle()
            }
        }
        try shop.node.run(for: .minutes(5))
        shop.deploy()
        return shop
    }

    @Test(
        "An unfinished step keeps its key when it becomes reversible, and a deadline reverses it",
        arguments: [SagaProvider.Health.hangs, .losesResponses], [false, true])
    func unfinishedStepBecomesReversible(health: SagaProvider.Health, finishes: Bool) throws {
        let shop: SagaShop = try deployDuringStep(health)
        if finishes {
            shop.provider.set([:])
            try shop.send(.retry)
            try shop.node.run(for: .minutes(1))
            #expect(try shop.paid() == 100)
        }
        try shop.node.run(for: .minutes(10))
        #expect(try shop.status() == "failed" && shop.paid() == 0)
        #expect(shop.provider.state.effects.count == 1 && shop.provider.balance == 0)
    }

    @Test("A cancellation names the key of a step that the new code has not reached yet")
    func unreachedStepIsNamed() throws {
        let shop: SagaShop = try deployDuringStep(.losesResponses)
        let key: String = try #require(shop.provider.open.first?.key)
        let detail: String = try shop.send(.cancel(rollback: true))
        #expect(detail.contains("outcome unknown") && detail.contains(key))
    }
}
