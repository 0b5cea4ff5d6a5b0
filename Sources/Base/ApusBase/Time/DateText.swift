/// Formats times as RFC 3339 text in UTC.
package enum DateText {
    /// Formats milliseconds since 1970 as `2026-07-01T09:00:00Z` or `2026-07-01T09:00:00.250Z`. Returns `nil`
    /// outside the years 0 to 9999.
    package static func text(millis: Int, alwaysWithMillis: Bool = false) -> String? {
        // The bounds are the first millisecond of the year 0 and the last millisecond of the year 9999.
        guard -62_167_219_200_000...253_402_300_799_999 ~= millis else { return nil }
        let rest = ((millis % 86_400_000) + 86_400_000) % 86_400_000
        let date = GregorianDay(days: (millis - rest) / 86_400_000)
        return String(unsafeUninitializedCapacity: 24) { text in
            var count = 0
            func put(_ value: Int, digits: Int, before mark: Unicode.Scalar) {
                var value = value
                for place in (count..<count + digits).reversed() {
                    text[place] = UInt8(ascii: "0") + UInt8(value % 10)
                    value /= 10
                }
                text[count + digits] = UInt8(ascii: mark)
                count += digits + 1
            }
            let hasMillis = alwaysWithMillis || rest % 1_000 > 0
            put(date.year, digits: 4, before: "-")
            put(date.month, digits: 2, before: "-")
            put(date.day, digits: 2, before: "T")
            put(rest / 3_600_000, digits: 2, before: ":")
            put(rest / 60_000 % 60, digits: 2, before: ":")
            put(rest / 1_000 % 60, digits: 2, before: hasMillis ? "." : "Z")
            if hasMillis { put(rest % 1_000, digits: 3, before: "Z") }
            return count
        }
    }
}
