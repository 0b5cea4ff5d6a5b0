import ApusBase
import ApusExecutor
import ApusWorkflowCore

/// Support for a backup that is consistent across partitions.
///
/// A message changes the sender's and the receiver's partition at different times. If delivery is paused from
/// the first snapshot to the last, both sides agree on which messages were delivered (W60), even though the
/// actors keep running.
extension ActorHost {
    /// Pauses the delivery of messages from other actors for `time`. Their senders retry them later.
    /// Also stores the position of each waiting run, which a deploy check needs from the snapshot (W106).
    /// - Returns: The last log position of each partition that this node serves.
    package func pauseIncomingMessages(for time: Duration) async -> [PartitionID: LogPosition] {
        var ends: [PartitionID: LogPosition] = [:]
        for shard in shards {
            let own = await shard.executor.run {
                shard.courier.pausedUntil = ContinuousClock.now + time
                for owned in shard.partitions.values where owned.isServing && time > .zero {
                    for actor in owned.actors.allSlots.compactMap(\.actor) where actor.commit.wake.isNow {
                        guard actor.isAwake, !actor.isInTurn, actor.run.isWaiting else { continue }
                        actor.recordWake()
                    }
                }
                return shard.partitions.values.filter(\.isServing).map { ($0.id, $0.position) }
            }
            ends.merge(own) { $1 }
        }
        return ends
    }
}
