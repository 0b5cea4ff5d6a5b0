import ApusBase
import ApusExecutor

/// Paces the walkers of one shard, which leaves most of the shard's time and of the disk to requests.
///
/// Its timers are separate from the shard's others, so a test that advances to the next deadline skips them.
final class WalkPacer {
    private static let pauseMicros: UInt64 = 2_000

    /// Reads one page at a time.
    let reader: ReaderQuota = ReaderQuota(readersMax: 1)
    /// The limits that the backfills of all shards share. The host sets them if a kind has attributes.
    var backfillLimits: BackfillLimits?
    private var timers: TimerCore<PartitionID> = TimerCore()
    private var pausedUntil: UInt64 = 0
    /// When `fire` must next be called, in microseconds since 1970.
    private(set) var nextDueTime: UInt64 = .max

    func schedule(_ partition: PartitionID, at time: UInt64, on shard: Shard) {
        timers.schedule(partition, at: time)
        refresh(shard)
    }

    /// Starts no page before `time`.
    func pause(until time: UInt64, on shard: Shard) {
        pausedUntil = time
        refresh(shard)
    }

    /// Starts one page of the most overdue partition.
    func fire(on shard: Shard) {
        let now: UInt64 = shard.reading.wall.rawValue
        let partition: PartitionID? = timers.popDue(now)
        pause(until: shard.time.clock.isRealTime ? now + Self.pauseMicros : 0, on: shard)
        if let partition { shard.partitions[partition]?.walker.step() }
    }

    private func refresh(_ shard: Shard) {
        nextDueTime = max(timers.nextDeadline() ?? .max, pausedUntil)
        if nextDueTime <= shard.reading.wall.rawValue { shard.checkTimersSoon() }
    }
}
