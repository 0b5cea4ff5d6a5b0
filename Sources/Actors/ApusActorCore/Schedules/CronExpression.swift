import ApusBase

/// A cron expression: minute, hour, day of the month, month and day of the week.
///
/// Each field accepts `*`, numbers, names (`MON`, `JAN`), ranges, steps (`*/15`) and lists. The day fields
/// also accept the forms of `RelativeDay`. If both day fields are restricted, a date matches when either
/// does.
package struct CronExpression: Hashable, Sendable {
    /// The original text of the expression, with whitespace collapsed to single spaces.
    package let text: String
    // Bit `n` is set if minute or hour `n` matches.
    let minutes: UInt64
    let hours: UInt64
    private let monthDays: CronField.Values
    private let months: CronField.Values
    private let weekdays: CronField.Values
    private let requiresBothDayFields: Bool

    /// The reason why a text is not a valid cron expression.
    package struct Fault: Error, Hashable, CustomStringConvertible {
        package var description: String
    }

    package init(_ text: String) throws(Fault) {
        self.text = text.split(whereSeparator: \.isWhitespace).joined(separator: " ")
        // Accept en and em dashes, which word processors substitute for hyphens.
        let plain = self.text.replacing("\u{2013}", with: "-").replacing("\u{2014}", with: "-").uppercased()
        let words = try Self.fields(of: plain.replacing(", ", with: ","), in: text)
        var fields: [CronField.Values] = []
        for (field, word) in zip([CronField.minute, .hour, .monthDay, .month, .weekday], words) {
            do {
                fields.append(try field.parse(word))
            } catch {
                throw Fault(error.reason, in: text)
            }
        }
        minutes = fields[0].bits
        hours = fields[1].bits
        monthDays = fields[2]
        months = fields[3]
        weekdays = fields[4]
        requiresBothDayFields = Self.isWildcard(words[2]) || Self.isWildcard(words[4])
        guard matchesSomeDate else { throw Fault("none of its months has that day", in: text) }
    }

    private static func fields(of plain: String, in text: String) throws(Fault) -> [String] {
        let words = (shortcuts[plain] ?? plain).split(separator: " ").map(String.init)
        if plain.hasPrefix("@EVERY") { throw Fault("use schedule(every:) for an interval", in: text) }
        if plain.hasPrefix("TZ=") || plain.hasPrefix("CRON_TZ=") {
            throw Fault("pass the time zone in the timeZone argument instead", in: text)
        }
        if words.count == 1, plain.hasPrefix("@") {
            let known = shortcuts.keys.sorted().joined(separator: ", ").lowercased()
            throw Fault("unknown shortcut \(text.prefix(40)); expected one of: \(known)", in: text)
        }
        guard words.count == 5 else {
            throw Fault(
                """
                found \(words.count) fields, but expected five: minute, hour, day of the month, month, \
                day of the week\(words.count > 5 ? "; seconds and years are not supported" : "")
                """, in: text)
        }
        return words
    }

    private static let shortcuts = [
        "@HOURLY": "0 * * * *", "@DAILY": "0 0 * * *", "@MIDNIGHT": "0 0 * * *", "@WEEKLY": "0 0 * * 0",
        "@MONTHLY": "0 0 1 * *", "@YEARLY": "0 0 1 1 *", "@ANNUALLY": "0 0 1 1 *",
    ]

    private static func isWildcard(_ word: String) -> Bool { word.hasPrefix("*") || word == "?" }

    /// Whether the expression matches any real date. For example, 30 February never matches.
    private var matchesSomeDate: Bool {
        // Checking 28 years is enough, because they contain every combination of date and weekday, including
        // leap days.
        (2000..<2028).contains { year in
            (1...12).contains { month in
                matchesMonth(month)
                    && (1...GregorianDay(year: year, month: month, day: 1).daysInMonth).contains {
                        matchesDay(GregorianDay(year: year, month: month, day: $0))
                    }
            }
        }
    }

    /// Whether the hour field matches all 24 hours. Such an expression needs no adjustment for daylight
    /// saving time.
    var isHourly: Bool { hours == (1 << 24) - 1 }

    func matchesMonth(_ month: Int) -> Bool { months.contains(month) }

    func matchesDay(_ date: GregorianDay) -> Bool {
        let weekday = date.weekday
        func matches(_ day: RelativeDay) -> Bool {
            day.matches(day: date.day, weekday: weekday, length: date.daysInMonth)
        }
        let inMonth = monthDays.contains(date.day) || monthDays.relativeDays.contains(where: matches)
        let inWeek = weekdays.contains(weekday) || weekdays.relativeDays.contains(where: matches)
        if requiresBothDayFields { return inMonth && inWeek }
        return inMonth || inWeek
    }
}

extension CronExpression.Fault {
    fileprivate init(_ reason: String, in text: String) {
        description = "invalid cron expression \"\(text.prefix(100))\": \(reason)"
    }
}
