import Apus
import ApusActorData
import ApusBase
import ApusProtocol
import ApusWorkflowCore
import Logging

/// Deletes an actor that a turn has destroyed, at once or after its due and owed rollbacks (W287).
struct Destruction: ActorProcedure {
    let actor: LiveActor

    /// - Parameter extra: The operations that store the turn's outcome and its outgoing messages.
    func perform(after turn: RecordableTurn, recording extra: [TurnOperation], _ then: @escaping () -> Void) {
        guard !turn.isDeletedByClient, run.destruction.mustWait(after: turn.operation) else {
            actor.deactivation.destroy(recording: extra, then)
            return
        }
        guard actor.formatVersion.supports(.postponedDestruction) else {
            // The run stalls, and repeats the turn after the upgrade.
            actor.revertMessaging(extra)
            actor.deactivation.discard(because: .destructionAwaitsUpgrade)
            return
        }
        postpone(after: turn, recording: extra, then)
    }

    /// Commits the turn, and stops all work of the actor. Its next activation runs the rollbacks.
    private func postpone(
        after turn: RecordableTurn, recording extra: [TurnOperation], _ then: @escaping () -> Void
    ) {
        shard.logger.notice("\(address) was destroyed, and is deleted when its rollbacks have ended")
        actor.deactivation.reportUnreadMessages()
        var operations: [TurnOperation] = turn.operations + extra
        operations += run.destruction.begin(after: turn.operation)
        operations += actor.deactivation.outcomesOfRunningActions()
        operations += parts.schedules.removeAll()
        actor.record(operations, then)
        actor.lifecycle.leave(.reload)
        parts.stop(with: .destroyed(address), actor)
        actor.whenCommitted {
            actor.slot.queue.failSenders(.destroyed(address))
            reportOwedRollbacks()
        }
        actor.deactivation.beginUnload()
    }

    /// Ends the waits for the run if the actor remains for owed rollbacks, which can take any time.
    func reportOwedRollbacks() {
        guard run.isBeingDestroyed, run.record.hasOutcome else { return }
        partition.actors.runEnded(run.record, at: address)
    }

    /// Throws for a request that would give new work to a destroyed actor.
    func admit(_ operation: ActorRequest.Operation) throws(ActorError) {
        guard run.isBeingDestroyed else { return }
        switch operation {
        case .destroy, .delete, .database, .blob: return
        case .connection(let use) where use.command == .expire: return
        case .steer(let steering) where !steering.actorCommand.repeatsWork: return
        default: throw .beingDestroyed(address)
        }
    }
}

extension ActorCommand {
    fileprivate var repeatsWork: Bool {
        switch self {
        case .restart, .rewind, .skipMessage, .redeliver: true
        default: false
        }
    }
}

extension ActorError {
    static let destructionAwaitsUpgrade: ActorError = .upgradePending(
        "destroying an actor whose rollback is due or owed", needs: .postponedDestruction)

    static func beingDestroyed(_ address: ActorAddress) -> ActorError {
        ActorError(
            .actorDestroyed,
            """
            actor \(address) was destroyed, and keeps its key until its rollbacks have ended; \
            `apus runs owed` lists those that have failed
            """)
    }
}
