import Foundation

/// Formats and parses SQLite's UTC date strings, such as `2026-03-01 09:30:00.250`, which sort
/// chronologically.
package enum SQLDate {
    /// Formats a date. Returns nil outside the years 0 to 9999, which the format cannot represent.
    static func text(of date: Date) -> String? {
        let millis: Int? = Int(exactly: (date.timeIntervalSince1970 * 1000).rounded())
        guard let text = millis.flatMap({ DateText.text(millis: $0, alwaysWithMillis: true) }) else {
            return nil
        }
        return "\(text.prefix(10)) \(text.dropFirst(11).dropLast())"
    }

    /// Explains why a stored number is unlikely to be a Unix time in seconds; nil if it is plausible.
    ///
    /// Julian days, YYYYMMDD numbers and milliseconds are all valid Unix times too, but would be read as
    /// dates in the early 1970s or thousands of years ahead.
    static func ambiguity(ofUnixTime number: Double) -> String? {
        // This range contains the Julian day numbers of the years 0 to 9999.
        if (1_721_059.5...5_373_484.5).contains(number) {
            return "it looks like a Julian day; select datetime(column) instead"
        }
        if let digits = Int(exactly: number), (19_000_101...21_001_231).contains(digits),
            (1...12).contains(digits / 100 % 100), (1...31).contains(digits % 100)
        {
            return "it looks like YYYYMMDD; convert it to text of the form YYYY-MM-DD"
        }
        // Also accept 31 December 9999, which is often used to mean "never".
        if abs(number) < 1e11 || (253_402_214_400...253_402_300_799).contains(number) { return nil }
        return "it is too large for seconds since 1970; for milliseconds, select column / 1000.0 instead"
    }

    /// Parses a date with an optional time and UTC offset, as SQLite, ISO 8601 and common libraries write it.
    package static func date(from text: String) -> Date? {
        var rest = Substring(text)
        skipSpaces(&rest)
        while rest.last == " " { rest.removeLast() }
        guard let year = readNumber(&rest, 4), skip("-", &rest), let month = readNumber(&rest, 2),
            skip("-", &rest), let day = readNumber(&rest, 2), (1...12).contains(month),
            day >= 1, case let date = GregorianDay(year: year, month: month, day: day),
            GregorianDay(days: date.daysSince1970) == date
        else { return nil }
        // Count whole seconds from `Date`'s epoch, 2001, so that the fraction is rounded only once.
        var seconds = (date.daysSince1970 - 11_323) * 86_400
        var fraction = 0.0
        guard !rest.isEmpty else { return Date(timeIntervalSinceReferenceDate: Double(seconds)) }
        guard skip(" ", &rest) || skip("T", &rest) || skip("t", &rest), let hour = readNumber(&rest, 2),
            hour < 24,
            skip(":", &rest), let minute = readNumber(&rest, 2), minute < 60
        else { return nil }
        seconds += hour * 3600 + minute * 60
        if skip(":", &rest) {
            guard let second = readNumber(&rest, 2), second < 60 else { return nil }
            seconds += second
            if skip(".", &rest) || skip(",", &rest) {
                let digits = rest.prefix { $0.isASCII && $0.isNumber }
                guard !digits.isEmpty, let part = Double("0." + digits) else { return nil }
                fraction = part
                rest = rest.dropFirst(digits.count)
            }
        }
        guard let offset = utcOffset(rest) else { return nil }
        // The sum can round up. Keep it within its second, so that the end of a day stays in that day.
        let whole = Double(seconds - offset)
        return Date(timeIntervalSinceReferenceDate: min(whole + fraction, (whole + 1).nextDown))
    }

    /// Parses the same texts as `date(from:)`, and returns milliseconds since 1970.
    package static func millis(from text: String) -> Int64? {
        date(from: text).flatMap { Int64(exactly: ($0.timeIntervalSince1970 * 1_000).rounded()) }
    }

    /// Parses `Z`, `UTC`, `GMT`, `+02`, `+0200`, `+02:00` or `GMT+0200`, and returns seconds east of UTC.
    private static func utcOffset(_ text: Substring) -> Int? {
        var rest = text
        skipSpaces(&rest)
        if rest.isEmpty || rest == "Z" || rest == "z" { return 0 }
        if ["UTC", "GMT"].contains(rest.prefix(3).uppercased()) {
            rest = rest.dropFirst(3)
            if rest.isEmpty { return 0 }
        }
        let isWest = skip("-", &rest) || skip("\u{2212}", &rest)
        guard isWest || skip("+", &rest), let hours = readNumber(&rest, 2) else { return nil }
        let hasMinutes = skip(":", &rest) || rest.first?.isNumber == true
        guard let minutes = hasMinutes ? readNumber(&rest, 2) : 0, minutes < 60,
            hours * 60 + minutes <= 14 * 60
        else { return nil }
        // Go appends the zone's abbreviation, as in `+0200 CEST`. The numeric offset is authoritative.
        let isNamed =
            rest.first == " " && (4...6).contains(rest.count)
            && rest.dropFirst().allSatisfy { $0.isASCII && $0.isUppercase }
        guard rest.isEmpty || isNamed else { return nil }
        return (hours * 3600 + minutes * 60) * (isWest ? -1 : 1)
    }

    private static func skipSpaces(_ rest: inout Substring) { rest = rest.drop { $0 == " " } }

    private static func skip(_ character: Character, _ rest: inout Substring) -> Bool {
        guard rest.first == character else { return false }
        rest.removeFirst()
        return true
    }

    private static func readNumber(_ rest: inout Substring, _ width: Int) -> Int? {
        let digits = rest.prefix(width)
        guard digits.count == width, digits.allSatisfy({ $0.isASCII && $0.isNumber }) else { return nil }
        rest = rest.dropFirst(width)
        return Int(digits)
    }
}
