import Apus
import ApusBase
import ApusProtocol
import Testing

@testable import WorkflowTrials

@Suite("Messages that were deleted after they left a run")
struct DeletedMessageTests {
    /// Starts a plain loop whose first order has failed the run and is a dead letter.
    private func failedLoop(on queue: String, charges: Bool = true) throws -> Billing {
        let script: Payer.Script = { workflow, service in
            try await workflow.loop("orders", rollback: true) { (loop) -> Void in
                let order: String =
                    queue == "asks"
                    ? try await loop.next("order", from: \.asks).body
                    : try await loop.next("order", from: \.orders).body
                try await loop.countDelivery()
                if charges { try await loop.charge(service, for: order) }
                try await loop.step("ship") { try service.ship(order) }
            }
        }
        let billing = try Billing(script, queue: queue) { $0.shipping = .rejecting }
        try #require(try billing.status == "failed" && billing.deadLetters(of: queue).count == 1)
        billing.repair()
        return billing
    }

    @Test(
        "W163: a dead letter returns only while it exists", arguments: ["orders", "asks"],
        [Steering.Command.restart(), .rewind(to: "order")])
    func deletedLetterNeverReturns(queue: String, command: Steering.Command) throws {
        for isDeleted in [false, true] {
            let billing = try failedLoop(on: queue)
            if isDeleted { try billing.send(.purge(queue: "\(queue):failed")) }
            let detail: String = try billing.send(command, .rollback)
            #expect(detail.contains("these messages will not return") == isDeleted)
            #expect(try billing.state("deliveries") == (isDeleted ? 1 : 2))
            #expect(try billing.deadLetters(of: queue).isEmpty)
        }
    }

    @Test("An expired dead letter does not return")
    func expiredLetterNeverReturns() throws {
        let billing = try failedLoop(on: "orders")
        try billing.node.run(for: .days(400))
        try #require(try billing.deadLetters().isEmpty)
        try billing.send(.restart(), .rollback)
        #expect(try billing.state("deliveries") == 1)
    }

    @Test("A failed run can still be recovered after its dead letter has expired")
    func expiryDoesNotPreventRecovery() throws {
        let billing = try failedLoop(on: "orders", charges: false)
        try billing.node.run(for: .days(400))
        #expect(try billing.send(.recover).contains("whose dead letters have expired"))
        #expect(try billing.status == "waiting")
    }

    @Test(
        "A run does not continue with a deleted message", arguments: ["orders", "asks"],
        [Steering.Command.recover, .rewind(to: "ship")])
    func runDoesNotResumeDeletedMessage(queue: String, command: Steering.Command) throws {
        let kept = try failedLoop(on: queue, charges: false)
        try kept.send(command)
        #expect(try kept.status == "waiting" && kept.deadLetters(of: queue).isEmpty)

        let billing = try failedLoop(on: queue, charges: false)
        try billing.send(.purge(queue: "\(queue):failed"))
        let error = #expect(throws: ActorError.self) { try billing.send(command) }
        #expect(error?.message.contains("messages that were deleted") == true)
        #expect(try billing.read(ReadAdvice())["canContinue"]?.boolean == false)
        try billing.send(.rewind(to: "order"))
        #expect(try billing.status == "waiting" && billing.state("deliveries") == 1)
    }

    @Test("An answered message still returns when its work is repeated")
    func answeredMessageReturns() throws {
        let script: Payer.Script = { workflow, service in
            let ask = try await workflow.next("ask", from: \.asks)
            try await workflow.charge(service, for: ask.body)
            try await ask.complete("done")
        }
        let billing = try Billing(script, queue: "asks")
        try billing.send(.restart(), .rollback)
        #expect(billing.refunds == [true, false])
    }
}
