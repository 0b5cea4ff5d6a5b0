import ApusActorCore
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore
import Logging

/// Moves the undelivered messages of destroyed actors from their tombstones to an `UndeliveredHolder`.
///
/// Each record moves one batch into the outbox. Such a tombstone has an immediate wake time, so the
/// partition's next owner continues the transfer.
final class UndeliveredTransfer {
    enum Progress { case unfinished, finished }

    private unowned let partition: OwnedPartition
    private let shard: Shard
    /// The tombstones whose latest batch is still in the state store, because its record is not applied.
    private var unappliedBatches: [ActorID: Progress] = [:]

    init(_ partition: OwnedPartition) {
        self.partition = partition
        shard = partition.shard
    }

    /// Moves the next batch of a tombstone, and wakes the tombstone again when that record is applied.
    func advance(_ tombstone: StoredActor) throws -> Progress {
        guard WakeTime(stored: tombstone.wakeAt) == .atOnce else { return .finished }
        if let progress = unappliedBatches[tombstone.id] { return progress }
        let (items, progress) = try nextBatch(of: tombstone.id)
        guard let last = items.last else { return .finished }
        // Do not wait for room in the outbox: a response at the head of the same stream may be waiting for
        // this transfer.
        var operations = items.compactMap { message(in: $0, of: tombstone) }.map {
            partition.outbox.post($0).operation
        }
        operations.append(.deleteRange(.undelivered, from: [], through: last.id))
        let id = tombstone.id
        let position = shard.append(ActorCommit.record(of: id, nil, operations), to: partition)
        unappliedBatches[id] = progress
        partition.whenCommittedAndApplied(position) { [partition] in
            partition.undeliveredTransfer.unappliedBatches[id] = nil
            partition.timers.schedule(id, at: 0)
            partition.shard.checkTimersSoon()
        }
        return progress
    }

    private func nextBatch(of actor: ActorID) throws -> (items: [StoredItem], progress: Progress) {
        var items: [StoredItem] = []
        var bytes = 0
        var progress = Progress.finished
        let storage = StoredItems(store: shard.store, actor: actor, partition: partition.id)
        try storage.forEachItem(in: .undelivered, pageCount: UndeliveredMessage.itemsPerRead) { item in
            guard items.count < UndeliveredMessages.batchCountMax, bytes < UndeliveredMessages.batchBytesMax
            else {
                progress = .unfinished
                return .stop
            }
            items.append(item)
            bytes += item.body.count
            return .more
        }
        return (items, progress)
    }

    private func message(in item: StoredItem, of tombstone: StoredActor) -> ActorMessage? {
        do {
            let kept = try UndeliveredMessage.decode(item.body)
            let returned = ActorMessage(
                sender: kept.target, target: tombstone.address, actorID: tombstone.id,
                content: .returned(queue: kept.queue, body: kept.body, error: kept.error, kept.delivery))
            return UndeliveredHolder.redirect(returned)
        } catch {
            shard.logger.error("an undelivered message of \(tombstone.address) is unreadable: \(error)")
            return nil
        }
    }
}

extension ActorError {
    static let transferringUndelivered: ActorError = ActorError(
        .nodeOverloaded, "the undelivered messages of the destroyed actor are being moved; try again later")
}
