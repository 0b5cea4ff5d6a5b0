import Apus
import ApusBase
import ApusProtocol
import ApusTesting
import Testing

@testable import ApusExecutor
@testable import WorkflowTrials

/// Bills each hour, in an action that takes as many minutes as the actor's key says.
private struct Meter: DurableActor {
    struct State: DurableState {
        var start: Timestamp?
        var began: [Int] = []
        var ended: [Int] = []
        /// The largest number of firings that have run at the same time.
        var concurrency: Int = 0
    }

    struct Actions: Declarations {
        let wake = Action<NoInput, NoOutput> { _ in }
        let bill = AsyncAction<NoInput, NoOutput>(idempotent: true) { context, _ in
            let hour: Int = try await context.turn { turn in
                let elapsed: Duration = (turn.scheduledAt ?? turn.now).since(turn.state.start ?? turn.now)
                let hour = Int(elapsed.components.seconds / 3_600)
                let isRestart: Bool =
                    turn.state.began.count { $0 == hour } > turn.state.ended.count { $0 == hour }
                if !isRestart { turn.state.began.append(hour) }
                turn.state.concurrency = max(
                    turn.state.concurrency, turn.state.began.count - turn.state.ended.count)
                return hour
            }
            _ = try await context.wait(within: .minutes(Int(context.key.parts[0]) ?? 0)) { _ in false }
            try await context.turn { $0.state.ended.append(hour) }
            return NoOutput()
        }
    }

    let options: ActorOptions = ActorOptions(actionTimeout: .days(1))
    /// The time after which `onWake` declares another interval.
    var changesAfter: Duration = .days(365)
    var missed: MissedTimes = .all

    func onWake(_ turn: inout Turn<Self>) {
        let start: Timestamp = turn.state.start ?? turn.now
        turn.state.start = start
        let interval: Duration = turn.now.since(start) > changesAfter ? .days(7) : .hours(1)
        turn.schedule(every: interval, named: "fee", missed: missed) { $0.bill() }
    }
}

private struct Meters: Registry { var meter: Meter = Meter() }

@Suite("Missed times of an asynchronous action")
struct MissedTimeTests {
    private func node(with path: String, _ meters: Meters = Meters()) throws -> SteppedNode {
        let node = try SteppedNode(meters)
        _ = try node.perform(.getOrCreate(input: nil), on: path)
        try node.run(for: .minutes(1))
        return node
    }

    private func restart(_ node: SteppedNode, after outage: Duration) {
        node.store.crash()
        node.clock.advance(by: outage)
        node.restart()
    }

    /// A slow action begins hour 6 at 6:46. Hour 7 then has no waiting time before it, and is an overlap.
    @Test(
        "Each time of an outage fires in order, and so do the times behind them",
        arguments: [(0, "[1,2,3,4,5,6,7,8,9,10,11,12,13,14]"), (45, "[1,2,3,4,5,6,8,9,10,11,12,13,14]")])
    func backlogWaitsItsTurn(minutes: Int, hours: String) throws {
        let path: String = "meter/\(minutes)"
        let node: SteppedNode = try node(with: path)
        restart(node, after: .hours(3))
        try node.run(for: .hours(11) + .minutes(50))
        let ended: String? = try node.json("state", "ended", of: path)
        #expect(ended == hours)
        #expect(try node.json("state", "concurrency", of: path) == "1")
    }

    @Test("The node warns of a backlog that grows", arguments: [45, 90])
    func growingBacklogWarns(minutes: Int) throws {
        let node: SteppedNode = try node(with: "meter/\(minutes)")
        restart(node, after: .hours(3))
        try node.run(for: .hours(10))
        #expect(node.logLines(with: "falling further behind").count == (minutes > 60 ? 1 : 0))
    }

    @Test("A time that becomes due during an attempt is still skipped")
    func overlapIsSkipped() throws {
        let node: SteppedNode = try node(with: "meter/90")
        try node.run(for: .hours(5))
        #expect(try node.json("state", "began", of: "meter/90") == "[1,3,5]")
    }

    @Test("The times before a repeated attempt wait for it")
    func repeatedAttemptKeepsBacklog() throws {
        let node: SteppedNode = try node(with: "meter/10")
        try node.run(for: .minutes(65))
        restart(node, after: .hours(3))
        try node.run(for: .minutes(45))
        #expect(try node.json("state", "ended", of: "meter/10") == "[1,2,3,4]")
        #expect(try node.json("state", "concurrency", of: "meter/10") == "1")
    }

    @Test("The times of a pause fire after it, also behind an operator's firing")
    func resumedScheduleKeepsBacklog() throws {
        let node: SteppedNode = try node(with: "meter/10")
        _ = try node.perform(.steer(.pauseSchedule(name: "fee")), on: "meter/10")
        try node.run(for: .hours(3))
        _ = try node.perform(.steer(.runSchedule(name: "fee")), on: "meter/10")
        _ = try node.perform(.steer(.resumeSchedule(name: "fee")), on: "meter/10")
        try node.run(for: .minutes(45))
        #expect(try node.json("state", "ended", of: "meter/10") == "[3,1,2,3]")
    }

    @Test("The missed times of a schedule that `onWake` replaces fire one after another")
    func replacedScheduleKeepsBacklog() throws {
        let node: SteppedNode = try node(with: "meter/10", Meters(meter: Meter(changesAfter: .hours(2))))
        restart(node, after: .hours(3))
        try node.run(for: .hours(2))
        #expect(try node.json("state", "ended", of: "meter/10") == "[1,2,3]")
        #expect(try node.json("state", "concurrency", of: "meter/10") == "1")
    }

    @Test("With `missed: .once`, the last time of an outage waits for a repeated attempt")
    func repeatedAttemptKeepsCatchUp() throws {
        let node: SteppedNode = try node(with: "meter/10", Meters(meter: Meter(missed: .once)))
        try node.run(for: .minutes(65))
        restart(node, after: .hours(3))
        try node.run(for: .minutes(45))
        #expect(try node.json("state", "ended", of: "meter/10") == "[1,4]")
        #expect(try node.json("state", "concurrency", of: "meter/10") == "1")
    }

    @Test(
        "The times of a pause outlast a new rule, and fire after a resume but not after a cancel",
        arguments: [
            (Steering.resumeSchedule(name: "fee"), "[4,1,2,3]"), (Steering(.unschedule(name: "fee")), "[4]"),
        ])
    func pausedBacklogOutlastsNewRule(command: Steering, hours: String) throws {
        let node: SteppedNode = try node(with: "meter/10", Meters(meter: Meter(changesAfter: .hours(2))))
        try node.perform(.steer(.pauseSchedule(name: "fee")), on: "meter/10")
        restart(node, after: .hours(3))
        try node.perform(.action("wake", input: .null), on: "meter/10")
        restart(node, after: .hours(1))
        try node.perform(.steer(.runSchedule(name: "fee")), on: "meter/10")
        try node.run(for: .hours(1))
        #expect(try node.json("state", "ended", of: "meter/10") == "[4]")
        try node.perform(.steer(command), on: "meter/10")
        try node.run(for: .hours(1))
        #expect(try node.json("state", "ended", of: "meter/10") == hours)
    }

    @Test("The log reports the missed times that a new rule drops", arguments: [100, 101])
    func droppedTimesAreLogged(hours: Int) throws {
        let node: SteppedNode = try node(with: "meter/0", Meters(meter: Meter(changesAfter: .hours(2))))
        restart(node, after: .hours(hours))
        // The crashed host can also wake the actor while it is torn down.
        let earlierCount: Int = node.logLines(with: "will not fire").count
        try node.run(for: .minutes(1))
        #expect(node.logLines(with: "will not fire").count - earlierCount == hours - 100)
    }
}
