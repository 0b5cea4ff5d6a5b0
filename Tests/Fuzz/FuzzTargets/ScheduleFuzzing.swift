import ApusActorCore
import ApusBase

extension FuzzTarget {
    /// Checks that a table restored from a fuzzed item can fire its due schedules, and that the stored
    /// firings can be read back.
    package static let scheduleTable = FuzzTarget("ScheduleBook", corpus: scheduleItems.map(\.1)) { bytes in
        for (id, _) in scheduleItems {
            var table = ScheduleTable()
            guard (try? table.restore(id: id, value: bytes)) != nil else { continue }
            _ = (table.timerDeadline, table.wakeTime, table.applyTimeZoneChanges(at: noon))
            for _ in 0..<3 {
                guard case .fire(let firing, _) = table.processNextDue(at: noon) else { break }
                guard case .put(_, let value)? = table.end(firing, .completed(output: nil), at: noon).first
                else { return "what came of a firing is not stored" }
                var copy = ScheduleTable()
                guard (try? copy.restore(id: [1], value: value)) != nil else {
                    return "a firing was stored that cannot be read"
                }
            }
        }
        return nil
    }

    private static let start = Timestamp(rawValue: 1_800_000_000_000_000)
    private static let noon = start + .seconds(7200)

    private static let scheduleItems: [([UInt8], [UInt8])] = {
        var table = ScheduleTable()
        let rules: [ScheduleRule] = [
            .once(at: noon), .every(.seconds(60), from: start),
            (try? .cron("30 2 * * MON-FRI", timeZone: "Europe/Berlin")) ?? .once(at: noon),
            (try? .cron("*/60 9 LW,L-2 * MON#2,5L", timeZone: "UTC+05:30")) ?? .once(at: noon),
        ]
        var changes: [ScheduleTable.Change] = []
        for (index, rule) in rules.enumerated() {
            changes += table.set(
                Schedule(
                    name: "s\(index)", action: "report", input: Array("{}".utf8), rule: rule,
                    next: start + .seconds(60)))
        }
        if case .fire(let firing, _)? = table.processNextDue(at: noon) {
            changes += table.markStarted(firing)
            changes += table.end(firing, .failed("no"), at: noon)
            changes += table.pause("s1", ScheduleStatus.Pause(at: noon, by: "ada", reason: "outage"))
            changes += table.noteOutcome(of: firing, .failed("no"), at: noon)
        }
        return changes.compactMap { if case .put(let id, let value) = $0 { (id, value) } else { nil } }
    }()
}
