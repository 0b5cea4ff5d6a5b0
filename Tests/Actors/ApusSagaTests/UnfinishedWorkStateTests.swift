import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import Testing

@testable import WorkflowTrials

@Suite("The reported states of unfinished work")
struct UnfinishedWorkStateTests {
    private func state(of operation: String = "charge", in billing: Billing) throws -> String? {
        try billing.entry("\(operation)/#0")?["rollbackState"]?.string
    }

    @Test("The work of a failed consumer is rolling back, also while it waits for another rollback")
    func workOfFailedHandlerIsRollingBack() throws {
        let script: Payer.Script = { workflow, service in
            try await workflow.consume("orders", from: \.orders) { handler, _ in
                try await handler.reversible("reserve", input: NoInput()) { _, _ in
                    1
                } rollback: { _, _ in
                }
                try await handler.charge(service)
                throw Unretryable("out of stock")
            }
        }
        let billing = try Billing(script) { $0.refunding = .busy }
        #expect(try state(of: "orders/#0/(handler)/reserve", in: billing) == "rollingBack")
    }

    @Test("A request with a rollback has no state until it is answered")
    func unansweredRequestHasNoState() throws {
        let billing = try Billing { workflow, _ in
            _ = try await workflow.request("ask", "lamp", to: \.asks, of: \Payers.payer, "a") { _, _ in }
        }
        #expect(try state(of: "ask", in: billing) == "notApplicable")
    }

    @Test("A step whose commit has failed is rolled back before the code continues")
    func uncommittedStepIsRolledBack() throws {
        let billing = try Billing { workflow, _ in
            _ = try? await workflow.reversible("charge", input: NoInput()) { _, _ in
                1
            } commit: { _, _ in
                throw Unretryable("no room")
            } rollback: { _, _ in
            } rollbackCommit: { _, _ in
            }
            try await workflow.idle()
        }
        #expect(try state(in: billing) == "rolledBack")
    }

    @Test("A large join counts its running and failed branches, also during hibernation")
    func largeJoinCountsIncompleteBranches() throws {
        let billing = try Billing { workflow, _ in
            try await workflow.forEach("items", over: Array(0..<70), limit: 2) { item, number in
                if number == 3 || number == 66 { try await item.idle() }
            }
        }
        for isAwake in [true, false] {
            if !isAwake { try billing.node.run(for: .hours(1)) }
            let join: Payload? = try billing.node.describe(Billing.payer)["run"]?["open"]?.elements?.first
            #expect(join?["completedCount"]?.integer == 65)
            #expect(join?["incompleteCount"]?.integer == 2)
        }
    }

    @Test("A deferred rollback of a completed run is rolled back, and no longer retried, after `complete`")
    func completionStopsDeferredRetries() throws {
        let shop = try SagaShop(["card": .rejecting, "refund": .rejecting]) {
            workflow, provider in
            _ = try? await workflow.use("card", of: provider)
        }
        try shop.node.run(for: .minutes(3))
        func rollback() throws -> Payload? { try shop.entries().first { $0["path"]?.string == "card/#0" } }
        // The inspector recognizes a deferred rollback by this type.
        #expect(try rollback()?["failure"]?["type"]?.string == "(deferred)")
        try shop.send(.completeStep("card/#0", result: nil))
        shop.provider.set([:])
        try shop.node.run(for: .hours(1))
        #expect(try rollback()?["rollbackState"]?.string == "rolledBack")
        #expect(try shop.status() == "completed" && shop.provider.state.reversalCount == 0)
    }
}
