import ApusActorCore
import ApusBase
import Testing

@Suite("Pauses and outcomes of schedules")
struct ScheduleStatusTests {
    private static let pause: ScheduleStatus.Pause = .init(at: Timestamp(rawValue: 5), by: "a", reason: "b")

    /// A table and its stored items.
    private struct Fixture {
        var table: ScheduleTable = ScheduleTable()
        var items: [[UInt8]: [UInt8]] = [:]
        var now: Timestamp = Timestamp(rawValue: 1_800_000_000_000_000)

        mutating func apply(_ edit: (inout ScheduleTable, Timestamp) -> [ScheduleTable.Change]) {
            for change in edit(&table, now) {
                switch change {
                case .put(let id, let value): items[id] = value
                case .delete(let id): items[id] = nil
                }
            }
        }

        /// Declares a schedule as `onWake` does.
        mutating func declare(
            _ name: String, every seconds: Int? = 10, missed: MissedTimes = .once,
            overlap: OverlappingTimes = .skip
        ) {
            let next: Timestamp = now + .seconds(seconds ?? 0)
            let rule: ScheduleRule = seconds.map { .every(.seconds($0), from: now) } ?? .once(at: next)
            let schedule = Schedule(
                name: name, action: "bill", input: [49], rule: rule, missed: missed,
                overlap: overlap, next: next)
            let earlier = table.schedules
            apply { $0.set(schedule) + $0.preserveDueTimes(of: earlier, at: $1) }
        }

        mutating func fire(_ outcome: Firing.Outcome = .completed(output: nil)) -> [Firing] {
            var fired: [Firing] = []
            while let due = table.processNextDue(at: now) {
                switch due {
                case .pass(let changes): apply { _, _ in changes }
                case .fire(let firing, let changes):
                    apply { changes + $0.end(firing, outcome, at: $1) }
                    apply { $0.noteOutcome(of: firing, outcome, at: $1) }
                    fired.append(firing)
                }
            }
            return fired
        }

        /// Starts the due firings as asynchronous actions.
        mutating func start() -> [Firing] {
            var started: [Firing] = []
            while let due = table.processNextDue(at: now) {
                switch due {
                case .pass(let changes): apply { _, _ in changes }
                case .fire(let firing, let changes):
                    apply { table, _ in changes + table.markStarted(firing) }
                    started.append(firing)
                }
            }
            return started
        }

        mutating func reload() throws {
            table = ScheduleTable()
            for (id, value) in items.sorted(by: { $0.key.lexicographicallyPrecedes($1.key) }) {
                try table.restore(id: id, value: value)
            }
        }
    }

    @Test("A paused schedule fires only by command, and a failure lasts until a success", arguments: 1...40)
    func generatedCommandsKeepTheStatus(seed: Int) throws {
        var random = SplitMix64(seed: UInt64(seed))
        var fixture = Fixture()
        var paused: Set<String> = []
        var failed: Set<String> = []
        for _ in 0..<200 {
            let name: String = "s\(random.next() % 3)"
            var requested: [String] = []
            switch random.next() % 8 {
            case 0: fixture.declare(name, every: .random(in: 9...10, using: &random))
            case 1: fixture.declare(name, every: nil)
            case 2:
                fixture.apply { table, _ in table.pause(name, Self.pause) }
                if fixture.table[name] != nil { paused.insert(name) }
            case 3:
                fixture.apply { $0.resume(name, at: $1) }
                paused.remove(name)
            case 4:
                fixture.apply { $0.addFiring(of: name, at: $1) }
                requested = [name]
            case 5:
                fixture.apply { table, _ in table.cancel(name) + table.removeStatus(ofCancelled: name) }
                paused.remove(name)
                failed.remove(name)
            default: fixture.now = fixture.now + .seconds(15)
            }
            if Bool.random(using: &random) { try fixture.reload() }
            let fails = Bool.random(using: &random)
            let fired: [String] = fixture.fire(fails ? .failed("no") : .completed(output: nil)).map(
                \.schedule)
            failed = fails ? failed.union(fired) : failed.subtracting(fired)
            let firedInPause: [String] = fired.filter(paused.contains)
            let requestedInPause: [String] = requested.filter(paused.contains)
            try #require(firedInPause == requestedInPause)
            try #require(fixture.table.statuses.hasFailure == !failed.isEmpty)
            try #require((fixture.table.wakeTime == nil) == (fixture.table.schedules.count == paused.count))
        }
    }

    /// The rules change in `onWake`, the actions are asynchronous, and a reload interrupts them.
    @Test("A50: no pause, new rule or crash loses or repeats a time that must fire", arguments: 1...40)
    func generatedTimesFireOnce(seed: Int) throws {
        var random = SplitMix64(seed: UInt64(seed))
        var fixture = Fixture()
        var owed: [Timestamp] = []
        var fired: [Timestamp] = []
        var running: [Firing] = []
        var started: Set<UInt64> = []
        var isPaused: Bool = false
        var interval: Int?
        var next: Timestamp?
        for step in 0..<200 {
            let isDraining: Bool = step >= 60
            switch isDraining ? UInt64(step % 2) : random.next() % 6 {
            case 0:
                fixture.apply { $0.resume("s", at: $1) }
                isPaused = false
            case 1:
                for firing in running { fixture.apply { $0.end(firing, .completed(output: nil), at: $1) } }
                fired += exchange(&running, with: []).map(\.dueTime)
            case 2:
                fixture.apply { $0.pause("s", .init(at: $1, by: "", reason: "")) }
                isPaused = fixture.table["s"] != nil
            case 3:
                try fixture.reload()
                running = []
                let declared: Int? = [nil, 9, 10].randomElement(using: &random) ?? nil
                // Declaring an unchanged rule, or the same instant again, adds no time.
                if declared == nil, owed.last == fixture.now { break }
                fixture.declare("s", every: declared, missed: .all, overlap: .queue)
                if declared == nil || declared != interval { next = fixture.now + .seconds(declared ?? 0) }
                interval = declared
            default: fixture.now = fixture.now + .seconds(15)
            }
            while let time = next, time <= fixture.now {
                owed.append(time)
                next = interval.map { time + .seconds($0) }
            }
            for firing in fixture.start() {
                let isNew: Bool = started.insert(firing.number).inserted
                // A firing that was queued before the pause counts as running.
                let pauseTime: Timestamp? = isPaused ? fixture.table.statuses["s"].pause?.time : nil
                if isNew, let pauseTime { try #require(firing.dueTime <= pauseTime) }
                running.append(firing)
            }
            try #require(running.count <= 1)
        }
        #expect(fired == owed)
    }

    @Test("The failure of a held firing is reported, although an operator's firing has a higher number")
    func heldFiringReportsItsFailure() {
        var fixture = Fixture()
        fixture.declare("a", missed: .all)
        fixture.apply { table, _ in table.pause("a", Self.pause) }
        fixture.now = fixture.now + .seconds(15)
        fixture.declare("a", every: 9, missed: .all)
        fixture.apply { $0.addFiring(of: "a", at: $1) }
        #expect(fixture.fire().count == 1)
        fixture.apply { $0.resume("a", at: $1) }
        #expect(fixture.fire(.failed("no")).count == 1)
        #expect(fixture.table.statuses.hasFailure)
    }

    @Test("A repeated failure keeps its due time, also during a pause", arguments: [false, true])
    func repeatKeepsDueTime(isPaused: Bool) {
        var fixture = Fixture()
        fixture.declare("a")
        fixture.now = fixture.now + .seconds(12)
        let failed: [Firing] = fixture.fire(.failed("no"))
        if isPaused { fixture.apply { $0.pause("a", .init(at: $1, by: "", reason: "")) } }
        fixture.now = fixture.now + .seconds(1)
        fixture.apply { $0.addFiring(of: "a", at: $1) }
        #expect(fixture.fire().map(\.dueTime) == failed.map(\.dueTime))
        #expect(!fixture.table.statuses.hasFailure)
    }

    @Test("The outcome of an earlier time does not replace a later failure", arguments: [false, true])
    func laterFailureRemains(failsAgain: Bool) {
        var fixture = Fixture()
        fixture.declare("a", missed: .all)
        fixture.now = fixture.now + .seconds(25)
        let times: [Timestamp] = fixture.fire(.failed("no")).map(\.dueTime)
        fixture.apply { $0.addFiring(of: "a", for: times[0], at: $1) }
        #expect(fixture.fire(failsAgain ? .failed("no") : .completed(output: nil)).count == 1)
        #expect(fixture.table.statuses["a"].failedFiring?.dueTime == times[1])
    }

    @Test("Only the policy `all` fires the times of a pause", arguments: MissedTimes.allCases)
    func resumeSkipsTheTimesOfThePause(missed: MissedTimes) {
        var fixture = Fixture()
        fixture.declare("a", missed: missed)
        fixture.apply { table, _ in table.pause("a", Self.pause) }
        fixture.now = fixture.now + .seconds(35)
        fixture.apply { $0.resume("a", at: $1) }
        let fired: [Firing] = fixture.fire()
        #expect(fired.count == (missed == .all ? 3 : 0))
        #expect(fixture.table.wakeTime == fixture.now + .seconds(5))
    }

    @Test(
        "The newest failed one-time schedules outlast their firings, and are repeated once with their input")
    func endedFailuresAreBoundedAndRepeatable() throws {
        var fixture = Fixture()
        for number in 0..<300 {
            fixture.declare("s\(number)", every: nil)
            _ = fixture.fire(number < 150 ? .failed("no") : .completed(output: nil))
        }
        try fixture.reload()
        #expect(fixture.items.count == ScheduleTable.firingsMax + ScheduleTable.endedFailuresMax)
        fixture.apply { $0.addFiring(of: "s50", at: $1) + $0.addFiring(of: "s50", at: $1) }
        let fired: [Firing] = fixture.fire()
        #expect(fired.map(\.input) == [[49]])
        #expect(fixture.table.endedFailures.first?.schedule == "s51")
    }

    @Test("A status has stable bytes")
    func goldenBytes() {
        var fixture = Fixture()
        fixture.now = Timestamp(rawValue: 7)
        fixture.declare("s")
        fixture.apply {
            $0.pause("s", Self.pause) + $0.noteDeclaredOnWake([[115]]) + $0.addFiring(of: "s", at: $1)
        }
        _ = fixture.fire(.failed("x"))
        let header: [UInt8] = [3, 1, 1, 5, 1, 97, 1, 98, 1, 18]
        let firing: [UInt8] = [1, 1, 1, 115, 4, 98, 105, 108, 108, 1, 49, 7, 7, 1, 7, 3, 1, 120]
        #expect(fixture.items[[2, 115]] == header + firing)
    }
}
