import ApusActorCore
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore
import Logging

/// Moves the undelivered messages of destroyed actors from their tombstones to an `UndeliveredHolder`.
///
/// Each record moves one batch into the outbox, and the next batch waits until that one has arrived. Such a
/// tombstone has an immediate wake time, so the partition's next owner continues the transfer.
final class UndeliveredTransfer {
    enum Progress { case unfinished, finished }

    /// The list of a tombstone, which can be newer than the state store.
    private struct List {
        var tombstone: ActorID
        var messages: UndeliveredMessages
        /// The position of the last record that changed the list.
        var position: LogPosition = .zero
        var isBatchInFlight: Bool = false

        var progress: Progress { messages.numbers.isEmpty ? .finished : .unfinished }
    }

    private unowned let partition: OwnedPartition
    private let shard: Shard
    private var lists: [ActorAddress: List] = [:]

    init(_ partition: OwnedPartition) {
        self.partition = partition
        shard = partition.shard
    }

    /// Moves the next batch of a tombstone unless one is in flight, and then wakes the tombstone again.
    func advance(_ tombstone: StoredActor) throws -> Progress {
        guard WakeTime(stored: tombstone.wakeAt) == .atOnce else { return .finished }
        let address = tombstone.address
        let storage = StoredItems(store: shard.store, actor: tombstone.id, partition: partition.id)
        let known = lists[address].flatMap { $0.tombstone == tombstone.id ? $0 : nil }
        let loaded =
            try known
            ?? skippingDamage(of: address) {
                List(tombstone: tombstone.id, messages: try UndeliveredMessages(storage))
            }
        guard var list = loaded, list.progress == .unfinished else { return .finished }
        guard !list.isBatchInFlight else { return .unfinished }

        let (batch, readCount) = try nextBatch(of: list, at: address, in: storage)
        let posts = batch.map(partition.outbox.post)
        if readCount > 0 {
            let operations = posts.map(\.operation) + list.messages.removeFirst(readCount)
            list.position = shard.append(ActorCommit.record(of: tombstone.id, nil, operations), to: partition)
        }
        list.isBatchInFlight = true
        lists[address] = list
        let lastNumbers = Dictionary(posts.map { ($0.destination, $0.number) }, uniquingKeysWith: max)
        partition.whenCommittedAndApplied(list.position) { [partition, id = tombstone.id] in
            partition.outbox.whenAcknowledged(lastNumbers, flow: .answer) {
                partition.undeliveredTransfer.batchArrived(from: id, at: address)
            }
        }
        return list.progress
    }

    private func batchArrived(from tombstone: ActorID, at address: ActorAddress) {
        guard let list = lists[address], list.tombstone == tombstone else { return }
        lists[address]?.isBatchInFlight = false
        if list.progress == .finished { lists[address] = nil }
        partition.timers.schedule(tombstone, at: 0)
        shard.checkTimersSoon()
    }

    /// Appends a returned message to an unfinished list, so that it does not overtake the earlier ones.
    /// - Returns: false if the message's sender has no such list.
    func append(_ returned: ActorMessage, at place: InboxPosition) -> Bool {
        guard case .returned(let queue, let body, let error, let delivery) = returned.content,
            var list = lists[returned.target], list.progress == .unfinished
        else { return false }
        let message = UndeliveredMessage(
            time: partition.now(shard.reading).rawValue, target: returned.sender, queue: queue, body: body,
            error: error, delivery: delivery)
        var operations = list.messages.add(message)
        operations.removeAll { $0 == UndeliveredMessages.attentionMark }
        operations.append(partition.inbox.markApplied(place))
        list.position = shard.append(ActorCommit.record(of: list.tombstone, nil, operations), to: partition)
        lists[returned.target] = list
        return true
    }

    /// Reads the oldest messages that the state store has. `readCount` also includes the damaged ones.
    private func nextBatch(
        of list: List, at address: ActorAddress, in storage: StoredItems
    ) throws -> (batch: [ActorMessage], readCount: Int) {
        let isApplied = shard.store.appliedPosition(of: partition.id) >= list.position
        var batch: [ActorMessage] = []
        var readCount = 0
        var bytes = 0
        for number in list.messages.numbers.prefix(UndeliveredMessages.batchCountMax) {
            let kept = try skippingDamage(of: address) { try storage.undeliveredMessage(number) }
            guard kept != nil || isApplied else { break }
            readCount += 1
            guard let kept else { continue }
            var returned = ActorMessage(
                sender: kept.target, target: address, actorID: list.tombstone,
                content: .returned(queue: kept.queue, body: kept.body, error: kept.error, kept.delivery))
            returned.reportedAt = kept.failedAt
            batch.append(UndeliveredHolder.redirect(returned))
            bytes += returned.byteCount
            if bytes >= UndeliveredMessages.batchBytesMax { break }
        }
        return (batch, readCount)
    }

    /// Logs a permanent read error and returns nil, because the address would otherwise stay unavailable.
    private func skippingDamage<Value>(of address: ActorAddress, _ read: () throws -> Value?) throws -> Value?
    {
        do {
            return try read()
        } catch {
            if ActorError.hostFailure(error) == .storeUnavailable { throw error }
            shard.logger.error("undelivered messages of \(address) are unreadable and lost: \(error)")
            return nil
        }
    }
}

extension ActorMessage {
    /// Whether this call is repeated when its target's transfer has finished. That requires a run that waits
    /// for the response, because other messages could be overtaken.
    func awaitsTransfer(after error: ActorError) -> Bool {
        error.metadata["reason"] == ActorError.transferReason && error.is(.nodeOverloaded) && !isSend
            && !isOneWay
    }
}

extension ActorError {
    fileprivate static let transferReason: String = "transferring_undelivered"
    static let transferringUndelivered: ActorError = ActorError(
        .nodeOverloaded, "the undelivered messages of the destroyed actor are being moved; try again later",
        metadata: ["reason": transferReason])
}
