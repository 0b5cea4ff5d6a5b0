import Apus
import ApusBase
import ApusProtocol
import Testing

@testable import WorkflowTrials

@Suite("The status of a workflow while its run retries a rollback")
struct WorkflowStatusTests {
    private static let insuredOrder: Payer.Script = { workflow, service in
        _ = try await workflow.attempt("insurance", rollback: true) { try await $0.buy(service) }
    }

    /// Starts a run whose refund is rejected, and retries that refund during an outage.
    private func retryingRefund(
        in script: @escaping Payer.Script, after prepare: (Billing) throws -> Void = { _ in }
    ) throws -> Billing {
        let billing = try Billing(script) {
            $0.shipping = .rejecting
            $0.refunding = .rejecting
        }
        try billing.failRejectedRefunds()
        try prepare(billing)
        billing.service.change { $0.refunding = .busy }
        try billing.send(.recover)
        try #require(try billing.status == "rollingBack")
        return billing
    }

    private func finishRefund(of billing: Billing) throws {
        billing.repair()
        try billing.send(.retryNow)
        #expect(billing.refunds.first == true)
    }

    private func outcome(of billing: Billing) throws -> Result<ActorReply, ActorError>? {
        let result = try billing.node.submit(.awaitRun, to: Billing.payer)
        try billing.node.run()
        return result()
    }

    @Test(
        "W162: an ended run rejects messages and reports its outcome",
        arguments: ["completed", "failed", "cancelled"], [false, true])
    func endedRunStaysEnded(status: String, restartsNode: Bool) throws {
        let scripts: [String: Payer.Script] = ["completed": Self.insuredOrder, "failed": Billing.saga]
        var expected: Result<ActorReply, ActorError>?
        let billing = try retryingRefund(in: scripts[status] ?? Billing.attempt) { billing in
            if status == "cancelled" { try billing.send(.cancel(rollback: true)) }
            try #require(try billing.status == status)
            expected = try outcome(of: billing)
        }
        if restartsNode { billing.node.restart() }
        let error = #expect(throws: ActorError.self) {
            try billing.node.send(#""desk""#, to: "orders", of: Billing.payer)
        }
        #expect(error?.is(.runEnded) == true)
        #expect(try expected != nil && outcome(of: billing) == expected)
        try finishRefund(of: billing)
        #expect(try billing.status == status)
        #expect(try outcome(of: billing) == expected)
    }

    @Test("A bulk command selects a retrying run by the status of its workflow")
    func bulkCommandUsesWorkflowStatus() throws {
        func sendInBulk(_ command: Steering.Command, to billing: Billing) throws -> String {
            let steering = Steering(command, options: command == .restart() ? .preview : [])
            #expect(steering.listedStatuses(with: ActorFilter()).contains("rollingBack"))
            return try billing.send(request: steering.limited(to: ActorFilter(), run: nil))
        }
        let completed = try retryingRefund(in: Self.insuredOrder)
        #expect(try sendInBulk(.restart(), to: completed).hasPrefix("skipped"))
        let consumer = try retryingRefund(in: Billing.consumer)
        #expect(try sendInBulk(.restart(), to: consumer).hasPrefix("the run would be restarted"))
        #expect(try sendInBulk(.pause(reason: ""), to: consumer) == "the run was paused")
    }

    @Test("A paused consumer can be resumed during the retry", arguments: [false, true])
    func resumeOutlastsRetry(pausesRetry: Bool) throws {
        let billing = try retryingRefund(in: Billing.consumer) { try $0.send(.pause(reason: "")) }
        try billing.node.send(#""desk""#, to: "orders", of: Billing.payer)
        if pausesRetry { try billing.send(.pause(reason: "")) }
        #expect(try billing.send(.resume).hasPrefix("the run was resumed"))
        try finishRefund(of: billing)
        #expect(billing.service.state.charges.filter(\.isDelivered).map(\.order) == ["desk"])
    }
}
