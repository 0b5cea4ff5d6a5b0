import ApusActorCore
import ApusBase
import ApusExecutor

extension ActorHost {
    /// Delivers a batch of messages to the actors of a partition that this node owns (W60).
    ///
    /// `done` is called on any thread after the commit. A duplicate batch has no effect.
    package func deliver(_ batch: MessageBatch, _ done: @escaping @Sendable (BatchResult) -> Void) {
        guard hasValidTargets(batch) else { return done(.unavailable) }
        let shard = shard(of: batch.destination)
        shard.executor.post {
            guard let partition = shard.partitions[batch.destination] else { return done(.unavailable) }
            partition.inbox.receive(batch, done)
        }
    }

    /// Resends pending messages immediately, because their destination partition now has an owner.
    package func retryMessages(to partition: PartitionID) {
        for shard in shards { shard.executor.post { shard.courier.retry(to: partition, on: shard) } }
    }

    /// Routes a batch to a local shard, or through `carrier` to another node.
    func route(
        _ batch: MessageBatch, by carrier: (any PartitionCarrier)?,
        _ done: @escaping @Sendable (BatchResult) -> Void
    ) {
        let shard = shard(of: batch.destination)
        shard.executor.post {
            if let partition = shard.partitions[batch.destination] {
                // If the partition is not serving yet, the batch is rejected and resent once it starts
                // serving.
                partition.inbox.receive(batch, done)
            } else if let carrier {
                carrier.sendBatch(batch, done)
            } else {
                done(.unavailable)
            }
        }
    }

    /// Validates a batch from another node, so that no actor is created in the wrong partition.
    private func hasValidTargets(_ batch: MessageBatch) -> Bool {
        guard Int(batch.destination.rawValue) < ring.partitionCount else { return false }
        return batch.messages.allSatisfy { ring.partition(of: $0.target) == batch.destination }
    }
}
