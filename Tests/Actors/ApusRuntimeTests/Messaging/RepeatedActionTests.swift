import Apus
import ApusBase
import ApusProtocol
import Foundation
import Testing

@testable import WorkflowTrials

private enum Ending: String, Codable, Sendable { case timeout, changeAndTimeout, changeAndError }

private struct Wallet: DurableActor {
    struct Actions: Declarations {
        /// Fails the first time, and logs its idempotency key each time.
        let payOut = AsyncAction<Ending, NoOutput> { context, ending in
            let log: EffectLog = context.definition.log
            log.record(context.idempotencyKey)
            guard log.entries.count == 1 else { return }
            if ending != .timeout { try await context.turn { _ in } }
            if ending == .changeAndError { throw ActorError("closed", "the bank is closed") }
            _ = try await context.wait(within: .hours(1)) { _ in false }
        }
        let crash = Action<NoInput, NoOutput> { _ in throw Oops("broken") }
    }

    var log: EffectLog = EffectLog()
}

/// Reaches the wallet in the way that its key names.
private struct Payout: DurableActor {
    typealias Input = Ending

    let options: ActorOptions = ActorOptions(failedRollbacks: .retry)

    func run(_ workflow: inout Workflow<Self>) async throws {
        let ending: Ending = try workflow.requiredInput
        switch workflow.key.parts[0] {
        case "call": try await workflow.call("pay", \Bank.wallet, "a") { $0.payOut(ending) }
        case "plainCall": try await workflow.call("pay", \Bank.wallet, "a") { $0.crash() }
        case "oneWay": try await workflow.turn("pay") { $0.call(\Bank.wallet, "a") { $0.payOut(ending) } }
        case "mixed":
            try await workflow.turn("pay") { turn in
                turn.call(\Bank.wallet, "a") { $0.payOut(ending) }
                turn.call(\Bank.wallet, "a") { $0.crash() }
            }
        default:
            try await workflow.turn("pay") { _ in
            } rollback: { turn in
                turn.call(\Bank.wallet, "a") { $0.payOut(ending) }
            }
            throw Unretryable("sold out")
        }
    }
}

private struct ScheduledWallet: DurableActor {
    struct Actions: Declarations {
        let payOut = AsyncAction<Ending, NoOutput> { context, ending in
            let log: EffectLog = context.definition.log
            log.record(context.idempotencyKey)
            guard log.entries.count == 1 else { return }
            if ending != .timeout { try await context.turn { _ in } }
            throw ending == .changeAndError ? ActorError("closed", "the bank is closed") : .internalError
        }
    }
    typealias Input = Ending

    var log: EffectLog = EffectLog()

    func onCreate(_ turn: inout Turn<Self>, input: Ending?) {
        turn.schedule(after: .seconds(1), named: "rent") { $0.payOut(input ?? .timeout) }
    }
}

private struct Bank: Registry {
    var wallet: Wallet = Wallet()
    var scheduled: ScheduledWallet = ScheduledWallet()
    let payout: Payout = Payout()
}

@Suite("Commands that execute a failed asynchronous action again")
struct RepeatedActionTests {
    private let log: EffectLog = EffectLog()
    private let node: SteppedNode

    init() throws {
        node = try SteppedNode(Bank(wallet: Wallet(log: log), scheduled: ScheduledWallet(log: log)))
    }

    private func fail(_ path: String, with ending: Ending) throws {
        try node.perform(.getOrCreate(input: Payload("\"\(ending.rawValue)\"")), on: path)
        try node.run(for: .minutes(10))
    }

    /// Checks that the plain command repeats only an action without changes, and that its key stays the same.
    private func check(_ plain: Steering, repeating: Steering, on path: String, after ending: Ending) throws {
        try fail(path, with: ending)
        node.restart()
        node.confirmsPlans = false
        if ending != .timeout {
            let refusal = #expect(throws: ActorError.self) { try node.perform(.steer(plain), on: path) }
            #expect(refusal?.message.contains("--repeat") == true)
            try node.run(for: .minutes(10))
        }
        #expect(log.entries.count == 1)
        try node.perform(.steer(ending == .timeout ? plain : repeating), on: path)
        try node.run(for: .minutes(10))
        #expect(log.entries.count == 2 && log.names.count == 1)
    }

    private var repeatingRecovery: Steering {
        var command = Steering(.recover)
        command.repeats = ["pay"]
        return command
    }

    @Test(
        "A11: `recover` repeats a call after a change only with --repeat",
        arguments: ["timeout", "changeAndTimeout", "changeAndError"])
    func recoverRepeatsCall(ending: String) throws {
        try check(
            Steering(.recover), repeating: repeatingRecovery, on: "payout/call",
            after: try #require(Ending(rawValue: ending)))
    }

    @Test(
        "A11: a rollback repeats a call after a change only with --repeat",
        arguments: ["changeAndTimeout", "changeAndError"])
    func recoverRepeatsRollback(ending: String) throws {
        try check(
            Steering(.recover), repeating: repeatingRecovery, on: "payout/rollback",
            after: try #require(Ending(rawValue: ending)))
    }

    @Test(
        "A11: `resend` repeats a call after a change only with --repeat",
        arguments: ["timeout", "changeAndTimeout", "changeAndError"])
    func resendRepeatsCall(ending: String) throws {
        let repeating = Steering(.resendUndelivered, options: .repeatChanges)
        try check(
            Steering(.resendUndelivered), repeating: repeating, on: "payout/oneWay",
            after: try #require(Ending(rawValue: ending)))
    }

    @Test(
        "A11: `schedules run` repeats a firing after a change only with --repeat",
        arguments: ["timeout", "changeAndTimeout", "changeAndError"])
    func scheduleRepeatsFiring(ending: String) throws {
        let plain: Steering = .runSchedule(name: "rent")
        try check(
            plain, repeating: plain.with(options: .repeatChanges), on: "scheduled/a",
            after: try #require(Ending(rawValue: ending)))
    }

    @Test("A11: a call in doubt that an operator has failed still needs --repeat")
    func failedDoubtNeedsRepeat() throws {
        try fail("payout/call", with: .changeAndTimeout)
        try node.perform(.steer(.failStep("pay")), on: "payout/call")
        #expect(try node.status(of: "payout/call") == "failed")
        node.confirmsPlans = false
        #expect(throws: ActorError.self) { try node.command(.recover, on: "payout/call") }
        try node.perform(.steer(repeatingRecovery), on: "payout/call")
        #expect(log.entries.count == 2 && log.names.count == 1)
    }

    @Test("A11: a restart with a rollback does not repeat a rollback's call that failed after a change")
    func restartRepeatsNoChangedCall() throws {
        try fail("payout/rollback", with: .changeAndTimeout)
        _ = try? node.perform(
            .steer(Steering(.restart(input: nil), options: .rollback)), on: "payout/rollback")
        try node.run(for: .minutes(10))
        #expect(log.entries.count == 1)
    }

    @Test("`resend` sends the other messages, and keeps a call that failed after a change")
    func resendSkipsChangedCall() throws {
        try fail("payout/mixed", with: .changeAndError)
        let reply: ActorReply = try node.perform(.steer(Steering(.resendUndelivered)), on: "payout/mixed")
        guard case .output(let document) = reply else { throw Oops("\(reply)") }
        #expect(document["detail"]?.string?.hasPrefix("1 message was sent again; calls that failed") == true)
        try node.run(for: .minutes(1))
        #expect(try node.json("undelivered", "count", of: "payout/mixed") == "2")
        #expect(log.entries.count == 1)
    }

    @Test("The failure of a synchronous action needs no --repeat")
    func synchronousActionIsRepeated() throws {
        try fail("payout/plainCall", with: .timeout)
        try node.command(.recover, on: "payout/plainCall")
        #expect(node.logLines(with: "broken").count >= 2)
    }

    @Test("The advice for a run whose call failed after a change accepts nothing")
    func adviceAcceptsNothing() throws {
        try fail("payout/call", with: .changeAndError)
        let reply: ActorReply = try node.perform(.read(ReadAdvice()), on: "payout/call")
        guard case .document(let document) = reply else { throw Oops("\(reply)") }
        var example = ProblemExample(try #require(ActorAddress(path: "payout/call")), status: .failed)
        example.advice = try JSONDecoder().decode(ReadAdvice.Output.self, from: Data(document.bytes))
        #expect(example.remedies(for: .failed).first?.command == "apus runs recover payout/call")
    }
}
