import ApusBase
import ApusExecutor
import ApusProtocol
import ApusWorkflowCore
import Logging

/// Applies the conclusions of the `ExitLedger` to an actor before any of its code runs (D55).
///
/// A strike is committed to the actor's record before the actor runs again, so that the strikes of all nodes
/// add up.
struct ExitReview: ActorProcedure {
    private static let strikePrefix: String = "ended the process at "

    let actor: LiveActor

    private var mark: ExitMark { actor.slot.exitMark }

    /// The strikes that this node has not recorded yet. A later command, such as `release`, cancels them.
    private var newStrikes: [String] {
        (shard.settings.exits?.strikes(of: mark) ?? [])
            .filter { $0.time > run.record.recentCommands.last?.time ?? 0 }
            .map { "\(Self.strikePrefix)\($0.time.instant.text ?? ""): \($0.reason)" }
            .filter { reason in !run.record.strikes.contains { $0.reason == reason } }
    }

    /// Returns the reason why the actor must be loaded without its code, if any, and arranges its next
    /// attempt.
    func rejectCode() -> ActorError? {
        if partition.hold.isActive { return .onHold }
        guard let exits = shard.settings.exits else { return nil }
        if !newStrikes.isEmpty || Self.isPaused(address, on: shard) { return .pausedAfterExit }
        guard !exits.admit(mark) else { return nil }
        // The waitlist reloads the actor every second, because this version is already active.
        shard.upgradeWaitlist.add(actor.timerKey, address, until: shard.store.formatVersion) { _ in }
        return .pausedAfterExit
    }

    /// Records the new strikes, and then quarantines or reloads the actor.
    /// - Returns: false if there were no new strikes.
    func recordStrikes() -> Bool {
        guard !newStrikes.isEmpty, actor.explicitParking == nil, !actor.lifecycle.isCommandOnly else {
            return false
        }
        let reasons = newStrikes
        for reason in reasons {
            shard.logger.critical("\(address) \(reason)")
            _ = run.addStrike(reason)
        }
        let count = run.record.strikes.count { $0.reason.hasPrefix(Self.strikePrefix) }
        if count >= ExitSuspects.strikesMax, let reason = reasons.last {
            actor.faults.quarantine("\(address) repeatedly \(reason)")
        } else {
            actor.deactivation.reload()
        }
        actor.whenCommitted { shard.settings.exits?.removeStrikes(of: mark) }
        return true
    }

    /// Throws if the code that creates the actor must not run.
    func checkCreation() throws(ActorError) {
        if partition.hold.isActive { throw .onHold }
        guard let exits = shard.settings.exits else { return }
        let strikes = exits.strikes(of: mark)
        if strikes.count >= ExitSuspects.strikesMax, let reason = strikes.last?.reason {
            throw ActorError(.actorQuarantined, "\(address) repeatedly ended the process: \(reason)")
        }
        guard !Self.isPaused(address, on: shard), exits.admit(mark) else { throw .pausedAfterExit }
    }

    /// Whether `--pause` stops all code of the actor, instead of only its run.
    static func isPaused(_ address: ActorAddress, on shard: Shard) -> Bool {
        let kinds = shard.settings.pausedKinds
        return (kinds.contains(address.kind.name) || kinds.contains("*"))
            && shard.settings.exits?.history.expectsAnotherExit == true
    }
}

extension ActorError {
    static let pausedAfterExit: ActorError = ActorError(
        .nodeOverloaded,
        """
        this actor is on hold because actor code may have ended the node's previous process; try again \
        later, or restart the node without --pause if it was started with that option
        """)
}
