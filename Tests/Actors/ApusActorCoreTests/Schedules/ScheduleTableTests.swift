import ApusBase
import Testing

@testable import ApusActorCore

@Suite("The schedules of an actor")
struct ScheduleTableTests {
    private static let start = Timestamp(rawValue: 1_800_000_000_000_000)

    private static func at(_ seconds: Int) -> Timestamp { start + .seconds(seconds) }

    private func schedule(
        _ name: String = "poll", every seconds: Int = 10, missed: MissedTimes = .once,
        overlap: OverlappingTimes = .skip
    ) throws -> Schedule {
        let rule = try ScheduleRule.repeating(.seconds(seconds), from: Self.start)
        return Schedule(
            name: name, action: "look", input: Array("1".utf8), rule: rule, missed: missed, overlap: overlap,
            next: Self.at(seconds))
    }

    @Test("Only a declared schedule needs the newest encoding")
    func declaredScheduleHasStableBytes() throws {
        var schedule = Schedule(
            name: "s", action: "a", input: [49], rule: .once(at: Timestamp(rawValue: 7)),
            next: Timestamp(rawValue: 7))
        let fields: [UInt8] = [1, 115, 1, 97, 1, 49, 1, 7, 1, 1, 7]
        #expect(schedule.encoded() == [1] + fields)
        schedule.isDeclared = true
        #expect(schedule.encoded() == [4] + fields)
        #expect(try Schedule.decode([4] + fields) == schedule)
        #expect(throws: WireError.self) { try Schedule.decode([2] + fields) }
    }

    /// An in-memory store from which the schedules can be reloaded.
    private struct ItemStore {
        private var items: [[UInt8]: [UInt8]] = [:]

        mutating func apply(_ changes: [ScheduleTable.Change]) {
            for change in changes {
                switch change {
                case .put(let id, let value): items[id] = value
                case .delete(let id): items[id] = nil
                }
            }
        }

        func read() throws -> ScheduleTable {
            var table = ScheduleTable()
            for (id, value) in items.sorted(by: { $0.key.lexicographicallyPrecedes($1.key) }) {
                try table.restore(id: id, value: value)
            }
            return table
        }
    }

    /// Runs and completes all due firings.
    /// - Returns: their due times, in seconds from the start.
    private func fire(_ table: inout ScheduleTable, at seconds: Int, _ stored: inout ItemStore) -> [Int] {
        var times: [Int] = []
        while let due = table.processNextDue(at: Self.at(seconds)) {
            switch due {
            case .pass(let changes): stored.apply(changes)
            case .fire(let firing, let changes):
                times.append(Int((firing.dueTime.rawValue - Self.start.rawValue) / 1_000_000))
                stored.apply(changes + table.end(firing, .completed(output: nil), at: Self.at(seconds)))
            }
        }
        return times
    }

    @Test("A firing's key does not depend on earlier firings, and is stored in version four")
    func keySeedIgnoresFiringNumber() throws {
        var firings: [Firing] = []
        for missed in [MissedTimes.all, .once] {
            var table = ScheduleTable()
            table.storesKeySeeds = true
            _ = table.set(try schedule(missed: missed))
            var last: Firing?
            while case .fire(let firing, _)? = table.processNextDue(at: Self.at(30)) {
                _ = table.end(firing, .completed(output: nil), at: Self.at(30))
                last = firing
            }
            firings.append(try #require(last))
        }
        #expect(firings.map(\.number) == [3, 1])
        #expect(firings[0].keySeed != nil && firings[0].keySeed == firings[1].keySeed)

        var firing = Firing(
            number: 1, schedule: "s", action: "a", input: [], dueTime: Timestamp(rawValue: 2),
            startedAt: Timestamp(rawValue: 3), keyIncludesWorkID: true)
        firing.keySeed = [9]
        firing.hasChanged = true
        let bytes: [UInt8] = [4, 1, 1, 115, 1, 97, 0, 2, 3, 0, 1, 1, 9, 1, 1]
        #expect(firing.encoded() == bytes)
        #expect(try Firing.decode(bytes) == firing)
    }

    @Test("One-time firings with the same name and time have different keys")
    func simultaneousFiringsHaveOwnSeeds() throws {
        var table = ScheduleTable()
        table.storesKeySeeds = true
        var seeds: Set<[UInt8]?> = []
        for _ in 0..<3 {
            _ = table.set(
                Schedule(name: "s", action: "a", input: [], rule: .once(at: Self.start), next: Self.start))
            guard case .fire(let firing, _)? = table.processNextDue(at: Self.start) else { break }
            _ = table.end(firing, .completed(output: nil), at: Self.start)
            seeds.insert(firing.keySeed)
        }
        #expect(seeds.count == 3)
    }

    @Test("A declaration in `onWake` waits if it replaces a one-time schedule that would have waited")
    func wakeHookKeepsWaitingWork() {
        var table = ScheduleTable()
        _ = table.set(
            Schedule(
                name: "s", action: "a", input: [1], rule: .once(at: Self.at(5)), overlap: .queue,
                next: Self.at(5)))
        let earlier: [[UInt8]: Schedule] = table.schedules
        _ = table.set(
            Schedule(name: "s", action: "a", input: [2], rule: .once(at: Self.at(6)), next: Self.at(6)))
        _ = table.preserveDueTimes(of: earlier, at: Self.at(1))
        #expect(table["s"]?.overlap == .queue && table["s"]?.input == [2])
    }

    @Test("Missed times fire once, individually or never, according to the policy")
    func missedTimesFollowPolicy() throws {
        let expected: [(MissedTimes, atOnce: [Int], late: [Int])] = [
            (.once, [10], [70]), (.all, [10], [20, 30, 40, 50, 60, 70]), (.none, [10], [70]),
        ]
        for (missed, atOnce, late) in expected {
            var table = ScheduleTable()
            var stored = ItemStore()
            stored.apply(table.set(try schedule(missed: missed)))
            #expect(fire(&table, at: 9, &stored) == [])
            #expect(fire(&table, at: 11, &stored) == atOnce)
            #expect(fire(&table, at: 75, &stored) == late)
            #expect(table.timerDeadline == Self.at(80))
            #expect(try stored.read().timerDeadline == Self.at(80))
        }
        var table = ScheduleTable()
        var stored = ItemStore()
        stored.apply(table.set(try schedule(every: 3600, missed: .none)))
        // A firing that is two minutes late is skipped as missed. A firing that is 30 seconds late still
        // runs.
        #expect(fire(&table, at: 3720, &stored) == [])
        #expect(fire(&table, at: 7230, &stored) == [7200])
    }

    @Test("A crash repeats only the firings whose outcome was not recorded")
    func crashRepeatsUnrecordedFirings() throws {
        var table = ScheduleTable()
        var stored = ItemStore()
        stored.apply(table.set(try schedule()))
        guard case .fire(let firing, let advance) = table.processNextDue(at: Self.at(10)) else {
            Issue.record("it is due")
            return
        }
        // The wake time must not advance while the action runs, so that the actor wakes after a crash.
        #expect(try #require(table.wakeTime) <= Self.at(10))
        var after = try stored.read()
        #expect(after.timerDeadline == Self.at(10))
        // Record the firing as started, as for an asynchronous action. It must fire again after a reload.
        stored.apply(advance + table.markStarted(firing))
        after = try stored.read()
        guard case .fire(let again, _) = after.processNextDue(at: Self.at(11)) else {
            Issue.record("it is begun again")
            return
        }
        #expect(again == firing)
        stored.apply(after.end(again, .failed("no"), at: Self.at(12)))
        after = try stored.read()
        #expect(after.timerDeadline == Self.at(20))
        #expect(after.firings.map(\.outcome) == [.failed("no")])
    }

    @Test("An overlapping firing is skipped, queued or run, according to the policy")
    func overlapFollowsPolicy() throws {
        for overlap in OverlappingTimes.allCases {
            var table = ScheduleTable()
            _ = table.set(try schedule(overlap: overlap))
            guard case .fire(let first, _) = table.processNextDue(at: Self.at(10)) else {
                Issue.record("it is due")
                continue
            }
            let second = table.processNextDue(at: Self.at(20))
            switch (overlap, second) {
            case (.skip, .pass), (.allow, .fire): break
            case (.queue, nil):
                #expect(table.timerDeadline == nil)
                _ = table.end(first, .completed(output: nil), at: Self.at(25))
                #expect(table.timerDeadline == Self.at(20))
            default: Issue.record("\(overlap): \(String(describing: second))")
            }
        }
    }

    @Test("Setting an identical schedule keeps its due time, and a changed one replaces it")
    func identicalScheduleKeepsDueTime() throws {
        var table = ScheduleTable()
        #expect(table.set(try schedule()).count == 1)
        var again = try schedule()
        again.nextDueTime = Self.at(500)
        #expect(table.set(again).isEmpty)
        #expect(table.timerDeadline == Self.at(10))
        #expect(table.set(try schedule(every: 30)).count == 1)
        #expect(table.timerDeadline == Self.at(30))
        #expect(table.cancel("poll").count == 1)
        #expect(table.cancel("poll").isEmpty)
        #expect(table.timerDeadline == nil)
    }

    @Test("The last hundred firings are kept, and at most a thousand schedules")
    func firingsAndSchedulesAreLimited() throws {
        var table = ScheduleTable()
        var stored = ItemStore()
        stored.apply(table.set(try schedule()))
        for turn in 1...250 { #expect(fire(&table, at: turn * 10, &stored).count == 1) }
        #expect(table.firings.map(\.number) == Array(151...250))
        #expect(try stored.read().firings.map(\.number) == Array(151...250))
        for number in 1..<1_000 { _ = table.set(try schedule("s\(number)")) }
        #expect(throws: ScheduleTable.Rejection.tooMany) {
            try table.checkCapacity(try schedule("one more"), besides: [])
        }
        try table.checkCapacity(try schedule("s1"), besides: [])
    }
}
