import ApusActorCore
import ApusBase
import DequeModule

/// A FIFO queue of child run starts that are deferred until the shard's step backlog has room.
///
/// Each start is a stored call, so it survives failover and does not block its message stream. The parent run
/// can hibernate while it waits for the response.
final class DeferredStarts {
    private typealias Call = (message: ActorMessage, place: InboxPosition)

    /// The deferred calls to each child, beginning with the call that starts it.
    private var calls: [ActorAddress: [Call]] = [:]
    /// The children in order of arrival. May contain children that have already been released.
    private var order = Deque<ActorAddress>()
    /// The number of children that are being created and whose first steps are not yet in the backlog.
    private(set) var startingCount = 0

    var count: Int { calls.count }

    func contains(_ child: ActorAddress) -> Bool { calls[child] != nil }

    /// Defers a call, unless it is already deferred.
    func add(_ message: ActorMessage, at place: InboxPosition) {
        if calls[message.target] == nil { order.append(message.target) }
        let isKnown = calls[message.target, default: []].contains {
            $0.place.source == place.source && $0.place.number == place.number
        }
        if !isKnown { calls[message.target, default: []].append((message, place)) }
    }

    /// Counts a child in `startingCount` until its first record is committed.
    func trackCreation(in partition: OwnedPartition) {
        startingCount += 1
        partition.shard.whenCommitted(partition, .callback { _ in self.startingCount -= 1 })
    }

    /// Starts up to `room` deferred children, oldest first.
    func release(upTo room: Int, on shard: Shard) {
        var room = room
        while room > 0, let child = order.popFirst() {
            guard contains(child) else { continue }
            release(child, on: shard)
            room -= 1
        }
    }

    /// Executes the deferred calls to a child in order, each in its own work item because user code may trap.
    func release(_ child: ActorAddress, on shard: Shard) {
        // Reserve room until the item runs, so that the next round does not release too many children.
        startingCount += 1
        shard.post { [self] in
            startingCount -= 1
            let call = takeFirstCall(to: child)
            guard let (message, place) = call else { return }
            if contains(child) { release(child, on: shard) }
            // Skip the call if the partition is not serving. It is reloaded when serving resumes.
            let partition = place.partition
            if partition.isServing, !shard.isStopping { partition.calls.execute(message, place) }
        }
    }

    private func takeFirstCall(to child: ActorAddress) -> Call? {
        let call = calls[child]?.removeFirst()
        if calls[child]?.isEmpty == true { calls[child] = nil }
        return call
    }

    /// Drops a partition's deferred calls. The partition reloads them from storage when it resumes serving.
    func removeAll(of partition: OwnedPartition) {
        guard !order.isEmpty || !calls.isEmpty else { return }
        calls = calls.filter { $0.value.first?.place.partition !== partition }
        order = order.filter(contains)
    }
}
