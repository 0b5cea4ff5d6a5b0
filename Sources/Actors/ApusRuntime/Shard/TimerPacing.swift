import ApusExecutor

/// Divides a shard's time between due timers and other work, so that neither starves the other.
///
/// Timers fire in short batches. A timer can take a microsecond, or load an actor from disk, so the batch
/// size follows the measured time. Times are microseconds of the monotonic clock.
struct TimerPacing {
    static let batchSizes: ClosedRange<Int> = 2...64
    /// The target duration of a batch.
    static let batchMicros: UInt64 = 500
    /// The number of work items that the timers of one round may queue before no further batch starts.
    /// Requests wait behind these items.
    static let queuedItemsMax: Int = ShardExecutor.itemsPerRoundMax / 4

    private(set) var batchSize: Int = Self.batchSizes.upperBound
    /// When the previous batch ended, if more timers were still due at that time. Otherwise nil.
    private var backlogSince: UInt64?
    /// The time until which the current round may start further batches.
    private var deadline: UInt64 = 0

    /// Whether a batch must be timed. A single timer needs no clock readings, unless it ends a backlog.
    func applies(to count: Int) -> Bool { count > (backlogSince == nil ? 1 : 0) }

    /// Gives overdue timers half as much time as other work has used since the previous batch.
    mutating func beginRound(at now: UInt64) { deadline = now + (now - min(now, backlogSince ?? now)) / 2 }

    /// Adjusts the batch size after `count` timers have fired.
    mutating func didFire(_ count: Int, from start: UInt64, to end: UInt64, hasBacklog: Bool) {
        backlogSince = hasBacklog ? end : nil
        // Grow the batch by at most one timer, because expensive timers may follow cheap ones.
        let fitting = Int(UInt64(count) * Self.batchMicros / max(1, end - min(end, start)))
        batchSize = max(Self.batchSizes.lowerBound, min(fitting, batchSize + 1, Self.batchSizes.upperBound))
    }

    func allowsAnotherBatch(queuedItems: Int) -> Bool {
        guard let backlogSince else { return false }
        return backlogSince < deadline && queuedItems < Self.queuedItemsMax
    }
}
