import ApusActorCore
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusWorkflowCore
import Logging

/// Handles user code that traps or blocks a thread. Each fault is stored as a *strike*, and too many strikes
/// quarantine the actor. Runs on the shard, after the watchdog has replaced the thread (see `UserCode`).
struct CodeFaults: ActorProcedure {
    let actor: LiveActor

    /// Handles a trap or a hang in a turn or in workflow code. A trap counts toward the quarantine limit, and
    /// the actor is reloaded from storage because its memory may be inconsistent. A hang quarantines the
    /// actor immediately.
    func handleThreadLoss(_ loss: ThreadLoss, isTurn: Bool) {
        let reason = "\(actor.describe(isTurn: isTurn)) \(loss.description)"
        shard.logger.critical("\(reason)")
        actor.replayCheck?.finish(reason)
        // An actor that is being created has no record for the strike.
        if case .trapped(let trap) = loss, trap.isFatal, !actor.isCreated {
            shard.settings.exits?.note(.exitCall, actor.exitMark, reason: reason)
        }
        if isTurn {
            parts.database.connection.close()
            parts.traces.turnTrapped()
            let caller = actor.turnCaller
            let isAction = actor.turnSite?.isAction ?? false
            let faultingAction: ActionExecution? = ActionExecution.owningLostTurn(of: actor)
            // End the turn here, because the thread that started it will never return.
            actor.endTurnWithoutThread {
                if let faultingAction {
                    // Without this, the reload would ask the action's client to repeat the trap.
                    faultingAction.failAsTrapped()
                    if let caller { askToRetry(caller) }
                } else if let caller {
                    notifyCaller(caller, isAction: isAction)
                }
            }
        }
        // Wait for any running turn to end before reloading the actor.
        actor.whenOutsideTurn {
            guard actor.isCreated else { return partition.actors.creationTrapped(actor) }
            if !addStrike(reason, isLast: !loss.isTrap) { actor.deactivation.reload() }
        }
    }

    /// Responds to a caller whose turn was about to begin when the condition of another action trapped.
    private func askToRetry(_ caller: TurnCaller) {
        switch caller {
        case .request(let request): request.reply(.failure(.reloaded))
        case .message(_, _, let done): done(.unavailable)
        }
    }

    /// Reports a trap or a hang to the caller of the turn.
    /// - Parameter isAction: whether the requested action itself failed, rather than code that ran before it.
    private func notifyCaller(_ caller: TurnCaller, isAction: Bool) {
        switch caller {
        case .request(let request):
            guard isAction, request.request.identity != nil else {
                return request.reply(.failure(.codeTrapped))
            }
            // Store the failure, so that a delayed duplicate cannot succeed after the client has seen it fail
            // (A13).
            parts.deduplication.respond(to: request, with: .failure(.codeTrapped), actor)
        case .message(let message, let place, let done):
            // Report `unavailable` so that the sender retries a message that was not processed.
            guard isAction, !message.isSend, !message.isResponse else { return done(.unavailable) }
            place.partition.inbox.reject(message, place, .codeTrapped)
            let result = BatchResult.received(through: place.number, isHeld: false)
            shard.whenCommitted(place.partition, .callback { done($0 ? result : .unavailable) })
        }
    }

    /// Stops waiting for a timed-out step attempt or action, whose code may never return. Quarantines the
    /// actor if such code blocks too many threads.
    func abandon(_ userCode: any UserCode) {
        let count = shard.executor.abandonThreads(userCode)
        guard count >= ShardExecutor.overdueThreadsMax else { return }
        let reason =
            """
            \(userCode.describe(isTurn: false)) and other code are blocking \
            \(count) threads after timing out
            """
        actor.whenOutsideTurn { addStrike(reason, isLast: true) }
    }

    /// Records a trap or a hang (a strike), and quarantines the actor once it has `RunCore.strikesMax`
    /// strikes.
    /// - Parameter isLast: Whether to quarantine the actor regardless of the count.
    /// - Returns: Whether the actor is being unloaded or is already unloaded.
    @discardableResult
    func addStrike(_ reason: String, isLast: Bool = false) -> Bool {
        guard actor.lifecycle.isInMemory else {
            shard.logger.warning(
                "\(address) is no longer in memory; this failure does not count toward its quarantine")
            return true
        }
        guard run.addStrike(reason) && shard.settings.rules.contains(.quarantinesFaults) || isLast else {
            // Store the strike even if the actor is being unloaded, because its next activation runs the same
            // code.
            actor.record([]) {}
            return actor.lifecycle.isLeaving
        }
        quarantine(reason)
        return true
    }

    /// Quarantines an actor whose trap has blocked a Swift actor, so that it does not block the next process
    /// too. If the actor is not in memory, it keeps only the strike for that trap.
    func quarantineAfterDeadlock() {
        // The trap may have reloaded the actor.
        guard let current = shard.partition(of: address)?.actors[actor.id] else { return }
        let reason = "the code of \(address) trapped inside a Swift actor, which may block its callers"
        current.whenOutsideTurn {
            if current.lifecycle.isActive { current.faults.quarantine(reason) }
        }
    }

    func quarantine(_ reason: String) {
        guard !actor.lifecycle.isLost, run.record.parking == nil else { return }
        actor.deactivation.park(Parking(cause: .quarantined, reason: reason, since: actor.now.rawValue))
    }
}

extension ActorError {
    static let codeTrapped = ActorError(
        .codeTrapped,
        """
        the actor's code trapped or blocked its thread, and any unfinished turn was discarded; an \
        asynchronous action keeps its earlier turns; see the node's log for details
        """)
}
