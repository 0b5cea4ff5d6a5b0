import ApusActorCore
import ApusBase
import ApusProtocol
import Logging

/// Keeps the index of an actor's mailbox in step with its records, and frees the changes that the state store
/// has applied.
struct QueuePaging: ActorProcedure {
    let actor: LiveActor

    private var queues: QueuePart { parts.queues }

    /// Returns the changes to the index for a record of the pending operations and `operations`.
    /// - Throws: If a read of the mailbox has failed, because the record may depend on an incomplete result.
    func indexChanges(for operations: [TurnOperation]) throws(ActorError) -> [TurnOperation] {
        // A replay check stores nothing, and a new actor has no identifier under which it could read.
        let mayPage = actor.isCreated && actor.replayCheck == nil
        do {
            return try queues.index([actor.commit.operations, operations].joined(), mayPage: mayPage, actor)
        } catch {
            shard.logger.error("cannot read the queues of \(address): \(error)")
            throw .storeUnavailable
        }
    }

    /// Arranges for the changes in the records so far to be freed.
    func didAppend() {
        guard let mark = queues.mailbox.unappliedMark else { return }
        requestApplyIfLarge()
        guard !exchange(&queues.awaitsApply, with: true) else { return }
        freeChanges(through: mark, at: actor.lastPosition)
    }

    private func freeChanges(through mark: Int, at position: LogPosition) {
        guard actor.appliedPosition >= position else {
            requestApplyIfLarge()
            partition.applyCallbacks.append {
                // User code may read the mailbox during a turn.
                actor.whenOutsideTurn { freeChanges(through: mark, at: position) }
            }
            return
        }
        queues.didApply(through: mark)
        didAppend()
    }

    private func requestApplyIfLarge() {
        if queues.mailbox.unappliedByteCount > shard.settings.queueWindowBytesMax { partition.requestApply() }
    }
}
