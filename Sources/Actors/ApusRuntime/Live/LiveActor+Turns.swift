import Apus
import ApusBase
import ApusExecutor
import DequeModule

/// Runs one turn at a time. A slow turn does not block the shard's other actors, so work for this actor can
/// arrive during a turn, and must wait.
extension LiveActor {
    /// Runs synchronous user code as a turn. After a trap it never returns, and `CodeFaults` ends the turn.
    func runUserCode<Value>(_ place: TurnSite, _ body: () throws -> Value) rethrows -> Value {
        let caller = shard.caller
        (turnSite, turnCaller) = (place, caller)
        defer {
            (turnSite, turnCaller) = (nil, nil)
            // Restore the caller, because the shard may have served other actors during a slow turn.
            shard.caller = caller
            if !slot.queue.afterTurn.isEmpty || lifecycle.isActive && slot.queue.hasBlockedRequests {
                resumeWaitingWork()
            }
        }
        return try shard.executor.runContained(self, body)
    }

    func beginTurnWithoutThread(_ place: TurnSite) {
        assert(shard.isOnShard)
        turnSite = place
    }

    /// Ends a turn started by `beginTurnWithoutThread`, and calls `first` before any deferred work.
    func endTurnWithoutThread(_ first: () -> Void) {
        assert(shard.isOnShard)
        (turnSite, turnCaller) = (nil, nil)
        resumeWaitingWork()
        first()
    }

    /// Calls `body` immediately if no turn is running, and otherwise after the current turn.
    func whenOutsideTurn(_ body: @escaping () -> Void) {
        assert(shard.isOnShard)
        if turnSite == nil { body() } else { slot.queue.afterTurn.append(body) }
    }

    var defersEvents: Bool { turnSite != nil || !slot.queue.afterTurn.isEmpty }

    /// Like `whenOutsideTurn`, but never overtakes work that has waited for a turn.
    func afterDeferredWork(_ body: @escaping () -> Void) {
        assert(shard.isOnShard)
        if defersEvents {
            slot.queue.afterTurn.append(body)
        } else {
            body()
        }
    }

    /// Like `whenOutsideTurn`, but if the actor is being unloaded, calls `body` after the unload.
    func afterTurnOrUnload(_ body: @escaping () -> Void) {
        if lifecycle.isActive { whenOutsideTurn(body) } else { slot.queue.afterUnload.append(body) }
    }

    /// Runs each deferred closure as a separate job, so that a trap in one does not lose the others.
    private func resumeWaitingWork() {
        shard.executor.post { [self] in
            // If another turn has started, stop here. The end of that turn resumes the deferred work.
            guard turnSite == nil else { return }
            if let body = slot.queue.afterTurn.popFirst() {
                resumeWaitingWork()
                return body()
            }
            if lifecycle.isActive { partition.dispatcher.unblock(slot) }
        }
    }

    /// Records a turn together with `extra`, and publishes its events after the commit (W3).
    func record(_ turn: RecordableTurn, also extra: [TurnOperation] = [], _ then: @escaping () -> Void) {
        let extra = turn.posts.isEmpty ? extra : extra + addToOutbox(turn.posts)
        let committed = publishing(turn, before: then)
        if turn.destroysActor, turn.isDeletedByClient || !isBeingDestroyed {
            Destruction(actor: self).perform(after: turn, recording: extra, committed)
            return
        }
        if turn.changesState { parts.actions.conditions?.stateChanged(self) }
        run.recordTurn(turn) { record(extra.isEmpty ? turn.operations : turn.operations + extra, committed) }
        if turn.hasMessages || turn.hasSchedules || hasEarlierDeadline { armTimer() }
    }

    /// Whether a part has a deadline before the armed timer.
    private var hasEarlierDeadline: Bool {
        guard parts.deadline != .max else { return false }
        return partition.clock.wallTime(of: parts.deadline) < armedDeadline ?? .max
    }

    /// Returns a closure that publishes the turn's events, audit log entries and connection changes, and then
    /// calls `then`.
    private func publishing(_ turn: RecordableTurn, before then: @escaping () -> Void) -> () -> Void {
        if turn.broadcasts.isEmpty, turn.decisions.isEmpty, turn.connections.isEmpty { return then }
        return { [self] in
            if !turn.broadcasts.isEmpty { partition.subscriptions.publish(turn.broadcasts, of: address) }
            for (text, person) in turn.decisions { shard.settings.audit?(text, person, address) }
            if !turn.connections.isEmpty {
                partition.connections.didCommit(turn.connections, of: address, id)
            }
            then()
        }
    }

    /// Adds messages to the partition's outbox, and returns their operations for the next record.
    func addToOutbox(_ posts: [OutgoingPost]) -> [TurnOperation] {
        posts.map { partition.outbox.post(message($0)).operation }
    }
}

/// Makes the actor the task executor for its workflow code.
extension LiveActor: UserCode {
    var blamedActor: any UserCode { self }
    var exitMark: ExitMark { slot.exitMark }

    func enqueue(_ job: consuming ExecutorJob) { shard.executor.enqueue(UnownedJob(job), of: self) }

    func describe(isTurn: Bool) -> String {
        "\(isTurn ? turnSite?.description ?? "a turn" : "the code of the run") of \(address)"
    }

    func blockingTimeLimit(isTurn: Bool) -> Duration? {
        if isTurn, parts.database.connection.hasOwnTimeLimit { return nil }
        return shard.settings.replayCheck == nil ? options.turnTimeout : ReplayChecker.timeout
    }

    func didLoseThread(_ loss: ThreadLoss, isTurn: Bool) { faults.handleThreadLoss(loss, isTurn: isTurn) }

    func didCauseDeadlock() { faults.quarantineAfterDeadlock() }
}
