import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusStorage
import ApusWorkflowCore
import DequeModule
import Logging

/// Ends an activation, for hibernation, handover, reload, parking, destruction or the end of the epoch.
struct Deactivation: ActorProcedure {
    /// How long unloading waits for the actor's tasks to finish.
    private static let timeoutMicros: UInt64 = 1_000_000

    let actor: LiveActor

    // MARK: Hibernation and handover

    /// Calls `onSleep`, records the run's waits, and unloads the actor (A5, W35).
    ///
    /// If the outbox has no room for the messages that its hooks send, the actor stays in memory, unless
    /// `mustLeave` is true or memory is low.
    func hibernate(mustLeave: Bool = false) {
        let mayStay = !mustLeave && !shard.liveActors.capacity.isShortOfMemory
        var stays = mayStay && parts.outbox.hasSentOnWake && actor.overflowTarget != nil
        var turn: RecordableTurn?
        if !stays, !actor.isBeingDestroyed {
            let failed = { (error: any Error) in stays = mayStay && ActorError.Code.outboxFull ~= error }
            let now = actor.now
            turn = actor.turns.performHook("onSleep", isRepeatable: mayStay, failed: failed) {
                try actor.instance.sleep(now: now)
            }
        }
        guard !stays else {
            // Try again later. The extra delay prevents a short idle timeout from running `onSleep` in a
            // tight loop.
            actor.lastActivity = (shard.reading.wall + .milliseconds(250)).rawValue
            return actor.armTimer()
        }
        if let turn, !turn.isEmpty { actor.record(turn) {} }
        // Without this check, a hook that changes the state would wake the actor after each hibernation.
        run.checkConditions()
        // The hook may have destroyed the actor.
        guard actor.lifecycle.isActive else { return }
        // An overdue sender would wake the actor again at once.
        actor.expireWaiters(actor.now.rawValue)
        actor.lifecycle.leave()
        recordWaits()
        beginUnload()
    }

    /// Interrupts running steps, and stores the run's status and wake time. A restart then neither wakes the
    /// run early nor treats it as crashed.
    func recordWaits() {
        if parts.actions.isBusy(at: actor.now) || parts.streaming.isBusy(at: actor.now) {
            actor.markUsedByAction()
        }
        parts.retention.storeLastUse(actor)
        guard !actor.isParked else { return actor.record([]) {} }
        if !run.status.hasEnded {
            actor.updateRunStatus()
            run.interruptSteps()
        }
        actor.recordWake(isLeaving: true)
    }

    /// Closes the run, and unloads the actor when its tasks have ended or timed out.
    func beginUnload() {
        run.close(isCancelled: !run.isWaiting)
        let tasks = run.tasks
        guard parts.actions.destroyer != nil else { return unload(after: tasks) }
        // The action that has destroyed the actor can still return its answer.
        parts.actions.onDestroyerEnd = { unload(after: tasks) }
        actor.deadlinesChanged()
    }

    private func unload(after tasks: [Task<Void, Never>]) {
        actor.whenCommitted {
            guard !tasks.isEmpty else { return partition.actors.unload(actor) }
            actor.partition.timers.schedule(actor.id, at: shard.reading.wall.rawValue + Self.timeoutMicros)
            Task(executorPreference: shard.executor) { [actor] in
                for task in tasks { await task.value }
                actor.executor.perform { actor.partition.actors.unload(actor) }
            }
        }
    }

    /// Handles the timer of an actor that is no longer active.
    func timerFired() {
        guard let action = parts.actions.destroyer else { return abandonTasks() }
        let now: Timestamp = actor.now
        parts.actions.timerFired(at: now, actor)
        if !action.hasEnded, action.isOverdue(at: now, actor) {
            parts.owner(of: action).timeOut(action, actor)
        }
        guard !action.hasEnded, let next = parts.actions.deadline else { return }
        let time: UInt64 = partition.clock.wallTime(of: next.rawValue)
        actor.armedDeadline = time
        partition.timers.schedule(actor.id, at: time)
    }

    /// Cancels the remaining tasks of an actor that is being unloaded, and unloads it without waiting for
    /// them.
    func abandonTasks() {
        guard case .leaving = actor.lifecycle, parts.actions.destroyer == nil else { return }
        run.tasks.forEach(actor.cancel)
        // Unload only after the commit, because pending responses use the actor's `ActorSlot` until then.
        shard.whenCommitted(partition, .call { partition.actors.unload(actor) })
    }

    /// Hibernates the actor for a partition handover. An actor that is in a turn stays loaded, and the turn
    /// takes effect if it is committed before the epoch ends.
    func unloadForHandover() {
        guard actor.lifecycle.isActive, actor.turnSite == nil else { return }
        parts.stop(with: .moved, actor)
        if actor.slot.queue.senderCount > 0 { redirectSenders() }
        hibernate(mustLeave: true)
    }

    /// Redirects senders that await a reply to the partition's next owner. A request without an identity is
    /// assigned an idempotency key, under which the next owner stores the reply.
    private func redirectSenders() {
        let taken = run.history.uncompletedMessages
        var moved: [(request: ShardRequest, error: ActorError)] = []
        var operations: [TurnOperation] = []
        for sender in actor.slot.queue.takeSenders() {
            guard !sender.hasIdentity else {
                moved.append((sender.request, .moved))
                continue
            }
            let key = "moved " + SessionID.random(using: &shard.generator).description
            let identity = RequestIdentityID.key(key)
            if let operation = parts.queues.setRequester(identity, of: sender.message) {
                operations.append(operation)
            } else if let place = taken[sender.message] {
                operations.append(run.setRequester(identity.encoded, of: place.index, at: place.next))
            } else {
                // The message is already completed. Keep its sender, which receives the reply after the
                // commit.
                actor.slot.queue.add(sender)
                continue
            }
            operations += parts.deduplication.storeOutcome(identity, .message(sender.message), actor)
            if operations.byteCount > ActorCommit.pendingBytesMax {
                actor.record(exchange(&operations, with: [])) {}
            }
            moved.append((sender.request, .moved(as: key)))
        }
        actor.record(operations) { for (request, error) in moved { request.reply(.failure(error)) } }
    }

    // MARK: Unloading without running hooks

    /// Ends an activation that has loaded no user code.
    func unloadIfCommandOnly() {
        guard actor.lifecycle.isCommandOnly, actor.lifecycle.isActive else { return }
        actor.lifecycle.unblockCode()
        actor.lifecycle.leave()
        partition.actors.unload(actor)
    }

    /// Unloads the actor, and reactivates it immediately from its last record.
    func reload(_ departure: Lifecycle.Departure = .reload) {
        guard actor.lifecycle.isActive else { return }
        actor.lifecycle.leave(departure)
        run.interruptSteps()
        run.scheduleReplay()
        actor.recordWake()
        parts.stop(with: .reloaded, actor)
        run.close()
        unloadWhenCommitted()
    }

    /// Records that none of the actor's code may run until an operator releases it, and unloads the actor.
    func park(_ parking: Parking, recording change: RunChange = RunChange()) {
        if !run.tasks.isEmpty { run.updateStatus() }
        run.interruptSteps()
        run.interruptJobs()
        let rejection = ActorError.parked(address, parking)
        let isByHand = parking.cause == .byHand
        run.park(parking)
        actor.record(change)
        shard.logger.error("\(rejection.message)")
        if !isByHand { shard.counters.quarantines += 1 }
        actor.lifecycle.leave(.unload)
        // Do not cancel quarantined code: its cancellation handlers could trap or block too.
        for action in parts.actions.abandonAll(cancelling: isByHand) {
            let error: ActorError = action.error(forStopWith: rejection)
            for request in action.requests where action.mustFinish || !partition.calls.suspend(request) {
                actor.whenCommitted { request.reply(.failure(error)) }
            }
        }
        parts.stop(with: rejection, actor)
        rejectSenders(rejection)
        if isByHand {
            run.close()
        } else {
            run.abandonWithoutCancelling()
        }
        unloadWhenCommitted()
    }

    /// Fails the clients that wait for replies from a parked actor. Calls from other runs instead wait until
    /// the actor is released.
    func rejectSenders(_ rejection: ActorError) {
        actor.whenCommitted {
            actor.slot.queue.failSenders(rejection, isPending: { _ in true }, unless: partition.calls.suspend)
        }
    }

    /// Cleans up after the epoch has ended. The next owner continues from the last committed record.
    func handleEpochEnd() {
        run.close()
        parts.visit { $0.epochEnded() }
        actor.commit.removeAll()
        for call in actor.calls.all { call.failAtEpochEnd() }
        for work in exchange(&actor.slot.queue.afterTurn, with: []) { shard.post(work) }
    }

    // MARK: Destruction

    /// Destroys an actor that `ExpirySweep` has found expired. Loading it may have parked or kept it, and a
    /// chat from before format version 4 shows a pending approval only to its own code.
    func expire() {
        guard actor.lifecycle.isActive, !actor.isParked, !actor.slot.queue.isInUse,
            (try? parts.retention.isExempt(actor)) == false
        else { return }
        let policy = actor.kind.retention
        let approvals =
            actor.hasRunEnded || policy.deletesAwaitingApproval ? nil : actor.instance as? any ApprovalSource
        let now = actor.now
        let turn = actor.turns.performHook("onDestroy", isRepeatable: true) {
            if try approvals?.awaitsApproval() == true { return TurnEffects() }
            return try actor.instance.destroy(now: now, caller: nil)
        }
        if let turn, turn.destroysActor { return actor.record(turn) { shard.counters.expirations += 1 } }
        // `onDestroy` failed or an approval is pending. Postpone the expiry.
        if let end = policy.fixedExpiry(of: run.record) {
            partition.walker.expiry.postpone(
                actor.id, by: end.since(Timestamp(rawValue: run.record.statusChangedAt)))
        }
        parts.retention.markUsed(actor)
    }

    /// Replaces the actor with a tombstone, or deletes it if it has no stored responses and no undelivered
    /// messages.
    /// - Parameter extra: The operations that store the destroying request's response and its outgoing
    ///   messages.
    func destroy(recording extra: [TurnOperation], _ then: @escaping () -> Void) {
        reportUnreadMessages()
        run.ledger.logDestruction(run.plans.planDeletion())
        actor.commit.removeAll()
        parts.queues.detach()
        let extra: [TurnOperation] = extra + run.releaseOtherRuns() + outcomesOfRunningActions()
        let ended = RunRecord(status: .destroyed, since: actor.now.rawValue, startedAt: run.record.startedAt)
        run.replaceRecord(by: ended)
        parts.outbox.actorWillBeDestroyed(actor)
        let keepsUndelivered = parts.outbox.leavesUndelivered
        let leavesTombstone = keepsUndelivered || !parts.deduplication.isEmpty
        run.markChanged(leavesTombstone)
        let operations =
            leavesTombstone
            ? Tombstone.operations(
                hasInput: run.input != nil, keepsUndelivered: keepsUndelivered, keeping: extra)
            : [.destroy] + extra.filter(\.isPartitionLevel)
        actor.record(operations, then)
        actor.lifecycle.leave(actor.isParked ? .release : nil)
        partition.actors.stalledRuns.remove(actor.id)
        partition.actors.unreadableActors[actor.id] = nil
        partition.actors.incompatibleActors[actor.id] = nil
        parts.stop(with: .destroyed(address), actor)
        actor.whenCommitted {
            actor.slot.queue.failSenders(.destroyed(address))
            partition.actors.runEnded(ended, at: address)
        }
        beginUnload()
    }

    func reportUnreadMessages() {
        // The end of a run has already reported its unread messages.
        if !actor.hasRunEnded, case let count = parts.queues.mailbox.count, count > 0 {
            shard.logger.warning("\(address) was destroyed with unread messages: \(count)")
        }
    }

    func outcomesOfRunningActions() -> [TurnOperation] {
        var extra: [TurnOperation] = []
        // Store a `destroyed` outcome for each running action, so that a retry receives the same error. An
        // action with changes already has its outcome.
        for action in parts.runningActions where action !== parts.actions.destroyer {
            if let identity = action.identity, !action.mustFinish, !action.hasResponded {
                extra += parts.deduplication.storeOutcome(identity, .destroyed, actor)
            }
        }
        return extra + parts.actions.outcomes.marksForTombstone(actor)
    }

    /// Writes a tombstone as the first record of an actor that was never created. It stores that `request`
    /// found no actor.
    func createTombstone(for request: ShardRequest, replacing tombstone: Tombstone?) throws {
        let now: Timestamp = actor.now
        run.replaceRecord(by: RunRecord(status: .destroyed, since: now.rawValue, startedAt: now.rawValue))
        run.markChanged()
        let expiry: WakeTime = .at(Tombstone.expiry(destroyedAt: now.rawValue))
        try actor.activation.writeFirstRecord(at: now, replacing: tombstone, wake: expiry) {
            let response: Result<ActorReply, ActorError> = .failure(.notFound(address))
            return [.set(.state, [])]
                + parts.deduplication.storeOutcome(request.request, .result(response), actor)
        }
    }

    // MARK: Rejected records

    /// Unloads the actor after a record was rejected, so that it restarts from the last written record.
    ///
    /// If a management command produced the record, only that command fails. After a failed read, the next
    /// activation tries again. In all other cases, an active run is also marked as stalled.
    func discard(because error: ActorError) {
        guard !actor.commit.isDiscarded, !actor.lifecycle.isLost else { return }
        shard.logger.warning("a change to \(address) was not stored: \(error.message)")
        actor.revertMessaging()
        actor.lifecycle.leave()
        parts.stop(with: .reloaded, actor)
        actor.commit.isDiscarded = true
        var isCommand = false
        if case .request(let request)? = shard.caller, request.request.target == address {
            var response = error
            switch request.request.operation {
            case .steer: isCommand = true
            // The outcome is unknown, because an earlier record may have stored the message.
            case .send, .request: response = .reloaded
            default: break
            }
            shard.whenCommitted(partition, .call { [response] in request.reply(.failure(response)) })
        }
        let stored = isCommand || error == .storeUnavailable ? actor.commit.run : stallStoredRun(after: error)
        run.close()
        // Clean up in a later job, because the callers on this stack continue as if the record had been
        // written. Their commit callbacks are dropped.
        shard.post {
            guard !actor.lifecycle.isLost else { return }
            actor.lifecycle.unblockCode()
            run.replaceRecord(by: stored)
            for call in actor.calls.all { call.failAtEpochEnd() }
            shard.whenCommitted(partition, .call { partition.actors.unload(actor) })
        }
    }

    /// Marks the stored run as stalled if it is still active, and returns the resulting record.
    private func stallStoredRun(after error: ActorError) -> RunRecord {
        let stored = actor.commit.run
        guard !stored.status.hasEnded, stored.status != .paused, stored.parking == nil else { return stored }
        var stalled = RunCore(stored, wake: .atOnce)
        // Call `begin` first, to preserve the original failure of a run that is rolling back.
        stalled.begin()
        stalled.stall(error.stallReason, isQuarantined: false, at: actor.now)
        let operations: [TurnOperation] = [
            .set(.run, stalled.record.encoded()), .wake(at: WakeTime.atOnce.storedValue),
        ]
        actor.lastPosition = shard.append(ActorCommit.record(of: actor.id, nil, operations), to: partition)
        partition.actors.stalledRuns.insert(actor.id)
        actor.deferUntilUpgrade(after: error) { $0.resumesRun = true }
        return stalled.record
    }

    /// The partition time at which this process must reactivate the unloaded actor, if any.
    var nextWake: UInt64? {
        guard actor.waiterCount > 0, !actor.commit.isDiscarded else { return nextWakeForWork }
        // Senders keep waiting in the slot. Only the actor can end their wait at a timeout or an expiry.
        let expiry: UInt64 = actor.isParked ? .max : parts.queues.nextExpiry(actor)
        let time: UInt64 = min(nextWakeForWork ?? .max, actor.slot.queue.nextTimeout, expiry)
        return time == .max ? nil : time
    }

    private var nextWakeForWork: UInt64? {
        let wake = actor.commit.wake
        let lifecycle = actor.lifecycle
        // Wait one second after a rejected record, to avoid a busy loop if every activation fails the same
        // way.
        if actor.commit.isDiscarded, !lifecycle.isCommandOnly {
            return (actor.now + .seconds(1)).rawValue
        }
        if lifecycle.departure?.reloads == true { return WakeTime.atOnce.storedValue }
        guard run.record.status != .destroyed else { return wake.storedValue }
        guard !actor.isParked else { return actor.wakeRetry.wakeTime }
        let hasStalledHere = partition.actors.stalledRuns.contains(actor.id)
        if run.record.status == .stalled, !parts.schedules.table.isEmpty, hasStalledHere {
            return actor.nextScheduleTime?.rawValue
        }
        guard wake == .nextStart else { return wake.storedValue }
        return hasStalledHere ? nil : WakeTime.atOnce.storedValue
    }
}

extension ActorError {
    /// The actor stays on its node, but the request's outcome is as unknown as after a move.
    static let reloaded: ActorError = ActorError(
        .actorMoved,
        """
        the actor was reloaded during the request, for example after other code trapped; retry with the \
        same idempotency key
        """)

    /// Whether the host has interrupted a request, and can repeat it in the actor's next activation.
    var isMoveOrReload: Bool { self == .moved || self == .reloaded }
}
