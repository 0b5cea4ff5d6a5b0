import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import Testing

@testable import WorkflowTrials

@Suite("The rollback states that a history reports")
struct RollbackStateTests {
    private static let waiting: Payer.Script = { workflow, service in
        try await workflow.charge(service)
        try await workflow.idle()
    }

    private func state(of operation: String = "charge", in billing: Billing) throws -> String? {
        try billing.entry("\(operation)/#0")?["rollbackState"]?.string
    }

    private func previousState(in billing: Billing) throws -> String? {
        let history: Payload = try billing.read(ReadHistoryPage(.previous))
        return history["entries"]?.elements?.compactMap { $0["rollbackState"]?.string }.first
    }

    @Test("A charge is kept until its run is cancelled, with or without a refund", arguments: [false, true])
    func cancellationDecidesState(refunds: Bool) throws {
        let billing = try Billing(Self.waiting)
        #expect(try state(in: billing) == "kept")
        try billing.send(.cancel(rollback: refunds))
        billing.node.restart()
        #expect(billing.refunds == [refunds])
        #expect(try state(in: billing) == (refunds ? "rolledBack" : "notRolledBack"))
    }

    @Test("A completed run keeps its charge, also as the previous run")
    func completedRunKeepsCharge() throws {
        let billing = try Billing(Billing.saga)
        #expect(try state(in: billing) == "kept")
        try billing.send(.restart())
        #expect(try previousState(in: billing) == "kept")
    }

    @Test("A rollback that waits for another one is already rolling back")
    func queuedRollbackIsRollingBack() throws {
        let billing = try Billing { workflow, service in
            try await workflow.reversible("reserve", input: NoInput()) { _, _ in
                1
            } rollback: { _, _ in
            }
            try await Self.waiting(&workflow, service)
        }
        billing.service.change { $0.refunding = .busy }
        try billing.send(.cancel(rollback: true))
        #expect(try state(in: billing) == "rollingBack")
        #expect(try state(of: "reserve", in: billing) == "rollingBack")
    }

    @Test(
        "A rejected refund is owed until it is settled, also while it is retried",
        arguments: [ActorOptions.FailedRollbacks.owe, .retry])
    func rejectedRefundIsOwed(mode: ActorOptions.FailedRollbacks) throws {
        let billing = try Billing(Self.waiting, options: ActorOptions(failedRollbacks: mode))
        billing.service.change { $0.refunding = .rejecting }
        try billing.send(.cancel(rollback: true))
        #expect(try state(in: billing) == "owed")
        try billing.settle(.completeStep("charge/#0", result: nil))
        #expect(try state(in: billing) == "rolledBack")
    }

    @Test("The previous run does not claim a debt that was resolved after it")
    func resolvedDebtOfPreviousRunIsUnknown() throws {
        let billing = try Billing(Self.waiting)
        billing.service.change { $0.refunding = .rejecting }
        try billing.send(.cancel(rollback: true))
        try billing.failRejectedRefunds()
        try billing.send(.restart(), .abandon)
        #expect(try previousState(in: billing) == "owed")
        try billing.send(.resolveRollback(nil), reason: "by hand")
        #expect(try previousState(in: billing) == "unknown")
    }

    @Test("A reversible step is not rolling back while it is retried")
    func retriedStepHasNoState() throws {
        let script: Payer.Script = { workflow, service in
            try await workflow.reversible("charge", input: "lamp") { order, attempt in
                try service.charge(order, attempt)
            } rollback: { _, _ in
            }
            try await workflow.idle()
        }
        let billing = try Billing(script) { $0.charging = .busy }
        #expect(try state(in: billing) == "notApplicable")
        billing.repair()
        try billing.node.run(for: .hours(2))
        #expect(try state(in: billing) == "kept")
    }

    @Test("An observer learns that a rollback is due, although its entry has not changed")
    func observerReceivesNewStates() async throws {
        let script: LabActor.Script = { workflow, _ in
            try await workflow.reversible("reserve", input: NoInput()) { _, _ in
                1
            } rollback: { _, _ in
            }
            try await workflow.reversible("charge", input: NoInput()) { _, _ in
                2
            } rollback: { _, _ in
                throw RetryAfter(.days(1_000), "busy")
            }
            _ = try await workflow.next("take", from: \.jobs)
            throw Unretryable("out of stock")
        }
        try await withoutCrashes(expecting: ["kept", "kept", "rollingBack", "rollingBack"], script) { node in
            let observer = try Observer(node)
            func states() -> [String] { observer.actor.history.compactMap { $0["rollbackState"]?.string } }
            try await node.create()
            _ = try await node.settledStatus()
            try await observer.waitUntilConsistent("while it waits")
            let before: [String] = states()
            try await node.send("lab", "a", "jobs", #""go""#)
            try await node.waitFor("the refund fails") {
                observer.actor.history.contains { $0["failures"] != nil }
            }
            try await observer.waitUntilConsistent("while it rolls back")
            return before + states()
        }
    }

    @Test("A join with too many branches to list reports its progress")
    func largeJoinReportsProgress() throws {
        let billing = try Billing { workflow, _ in
            try await workflow.forEach("items", over: Array(0..<70), limit: 1) { item, number in
                if number == 66 { try await item.idle() }
            }
        }
        for isAwake in [true, false] {
            if !isAwake { try billing.node.run(for: .hours(1)) }
            let actor: Payload = try billing.node.describe(Billing.payer)
            let join: Payload? = actor["run"]?["open"]?.elements?.first
            #expect(actor["awake"]?.text == "\(isAwake)")
            #expect(join?["branchCount"]?.integer == 70, "\(actor.text)")
            #expect(join?["completedCount"]?.integer == 66)
        }
    }
}
