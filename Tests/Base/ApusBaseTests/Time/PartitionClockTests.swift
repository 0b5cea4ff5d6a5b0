import ApusBase
import Testing

@Suite("Partition clock")
struct PartitionClockTests {
    static let start: UInt64 = 1_700_000_000_000_000
    static let microsPerSecond: UInt64 = 1_000_000

    private func reading(wall: UInt64, monotonic: UInt64) -> ClockReading {
        ClockReading(wall: Timestamp(rawValue: wall), monotonic: monotonic)
    }

    private func clock(last: UInt64 = 0) -> PartitionClock {
        PartitionClock(
            last: Timestamp(rawValue: last),
            reading: reading(wall: Self.start, monotonic: 5 * Self.microsPerSecond))
    }

    @Test("The clock follows a steady wall clock")
    func followsTheWallClock() {
        var clock = clock()
        #expect(clock.now.rawValue == Self.start)
        for passed in stride(from: 0, through: 100 * Self.microsPerSecond, by: 333_333) {
            let now = clock.advance(
                to: reading(wall: Self.start + passed, monotonic: 5 * Self.microsPerSecond + passed))
            #expect(now.rawValue == Self.start + passed)
        }
    }

    @Test("Starts at the last record if the wall clock is behind it")
    func startsAtTheLastRecordIfTheWallClockIsBehindIt() {
        let last = Self.start + 3600 * Self.microsPerSecond
        var clock = clock(last: last)
        #expect(clock.now.rawValue == last)
        let later = clock.advance(
            to: reading(wall: Self.start + Self.microsPerSecond, monotonic: 6 * Self.microsPerSecond))
        #expect(later.rawValue == last + 990_000)
    }

    @Test("D43: a deadline arrives at its wall time, with any lead", arguments: 0..<20 as Range<UInt64>)
    func deadlineArrivesAtItsWallTime(seed: UInt64) {
        var random = SplitMix64(seed: seed)
        for _ in 0..<100 {
            let lead = random.next() >> UInt64.random(in: 24...50, using: &random)
            let delay = 100 + random.next() >> UInt64.random(in: 20...60, using: &random)
            var clock = clock(last: Self.start + lead)
            func time(after passed: UInt64) -> UInt64 {
                let monotonic = 5 * Self.microsPerSecond + passed
                return clock.advance(to: reading(wall: Self.start + passed, monotonic: monotonic)).rawValue
            }
            let deadline = Self.start + lead + delay
            let wait = clock.wallTime(of: deadline) - Self.start
            #expect(wait >= delay)
            #expect(wait <= delay + max(delay / 99, 10 * Self.microsPerSecond))
            #expect(time(after: wait - 2) < deadline)
            #expect(time(after: wait) >= deadline)
            #expect(clock.wallTime(of: .max) == .max)
        }
    }

    @Test("The clock does not follow a forward jump")
    func clockDoesNotFollowForwardJump() {
        var clock = clock()
        let hour = 3600 * Self.microsPerSecond
        let now = clock.advance(
            to: reading(wall: Self.start + hour + Self.microsPerSecond, monotonic: 6 * Self.microsPerSecond))
        // One second has passed. The clock may additionally drift by 1% and be corrected by 0.2 s.
        #expect(now.rawValue >= Self.start + Self.microsPerSecond)
        #expect(now.rawValue <= Self.start + Self.microsPerSecond + 10_000 + 200_000)
    }

    @Test("A backward jump pauses the clock")
    func backwardJumpPausesClock() {
        var clock = clock()
        let before = clock.advance(
            to: reading(wall: Self.start + 10 * Self.microsPerSecond, monotonic: 15 * Self.microsPerSecond))
        let during = clock.advance(
            to: reading(wall: Self.start - Self.microsPerSecond, monotonic: 16 * Self.microsPerSecond))
        #expect(during == before)
        let after = clock.advance(
            to: reading(wall: Self.start + 12 * Self.microsPerSecond, monotonic: 17 * Self.microsPerSecond))
        #expect(after.rawValue == Self.start + 12 * Self.microsPerSecond)
    }

    @Test("If the monotonic clock goes backward, the clock advances by at most 200 ms")
    func aMonotonicClockBehindTheAnchorAllowsOnlyTheCorrection() {
        var clock = clock()
        let now = clock.advance(to: reading(wall: Self.start + 60 * Self.microsPerSecond, monotonic: 0))
        #expect(now.rawValue == Self.start + 200_000)
    }

    @Test(
        "The clock is monotonic and its rate is bounded, for any wall clock",
        arguments: 0..<20 as Range<UInt64>)
    func clockIsMonotonicAndItsRateIsBoundedForAnyWallClock(seed: UInt64) {
        var random = SplitMix64(seed: seed)
        var clock = clock(last: Self.start - 10 + random.next() % 20)
        let first = clock.now
        var previous = first
        var monotonic = 5 * Self.microsPerSecond
        for _ in 0..<2000 {
            monotonic += random.next() % (2 * Self.microsPerSecond)
            let wall =
                switch random.next() % 4 {
                case 0: random.next() % (2 * Self.start)
                case 1: Self.start - random.next() % Self.microsPerSecond
                default: Self.start + (monotonic - 5 * Self.microsPerSecond)
                }
            let now = clock.advance(to: reading(wall: wall, monotonic: monotonic))
            #expect(now >= previous)
            let elapsed = monotonic - 5 * Self.microsPerSecond
            #expect(now.rawValue - first.rawValue <= elapsed + elapsed / 100 + 200_000)
            previous = now
        }
    }
}
