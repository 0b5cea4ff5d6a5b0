/// A point in time: microseconds since 1970-01-01 00:00 UTC, leap seconds ignored.
public struct Timestamp: RawRepresentable, Hashable, Comparable, Sendable {
    public var rawValue: UInt64
    public init(rawValue: UInt64) { self.rawValue = rawValue }

    public static let distantFuture = Timestamp(rawValue: .max)

    public static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }

    /// Adds a duration. A negative duration counts as zero, and an overflow returns `distantFuture`.
    public static func + (time: Self, duration: Duration) -> Self {
        let micros = duration.wholeMicroseconds
        let (sum, overflow) = time.rawValue.addingReportingOverflow(UInt64(clamping: max(0, micros)))
        return overflow ? .distantFuture : Timestamp(rawValue: sum)
    }

    /// Returns the time elapsed since `earlier`, or zero if `earlier` is the later time.
    public func since(_ earlier: Self) -> Duration {
        .microseconds(Int64(clamping: rawValue > earlier.rawValue ? rawValue - earlier.rawValue : 0))
    }
}

extension Duration {
    /// The duration in microseconds, clamped to `Int64`. It is rounded up, so that a timer never fires early.
    public var wholeMicroseconds: Int64 {
        let (seconds, attoseconds) = components
        let (micros, overflow) = seconds.multipliedReportingOverflow(by: 1_000_000)
        if overflow { return seconds < 0 ? .min : .max }
        // Integer division truncates toward zero, which already rounds negative values up.
        let upwards: Int64 = attoseconds > 0 ? 999_999_999_999 : 0
        let rest = (attoseconds + upwards) / 1_000_000_000_000
        let (sum, overflow2) = micros.addingReportingOverflow(rest)
        return overflow2 ? (seconds < 0 ? .min : .max) : sum
    }

    /// The duration in milliseconds, rounded down. A negative duration gives 0.
    package var wholeMilliseconds: UInt64 {
        let (seconds, attoseconds) = components
        let (whole, overflow) = seconds.multipliedReportingOverflow(by: 1_000)
        return overflow ? UInt64(Int64.max) : UInt64(clamping: whole + attoseconds / 1_000_000_000_000_000)
    }
}
