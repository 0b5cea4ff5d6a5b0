import ApusIdentifiers
import ByteCoding
import ClientProtocol
import Logging
import MailboxCore
import ScheduleCore
import TimeAndChance
import WorkflowCore

/// The records of an actor, and what waits for their commit.
extension LiveActor {
    /// Appends a record of this actor, with whatever was to ride along, and calls `then` when it is
    /// committed.
    func record(_ operations: [TurnOperation], _ then: @escaping () -> Void) {
        if !operations.isEmpty { parts.refreshTimes() }
        record(operations, .call(then))
    }

    /// - Parameter entry: goes into the record behind the operations.
    func record(_ operations: [TurnOperation], noting entry: HistoryEntry? = nil, _ release: Release) {
        if !commit.isEmpty || !operations.isEmpty || entry != nil || run.isChanged {
            appendOrDiscard(operations, entry, wake: wakeTime())
        }
        if commit.isDiscarded { release.drop() } else { shard.whenCommitted(log, release) }
    }

    /// Records the run's pending operations now if they are large or would be rejected, so that they cannot
    /// fail an unrelated request whose record they would share.
    func recordPendingIfUnsafe() {
        guard lifecycle.isActive, !commit.isEmpty || run.isChanged else { return }
        guard commit.byteCount <= ActorCommit.pendingBytesMax else { return record([]) {} }
        let admission = admission
        guard admission.version < .current else { return }
        let status: [TurnOperation] = run.isChanged ? [.set(.run, run.record.encoded())] : []
        do { try admission.check(commit.operations + status) } catch { record([]) {} }
    }

    var admission: RecordAdmission {
        RecordAdmission(version: shard.store.formatVersion, stored: commit.storedFeature)
    }

    /// Appends a record also if nothing has changed but the time at which a restart must wake the actor.
    /// - Parameter isLeaving: the run's code is about to be ended in good order.
    func recordWake(isLeaving: Bool = false, _ then: @escaping () -> Void = {}) {
        let wake = wakeTime(isLeaving: isLeaving)
        if wake != commit.wake || !commit.isEmpty || run.isChanged { appendOrDiscard([], nil, wake: wake) }
        whenCommitted(then)
    }

    private func appendOrDiscard(_ operations: [TurnOperation], _ entry: HistoryEntry?, wake: WakeTime?) {
        guard !commit.isDiscarded else { return withdraw(operations) }
        do { try append(operations, entry, of: id, wake: wake) } catch {
            withdraw(operations)
            discardActivation(because: error)
        }
    }

    /// - Throws: if `RecordAdmission` rejects the record. Nothing was written then.
    func append(
        _ operations: [TurnOperation], _ entry: HistoryEntry? = nil, of id: ActorID?, wake: WakeTime?
    ) throws(ActorError) {
        if let wake, wake != commit.wake, !wake.isNow, !run.isClosed, !isParked { describeRun() }
        // The record of a plain step has no operations besides its history entry.
        let changes =
            commit.isEmpty && operations.isEmpty
            ? 0 : database.changes(in: commit.operations) + database.changes(in: operations)
        let body = try commit.seal(
            of: id, operations, entry, &runState.core, wake: wake, version: shard.store.formatVersion,
            &shard.round.scratch)
        lastPosition = shard.append(body, to: log)
        if changes > 0 { database.recorded(changes, at: lastPosition) }
    }

    /// Lets the next record say what the run waits for, for whoever reads the tables.
    func describeRun() {
        run.describe()
        if run.record != commit.run { run.markChanged() }
    }

    /// When a restart must wake the actor, as things stand.
    private func wakeTime(isLeaving: Bool = false) -> WakeTime? {
        if run.record.status == .destroyed {
            return parts.deduplication.isEmpty
                ? nil : .at(Tombstone.expiry(destroyedAt: run.record.since))
        }
        if lifecycle.isCommandOnly, isParked, !run.record.status.hasEnded {
            // The command needed no user code, so the run keeps its wake time. A crash is counted by now.
            return commit.wake == .interrupted ? .atOnce : commit.wake
        }
        let isOver = (run.record.status.hasEnded || run.record.status == .paused) && parts.wakeTime == nil
        guard isParked, !lifecycle.isCommandOnly, run.record.parking == nil, !isOver else {
            let wake = run.wakeTime(after: commit.wake, isLeaving: isLeaving)
            return isParked && !lifecycle.isCommandOnly ? wake : withSchedules(wake)
        }
        // This code cannot read its state. Now that something has come for it, other code may be able to.
        let isKnown = run.record.status == .stalled || commit.wake.isNow
        return isKnown ? commit.wake : .nextStart
    }

    /// The time at which the run needs the actor, or one of its schedules if that is earlier.
    private func withSchedules(_ wake: WakeTime) -> WakeTime {
        guard let due = parts.wakeTime else { return wake }
        switch wake {
        case .interrupted, .atOnce: return wake
        // That there is no time tells that the run ends processes.
        case .never: return run.record.status == .stalled ? .never : .at(due.rawValue)
        case .at(let time): return .at(min(time, due.rawValue))
        case .nextStart: return .atOnce
        }
    }

    /// When this process is to wake the actor again that has left memory; nil: when something comes for it.
    var nextWake: UInt64? {
        // The delay keeps a record that is rejected in every activation from causing a busy loop.
        if commit.isDiscarded, !lifecycle.isCommandOnly { return (shard.reading.wall + .seconds(1)).rawValue }
        if lifecycle.departure?.reloads == true { return WakeTime.atOnce.stored }
        guard run.record.status != .destroyed else { return commit.wake.stored }
        guard !isParked else { return nil }
        if run.record.status == .stalled, !schedules.isEmpty, log.actors.stalled.contains(id) {
            return scheduleTimer?.rawValue
        }
        guard commit.wake == .nextStart else { return commit.wake.stored }
        return log.actors.stalled.contains(id) ? nil : WakeTime.atOnce.stored
    }

    /// Calls `then` when everything that was appended to the partition so far is committed (R17), and never
    /// if the epoch ends first.
    func whenCommitted(_ then: @escaping () -> Void) {
        if !commit.isDiscarded { shard.whenCommitted(log, .call(then)) }
    }
}

/// Recovers from a rejected record whose changes were already made in memory.
extension LiveActor {
    /// Reverts what an unwritten record has done to the partition's outbox and inbox.
    func withdraw(_ operations: [TurnOperation] = []) {
        log.outbox.withdraw()
        if case .message(_, let place, _)? = shard.caller {
            for case .ofPartition(.put(.inbox, _, _)) in commit.operations + operations {
                log.inbox.withdraw(place)
            }
        }
        commit.removeAll()
    }

    /// Removes the actor from memory, so that the next activation starts from the last written record.
    ///
    /// A management command that caused the record gets the error. Otherwise the run caused it, and stalls.
    func discardActivation(because error: ActorError) {
        guard !commit.isDiscarded, !lifecycle.isLost else { return }
        shard.logger.warning("a change to \(address) was not stored: \(error.message)")
        withdraw()
        lifecycle.leave()
        endActions(.moved)
        commit.isDiscarded = true
        var isCommand = false
        if case .request(let request)? = shard.caller, request.request.target == address {
            var response = error
            switch request.request.operation {
            case .steer: isCommand = true
            // An earlier record may have stored the message.
            case .send, .request: response = .moved
            default: break
            }
            shard.whenCommitted(log, .call { [response] in request.reply(.failure(response)) })
        }
        let stored = isCommand ? commit.run : stallStoredRun(after: error)
        run.close()
        // The callers on the stack continue as if the record had been written. Their releases are dropped.
        shard.executor.post { [self] in
            guard !lifecycle.isLost else { return }
            lifecycle.unblockCode()
            run.replaceRecord(by: stored)
            for call in calls.all { call.lose() }
            shard.whenCommitted(log, .call { [self] in log.actors.unload(self) })
        }
    }

    /// - Returns: the run as it is stored afterwards.
    private func stallStoredRun(after error: ActorError) -> RunRecord {
        let stored = commit.run
        guard !stored.status.hasEnded, stored.status != .paused, stored.parking == nil else { return stored }
        var stalled = RunCore(stored, wake: .atOnce)
        // Keeps the failure of a run that is rolling back.
        stalled.begin()
        stalled.stall(error.stallReason, isQuarantined: false, at: now)
        let operations: [TurnOperation] = [
            .set(.run, stalled.record.encoded()), .wake(at: WakeTime.atOnce.stored),
        ]
        lastPosition = shard.append(ActorCommit.record(of: id, nil, operations), to: log)
        log.actors.stalled.insert(id)
        awaitUpgrade(after: error) { $0.resumesRun = true }
        return stalled.record
    }
}
