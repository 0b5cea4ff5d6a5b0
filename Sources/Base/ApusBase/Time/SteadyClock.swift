/// A wall clock that slews instead of jumping. It converges on the system clock by at most 1% of the elapsed
/// time, and never goes backward. A system clock that is set incorrectly and then corrected therefore does
/// not make timers fire early or very late (D43).
///
/// The system time at process start is trusted because there is no earlier reference.
package struct SteadyClock: Hashable, Sendable {
    /// The maximum slew rate. At 1%, a correction of 1 s takes 100 s.
    static let driftPercent: UInt64 = 1
    /// How often the reference reading, `anchor`, is renewed. The allowed correction is 1% of the time since
    /// that reading, so an old reading would permit a large jump.
    static let windowMicros: UInt64 = 1_000_000

    private var anchor: ClockReading
    private var lastMicros: UInt64

    package init(_ reading: ClockReading) {
        anchor = reading
        lastMicros = reading.wall.rawValue
    }

    /// Returns the reading with its wall clock time smoothed.
    package mutating func smooth(_ reading: ClockReading) -> ClockReading {
        let elapsed = reading.monotonic > anchor.monotonic ? reading.monotonic - anchor.monotonic : 0
        let drift = elapsed / 100 * Self.driftPercent
        let expected = anchor.wall.rawValue + elapsed
        lastMicros = max(lastMicros, min(max(reading.wall.rawValue, expected - drift), expected + drift))
        var steady = reading
        steady.wall = Timestamp(rawValue: lastMicros)
        if elapsed >= Self.windowMicros { anchor = steady }
        return steady
    }
}
