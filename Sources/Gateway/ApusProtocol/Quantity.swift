/// Parses the durations, sizes and numbers that people type in flags, variables and filters (A80).
///
/// Text that has more than one plausible meaning is rejected.
package enum Quantity {
    /// The reason why a text was rejected. It does not repeat the text.
    package struct Problem: Error, Hashable, CustomStringConvertible {
        package let description: String
    }

    /// The longest duration. It fits into 64 bits of nanoseconds.
    private static let secondsMax: Double = 100_000 * 86_400
    private static let units: [String: Double] = ["d": 86_400, "h": 3_600, "m": 60, "s": 1]

    /// Parses a finite decimal number. Rejects `inf`, `nan`, hexadecimal digits and separators.
    package static func number(_ text: String) throws(Problem) -> Double {
        let plain: String = text.trimmed
        guard plain.utf8.allSatisfy("0123456789+-.eE".utf8.contains), let number = Double(plain),
            number.isFinite
        else { throw Problem(description: "expected a finite number without separators, such as 1500.5") }
        return number
    }

    /// Parses a whole number of seconds, minutes, hours or days, such as `90s` or `2d`, into seconds.
    package static func seconds(_ text: String) throws(Problem) -> UInt64 {
        let expected: String = "expected a duration such as 90s, 15m, 1h or 2d"
        guard let (count, unit) = split(text) else { throw Problem(description: expected) }
        guard unit != "M" else {
            throw Problem(description: "M is ambiguous; write months as days (180d), or minutes as m (6m)")
        }
        guard let unitSeconds = units[unit.lowercased()], !text.contains(".") else {
            throw Problem(description: expected)
        }
        guard count * unitSeconds <= secondsMax else {
            throw Problem(description: "expected at most 100000d")
        }
        return UInt64(count * unitSeconds)
    }

    /// Parses a setting whose unit is the second: a number such as `0.5`, or a duration such as `5m`.
    package static func secondsOrDuration(_ text: String) throws(Problem) -> Double {
        if let count = try? number(text), 0...secondsMax ~= count { return count }
        return Double(try seconds(text))
    }

    /// Parses a setting that counts whole units into seconds: a number such as `30`, or a duration such as
    /// `5m`.
    /// - Parameter unitSeconds: The meaning of a number without a unit.
    package static func countOrDuration(_ text: String, unitSeconds: Int = 1) throws(Problem) -> Int {
        guard let count = Int(text), count >= 0 else { return Int(try seconds(text)) }
        let (seconds, overflows) = count.multipliedReportingOverflow(by: unitSeconds)
        guard !overflows else { throw Problem(description: "expected at most 100000d") }
        return seconds
    }

    /// Parses a size such as `512M`, `1.5 GiB` or `4Gi` into bytes. Every unit is a power of 1,024.
    package static func bytes(_ text: String) throws(Problem) -> Int {
        let problem: Problem = Problem(description: "expected a size such as 512M or 4G")
        guard let (count, written) = split(text) else { throw problem }
        var unit: String = written.lowercased()
        if unit.hasSuffix("b") { unit.removeLast() }
        if unit.count == 2, unit.hasSuffix("i") { unit.removeLast() }
        guard let power = ["", "k", "m", "g", "t"].firstIndex(of: unit),
            let bytes = Int(exactly: (count * Double(1 << (10 * power))).rounded())
        else { throw problem }
        return bytes
    }

    /// Splits text into an unsigned number and its unit.
    private static func split(_ text: String) -> (count: Double, unit: String)? {
        let plain: String = text.trimmed
        let digits: Substring = plain.prefix { "0123456789.".contains($0) }
        return (try? number(String(digits))).map { ($0, String(plain.dropFirst(digits.count)).trimmed) }
    }
}
