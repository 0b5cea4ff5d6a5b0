import ApusActorCore
import ApusBase
import Foundation
import Testing

@Suite("Due times that were computed with other time zone rules")
struct DueTimeCorrectionTests {
    /// Parses a UTC day and time in January 2027, such as `15T08:00`. Berlin is at UTC+1 in January.
    private func time(_ text: String) throws -> Timestamp {
        let date = try Date("2027-01-\(text):00Z", strategy: .iso8601)
        return Timestamp(rawValue: UInt64(date.timeIntervalSince1970) * 1_000_000)
    }

    private func table(_ expression: String, due: String) throws -> ScheduleTable {
        var table = ScheduleTable()
        let rule = try ScheduleRule.cron(expression, timeZone: "Europe/Berlin")
        _ = table.set(Schedule(name: "s", action: "a", input: [], rule: rule, next: try time(due)))
        return table
    }

    @Test(
        "The due time moves to the same local time under the current rules",
        arguments: [
            // Columns: expression, stored time, current time, corrected time.
            ["0 9 * * *", "15T08:00", "14T12:00", "15T08:00"],
            ["0 9 * * *", "15T09:00", "14T12:00", "15T08:00"],
            ["0 9 * * *", "15T07:00", "14T07:30", "15T08:00"],
            // The corrected time has passed: the schedule fires late instead of skipping a day.
            ["0 9 * * *", "15T09:00", "15T08:30", "15T08:00"],
            ["0 9 * * *", "15T07:00", "15T07:00", "15T08:00"],
            // The stored time still matches the expression. It changes only if an earlier occurrence is still
            // in the future.
            ["*/15 9-17 * * *", "15T09:00", "14T20:00", "15T08:00"],
            ["*/15 9-17 * * *", "15T09:00", "15T08:45", "15T09:00"],
            // An overdue time is not corrected, so that missed firings are still counted from it.
            ["0 * * * *", "10T09:00", "15T08:30", "10T09:00"],
            ["0 9 * * FRI", "16T08:00", "12T00:00", "15T08:00"],
        ])
    func dueTimeKeepsLocalTime(_ row: [String]) throws {
        var table = try table(row[0], due: row[1])
        let changes = table.applyTimeZoneChanges(at: try time(row[2]))
        #expect(try table.timerDeadline == time(row[3]))
        #expect(changes.count == (row[1] == row[3] ? 0 : 1))
        #expect(table.applyTimeZoneChanges(at: try time(row[2])).isEmpty)
    }

    @Test("A correction never repeats a time that has fired")
    func correctionNeverRepeatsFiring() throws {
        var table = try table("0 9,11 * * *", due: "15T08:00")
        guard case .fire(let firing, _) = table.processNextDue(at: try time("15T08:00")) else {
            Issue.record("the schedule is due")
            return
        }
        _ = table.end(firing, .completed(output: nil), at: firing.dueTime)
        var schedule = try #require(table["s"])
        schedule.nextDueTime = try time("15T09:00")
        _ = table.cancel("s")
        _ = table.set(schedule)
        _ = table.applyTimeZoneChanges(at: try time("15T08:10"))
        #expect(try table.timerDeadline == time("15T10:00"))
    }
}
