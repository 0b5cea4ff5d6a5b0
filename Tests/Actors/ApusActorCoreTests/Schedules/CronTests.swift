import ApusActorCore
import ApusBase
import Foundation
import Testing

@Suite("Cron expressions")
struct CronTests {
    /// Returns the next occurrences as local times with their UTC offsets.
    private func next(_ expression: String, _ zone: String, after time: String, count: Int) throws -> [String]
    {
        let cron = try CronExpression(expression)
        let clock = try #require(ZoneDatabase.system.rules(for: zone) as? ZoneFile)
        var time = try seconds(time)
        var found: [String] = []
        for _ in 0..<count {
            time = try #require(cron.next(after: time, in: clock))
            found.append(text(time, clock))
        }
        return found
    }

    private func seconds(_ text: String) throws -> Int {
        Int(try Date(text, strategy: .iso8601).timeIntervalSince1970)
    }

    private func text(_ time: Int, _ clock: ZoneFile) -> String {
        let offset = clock.offset(at: time)
        let date = Date(timeIntervalSince1970: Double(time + offset)).formatted(.iso8601)
        return date.dropLast(4).replacing("T", with: " ") + " +\(offset / 3600)"
    }

    @Test(
        "An expression matches the times that crontab(5) specifies",
        arguments: [
            (
                "*/20 9-10 * * *",
                ["2027-01-01 09:00 +0", "2027-01-01 09:20 +0", "2027-01-01 09:40 +0", "2027-01-01 10:00 +0"]
            ),
            ("0 0 1 * *", ["2027-01-01 00:00 +0", "2027-02-01 00:00 +0"]),
            // If both the day of the month and the weekday are given, either may match. 2027-01-01 is a
            // Friday.
            ("0 12 13 * FRI", ["2027-01-01 12:00 +0", "2027-01-08 12:00 +0", "2027-01-13 12:00 +0"]),
            ("0 12 */2 * MON", ["2027-01-11 12:00 +0", "2027-01-25 12:00 +0", "2027-02-01 12:00 +0"]),
            ("5 4 * jan,Mar sun", ["2027-01-03 04:05 +0", "2027-01-10 04:05 +0"]),
            ("0 0 29 2 *", ["2028-02-29 00:00 +0", "2032-02-29 00:00 +0"]),
            ("0 22-2/2 * * *", ["2027-01-01 00:00 +0", "2027-01-01 02:00 +0", "2027-01-01 22:00 +0"]),
            (
                "0 0 * * FRI-SUN",
                ["2027-01-01 00:00 +0", "2027-01-02 00:00 +0", "2027-01-03 00:00 +0", "2027-01-08 00:00 +0"]
            ),
            (
                "0 0 * * 5-7",
                ["2027-01-01 00:00 +0", "2027-01-02 00:00 +0", "2027-01-03 00:00 +0", "2027-01-08 00:00 +0"]
            ),
            ("@Weekly", ["2027-01-03 00:00 +0", "2027-01-10 00:00 +0"]),
            ("  0\t6 ?  * mon\u{2013}fri\n", ["2027-01-01 06:00 +0", "2027-01-04 06:00 +0"]),
            ("7/30 0 * * *", ["2027-01-01 00:07 +0", "2027-01-01 00:37 +0", "2027-01-02 00:07 +0"]),
        ])
    func timesMatchCrontab(_ expression: String, _ expected: [String]) throws {
        #expect(
            try next(expression, "Etc/UTC", after: "2026-12-31T23:59:59Z", count: expected.count) == expected)
    }

    @Test(
        "Relative days, full names and whole-range steps match the calendar",
        arguments: [
            ("0 0 L * *", ["2027-01-31", "2027-02-28", "2027-03-31", "2027-04-30"]),
            ("0 0 l 2 ?", ["2027-02-28", "2028-02-29"]),
            ("0 0 15,L * *", ["2027-01-15", "2027-01-31", "2027-02-15"]),
            ("0 0 L-2 * *", ["2027-01-29", "2027-02-26"]),
            ("0 0 LW * *", ["2027-01-29", "2027-02-26", "2027-03-31"]),
            // 1 May 2027 is a Saturday, and 1 August a Sunday.
            ("0 0 1W 5,6,8 *", ["2027-05-03", "2027-06-01", "2027-08-02"]),
            ("0 0 15W 5 *", ["2027-05-14", "2028-05-15"]),
            ("0 0 31W * *", ["2027-01-29", "2027-03-31", "2027-05-31", "2027-07-30"]),
            ("0 0 * * MON#2", ["2027-01-11", "2027-02-08", "2027-03-08"]),
            ("0 0 ? * 7#1,0#3", ["2027-01-03", "2027-01-17", "2027-02-07"]),
            ("0 0 * 2 MON#5", ["2044-02-29", "2072-02-29"]),
            ("0 0 * * 5L", ["2027-01-29", "2027-02-26", "2027-03-26", "2027-04-30"]),
            ("0 0 * * L5,sun#L", ["2027-01-29", "2027-01-31"]),
            ("0 0 L * MON#1", ["2027-01-04", "2027-01-31", "2027-02-01"]),
            ("0 0 * September Tues-Thursday", ["2027-09-01", "2027-09-02", "2027-09-07"]),
            ("0 0 * * MON, WED", ["2027-01-04", "2027-01-06"]),
            ("0 */24 * * *", ["2027-01-01", "2027-01-02"]),
            ("*/60 0 * * *", ["2027-01-01", "2027-01-02"]),
        ])
    func extendedFormsMatchCalendar(_ expression: String, _ days: [String]) throws {
        #expect(
            try next(expression, "Etc/UTC", after: "2026-12-31T23:59:59Z", count: days.count)
                == days.map { $0 + " 00:00 +0" })
    }

    @Test(
        "A daily schedule fires once on days when the clocks change",
        arguments: [
            // The hour from 02:00 to 03:00 is skipped on 28 March 2027, and occurs twice on 31 October.
            (
                "30 2 * * *", "2027-03-26T12:00:00Z",
                ["2027-03-27 02:30 +1", "2027-03-28 03:00 +2", "2027-03-29 02:30 +2"]
            ),
            (
                "30 2 * * *", "2027-10-29T12:00:00Z",
                ["2027-10-30 02:30 +2", "2027-10-31 02:30 +2", "2027-11-01 02:30 +1"]
            ),
            ("0,30 2 * * *", "2027-03-27T12:00:00Z", ["2027-03-28 03:00 +2", "2027-03-29 02:00 +2"]),
            ("0 3 * * *", "2027-03-27T12:00:00Z", ["2027-03-28 03:00 +2", "2027-03-29 03:00 +2"]),
            // An hourly schedule fires every 60 minutes, even when a local hour is skipped or repeated.
            (
                "30 * * * *", "2027-03-28T00:00:00Z",
                ["2027-03-28 01:30 +1", "2027-03-28 03:30 +2", "2027-03-28 04:30 +2"]
            ),
            (
                "30 * * * *", "2027-10-31T00:00:00Z",
                ["2027-10-31 02:30 +2", "2027-10-31 02:30 +1", "2027-10-31 03:30 +1"]
            ),
        ])
    func firesOnceOnClockChange(_ expression: String, _ start: String, _ expected: [String]) throws {
        #expect(try next(expression, "europe/berlin", after: start, count: expected.count) == expected)
    }

    @Test(
        "A 02:30 schedule fires exactly once a day for ten years in each time zone",
        arguments: [
            "Europe/Berlin", "America/New_York", "Australia/Lord_Howe", "Africa/Casablanca", "Asia/Kolkata",
            "Pacific/Apia", "America/Sao_Paulo",
        ])
    func firesOnceADay(_ zone: String) throws {
        let cron = try CronExpression("30 2 * * *")
        let clock = try #require(ZoneDatabase.system.rules(for: zone) as? ZoneFile)
        var time = try seconds("2027-01-01T12:00:00Z")
        time = try #require(cron.next(after: time, in: clock))
        var day = (time + clock.offset(at: time)) / 86_400
        for _ in 0..<3_650 {
            time = try #require(cron.next(after: time, in: clock))
            let next = (time + clock.offset(at: time)) / 86_400
            #expect(next == day + 1)
            day = next
        }
    }

    @Test("`last` returns the latest occurrence, consistently with `next`")
    func lastAgreesWithNext() throws {
        let clock = try #require(ZoneDatabase.system.rules(for: "Europe/Berlin") as? ZoneFile)
        for expression in ["30 2 * * *", "*/7 * * * *", "0 0 1 */3 *", "0 0 29 2 *"] {
            let cron = try CronExpression(expression)
            let early = try seconds("2027-01-01T12:00:00Z")
            let now = try seconds("2029-07-01T12:34:56Z")
            let last = try #require(cron.last(through: now, after: early, in: clock))
            #expect(last <= now)
            #expect(try #require(cron.next(after: last - 1, in: clock)) == last)
            #expect(try #require(cron.next(after: last, in: clock)) > now)
        }
        #expect(try CronExpression("0 0 1 1 *").last(through: 86_400, after: 0, in: clock) == nil)
    }

    @Test(
        "An invalid expression is rejected with a message that identifies the problem",
        arguments: [
            ("30 2 * *", "found 4 fields, but expected five"),
            ("0 30 2 * * *", "found 6 fields, but expected five"),
            ("60 * * * *", "in the minute field, \"60\" must be from 0 to 59"),
            ("0 24 * * *", "in the hour field, \"24\" must be from 0 to 23"),
            (
                "0 0 * * Freitag",
                "in the day of the week field, \"FREITAG\" must be from 0 to 7 or SUN to SAT"
            ),
            ("*/0 * * * *", "step \"0\" must be from 1 to 60"),
            ("1,,2 * * * *", "\"\" must be from 0 to 59"),
            ("0 0 30 2 *", "none of its months has that day"),
            ("0 0 31 4,6 *", "none of its months has that day"),
            ("@reboot", "unknown shortcut @reboot; expected one of: @annually"),
            ("\u{0661} * * * *", "must be from 0 to 59"),
            ("", "found 0 fields"),
            ("*/90 * * * *", "use schedule(every:) for a longer interval"),
            ("0 0 * * MON#6", "\"6\" must be from 1 to 5"),
            ("0 0 * * L", "such as FRIL"),
            ("0 0 32W * *", "\"32\" must be from 1 to 31"),
            ("0 0 L-30 2 *", "none of its months has that day"),
            ("0 L * * *", "in the hour field"),
            ("CRON_TZ=Asia/Tokyo 0 9 * * *", "timeZone argument"),
            ("@every 5m", "use schedule(every:)"),
        ])
    func invalidExpressionIsRejected(_ expression: String, _ reason: String) {
        let fault = #expect(throws: CronExpression.Fault.self) { try CronExpression(expression) }
        #expect(fault?.description.contains(reason) == true, "\(fault?.description ?? "")")
    }
}
