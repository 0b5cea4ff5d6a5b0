import Apus
import ApusBase
import ApusProtocol
import ApusTesting
import Testing

@testable import ApusExecutor
@testable import WorkflowTrials

/// Pays instalments under one schedule name, in an action that takes ten minutes.
private struct Lease: DurableActor {
    struct Plan: Codable, Sendable {
        var month: String
        var minutes: Int
    }

    struct State: DurableState {
        var began: [String] = []
        var paid: [String] = []
        /// The idempotency keys of the firings that have begun.
        var keys: Set<String> = []
        var isBankDown: Bool = false
    }

    struct Actions: Declarations {
        let plan = Action<Plan, NoOutput> { turn, plan in
            turn.schedule(after: .minutes(plan.minutes), named: "rent", missed: .none) { $0.pay(plan.month) }
        }
        let planSeries: Action<String, NoOutput> = Action { turn, month in
            turn.schedule(after: .zero, named: "rent") { $0.payInSeries(month) }
        }
        let setBankDown = Action<Bool, NoOutput> { turn, isDown in turn.state.isBankDown = isDown }
        let pay: AsyncAction<String, NoOutput> = AsyncAction { context, month in
            try await context.turn { $0.state.began.append(month) }
            if try await context.wait(within: .minutes(10), until: { $0.isBankDown }) {
                throw ActorError("bank_down", "the bank is down")
            }
            try await context.turn { $0.state.paid.append(month) }
            return NoOutput()
        }
        /// Starts again after a crash. If `month` is a number, it schedules its successor after that many
        /// minutes.
        let payInSeries: AsyncAction<String, NoOutput> = AsyncAction(idempotent: true) { context, month in
            let key: String = context.idempotencyKey
            try await context.turn { turn in
                guard turn.state.keys.insert(key).inserted else { return }
                turn.state.began.append(month)
                guard let minutes = Int(month), turn.state.began.count < 3 else { return }
                turn.schedule(after: .minutes(minutes), named: "rent") { $0.payInSeries(month) }
            }
            _ = try await context.wait(within: .minutes(10), until: { $0.isBankDown })
            try await context.turn { $0.state.paid.append(month) }
            return NoOutput()
        }
    }

    let options: ActorOptions = ActorOptions(actionTimeout: .days(1))

    func onWake(_ turn: inout Turn<Self>) {
        guard let minutes = Int(turn.key.parts[0]), turn.state.paid.isEmpty else { return }
        let deposit: String = "deposit \(turn.state.began.count)"
        turn.schedule(after: .minutes(minutes), named: "rent", missed: .all) { $0.payInSeries(deposit) }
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

    private func runSchedule(_ name: String = "rent") throws -> String {
        let command: Steering = .runSchedule(name: name).with(options: .repeatChanges)
        let reply: ActorReply = try node.perform(.steer(command), on: Self.path)
        guard case .output(let document) = reply else { return "" }
        return document["detail"]?.string ?? ""
    }

    private func list(_ member: String, of path: String = Self.path) throws -> String? {
        try node.json("state", member, of: path)
    }

    private func restart(after outage: Duration) {
        node.store.crash()
        node.clock.advance(by: outage)
        node.restart()
    }

    @Test("One that is due during the unfinished firing waits for it", arguments: [0, 1, 20])
    func overlapWaits(minutes: Int) throws {
        try plan("jan", in: 1)
        try node.run(for: .minutes(2))
        try plan("feb", in: minutes)
        try node.run(for: .hours(1))
        #expect(try list("paid") == #"["jan","feb"]"#)
    }

    @Test("The successor that a firing sets waits for it", arguments: ["0", "5", "60"], [false, true])
    func successorWaits(delay: String, hasOutage: Bool) throws {
        try node.call("planSeries", #""\#(delay)""#, on: Self.path)
        try node.run(for: .minutes(2))
        if hasOutage { restart(after: .days(1)) }
        try node.run(for: .minutes(5))
        #expect(try list("began") == #"["\#(delay)"]"#)
        try node.run(for: .hours(3))
        #expect(try list("paid") == #"["\#(delay)","\#(delay)","\#(delay)"]"#)
    }

    @Test(
        "A declaration in `onWake` does not double the firing that a crash has interrupted",
        arguments: ["lease/0", "lease/1"], [1, 2])
    func wakeHookDoesNotDoubleFiring(path: String, crashCount: Int) throws {
        try node.perform(.getOrCreate(input: nil), on: path)
        for _ in 0..<crashCount {
            try node.run(for: .minutes(2))
            restart(after: .hours(1))
        }
        try node.run(for: .hours(1))
        #expect(try list("paid", of: path) == #"["deposit 0"]"#)
    }

    @Test("`run` repeats the failed one, and leaves the next one for its time")
    func runRepeatsTheFailure() throws {
        try fail("jan")
        try plan("feb", in: 60)
        #expect(try runSchedule().contains("the failed firing"))
        try node.run(for: .hours(2))
        #expect(try list("paid") == #"["jan","feb"]"#)
        #expect(try node.describe(Self.path)["failedSchedules"] == nil)
    }

    @Test("The output of `run` warns of a second firing")
    func runWarns() throws {
        try fail("jan")
        #expect(try !runSchedule().contains("also fires"))
        try node.run(for: .hours(1))
        #expect(try list("began") == #"["jan","jan"]"#)
        try plan("feb", in: 60)
        let detail: String = try runSchedule()
        #expect(detail.contains("also fires at its due time"))
    }

    @Test("A failure stays repeatable after other work with its name has ended", arguments: [false, true])
    func failureOutlastsOtherWork(otherFails: Bool) throws {
        try fail("jan")
        if otherFails {
            try fail("feb")
            _ = try runSchedule()
        } else {
            try plan("feb", in: 1)
        }
        try node.run(for: .hours(1))
        restart(after: .hours(1))
        let failures: [Payload] = try node.describe(Self.path)["failedSchedules"]?.elements ?? []
        #expect(failures.map { $0["schedule"]?.string } == ["rent.failed-1"])
        _ = try runSchedule("rent.failed-1")
        try node.run(for: .hours(1))
        #expect(try list("paid") == #"["feb","jan"]"#)
        #expect(try node.describe(Self.path)["failedSchedules"] == nil)
    }
}
