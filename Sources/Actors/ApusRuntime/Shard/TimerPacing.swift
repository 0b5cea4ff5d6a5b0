/// Decides how many due timers a shard fires in one round, so that requests do not queue behind a burst.
///
/// A timer can take a microsecond, or load an actor from disk, so the batch size follows the measured time.
/// Times are microseconds of the monotonic clock.
struct TimerPacing {
    static let batchSizes: ClosedRange<Int> = 2...64
    /// The target duration of a batch on a shard that has little other work.
    static let batchMicros: UInt64 = 500

    private(set) var batchSize: Int = Self.batchSizes.upperBound
    /// When the previous batch ended, if more timers were still due at that time. Otherwise nil.
    private var backlogSince: UInt64?

    /// Adjusts the batch size after `count` timers have fired.
    mutating func didFire(_ count: Int, from start: UInt64, to end: UInt64, hasBacklog: Bool) {
        // Let overdue timers use up to a third of the shard's time, so that long rounds cannot starve them.
        let otherWork = start - min(start, backlogSince ?? start)
        let (budget, elapsed) = (max(Self.batchMicros, otherWork / 2), end - min(end, start))
        backlogSince = hasBacklog ? end : nil
        // Grow the batch by at most one timer, because expensive timers may follow cheap ones.
        let fitting = Int(UInt64(count) * budget / max(1, elapsed))
        batchSize = max(Self.batchSizes.lowerBound, min(fitting, batchSize + 1, Self.batchSizes.upperBound))
    }
}
