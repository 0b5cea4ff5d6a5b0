import Apus
import ApusBase
import ApusProtocol
import ApusTesting
import Testing

@testable import ApusExecutor

/// Pays instalments under one schedule name, in an action that takes ten minutes.
private struct Lease: DurableActor {
    struct Plan: Codable, Sendable {
        var month: String
        var minutes: Int
    }

    struct State: DurableState {
        var began: [String] = []
        var paid: [String] = []
        var isBankDown: Bool = false
    }

    struct Actions: Declarations {
        let plan = Action<Plan, NoOutput> { turn, plan in
            turn.schedule(after: .minutes(plan.minutes), named: "rent") { $0.pay(plan.month) }
        }
        let setBankDown = Action<Bool, NoOutput> { turn, isDown in turn.state.isBankDown = isDown }
        let pay: AsyncAction<String, NoOutput> = AsyncAction { context, month in
            try await context.turn { turn in
                turn.state.began.append(month)
                guard month == "again", turn.state.began.count < 3 else { return }
                turn.schedule(after: .zero, named: "rent") { $0.pay(month) }
            }
            if try await context.wait(within: .minutes(10), until: { $0.isBankDown }) {
                throw ActorError("bank_down", "the bank is down")
            }
            try await context.turn { $0.state.paid.append(month) }
            return NoOutput()
        }
    }

    let options: ActorOptions = ActorOptions(actionTimeout: .days(1))

    func onWake(_ turn: inout Turn<Self>) {
        guard turn.key.parts[0] == "deposit", turn.state.paid.isEmpty else { return }
        turn.schedule(after: .zero, named: "rent") { $0.pay("deposit") }
    }
}

private struct Leases: Registry { let lease: Lease = Lease() }

@Suite("One-time schedules that share a name")
struct InstalmentTests {
    private static let path: String = "lease/a"
    private let node: SteppedNode

    init() throws { node = try SteppedNode(Leases()) }

    private func plan(_ month: String, in minutes: Int) throws {
        let input = Payload(#"{"month":"\#(month)","minutes":\#(minutes)}"#)
        try node.perform(.action("plan", input: input), on: Self.path)
    }

    private func fail(_ month: String) throws {
        try node.perform(.action("setBankDown", input: Payload("true")), on: Self.path)
        try plan(month, in: 1)
        try node.run(for: .minutes(2))
        try node.perform(.action("setBankDown", input: Payload("false")), on: Self.path)
    }

    private func runSchedule() throws -> String {
        let reply: ActorReply = try node.perform(.steer(.runSchedule(name: "rent")), on: Self.path)
        guard case .output(let document) = reply else { return "" }
        return document["detail"]?.string ?? ""
    }

    private func list(_ member: String, of path: String = Self.path) throws -> String? {
        try node.json("state", member, of: path)
    }

    @Test("The next one waits for the unfinished firing", arguments: ["jan", "feb"], [false, true])
    func nextOneWaits(month: String, hasOutage: Bool) throws {
        try plan("jan", in: 1)
        try node.run(for: .minutes(2))
        try plan(month, in: 1)
        if hasOutage {
            node.store.crash()
            node.clock.advance(by: .days(1))
            node.restart()
        }
        try node.run(for: .minutes(5))
        #expect(try list("began") == #"["jan"]"#)
        try node.run(for: .hours(1))
        #expect(try list("paid") == #"["jan","\#(month)"]"#)
    }

    @Test("An action can schedule itself again without a delay")
    func actionSchedulesItself() throws {
        try plan("again", in: 0)
        try node.run(for: .hours(1))
        #expect(try list("paid") == #"["again","again","again"]"#)
    }

    @Test("Asking for the unfinished firing again without a delay starts no second one, and is logged")
    func duplicateIsSkipped() throws {
        for month in ["jan", "jan", "jan", "feb"] {
            try plan(month, in: 0)
            try node.run(for: .minutes(1))
        }
        try node.run(for: .hours(1))
        #expect(try list("paid") == #"["jan","feb"]"#)
        #expect(node.logLines(with: "has the same action and input").count == 1)
    }

    @Test("A declaration in `onWake` does not double the firing that a crash has interrupted")
    func wakeHookDoesNotDoubleFiring() throws {
        try node.perform(.getOrCreate(input: nil), on: "lease/deposit")
        try node.run(for: .minutes(2))
        node.restart()
        try node.run(for: .hours(1))
        #expect(try list("paid", of: "lease/deposit") == #"["deposit"]"#)
    }

    @Test("`run` repeats the failed one, and leaves the next one for its time")
    func runRepeatsTheFailure() throws {
        try fail("jan")
        try plan("feb", in: 60)
        #expect(try runSchedule().contains("the failed firing"))
        try node.run(for: .hours(2))
        #expect(try list("paid") == #"["jan","feb"]"#)
        #expect(node.logLines(with: "no longer listed").isEmpty)
    }

    @Test("The output of `run` warns of repeated turns only after a failure, and of a second firing")
    func runWarns() throws {
        try fail("jan")
        #expect(try runSchedule().contains("new idempotency key"))
        try node.run(for: .hours(1))
        #expect(try list("began") == #"["jan","jan"]"#)
        try plan("feb", in: 60)
        let detail: String = try runSchedule()
        #expect(!detail.contains("new idempotency key"))
        #expect(detail.contains("also fires at its due time"))
    }

    @Test(
        "The advice to run a schedule warns of repeated turns",
        arguments: [ProblemExample.Subject.schedule("s"), .endedSchedule("s"), .pausedSchedule("s")])
    func adviceWarns(subject: ProblemExample.Subject) throws {
        let address = try #require(ActorAddress(path: Self.path))
        let example = ProblemExample(address, status: .completed, subject: subject)
        let run: Remedy? = example.remedies(for: .failedSchedule).first { $0.arguments[1] == "run" }
        #expect(run?.purpose.contains("new idempotency key") == true)
    }

    @Test("The log names a failure that the next one's outcome replaces")
    func replacedFailureIsLogged() throws {
        try fail("jan")
        try plan("feb", in: 1)
        try node.run(for: .hours(1))
        #expect(node.logLines(with: "no longer listed").count == 1)
    }
}
