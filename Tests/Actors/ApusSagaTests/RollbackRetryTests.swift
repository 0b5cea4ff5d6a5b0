import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import Testing

@testable import WorkflowTrials

@Suite("Retries of owed rollbacks, and the advice about them")
struct RollbackRetryTests {
    /// Returns a run that owes one refund, and whose service works again.
    private func owing(_ script: @escaping Payer.Script) throws -> Billing {
        let billing = try Billing(script) { state in
            state.shipping = .rejecting
            state.refunding = .rejecting
        }
        try billing.failRejectedRefunds()
        billing.repair()
        return billing
    }

    private func owedError(_ member: String, of billing: Billing) throws -> String {
        try billing.owed.first?["error"]?[member]?.string ?? ""
    }

    @Test("A restart with a rollback retries the refund of an earlier message", arguments: [false, true])
    func restartRetriesEarlierMessage(succeeds: Bool) throws {
        let billing: Billing = try owing(Billing.consumer)
        billing.service.change { $0.refunding = succeeds ? .up : .rejecting }
        #expect(try billing.send(.restart(), .rollback).contains("if these rollbacks fail"))
        try billing.failRejectedRefunds()
        #expect(billing.refunds == [succeeds])
        #expect(try billing.owed.isEmpty == succeeds)
        #expect(try billing.status == "waiting")
    }

    @Test("A plain restart warns that it ends the retries, and a later rejection does not advise one")
    func lostRetryIsReported() throws {
        let billing: Billing = try owing(Billing.consumer)
        let before = #expect(throws: ActorError.self) { try billing.send(.redeliver(queue: "orders")) }
        #expect(before?.message.contains("`recover`") == true)
        #expect(try billing.send(.restart(), .preview).contains("can never be retried"))
        #expect(try billing.send(.restart()).contains("can never be retried"))
        let after = #expect(throws: ActorError.self) { try billing.send(.redeliver(queue: "orders")) }
        #expect(after?.message.contains("`recover`") == false)
        #expect(after?.message.contains("`resolve`") == true)
    }

    @Test("Accepting the recorded inputs retries an owed rollback", arguments: [false, true])
    func acceptedInputsRetryRollback(completes: Bool) throws {
        let billing: Billing = try owing { workflow, service in
            _ = try await workflow.attempt("try", rollback: true) {
                try await $0.buy(service, "\(service.state.price)")
            }
            if !completes { try await workflow.idle() }
        }
        billing.service.change { $0.price = 120 }
        try billing.send(.recover)
        #expect(try owedError("message", of: billing).contains("could not replay"))
        #expect(billing.refunds == [false])
        try billing.send(.recover, .acceptInputs)
        #expect(billing.refunds == [true])
        #expect(try billing.owed.isEmpty)
        #expect(try billing.status == (completes ? "completed" : "waiting"))
    }

    @Test("A retry names the steps that it interrupts")
    func retryNamesInterruptedSteps() throws {
        let billing: Billing = try owing(Billing.consumer)
        billing.service.change { $0.charging = .busy }
        try billing.node.send(#""desk""#, to: "orders", of: Billing.payer)
        let key: String = try #require(billing.service.state.charges.last?.key)
        #expect(try billing.send(.recover).contains("(idempotency key \(key))"))
        #expect(billing.refunds == [true, false])
    }

    @Test("A restart that abandons failed rollbacks overrides `.retry`")
    func abandonOverridesRetrySetting() throws {
        let billing = try Billing(Billing.saga, options: ActorOptions(failedRollbacks: .retry)) {
            $0.refunding = .rejecting
        }
        try billing.send(.restart(), [.rollback, .abandon])
        #expect(try billing.status == "completed")
        #expect(billing.refunds == [false, false])
        #expect(try billing.owed.count == 1)
    }

    @Test(
        "After a rollback's commit fails, only that commit is owed and retried",
        arguments: [ActorOptions.FailedRollbacks.owe, .retry], [false, true])
    func failedCommitDoesNotRepeatRefund(mode: ActorOptions.FailedRollbacks, restartsNode: Bool) throws {
        let refunds = EffectLog()
        let script: Payer.Script = { workflow, service in
            try await workflow.reversible("charge", input: NoInput()) { _, _ in
            } commit: { turn in
                turn.state.credit += 100
            } rollback: { _, _ in
                refunds.record("refund")
            } rollbackCommit: { turn in
                turn.state.credit -= 100
                try service.refund(nil)
            }
            throw Unretryable("lost")
        }
        let billing = try Billing(script, options: ActorOptions(failedRollbacks: mode)) {
            $0.refunding = .rejecting
        }
        // A crash can repeat the refund, but only until its outcome is recorded.
        try billing.node.run(for: .seconds(1))
        let requests: [EffectLog.Entry] = refunds.entries
        try billing.node.run(for: .minutes(5))
        #expect(try owedError("type", of: billing) == "RollbackCommitFailed")
        #expect(try owedError("message", of: billing).contains("do not reverse it again"))
        billing.repair()
        if restartsNode { billing.node.restart() }
        try billing.send(.recover)
        #expect(refunds.entries == requests && refunds.appliedNames == ["refund"])
        #expect(try billing.state("credit") == 0 && billing.owed.isEmpty)
    }

    @Test("A cancellation withdraws a restart with a rollback, but finishes its refunds")
    func cancellationFinishesRefunds() throws {
        let billing = try Billing(Billing.saga) { $0.refunding = .busy }
        try billing.send(.restart(), .rollback)
        try billing.send(.cancel(rollback: false))
        billing.repair()
        try billing.node.run(for: .hours(2))
        #expect(billing.refunds == [true])
        #expect(try billing.status == "cancelled" && billing.owed.isEmpty)
    }
}
