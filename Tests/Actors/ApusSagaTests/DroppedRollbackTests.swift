import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import Testing

@testable import WorkflowTrials

@Suite("Rollbacks that pruning or a destruction removes")
struct DroppedRollbackTests {
    private func subscription(
        months: Int = 5, hasCheckpoints: Bool = false, ship: SagaProvider.Health
    ) throws -> SagaShop {
        let options = ActorOptions(retainedIterations: 2)
        return try SagaShop(["ship": ship], options: options) { workflow, provider in
            try await workflow.loop("months", state: 0, rollback: true) {
                (month, count) -> LoopStep<NoOutput> in
                if hasCheckpoints { try await month.rollbackCheckpoint("paid") }
                try await month.use("card", of: provider)
                count += 1
                if count == 4 { try await month.sleep("pause", for: .minutes(1)) }
                return count < months ? .again : .done
            }
            try await workflow.use("ship", of: provider)
        }
    }

    @Test("W282: pruned rollbacks become owed with their keys if the loop is compensated")
    func prunedRollbacksAreOwed() throws {
        let shop: SagaShop = try subscription(ship: .rejecting)
        #expect(try shop.owed().isEmpty)
        shop.node.restart()
        try shop.node.run(for: .minutes(2))
        let owed: Payload = try #require(shop.owed().first)
        let keys: [String] = (owed["input"]?.elements ?? []).compactMap { $0["idempotencyKey"]?.string }
        #expect(keys.count == 3 && keys == shop.provider.open.map(\.key))
        #expect(try shop.status() == "failed" && owed["canRetry"]?.boolean != true)
        #expect(throws: ActorError.self) { try shop.send(.restart(input: nil), .rollback) }
        try shop.send(.resolveRollback(nil))
        #expect(try shop.owed().isEmpty)
    }

    @Test("A loop that is not compensated owes nothing, and a plan names its pruned rollbacks")
    func completedLoopOwesNothing() throws {
        let shop: SagaShop = try subscription(ship: .up)
        try shop.node.run(for: .minutes(2))
        #expect(try shop.status() == "completed" && shop.owed().isEmpty)
        let preview: String = try shop.send(.restart(input: nil), [.rollback, .preview])
        #expect(preview.contains(#"until you resolve them: "months/(pruned)""#))
        try shop.send(.restart(input: nil), .rollback)
        #expect(try shop.status() == "stalled" && shop.owed().count == 1)
    }

    @Test("Work before a checkpoint is not owed, and a plan names the loop that would repeat it")
    func checkpointMakesWorkFinal() throws {
        let shop: SagaShop = try subscription(hasCheckpoints: true, ship: .rejecting)
        try shop.node.run(for: .minutes(2))
        #expect(try shop.status() == "failed" && shop.owed().isEmpty)
        let preview: String = try shop.send(.restart(input: nil), [.rollback, .preview])
        #expect(preview.contains(#"precedes a checkpoint: "months""#))
    }

    /// Charges two items on each of three pages. The first item of the last page waits, and then needs stock.
    private static let pagedCharges: Sale.Script = { workflow, provider in
        try await workflow.forEach("all", startingAt: 0, limit: 1, failFast: true) { _, first in
            ItemPage([first, first + 1], next: first < 4 ? first + 2 : nil)
        } each: { branch, item in
            if item == 4 {
                try await branch.sleep("pause", for: .minutes(2))
                try await branch.step("check") {
                    if provider.state.health["stock"] == .rejecting { throw Unretryable("sold out") }
                }
            }
            try await branch.use("card", of: provider)
        }
    }

    private func owedKeys(_ shop: SagaShop) throws -> [String] {
        let operations: [Payload] = try shop.owed().flatMap { $0["input"]?.elements ?? [] }
        return operations.compactMap { $0["idempotencyKey"]?.string }
    }

    @Test("W282: the finished slices of a paged `forEach` are owed if their branch is compensated")
    func finishedSlicesAreOwed() throws {
        let shop = try SagaShop { workflow, provider in
            do {
                try await workflow.withDeadline("limit", in: .minutes(1)) { body in
                    try await Self.pagedCharges(&body, provider)
                }
            } catch is StepFailure {
                try await workflow.step("report") {
                    if !provider.state.isDeployed { throw Unretryable("the service is down") }
                }
            }
        }
        shop.node.restart()
        try shop.node.run(for: .minutes(3))
        #expect(try shop.status() == "failed" && shop.provider.open.count == 4)
        #expect(try owedKeys(shop) == shop.provider.open.map(\.key))
        shop.deploy()
        try shop.send(.recover)
        #expect(try shop.status() == "completed" && owedKeys(shop).count == 4)
    }

    @Test("W282: a recovery keeps the finished slices, which are owed only while the run is failed")
    func recoveryWithdrawsOwedSlices() throws {
        let shop = try SagaShop(["stock": .rejecting], Self.pagedCharges)
        try shop.node.run(for: .minutes(3))
        #expect(try shop.status() == "failed" && owedKeys(shop).count == 4)
        try shop.send(.recover)
        #expect(try shop.status() == "failed" && owedKeys(shop).count == 4)
        shop.provider.set([:])
        #expect(try shop.send(.recover).contains(#"are not owed: "all/(pruned)""#))
        shop.node.restart()
        #expect(try shop.status() == "completed" && shop.problems().isEmpty && shop.owed().isEmpty)
        #expect(shop.provider.balance == 600)
    }

    @Test(
        "A rewind continues after pruned iterations, unless they were reversed by hand",
        arguments: [false, true])
    func rewindWithdrawsOwedIterations(isResolved: Bool) throws {
        let shop: SagaShop = try subscription(ship: .rejecting)
        try shop.node.run(for: .minutes(2))
        shop.provider.set([:])
        let rewind: ActorCommand = .rewind(to: "months/#3/card", isPreview: false)
        if isResolved {
            try shop.send(.resolveRollback(nil))
            #expect(throws: ActorError.self) { try shop.send(rewind, .rollback) }
            return
        }
        try shop.send(rewind, .rollback)
        shop.node.restart()
        try shop.node.run(for: .minutes(2))
        #expect(try shop.status() == "completed" && shop.owed().isEmpty && shop.provider.balance == 500)
    }

    @Test("The list of pruned operations is bounded")
    func listIsBounded() throws {
        let shop: SagaShop = try subscription(months: 104, ship: .rejecting)
        try shop.node.run(for: .minutes(2))
        let owed: Payload = try #require(shop.owed().first)
        #expect(owed["input"]?.elements?.count == 100 && owed.text.contains("more than 100"))
    }

    @Test(
        "A client's deletion logs the key of a rollback that is due",
        arguments: [["card": SagaProvider.Health.losesResponses], ["refund": .busy]])
    func destructionLogsKeys(health: [String: SagaProvider.Health]) throws {
        let shop = try SagaShop(health) { workflow, provider in
            try await workflow.use("card", of: provider)
            throw Unretryable("sold out")
        }
        let key: String = try #require(shop.provider.open.first?.key)
        try shop.node.perform(.destroy, on: SagaShop.sale)
        #expect(shop.node.logLines(with: key).count { $0.contains("was destroyed") } == 1)
    }
}
