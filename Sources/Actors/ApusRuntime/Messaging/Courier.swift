import ApusActorCore
import ApusBase
import ApusProtocol

/// Sends messages to a partition that another node owns.
package protocol PartitionCarrier: Sendable {
    /// Sends a batch, which may be delivered more than once. `done` is called once, on any thread, and
    /// reports whether the destination has committed it.
    func carry(_ batch: MessageBatch, _ done: @escaping @Sendable (BatchResult) -> Void)
}

/// Tracks which of a shard's outboxes have messages to send, and routes their batches to other partitions.
final class Courier {
    var carry: (MessageBatch, @escaping @Sendable (BatchResult) -> Void) -> Void = { $1(.unavailable) }
    /// Returns the service that reaches all partitions; nil once the host is gone.
    var service: () -> (any ActorService)? = { nil }
    /// Partitions that may have unacknowledged messages.
    var busy: Set<PartitionID> = []
    /// Partitions that may have messages to send in this round.
    var due: Set<PartitionID> = []
    /// The time until which a backup has suspended the delivery of incoming messages.
    var heldUntil: ContinuousClock.Instant?

    var holdsMessages: Bool { heldUntil.map { ContinuousClock.now < $0 } ?? false }

    /// Sends the pending messages of all due partitions. Called at the end of each round.
    func ship(on shard: Shard) {
        guard !due.isEmpty else { return }
        let partitions = due.sorted()
        due.removeAll(keepingCapacity: true)
        for partition in partitions where !shard.isStopping { shard.partitions[partition]?.outbox.ship() }
    }

    /// Resends the messages for a destination without further delay.
    func retry(to destination: PartitionID, on shard: Shard) {
        busy = busy.filter { shard.partitions[$0]?.outbox.retry(to: destination) ?? false }
        due.formUnion(busy)
    }
}
