import ApusBase
import Testing

@Suite("D43: steady process clock")
struct SteadyClockTests {
    static let start: UInt64 = 1_700_000_000_000_000
    static let microsPerSecond: UInt64 = 1_000_000
    static let microsPerDay = 86_400 * microsPerSecond

    /// Returns the readings of a `SteadyClock`, sampled every 100 ms. `offset` maps the elapsed time to the
    /// system clock's error, both in microseconds.
    private func run(seconds: UInt64, offset: (UInt64) -> Int64) -> [UInt64] {
        func reading(_ passed: UInt64) -> ClockReading {
            let wall = Int64(Self.start + passed) + offset(passed)
            return ClockReading(wall: Timestamp(rawValue: UInt64(wall)), monotonic: 7 + passed)
        }
        var clock = SteadyClock(reading(0))
        return (0...seconds * 10).map { clock.smooth(reading($0 * Self.microsPerSecond / 10)).wall.rawValue }
    }

    @Test("Follows a clock that does not jump")
    func followsAClockThatDoesNotJump() {
        let shown = run(seconds: 100) { Int64($0 / 10_000) }
        #expect(shown.enumerated().allSatisfy { $1 == Self.start + UInt64($0) * 100_010 })
    }

    @Test("A temporary one-day jump of the system clock has little effect", arguments: [1, -1])
    func temporaryJumpHasLittleEffect(sign: Int64) {
        let shown = run(seconds: 300) {
            (60...80 as ClosedRange).contains($0 / Self.microsPerSecond) ? sign * Int64(Self.microsPerDay) : 0
        }
        for (tenths, time) in shown.enumerated() {
            let off = Int64(time) - Int64(Self.start + UInt64(tenths) * 100_000)
            // The error is at most 1% of the roughly 20 seconds for which the system clock was wrong.
            #expect(abs(off) <= 220_000, "after \(tenths) tenths of a second")
        }
        // By the end, the clock has converged to the correct time again.
        #expect(shown.last == Self.start + 300 * Self.microsPerSecond)
    }

    @Test("A correction is eventually applied")
    func correctionIsEventuallyApplied() {
        let shown = run(seconds: 400) { $0 < Self.microsPerSecond ? 0 : 3 * Int64(Self.microsPerSecond) }
        #expect(shown[200] < Self.start + 20 * Self.microsPerSecond + Self.microsPerSecond)
        #expect(shown.last == Self.start + 403 * Self.microsPerSecond)
    }

    @Test("Stays monotonic and bounded for any system clock", arguments: 0..<20 as Range<UInt64>)
    func staysMonotonicAndBoundedForAnySystemClock(seed: UInt64) {
        var random = SplitMix64(seed: seed)
        var monotonic: UInt64 = 5
        var clock = SteadyClock(ClockReading(wall: Timestamp(rawValue: Self.start), monotonic: monotonic))
        var before = (wall: Self.start, monotonic: monotonic)
        for _ in 0..<2_000 {
            monotonic += random.next() % (2 * Self.microsPerSecond)
            let wall = Timestamp(rawValue: random.next() % (2 * Self.start))
            let shown = clock.smooth(ClockReading(wall: wall, monotonic: monotonic)).wall.rawValue
            #expect(shown >= before.wall)
            // Between readings, allow the clock to run 1% fast and to apply up to 40 ms of correction.
            #expect(
                shown - before.wall <= (monotonic - before.monotonic) / 100 * 101 + 2 * Self.microsPerSecond
                    / 50)
            before = (shown, monotonic)
        }
        let passed = monotonic - 5
        #expect(before.wall - Self.start <= passed / 100 * 101 + Self.microsPerSecond)
        #expect(before.wall - Self.start >= passed / 100 * 99 - Self.microsPerSecond)
    }
}
