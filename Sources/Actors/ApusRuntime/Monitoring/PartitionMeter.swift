import ApusBase

/// Measures the load and the commit latency of a partition. Times are microseconds of the monotonic clock.
struct PartitionMeter {
    var load = LoadMeter()
    /// The record that is being timed. Sampling one record at a time keeps the memory use constant.
    private var sample: (position: LogPosition, since: UInt64)?

    mutating func didAppend(_ position: LogPosition, bytes: Int, at now: UInt64) {
        load.countRecord(bytes: bytes, at: now)
        if sample == nil { sample = (position, now) }
    }

    /// Returns the commit latency of the sampled record, or nil if this commit does not include it.
    mutating func didCommit(through position: LogPosition, at now: UInt64) -> UInt64? {
        guard let (timed, since) = sample, timed <= position else { return nil }
        sample = nil
        return now - min(now, since)
    }
}

extension OwnedPartition {
    /// Counts a request or a message. If the actor is hibernated, only the partition's count increases.
    func countRequest(to slot: ActorSlot?) {
        meter.load.countRequest(at: shard.reading.monotonic)
        slot?.load.countRequest(at: shard.reading.monotonic)
    }
}
