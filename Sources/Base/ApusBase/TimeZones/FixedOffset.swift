/// A time zone whose UTC offset never changes.
package struct FixedOffset: ZoneRules, Hashable {
    /// The number of seconds that local time is ahead of UTC.
    package let seconds: Int

    /// Parses `UTC`, `GMT` or `Z`, or an offset such as `+02:00`, `-0330` or `UTC+2`.
    ///
    /// A positive offset is east of Greenwich, as in ISO 8601. Offsets beyond 18 hours are rejected.
    package init?(_ name: String) {
        let name = name.uppercased().replacing("\u{2212}", with: "-")
        if ["UTC", "GMT", "Z"].contains(name) {
            seconds = 0
            return
        }
        let text = Array(name.utf8.dropFirst(name.hasPrefix("UTC") || name.hasPrefix("GMT") ? 3 : 0))
        guard let sign = text.first, sign == UInt8(ascii: "+") || sign == UInt8(ascii: "-") else {
            return nil
        }
        var parts = text.dropFirst().split(separator: UInt8(ascii: ":"), omittingEmptySubsequences: false)
        if parts.count == 1, parts[0].count > 2 { parts = [parts[0].dropLast(2), parts[0].suffix(2)] }
        let hasMinutes = parts.count == 2 && parts[1].count == 2
        guard parts.count == 1 || hasMinutes,
            let hours = Self.number(parts[0]), let minutes = parts.count == 2 ? Self.number(parts[1]) : 0,
            minutes < 60, hours * 60 + minutes <= 18 * 60
        else { return nil }
        seconds = (hours * 3600 + minutes * 60) * (sign == UInt8(ascii: "-") ? -1 : 1)
    }

    private static func number(_ digits: ArraySlice<UInt8>) -> Int? {
        guard 1...2 ~= digits.count, digits.allSatisfy({ 0x30...0x39 ~= $0 }) else { return nil }
        return digits.reduce(0) { $0 * 10 + Int($1 - 0x30) }
    }

    package func offset(at time: Int) -> Int { seconds }
    package func transition(after time: Int) -> Int? { nil }
}
