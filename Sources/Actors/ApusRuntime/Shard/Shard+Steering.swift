import Apus
import ApusActorData
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore

/// Routes management commands. Like requests, commands run once on the partition's owner and survive a
/// failover.
extension Shard {
    func performCommand(_ request: ShardRequest, _ partition: OwnedPartition, _ steering: Steering) throws {
        let address = request.request.target
        try DiskAdmission(shard: self).check(request, to: kind(address))
        // This actor is not being unloaded, because `handle` would have queued the request instead.
        if let actor = partition.actors[address] {
            if actor.lifecycle.rejection == .onHold {
                // Unload the actor first, so that the result does not depend on an earlier SQL request.
                // The unload can finish at once, so the request must already be queued.
                actor.slot.queue.putBack(request)
                actor.deactivation.hibernate(mustLeave: true)
                return
            }
            return performCommand(
                actor, steering, request, try steering.condition.violation(by: .live(actor)))
        }
        let kind = try kind(address)
        let found = try store.actor(at: address, in: request.partition)
        guard let stored = found, !stored.isTombstone else {
            let tombstone = try found.map(partition.actors.tombstone)
            if let known = try tombstone?.storedResponse(to: request.request) { return request.reply(known) }
            guard case .restore(let piece, let source) = steering.actorCommand, !steering.isPreview,
                try RestoredChunk(piece, of: steering, in: partition).createsActor
            else { throw ActorError.notFound(address) }
            let actor = LiveActor(creating: address, kind: kind, input: nil, shard: self, in: partition)
            try ImageRestore(actor: actor).createEmpty(replacing: tombstone, for: source)
            partition.actors.add(created: actor, replacing: tombstone)
            return ManagementCommand(steering: steering, request: request, actor: actor).perform()
        }
        let violation = try steering.condition.violation(by: .stored(stored, partition))
        // The rollback of an ended child run calls `onCancel`.
        let reopensRun: Bool = try request.childEnding == .rollBack && stored.runRecord()?.parking == nil
        if violation == nil, try reopensRun || needsCode(steering, stored, kind) {
            if partition.hold.isActive { throw ActorError.onHold }
            return performCommand(try partition.actors.activate(stored), steering, request, nil)
        }
        // Load the actor without its user code. It is woken after the command if it has work.
        let parking = steering.parking(at: partition.now(reading))
        ManagementCommand(
            steering: steering, request: request,
            actor: try partition.actors.activate(stored, parkedAs: parking)
        )
        .perform(unless: violation)
    }

    private func performCommand(
        _ actor: LiveActor, _ steering: Steering, _ request: ShardRequest, _ violation: SteeringOutcome?
    ) {
        // Requeue the command if `onWake` has destroyed the actor.
        guard !actor.lifecycle.isLeaving else { return actor.slot.queue.putBack(request) }
        if steering.abandonsSteps, actor.run.deferCommandIfReplaying() {
            return actor.slot.queue.putBack(request)
        }
        ManagementCommand(steering: steering, request: request, actor: actor).perform(unless: violation)
    }

    /// Returns whether a command needs the actor's user code. The code is needed to find the steps that a
    /// crash interrupted, to run `onCancel` or `onUnreadMessages`, or to pass redelivered messages to
    /// the run, or to settle a step.
    private func needsCode(
        _ steering: Steering, _ stored: StoredActor, _ kind: any ActorKindDefinition
    ) throws -> Bool {
        let command: ActorCommand = steering.actorCommand
        switch command {
        case .failStep, .completeStep: return try stored.runRecord()?.parking == nil
        // Only the waiting code can repeat an operation in doubt.
        case .recover where !steering.repeats.isEmpty: return try stored.runRecord()?.parking == nil
        case .redeliver: return try !steering.isPreview && stored.runRecord()?.parking == nil
        default: break
        }
        guard steering.abandonsSteps, let run = try stored.runRecord(), run.parking == nil,
            !run.status.hasEnded
        else { return false }
        if case .cancel = command, !steering.isPreview {
            if try kind.handlesCancellation || hasItems(in: .message, stored) { return true }
            // The links to sub-agents are in the database.
            if hasSubAgentKind, try hasItems(in: .page, stored) { return true }
        }
        return WakeTime(stored: stored.wakeAt) == .interrupted
    }

    private func hasItems(in space: ItemSpace, _ stored: StoredActor) throws -> Bool {
        let partition: PartitionID = ring.partition(of: stored.address)
        return try !store.items(from: [], limit: 1, of: stored.id, in: partition, space: space).isEmpty
    }

    var hasSubAgentKind: Bool { kinds.values.contains { $0.isSubAgent } }
}

extension Steering {
    /// Whether the command interrupts running steps, or previews a command that would.
    fileprivate var abandonsSteps: Bool {
        switch actorCommand {
        case .cancel, .rewind, .restart, .failStep, .completeStep, .skipMessage: true
        default: false
        }
    }
}
