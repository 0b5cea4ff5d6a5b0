import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import ApusTesting
import Testing

@testable import WorkflowTrials

@Suite("Owed rollbacks, and rollbacks that mirror their operations")
struct OwedRollbackTests {
    private func owing(
        _ script: @escaping Payer.Script, _ mode: ActorOptions.FailedRollbacks = .owe
    ) throws -> Billing {
        let billing = try Billing(script, options: ActorOptions(failedRollbacks: mode)) { state in
            state.shipping = .rejecting
            state.refunding = .rejecting
        }
        if mode == .owe { try billing.failRejectedRefunds() }
        return billing
    }

    private func order(_ count: Int, from billing: Billing) throws {
        for number in 0..<count { try billing.node.send("\"\(number)\"", to: "orders", of: Billing.payer) }
    }

    @Test("W155: an owed rollback outlasts its history, and holds back its dead letter until it is resolved")
    func owedRollbackOutlastsHistory() throws {
        let billing = try owing(Billing.consumer)
        billing.repair()
        try order(25, from: billing)
        try billing.send(.restart())
        billing.node.restart()
        let owed = try #require(try billing.owed.first)
        let key: String = billing.service.state.charges[0].key
        let facts = [owed["input"], owed["result"], owed["idempotencyKey"]]
        #expect(facts.map { $0?.string } == ["lamp", key, key])
        #expect(owed["error"]?["message"]?.string?.hasSuffix("rejected") == true)
        let letter = try billing.read(ListMessages(queue: "orders:failed"))["messages"]?.elements?.first
        #expect(letter?["owes"]?.elements?.map { $0["id"] } == [owed["id"]])
        #expect(try billing.send(.recover).contains("cannot reach"))
        #expect(try billing.send(.purge(queue: "orders:failed"), .preview).contains("stay owed"))
        #expect(try billing.read(ReadDeletionPlan()).text.contains("are lost"))
        #expect(try billing.sendIfAllowed(.redeliver(queue: "orders")) == nil)
        #expect(throws: ActorError.self) { try billing.send(.resolveRollback(nil), reason: " ") }

        try billing.send(.resolveRollback(owed["id"]?.integer), reason: "ticket 7")
        #expect(
            try billing.node.json("run", "steering", of: Billing.payer)?.contains("by ada: ticket 7") == true)
        try billing.send(.redeliver(queue: "orders"))
        #expect(try billing.owed.isEmpty && billing.refunds.count == 27)
    }

    @Test("W165: a consumer retries the rollbacks of more messages than it retains")
    func consumerRetriesEarlierMessages() throws {
        let billing = try owing(Billing.consumer)
        try order(39, from: billing)
        try billing.failRejectedRefunds()
        #expect(try billing.owed.count == 40)
        billing.repair()
        #expect(try billing.send(.recover).hasSuffix("will be retried"))
        #expect(billing.refunds == Array(repeating: true, count: 40))
        #expect(try billing.send(.redeliver(queue: "orders")).hasPrefix("40 messages were moved"))
        #expect(try billing.state("credit") == 4_000)
    }

    @Test(
        "A retry returns a completed run to its status, even if it cannot replay", arguments: [false, true])
    func retryKeepsStatus(isIncompatible: Bool) throws {
        let billing = try owing { workflow, service in
            _ = try await workflow.attempt("try", rollback: true) { try await $0.buy(service) }
        }
        billing.repair()
        billing.service.change { $0.isIncompatible = isIncompatible }
        try billing.send(.recover)
        #expect(try billing.status == "completed")
        #expect(try billing.owed.count == (isIncompatible ? 1 : 0))
        #expect(billing.refunds == [!isIncompatible])
    }

    @Test(
        "With `.retry`, nothing continues until the rollback succeeds or is resolved",
        arguments: [false, true])
    func retrySettingBlocksRun(isResolved: Bool) throws {
        let billing = try owing(Billing.consumer, .retry)
        try order(1, from: billing)
        try billing.node.run(for: .minutes(10))
        #expect(try billing.refunds == [false] && billing.owed.count == 1)
        billing.repair()
        try billing.send(isResolved ? .resolveRollback(nil) : .recover, reason: "by hand")
        #expect(try billing.refunds == [!isResolved, false] && billing.owed.isEmpty)
    }

    /// Returns a run whose failed rollback is only in its history, as before format version 8.
    private func owingOnlyInHistory(_ script: @escaping Payer.Script) throws -> Billing {
        let billing: Billing = try owing(script)
        try billing.node.store.rewriteItems(in: .owedRollback) { _ in nil }
        try billing.node.store.rewriteRuns { run in
            run.owedRollbackCount = 0
            run.lastOwedRollback = 0
        }
        billing.node.store.crash()
        billing.node.restart()
        return billing
    }

    @Test("A rollback that failed before format version 8 blocks a restart, and is stored")
    func earlierFailureIsAdopted() throws {
        let billing = try owingOnlyInHistory(Billing.attempt)
        #expect(try billing.sendIfAllowed(.restart()) == nil)
        try order(1, from: billing)
        #expect(try billing.owed.count == 1)
        #expect(try billing.node.json("run", "owedRollbacks", of: Billing.payer) == "1")
    }

    @Test("A run that ended before format version 8 lists its failed rollback", arguments: [false, true])
    func earlierFailureOfEndedRunIsListed(isResolved: Bool) throws {
        let billing = try owingOnlyInHistory(Billing.saga)
        let owed = try #require(try billing.owed.first)
        #expect(owed["idempotencyKey"]?.string == billing.service.state.charges[0].key)
        billing.repair()
        try billing.send(isResolved ? .resolveRollback(owed["id"]?.integer) : .recover, reason: "by hand")
        #expect(try billing.owed.isEmpty)
        #expect(billing.refunds == [!isResolved])
    }

    /// Credits the price to two wallets, and reverses both in one turn.
    private static let transfer: Payer.Script = { workflow, service in
        let price: Int = service.state.price
        try await workflow.call("first", \Payers.payer, "b") { $0.add(100) }
        try await workflow.call("credit", \Payers.payer, "c") {
            $0.add(price)
        } rollback: { turn, _ in
            let cents: Int = try ReversedOperation.current.input()
            turn.state.deliveries += 1
            turn.call(\Payers.payer, "b") { $0.add(-1) }
            turn.call(\Payers.payer, "c") { $0.add(-cents) }
        }
        try await workflow.idle()
    }

    @Test(
        "W156: a rejected call makes its rollback owed, and a retry repeats only that call",
        arguments: [ActorOptions.FailedRollbacks.owe, .retry], 1...16)
    func rejectedCallIsOwed(mode: ActorOptions.FailedRollbacks, crashRecord: Int) throws {
        let billing = try owing(Self.transfer, mode)
        try billing.node.perform(.action("add", input: Payload("-30")), on: "payer/c")
        billing.node.restart(crashingAfter: crashRecord)
        try billing.send(.cancel(rollback: true))
        try billing.node.run(for: .minutes(5))
        #expect(try billing.status == (mode == .owe ? "cancelled" : "rollingBack"))
        #expect(try billing.owed.map { $0["input"]?.integer } == [100])
        try billing.node.perform(.action("add", input: Payload("30")), on: "payer/c")
        try billing.send(.recover)
        #expect(try billing.status == "cancelled" && billing.owed.isEmpty)
        let values = try [
            billing.state("deliveries"), billing.state("credit", of: "payer/b"),
            billing.state("credit", of: "payer/c"),
        ]
        #expect(values == [1, 99, 0])
    }

    @Test("W160: a changed argument stalls the rollback of its call, until the code passes the recorded one")
    func changedArgumentStalls() throws {
        let billing = try Billing(Self.transfer)
        billing.service.change { $0.price = 80 }
        try billing.send(.cancel(rollback: true))
        try billing.send(.recover, .acceptInputs)
        #expect(try billing.status == "stalled" && billing.state("credit", of: "payer/c") == 100)
        billing.service.change { $0.price = 100 }
        try billing.send(.recover)
        #expect(try billing.status == "cancelled" && billing.state("credit", of: "payer/c") == 0)
    }

    @Test("A rollback's commit is applied once, and one that throws is owed", arguments: 1...5)
    func rollbackCommitIsAppliedOnce(crashRecord: Int) throws {
        let billing = try owing { workflow, service in
            try await workflow.reversible("charge", input: NoInput()) { _, _ in
            } commit: { turn in
                turn.state.credit += 100
            } rollback: { _, _ in
            } rollbackCommit: { turn in
                turn.state.credit -= 100
                try service.refund(nil)
            }
            throw Unretryable("lost")
        }
        #expect(try billing.state("credit") == 100 && billing.owed.count == 1)
        billing.repair()
        billing.node.restart(crashingAfter: crashRecord)
        try billing.send(.recover)
        #expect(try billing.state("credit") == 0 && billing.owed.isEmpty)
    }

    @Test("W51: a loop warns when it prunes an iteration that has a rollback", arguments: [2, 3, 6])
    func prunedRollbackIsReported(iterations: Int) throws {
        let script: Payer.Script = { workflow, service in
            _ = try await workflow.loop("all", state: 0, rollback: true) {
                (iteration, count) -> LoopStep<Int> in
                try await iteration.charge(service)
                count += 1
                return count < iterations ? .again : .done(count)
            }
        }
        let billing = try Billing(script, options: ActorOptions(retainedIterations: 2))
        #expect(billing.node.logLines(with: "cannot roll back").count == (iterations > 2 ? 1 : 0))
    }

    @Test("W160: a stall shows both inputs, and an accepted step continues with the recorded one")
    func recordedInputIsAccepted() throws {
        let script: Payer.Script = { workflow, service in
            _ = try await workflow.step("price", input: service.state.price) { price in
                try service.ship("")
                return price
            } commit: { turn, price in
                turn.state.credit = price
            }
        }
        let billing = try Billing(script) { $0.shipping = .busy }
        #expect(try billing.send(.recover, .acceptInputs).contains("not known to be stalled"))
        billing.repair()
        billing.service.change { $0.price = 120 }
        try billing.node.run(for: .hours(2))
        let reason: String? = try billing.node.json("run", "reason", of: Billing.payer)
        #expect(reason?.contains("recorded: 100, now: 120") == true)
        try billing.send(.recover, .acceptInputs)
        #expect(try billing.status == "completed" && billing.state("credit") == 100)
    }
}
