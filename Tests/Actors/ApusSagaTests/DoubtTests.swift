import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import Synchronization
import Testing

@testable import WorkflowTrials

extension Workflow<Payer> {
    /// Charges, and then makes a transfer that is in doubt while shipping is not up.
    fileprivate mutating func payOut(_ service: PaymentService) async throws {
        try await charge(service)
        try await step("transfer", input: 300) { (cents, _) -> Int in
            guard service.state.shipping == .up else { throw Unretryable("no receipt", isInDoubt: true) }
            return cents
        } commit: { turn, cents in
            turn.state.deliveries += cents
        }
    }

    /// Calls an action that reports an interruption until its vault is open.
    fileprivate mutating func debit() async throws {
        let cents: Int? = try await call("debit", \Treasury.vault, "v", within: .minutes(1)) { $0.take(300) }
        try await turn("count") { $0.state.deliveries += cents ?? -1 }
    }
}

private final class SeenValues<Value: Sendable>: Sendable { let values = Mutex<[Value]>([]) }

private struct Vault: DurableActor {
    struct State: DurableState { var isOpen: Bool = false }
    struct Actions: Declarations {
        let open = Action<NoInput, NoOutput> { turn, _ in turn.state.isOpen = true }
        let take = Action<Int, Int> { turn, cents in
            guard turn.state.isOpen else { throw ActorError("action_interrupted", "cut off", group: "actor") }
            return cents
        }
    }
}

private struct Treasury: Registry {
    var payer = Payer()
    let vault = Vault()
}

extension Billing {
    fileprivate var isInDoubt: Bool {
        get throws {
            try node.describe(Self.payer)["problems"]?.elements?.first?["reason"]?.string == "inDoubt"
        }
    }

    fileprivate func recover(repeating name: String) throws {
        var steering = Steering(.recover, by: "ada")
        steering.repeats = [name]
        try send(request: steering)
    }
}

@Suite("Operations in doubt")
struct DoubtTests {
    private static let payout: Payer.Script = { try await $0.payOut($1) }

    private func doubtful(
        _ script: @escaping Payer.Script = payout, format: FormatVersion = .current
    ) throws -> Billing {
        try Billing(script, format: format) { $0.shipping = .rejecting }
    }

    @Test(
        "A step in doubt is a problem that no restart or retry ends",
        arguments: [FormatVersion.v10, .current])
    func doubtIsStored(format: FormatVersion) throws {
        let billing = try doubtful(format: format)
        billing.repair()
        billing.node.restart()
        try billing.send(.retryNow)
        try billing.node.run(for: .days(2))
        #expect(try billing.isInDoubt)
        let entry: Payload = try #require(try billing.entry("transfer"))
        #expect(entry["status"]?.string == "inDoubt" && entry["attempts"]?.integer == 1)
        let key: String = try #require(entry["idempotencyKey"]?.string)
        let message: String? = try billing.node.describe(Billing.payer)["run"]?["error"]?["message"]?.string
        #expect(message == "no receipt (idempotency key \(key), input 300)")
        #expect(billing.refunds == [false])
    }

    @Test(
        "An operator completes, fails or repeats the step once", arguments: ["complete", "fail", "repeat"],
        0..<4)
    func doubtIsSettled(command: String, records: Int) throws {
        let billing = try doubtful()
        billing.repair()
        billing.node.restart(crashingAfter: records)
        switch command {
        case "complete": try billing.settle(.completeStep(nil, result: Payload("7")))
        case "fail": try billing.settle(.failStep("transfer"))
        default: try billing.recover(repeating: "transfer")
        }
        try billing.node.run(for: .seconds(1))
        #expect(try billing.status == (command == "fail" ? "failed" : "completed"))
        #expect(try billing.state("deliveries") == ["complete": 7, "fail": 0, "repeat": 300][command])
        #expect(billing.refunds == [command == "fail"])
    }

    @Test("No other command repeats the step, or reverses the work before it")
    func otherCommandsAreRefused() throws {
        let billing = try doubtful { workflow, service in
            try await workflow.consume("orders", from: \.orders) { scope, _ in try await scope.payOut(service)
            }
        }
        let commands: [ActorCommand] = [
            .recover, .cancel(rollback: true), .restart(input: nil), .rewind(to: "orders", isPreview: false),
            .skipMessage(nil, queue: nil),
        ]
        for command in commands {
            let error = #expect(throws: ActorError.self) { try billing.settle(command) }
            #expect(error?.message.contains("recover --repeat") == true, "\(command)")
        }
        #expect(throws: ActorError.self) { try billing.recover(repeating: "charge") }
        #expect(try billing.isInDoubt)
        try billing.send(.pause(reason: ""))
        #expect(try billing.isInDoubt)
        #expect(try billing.send(.cancel(rollback: false)).contains("in doubt may have taken effect"))
        #expect(billing.refunds == [false])
    }

    @Test("A deadline waits for the decision", arguments: [false, true], [false, true])
    func deadlineWaits(repeats: Bool, restarts: Bool) throws {
        let billing = try doubtful { workflow, service in
            try await workflow.withDeadline("limit", in: .minutes(5)) { try await $0.payOut(service) }
        }
        try billing.node.run(for: .hours(1))
        if restarts { billing.node.restart() }
        #expect(try billing.isInDoubt)
        billing.repair()
        if repeats {
            try billing.recover(repeating: "transfer")
        } else {
            try billing.settle(.completeStep(nil, result: Payload("300")))
        }
        try billing.node.run(for: .seconds(1))
        #expect(try billing.status == "completed")
        #expect(billing.refunds == [false])
    }

    @Test("A deadline that has passed ends its body at the next operation after the decision")
    func deadlineResumes() throws {
        let billing = try doubtful { workflow, service in
            try await workflow.withDeadline("limit", in: .minutes(5)) { scope in
                try await scope.payOut(service)
                try await scope.idle()
            }
        }
        try billing.node.run(for: .hours(1))
        try billing.settle(.completeStep(nil, result: Payload("300")))
        try billing.node.run(for: .seconds(1))
        #expect(try billing.status == "failed")
    }

    @Test("The other branches continue")
    func otherBranchesContinue() throws {
        let billing = try doubtful { workflow, service in
            _ = try await workflow.forEach("all", over: ["pay", "sleep"]) { scope, item in
                if item == "pay" { return try await scope.payOut(service) }
                try await scope.sleep("later", for: .hours(1))
                try await scope.countDelivery()
            }
        }
        try billing.node.run(for: .hours(2))
        #expect(try billing.state("deliveries") == 1)
        #expect(try billing.isInDoubt)
    }

    @Test("A deploy that removes a step in doubt stalls its run")
    func removalStalls() throws {
        let billing = try doubtful()
        let payer = Payer(service: billing.service) { workflow, service in
            try await workflow.charge(service)
            try await workflow.removed("transfer", was: .step, abandoningAttempt: true)
        }
        try billing.node.deploy(Payers(payer: payer))
        try billing.node.send(#""wake""#, to: "never", of: Billing.payer)
        #expect(try billing.status == "stalled")
    }

    @Test(
        "A call of an interrupted action is in doubt", arguments: ["complete", "fail", "repeat"],
        [false, true])
    func interruptedCallIsInDoubt(command: String, restarts: Bool) throws {
        let script: Payer.Script = { workflow, _ in
            try await workflow.sleep("deploy", for: .seconds(1))
            try await workflow.debit()
        }
        let billing = try Billing(script, format: .v10)
        try billing.node.deploy(Treasury(payer: Payer(script: script)))
        try billing.node.run(for: .hours(1))
        if restarts { billing.node.restart() }
        #expect(try billing.isInDoubt)
        #expect(try billing.entry("debit")?["input"]?.integer == 300)
        #expect(throws: ActorError.self) { try billing.settle(.completeStep(nil, result: Payload("{}"))) }
        _ = try billing.node.perform(.action("open", input: .null), on: "vault/v")
        switch command {
        case "complete": try billing.settle(.completeStep(nil, result: Payload("7")))
        case "fail": try billing.settle(.failStep("debit"))
        default: try billing.recover(repeating: "debit")
        }
        try billing.node.run(for: .seconds(1))
        #expect(try billing.status == (command == "fail" ? "failed" : "completed"))
        #expect(try billing.state("deliveries") == ["complete": 7, "fail": 0, "repeat": 300][command])
    }

    @Test("The failed step of a failed run can be completed", arguments: 0..<6)
    func failedStepIsCompleted(records: Int) throws {
        let attempts = SeenValues<Int>()
        let billing = try Billing { workflow, _ in
            try await workflow.step("transfer") { () -> Int in
                attempts.values.withLock { $0.append(1) }
                throw Unretryable("rejected")
            } commit: {
                $0.state.deliveries += $1
            }
        }
        #expect(throws: ActorError.self) { try billing.settle(.completeStep(nil, result: Payload("{}"))) }
        #expect(try billing.status == "failed")
        billing.node.restart(crashingAfter: records)
        try billing.settle(.completeStep("transfer", result: Payload("7")))
        #expect(try billing.status == "completed")
        #expect(try billing.state("deliveries") == 7)
        #expect(attempts.values.withLock { $0.count } == 1)
    }

    @Test("A failed step cannot be completed after earlier work was reversed")
    func reversedRunIsNotCompleted() throws {
        let billing = try Billing(Billing.saga) { $0.shipping = .rejecting }
        let error = #expect(throws: ActorError.self) {
            try billing.settle(.completeStep("ship", result: nil))
        }
        #expect(error?.message.contains("was rolled back") == true)
        #expect(try billing.status == "failed")
    }

    @Test("An attempt knows of a crash in the first attempt, and when the step began")
    func attemptKnowsOfCrash() throws {
        let seen = SeenValues<StepAttempt>()
        let billing = try Billing { workflow, _ in
            try await workflow.step("transfer", timeout: nil) { attempt in
                seen.values.withLock { $0.append(attempt) }
                if attempt.number == 1 { try await Task.sleep(for: .days(1)) }
            }
        }
        billing.node.clock.advance(by: .hours(25))
        billing.node.restart()
        try billing.node.run(for: .seconds(1))
        let attempts: [StepAttempt] = seen.values.withLock { $0 }
        #expect(attempts.map(\.followsUnknownOutcome) == [false, true])
        #expect(try #require(attempts.last).stepAge > .hours(24))
    }
}
