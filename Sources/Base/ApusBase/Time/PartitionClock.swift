/// A snapshot of the system's wall clock and monotonic clock.
package struct ClockReading: Hashable, Sendable {
    /// The wall clock, which can jump.
    package var wall: Timestamp
    /// The monotonic clock, in microseconds since an arbitrary origin.
    package var monotonic: UInt64
    /// The part of `monotonic` that comes from adopted steps of the wall clock.
    package var adoptedMicros: UInt64 = 0
    package init(wall: Timestamp, monotonic: UInt64) {
        self.wall = wall
        self.monotonic = monotonic
    }
}

/// The clock that timestamps a partition's records (based on hybrid logical clocks, Kulkarni et al. 2014).
///
/// It never goes backward, and the monotonic clock bounds how fast it advances. A wall clock jump therefore
/// cannot fire timers or expire sessions early, but a slow wall clock delays timers
/// (`docs/internals/decisions/0010-where-clocks-are-used.md`). A clock that starts far ahead of the wall
/// clock advances at 99% of its speed until they meet.
package struct PartitionClock: Hashable, Sendable {
    /// The percentage by which the wall clock may outrun the monotonic clock.
    static let driftPercent: UInt64 = 1
    /// The largest forward jump of the wall clock that is accepted immediately.
    static let slackMicros: UInt64 = 200_000
    /// The largest lead over the wall clock at which the clock waits instead of advancing.
    static let pauseMicrosMax: UInt64 = 10_000_000

    /// The start of a clock that was more than `pauseMicrosMax` ahead of the wall clock.
    private struct Lead: Hashable, Sendable {
        var time: UInt64
        /// The wall clock at `time`, plus the steps adopted since. Such a step may correct a wall clock that
        /// was behind, so it shortens the lead instead of counting as elapsed time.
        var wall: UInt64
    }

    package private(set) var now: Timestamp
    private var anchor: ClockReading
    private var lead: Lead?

    /// Creates a clock that starts at the later of `last` and the wall clock.
    /// - Parameter last: The timestamp of the partition's last record.
    /// - Parameter reading: The reading at process start. It is trusted because there is no earlier
    ///   reference.
    package init(last: Timestamp, reading: ClockReading) {
        now = max(last, reading.wall)
        anchor = reading
        if now.rawValue - reading.wall.rawValue > Self.pauseMicrosMax {
            lead = Lead(time: last.rawValue, wall: reading.wall.rawValue)
        }
    }

    /// Advances the clock to `reading` and returns the new time, which is never earlier than a previous
    /// result.
    package mutating func advance(to reading: ClockReading) -> Timestamp {
        let elapsed = reading.monotonic > anchor.monotonic ? reading.monotonic - anchor.monotonic : 0
        let allowed = anchor.wall.rawValue + elapsed + elapsed / 100 * Self.driftPercent + Self.slackMicros
        let wall = min(reading.wall.rawValue, allowed)
        now = max(now, Timestamp(rawValue: wall))
        lead?.wall = anchor.wall.rawValue + reading.adoptedMicros - anchor.adoptedMicros
        if let lead, wall > lead.wall {
            let passed = wall - lead.wall
            now = max(now, Timestamp(rawValue: lead.time + passed - passed / 100 * Self.driftPercent))
        }
        return now
    }

    /// Returns the wall clock time at which this clock has reached `time`. Both are in microseconds.
    package func wallTime(of time: UInt64) -> UInt64 {
        guard let lead, lead.wall < lead.time else { return time }
        let remaining = time - min(time, lead.time)
        let atFullSpeed = min(time, lead.wall + remaining)
        let slowdown = remaining / (100 - Self.driftPercent) * Self.driftPercent
        return atFullSpeed + min(slowdown, time - atFullSpeed)
    }
}
