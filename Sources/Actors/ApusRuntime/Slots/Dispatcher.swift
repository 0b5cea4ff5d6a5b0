import ApusActorCore
import ApusBase
import ApusExecutor
import ApusProtocol

/// Drains the wait queues of a partition. Each entry is a separate job, because a trap in user code would
/// abandon the rest of a loop on the same stack.
final class Dispatcher {
    private unowned let partition: OwnedPartition
    /// Addresses whose queues wait until the partition is served, in order of arrival.
    private var suspendedAddresses: [ActorAddress] = []
    /// An upper bound on the total number of entries queued at `suspendedAddresses`.
    private var suspendedCount = 0
    private var jobCount = 0

    init(_ partition: OwnedPartition) { self.partition = partition }

    var isBusy: Bool { jobCount > 0 }

    /// Queues a request if it cannot start now, or rejects it if too many wait for the partition.
    /// - Returns: false if the caller must start the request itself.
    func enqueueIfBlocked(_ request: ShardRequest) -> Bool {
        var address: ActorAddress { request.request.target }
        if partition.isServing {
            let isDraining = jobCount > 0 && partition.actors.slot(at: address)?.queue.isDraining == true
            guard isDraining else { return false }
        }
        guard partition.isServing || reserveRoom() else {
            request.reply(.failure(.overloaded))
            return true
        }
        if partition.actors.makeSlot(at: address).queue.append(request) { drain(address) }
        return true
    }

    /// Whether a message would overtake an earlier call of its sender that is about to start.
    func hasCall(before message: ActorMessage) -> Bool {
        guard let slot = partition.actors.slot(at: message.target) else { return false }
        if isBusy, slot.queue.hasReadyOrderedCall(from: message.sender) { return true }
        // `Inbox` itself waits for the end of a turn or an unload.
        guard let actor = slot.actor, actor.lifecycle.isActive, actor.turnSite == nil else { return false }
        return slot.queue.hasBlockedOrderedCall(from: message.sender)
    }

    /// Retries the requests that were queued because the actor was busy.
    func unblock(_ slot: ActorSlot) { if slot.queue.unblock() { drain(slot.address) } }

    /// Puts a request that has already started back at the front of its actor's queue.
    func retry(_ request: ShardRequest) {
        let address = request.request.target
        if partition.actors.makeSlot(at: address).queue.prepend(request) { drain(address) }
    }

    /// Starts draining the queues that filled up while the partition was not serving.
    func resume() {
        suspendedCount = 0
        for address in exchange(&suspendedAddresses, with: []) { drain(address) }
    }

    private func reserveRoom() -> Bool {
        let limit = partition.shard.settings.deferredRequestsMax
        if suspendedCount >= limit {
            suspendedCount = 0
            for address in exchange(&suspendedAddresses, with: []) {
                guard let queue = partition.actors.slot(at: address)?.queue else { continue }
                queue.expire(at: partition.shard.reading.monotonic)
                suspendedCount += queue.readyCount
                if queue.readyCount > 0 {
                    suspendedAddresses.append(address)
                } else {
                    startNext(at: address)
                }
            }
        }
        guard suspendedCount < limit else { return false }
        suspendedCount += 1
        return true
    }

    private func drain(_ address: ActorAddress) {
        guard partition.isServing else { return suspendedAddresses.append(address) }
        jobCount += 1
        partition.shard.executor.post { [partition] in
            let dispatcher = partition.dispatcher
            dispatcher.jobCount -= 1
            if partition.isServing {
                dispatcher.startNext(at: address)
            } else {
                dispatcher.drain(address)
            }
        }
    }

    private func startNext(at address: ActorAddress) {
        guard let request = partition.actors.slot(at: address)?.queue.next() else {
            return partition.actors.dropSlotIfUnused(at: address)
        }
        drain(address)
        if !request.isFinished { partition.shard.handle(request, hasWaited: true) }
    }
}
