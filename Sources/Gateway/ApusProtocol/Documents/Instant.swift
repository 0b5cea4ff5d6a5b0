import ApusBase

/// A timestamp in a JSON document. It is encoded as RFC 3339 text in UTC with milliseconds. Times beyond the
/// year 9999 are encoded as microseconds since 1970 instead.
package struct Instant: Hashable, Comparable, Sendable, Codable {
    package static let zero: Instant = Instant(micros: 0)

    /// Microseconds since 1970.
    package let micros: UInt64
    package var seconds: Double { Double(micros) / 1e6 }
    package var text: String? { DateText.text(millis: Int(micros / 1_000), alwaysWithMillis: true) }

    package init(micros: UInt64) { self.micros = micros }
    package init(seconds: Double) { micros = UInt64(exactly: (max(0, seconds) * 1e6).rounded()) ?? .max }

    package init?(_ text: String) {
        guard let millis = SearchTime.millis(of: text) else { return nil }
        micros = UInt64(clamping: millis) * 1_000
    }

    package init(from decoder: any Decoder) throws {
        self = try (try? Instant(String(from: decoder))) ?? Instant(micros: UInt64(from: decoder))
    }

    package func encode(to encoder: any Encoder) throws {
        if let text {
            try text.encode(to: encoder)
        } else {
            try micros.encode(to: encoder)
        }
    }

    package static func < (a: Self, b: Self) -> Bool { a.micros < b.micros }
    package static func - (a: Self, b: Self) -> Double { a.seconds - b.seconds }
}

extension UInt64 {
    /// This value interpreted as microseconds since 1970.
    package var instant: Instant { Instant(micros: self) }
}
