import Apus
import ApusIdentifiers
import ByteCoding
import ClientProtocol
import DequeModule
import Logging
import MailboxCore
import TimeAndChance
import WorkflowCore

/// Synchronous code of users, on which the host's code waits.
enum TurnPlace {
    case turn(String)
    case action(String)
    case hook(String)
    /// Of the step with that name.
    case commit(String)
    /// Reading or writing one of the users' types.
    case state, value

    var isAction: Bool { if case .action = self { true } else { false } }

    /// For people.
    var description: String {
        switch self {
        case .turn(let name): "the turn \"\(name)\""
        case .action(let name): "the action \"\(name)\""
        case .hook(let name): name
        case .commit(let step): "the commit turn of the step \"\(step)\""
        case .state: "the state decoder"
        case .value: "the coding implementation of a value"
        }
    }
}

/// Who waits for the outcome of a turn.
enum TurnCaller {
    case request(ShardRequest)
    /// A message of another actor; the batch that it came in is answered by the closure.
    case message(ActorMessage, MessagePlace, @Sendable (BatchResult) -> Void)
}

/// All synchronous code of users is entered here; asynchronous code has the actor, a `StepExecution` or an
/// `ActionExecution` as its executor.
extension LiveActor {
    /// Runs synchronous code of users. While it holds the thread, the shard's other actors may go on, and
    /// this one does nothing else.
    func enter<Value>(_ place: TurnPlace, _ body: () throws -> Value) rethrows -> Value {
        let caller = shard.caller
        (turn, turnCaller) = (place, caller)
        defer {
            (turn, turnCaller) = (nil, nil)
            // Others may have been asked for something meanwhile.
            shard.caller = caller
            if !slot.queue.afterTurn.isEmpty || lifecycle.isActive && slot.queue.hasBlocked {
                goOnAfterTurn()
            }
        }
        return try shard.executor.admit(self, body)
    }

    /// Makes everything else wait for the actor, as during a turn, while the host works in several rounds.
    func beginTurnWithoutThread(_ place: TurnPlace) { turn = place }

    /// - Parameter first: runs before the work that has waited.
    func endTurnWithoutThread(_ first: () -> Void) {
        turn = nil
        goOnAfterTurn()
        first()
    }

    /// Calls `body` when no turn of the actor runs: at once, or soon.
    func whenFree(_ body: @escaping () -> Void) {
        if turn == nil { body() } else { slot.queue.afterTurn.append(body) }
    }

    /// The turn has taken so long that others came meanwhile. Each goes on by itself, because users' code
    /// that traps takes with it whatever waits on its stack.
    private func goOnAfterTurn() {
        shard.executor.post { [self] in
            // The end of another turn comes back here.
            guard turn == nil else { return }
            if let body = slot.queue.afterTurn.popFirst() {
                goOnAfterTurn()
                return body()
            }
            if lifecycle.isActive { log.dispatcher.unblock(slot) }
        }
    }
}

extension LiveActor: Guest {
    var culprit: any Guest { self }

    func enqueue(_ job: consuming ExecutorJob) { shard.executor.enqueue(UnownedJob(job), of: self) }

    func describe(isTurn: Bool) -> String {
        "\(isTurn ? turn?.description ?? "a turn" : "the code of the run") of \(address)"
    }

    func holdMax(isTurn: Bool) -> Duration? { isTurn && database.hasOwnTimeLimit ? nil : options.turnTimeout }

    func lost(_ loss: GuestLoss, isTurn: Bool) {
        let reason = "\(describe(isTurn: isTurn)) \(loss.description)"
        shard.logger.critical("\(reason)")
        if isTurn {
            database.close()
            let (place, caller) = (turn, turnCaller)
            // The thread that has entered the turn never comes back to end it.
            (turn, turnCaller) = (nil, nil)
            if let caller { answer(caller, .codeTrapped, isAction: place?.isAction ?? false) }
            goOnAfterTurn()
        }
        // A turn that goes on belongs to this life, and must have ended before the next one begins.
        whenFree { [self] in
            let isStuck = if case .held = loss { true } else { false }
            guard id != .partition else { return log.actors.creationTrapped(self) }
            if !strike(reason, isLast: isStuck) { comeAgain() }
        }
    }

    /// Tells whoever asked for a turn that it has ended in the middle.
    /// - Parameter isAction: what was asked for has trapped, and not what comes before it.
    private func answer(_ caller: TurnCaller, _ error: ActorError, isAction: Bool) {
        switch caller {
        case .request(let request):
            guard isAction, request.request.identity != nil else {
                return request.reply(.failure(error))
            }
            // A copy of the request that comes later must not do what its sender knows as not done (A13).
            record(remember(request.request, .reply(ReplyRecord.encode(.failure(error))))) {
                request.reply(.failure(error))
            }
        case .message(let message, let place, let done):
            // What cannot be performed yet is sent again.
            guard isAction, case .call = message.content else { return done(.unavailable) }
            place.log.inbox.reject(message, place, error)
            let result = BatchResult.received(through: place.number, isHeld: false)
            shard.whenCommitted(place.log, .told { done($0 ? result : .unavailable) })
        }
    }

    /// How many threads an actor's effects and asynchronous actions may hold when their time is over, before
    /// the actor is parked.
    static let overdueThreadsMax = 8

    /// The time of an effect or an asynchronous action is over, or nobody waits for it any more. Its code may
    /// hold its thread for good.
    func giveUp(_ guest: any Guest) {
        let count = shard.executor.giveUp(guest)
        guard count >= Self.overdueThreadsMax else { return }
        let reason = """
            \(guest.describe(isTurn: false)) and other code are blocking \(count) threads after \
            timing out
            """
        whenFree { [self] in _ = strike(reason, isLast: true) }
    }

    /// Notes that the actor's code has cost the node a thread, and parks the actor if that happens too often.
    /// - Parameter isLast: it is not to happen again.
    /// - Returns: whether the actor is parked, or on its way out of memory.
    @discardableResult
    func strike(_ reason: String, isLast: Bool) -> Bool {
        guard lifecycle.isInMemory else {
            shard.logger.warning(
                "\(address) is no longer in memory; this failure does not count toward its quarantine")
            return true
        }
        let mustPark = countStrike(reason) && shard.settings.rules.contains(.parksCulprits)
        guard isLast || mustPark else {
            // One that is on its way out has the same code in its next life.
            record([]) {}
            return lifecycle.isLeaving
        }
        park(.quarantined, reason)
        return true
    }

    /// - Returns: whether the actor has reached the limit of strikes.
    private func countStrike(_ reason: String) -> Bool {
        guard !admission.allows(.runs) else { return run.strike(reason) }
        shard.upgradeWaitlist.add(timerKey, address, until: .v2) { $0.strikes += 1 }
        return shard.upgradeWaitlist.actors[timerKey]?.strikes ?? 0 >= RunCore.strikesMax
    }

    /// Leaves memory without any of its code being entered, and comes back at once from its last record.
    func comeAgain() { comeAgain(.reload) }

    func comeAgain(_ departure: Lifecycle.Departure) {
        guard lifecycle.isActive else { return }
        lifecycle.leave(departure)
        run.interruptSteps()
        run.comeAgain()
        recordWake()
        endActions(.moved)
        run.close()
        whenCommitted { [self] in log.actors.unload(self) }
    }
}

extension ActorError {
    /// The code that was asked for has ended in the middle.
    static let codeTrapped = ActorError(
        .codeTrapped,
        """
        the actor's code trapped or blocked its thread, and its changes were discarded; see the node's \
        log for details
        """)
}
