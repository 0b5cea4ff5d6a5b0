import ApusActorCore
import ApusBase
import ApusProtocol
import DequeModule

/// Sends messages to a partition that another node owns.
package protocol PartitionCarrier: Sendable {
    /// Sends a batch, which may be delivered more than once. `done` is called once, on any thread, and
    /// reports whether the destination has committed it.
    func sendBatch(_ batch: MessageBatch, _ done: @escaping @Sendable (BatchResult) -> Void)
}

/// Tracks which of a shard's outboxes have messages to send, and routes their batches to other partitions.
final class Courier {
    /// An upper bound for the age of any message.
    private static let unknownLag: Duration = .seconds(100 * 365 * 86_400)

    var sendBatch: (MessageBatch, @escaping @Sendable (BatchResult) -> Void) -> Void = { $1(.unavailable) }
    /// Returns the service that routes requests to any partition, or nil if the host was deallocated.
    var service: () -> (any ActorService)? = { nil }
    /// Partitions that may have unacknowledged messages.
    var busyPartitions: Set<PartitionID> = []
    /// Partitions that may have messages to send in this round.
    var duePartitions: Set<PartitionID> = []
    /// The time until which a backup has suspended the delivery of incoming messages.
    var pausedUntil: ContinuousClock.Instant?
    /// The shard's share of `HostSettings.outboxMemoryBytesMax`.
    var budget: OutboxBudget
    /// The streams that wait for room in the budget to read a page. They take turns, so that none starves.
    private var pageRequests: Deque<(partition: PartitionID, stream: OutboxCore.Stream)> = []

    init(_ settings: HostSettings) {
        budget = OutboxBudget(bytesMax: settings.outboxMemoryBytesMax / settings.shards)
    }

    var isDeliveryPaused: Bool { pausedUntil.map { ContinuousClock.now < $0 } ?? false }

    /// Sends the pending messages of all due partitions. Called at the end of each round.
    func sendPending(on shard: Shard) {
        guard !duePartitions.isEmpty || !pageRequests.isEmpty else { return }
        let partitions = duePartitions.sorted()
        duePartitions.removeAll(keepingCapacity: true)
        for partition in partitions where !shard.isStopping {
            shard.partitions[partition]?.outbox.sendPending()
        }
        while !shard.isStopping, let bytesMax = budget.pageBytesMax, let next = pageRequests.popFirst() {
            shard.partitions[next.partition]?.outbox.sendPage(of: next.stream, bytesMax: bytesMax)
        }
    }

    /// Returns the largest delivery lag of the shard's outboxes. An unknown lag counts as `unknownLag`.
    func measureDeliveryLag(on shard: Shard) -> Duration {
        let outboxes: [Outbox] = shard.partitions.servedIDs.compactMap { shard.partitions[$0]?.outbox }
        return outboxes.map { $0.measureDeliveryLag() ?? Self.unknownLag }.max() ?? .zero
    }

    /// Has a stream's next page sent at the end of a round, once the budget has room for it.
    func requestPage(of stream: OutboxCore.Stream, in partition: PartitionID) {
        pageRequests.append((partition, stream))
    }

    /// Resends the messages for a destination without further delay.
    func retry(to destination: PartitionID, on shard: Shard) {
        busyPartitions = busyPartitions.filter {
            shard.partitions[$0]?.outbox.retry(to: destination) ?? false
        }
        duePartitions.formUnion(busyPartitions)
    }
}
