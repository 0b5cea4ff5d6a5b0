import ApusBase

/// The timers of a partition's actors and components during one epoch.
///
/// Only the earliest deadline is registered with the shard, so all timers are dropped together when the epoch
/// ends. A stale deadline left in the shard is harmless.
final class PartitionTimers {
    private unowned let partition: OwnedPartition
    private var timers = TimerCore<ActorID>()
    /// The deadline that is registered with the shard.
    private var registeredDeadline: UInt64?

    init(_ partition: OwnedPartition) { self.partition = partition }

    var count: Int { timers.count }

    /// Replaces the actor's deadline, in microseconds since 1970 on the node's clock.
    func schedule(_ actor: ActorID, at due: UInt64) {
        assert(partition.shard.isOnShard)
        timers.schedule(actor, at: due)
        registerDeadline()
    }

    /// Replaces the actor's deadline with a time of the partition's clock, such as a stored wake time.
    func schedule(_ actor: ActorID, atPartitionTime due: UInt64) {
        schedule(actor, at: partition.clock.wallTime(of: due))
    }

    func cancel(_ actor: ActorID) {
        assert(partition.shard.isOnShard)
        timers.cancel(actor)
        registerDeadline()
    }

    /// Removes the earliest timer if it is due. Call this after the shard has removed `registeredDeadline`
    /// from its own timers.
    func popDue(_ now: UInt64) -> ActorID? {
        registeredDeadline = nil
        defer { registerDeadline() }
        return timers.popDue(now)
    }

    private func registerDeadline() {
        let next = timers.nextDeadline()
        guard next != registeredDeadline, !partition.hasEnded else { return }
        registeredDeadline = next
        if let next {
            partition.shard.timers.schedule(partition.id, at: next)
        } else {
            partition.shard.timers.cancel(partition.id)
        }
    }
}
