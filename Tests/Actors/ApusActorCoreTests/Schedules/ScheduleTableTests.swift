import ApusActorCore
import ApusBase
import Testing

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
