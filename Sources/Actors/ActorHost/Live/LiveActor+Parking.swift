import Apus
import ApusIdentifiers
import ByteCoding
import ClientProtocol
import Logging
import MailboxCore
import PartitionStore
import WorkflowCore

/// A parked actor: none of its code runs until a person releases it.
///
/// In memory it is a `LiveActor` with a `ParkedInstance` in place of its code, so that its messages, its
/// description and its end take the same ways as always. An actor whose stored state the code cannot read is
/// parked for as long as this code runs, without a record that says so.
extension LiveActor {
    /// Whether none of its code runs in this life.
    var isParked: Bool { lifecycle.rejection != nil }

    /// What is told of its parking.
    var parking: Parking? { run.record.parking ?? unstoredQuarantine ?? log.actors.unreadable[id] }

    /// A quarantine that format version 1 cannot store. It lasts until the upgrade or the next restart.
    private var unstoredQuarantine: Parking? { shard.upgradeWaitlist.actors[timerKey]?.quarantine }

    /// Why this code cannot have the actor.
    var unreadable: ActorError? {
        log.actors.unreadable[id].map {
            $0.reason == ActorError.stateUnreadable.message ? .stateUnreadable : .databaseUnreadable
        }
    }

    // MARK: Parking

    /// Parks the actor: one record says why, and that no restart and no change of owner wakes it. Then it
    /// leaves memory, without its code being told.
    func park(_ cause: Parking.Cause, _ reason: String) {
        guard !lifecycle.isLost, run.record.parking == nil else { return }
        park(Parking(cause: cause, reason: reason, since: now.rawValue), []) {}
    }

    /// - Parameters:
    ///   - operations: what else belongs into the record.
    ///   - tell: called when it is committed.
    func park(_ parking: Parking, _ operations: [TurnOperation], _ tell: @escaping () -> Void) {
        if !run.tasks.isEmpty { run.describe() }
        run.interruptSteps()
        if admission.allows(.runs) {
            run.park(parking)
        } else {
            shard.upgradeWaitlist.add(timerKey, address, until: .v2) { $0.quarantine = parking }
            lifecycle.blockCode(.parked(address, parking))
        }
        record(operations, tell)
        shard.logger.error(
            "\(address) is parked and runs no code until it is released: \(parking.reason)")
        if parking.cause == .quarantined { shard.counters.quarantines += 1 }
        lifecycle.leave(.unload)
        let refusal = ActorError.parked(address, parking)
        parkActions(refusal, mayTellCode: parking.cause == .byHand)
        whenCommitted { [self] in slot.queue.failSenders(refusal) }
        if parking.cause == .byHand { run.close() } else { run.desert() }
        // Code that blocks never ends, so nobody waits for it.
        whenCommitted { [self] in log.actors.unload(self) }
    }

    private func parkActions(_ refusal: ActorError, mayTellCode: Bool) {
        for request in parts.actions.abandonAll(cancelling: mayTellCode) where !log.calls.suspend(request) {
            whenCommitted { request.reply(.failure(refusal)) }
        }
        parts.each { $0.stop(with: refusal, self) }
    }

    // MARK: What comes to a parked actor

    /// Answers a request that needs the actor's code. A call by another actor waits, instead, until the actor
    /// is released.
    func refuseParked(_ request: ShardRequest, _ refusal: ActorError) {
        if !log.calls.suspend(request) { shard.answerRead(request, with: .failure(refusal)) }
    }

    // MARK: Loading

    /// Makes the code of an actor from storage, or what stands for it.
    func loadInstance(_ stored: StoredActor) {
        if let parking = run.record.parking ?? unstoredQuarantine {
            return setParked(stored, .parked(address, parking))
        }
        if lifecycle.isCommandOnly, let refusal = lifecycle.rejection { return setParked(stored, refusal) }
        do {
            instance = try enter(.state) {
                let made = kind.makeInstance(key: address.key, database: database, streams: streams)
                try made.restore(state: stored.state)
                return made
            }
        } catch {
            let refusal = ActorError.stateUnreadable
            let reason = failureRecord(of: error).message
            if log.actors.unreadable[id] == nil {
                shard.logger.error("cannot decode the stored state of \(address): \(reason)")
                log.actors.unreadable[id] = Parking(
                    cause: .byHand, reason: refusal.message, since: now.rawValue)
            }
            return setParked(stored, refusal)
        }
    }

    private func setParked(_ stored: StoredActor, _ refusal: ActorError) {
        instance = ParkedInstance(state: stored.state ?? [], refusal: refusal)
        lifecycle.blockCode(refusal)
    }
}

extension ActorError {
    /// The actor is parked; nothing was done.
    static func parked(_ address: ActorAddress, _ parking: Parking) -> ActorError {
        ActorError(
            parking.statusName,
            "\(address) is parked and runs no code until it is released: \(parking.reason)",
            group: "actor")
    }

    static let databaseUnreadable = ActorError(
        "database_unreadable", "the actor's database migration failed; see the node's log for details",
        group: "actor")

    static let stateUnreadable = ActorError(
        "state_unreadable",
        "the stored state cannot be decoded as the kind's State type; see the node's log for details",
        group: "actor")
}
