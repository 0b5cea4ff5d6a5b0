import ApusBase
import ApusProtocol
import ApusWorkflowCore

extension LiveActor {
    /// Appends a record that includes the pending operations, and calls `then` when it is committed.
    func record(_ operations: [TurnOperation], _ then: @escaping () -> Void) {
        if !operations.isEmpty { parts.refreshTimes() }
        record(operations, .call(then))
    }

    /// Writes pending changes, `operations` and `entry` as one record, if there is anything to write.
    /// Performs `release` after the commit.
    func record(_ operations: [TurnOperation], noting entry: HistoryEntry? = nil, _ release: Release) {
        if !commit.isEmpty || !operations.isEmpty || entry != nil || run.isChanged {
            appendOrDiscard(operations, entry, wake: wakeTime())
        }
        holdUntilCommit(release)
    }

    private func holdUntilCommit(_ release: Release) {
        guard !commit.isDiscarded else { return release.drop() }
        // A deploy check commits nothing, so its replay would wait forever.
        guard shard.settings.replayCheck == nil else {
            release.perform()
            return
        }
        awaitedPosition = partition.position
        shard.whenCommitted(partition, release)
    }

    /// Writes the run's pending operations now if they are large or would be rejected. Otherwise they would
    /// share a record with an unrelated request and could make it fail.
    func recordPendingIfUnsafe() {
        guard lifecycle.isActive, !commit.isEmpty || run.isChanged else { return }
        guard commit.byteCount <= ActorCommit.pendingBytesMax else { return record([]) {} }
        let admission = admission
        guard admission.version < .current else { return }
        let status: [TurnOperation] = run.isChanged ? [.set(.run, run.record.encoded())] : []
        do {
            try admission.check(commit.operations + status)
        } catch {
            record([]) {}
        }
    }

    var admission: RecordAdmission {
        assert(shard.isOnShard)
        return RecordAdmission(version: shard.store.formatVersion)
    }

    /// Appends a record even if only the wake time has changed.
    /// - Parameter isLeaving: whether the run is about to be closed gracefully.
    func recordWake(isLeaving: Bool = false, _ then: @escaping () -> Void = {}) {
        let wake = wakeTime(isLeaving: isLeaving)
        let hasNewWake = wake != commit.wake || commit.awaitsDeploy != commit.storedAwaitsDeploy
        if hasNewWake || !commit.isEmpty || run.isChanged { appendOrDiscard([], nil, wake: wake) }
        whenCommitted(then)
    }

    private func appendOrDiscard(_ operations: [TurnOperation], _ entry: HistoryEntry?, wake: WakeTime?) {
        guard !commit.isDiscarded else { return revertMessaging(operations) }
        do {
            try append(operations, entry, of: id, wake: wake)
        } catch {
            revertMessaging(operations)
            deactivation.discard(because: error)
        }
    }

    /// Builds and appends a record. Throws without writing if `RecordAdmission` rejects it.
    func append(
        _ operations: [TurnOperation], _ entry: HistoryEntry? = nil, of id: ActorID?, wake: WakeTime?
    ) throws(ActorError) {
        if let wake, wake != commit.wake, !wake.isNow, !run.isClosed, !isParked { updateRunStatus() }
        if commit.awaitsDeploy { compatibility.refreshStatus() }
        let changes =
            commit.isEmpty && operations.isEmpty
            ? 0 : parts.database.connection.commitCount(in: commit.operations + operations)
        let changesRun = runState.shared.core.isChanged || wake == nil
        let isIndexed = parts.queues.needsIndexing(windowBytes: shard.settings.queueWindowBytesMax)
        let indexChanges = isIndexed ? try QueuePaging(actor: self).indexChanges(for: operations) : []
        let body: TurnBody
        do {
            body = try commit.seal(
                of: id, indexChanges.isEmpty ? operations : operations + indexChanges, entry,
                &runState.shared.core, wake: wake, version: shard.store.formatVersion, &shard.round.scratch)
        } catch {
            // The index in memory already assumes this record.
            if !indexChanges.isEmpty { parts.queues.storage?.didFail(with: error) }
            throw error
        }
        slot.load.countRecord(bytes: body.byteCount, at: shard.reading.monotonic)
        if changesRun { partition.claims.removeIfStopped(self.id, run: run.record) }
        lastPosition = shard.append(body, to: partition)
        if changes > 0 { parts.database.connection.markRecorded(changes, at: lastPosition) }
        if isIndexed { QueuePaging(actor: self).didAppend() }
    }

    /// Updates the run's status, including the events that it is waiting for, for the next record.
    func updateRunStatus() {
        // Keep the stored status of a closed run, because its waiting operations are no longer in memory.
        guard !run.isClosed || commit.wake.isNow else { return }
        run.updateStatus()
        if run.record != commit.run { run.markChanged() }
    }

    /// Returns the wake time to store with the actor, or nil if its row is being deleted.
    private func wakeTime(isLeaving: Bool = false) -> WakeTime? {
        if run.status == .destroyed {
            if parts.outbox.leavesUndelivered { return .atOnce }
            return parts.deduplication.isEmpty
                ? nil : .at(Tombstone.expiry(destroyedAt: run.record.statusChangedAt))
        }
        guard isParked else {
            return earliestWakeTime(run.wakeTime(after: commit.wake, isLeaving: isLeaving))
        }
        if lifecycle.isCommandOnly, !run.status.hasEnded {
            let wake: WakeTime = run.storedWaits.wakeTime(after: commit.wake)
            return run.record.parking == nil ? earliestWakeTime(wake) : wake
        }
        let isOver = (run.status.hasEnded || run.status == .paused) && backgroundWakeTime == nil
        let needsRetry = partition.actors.unreadableActors[id] != nil || !(lifecycle.isCommandOnly || isOver)
        guard needsRetry, run.record.parking == nil else {
            let wake = run.wakeTime(after: commit.wake, isLeaving: isLeaving)
            return lifecycle.isCommandOnly ? earliestWakeTime(wake) : wake
        }
        // The deployed code cannot use the stored data. The next start tries again, and lists the problem.
        let isKnown = run.status == .stalled || commit.wake.isNow
        return isKnown ? commit.wake : .nextStart
    }

    /// The earliest wake time of any `ActorPart`, and of the run's deferred rollbacks.
    private var backgroundWakeTime: Timestamp? { run.addingRollbackRetry(to: parts.wakeTime) }

    /// Returns the earlier of the run's wake time (`wake`) and `backgroundWakeTime`.
    func earliestWakeTime(_ wake: WakeTime) -> WakeTime {
        guard let due = backgroundWakeTime else { return wake }
        switch wake {
        case .interrupted, .atOnce: return wake
        // Do not wake a run that is stalled with no wake time, which means that it crashed the process.
        case .never: return run.status == .stalled ? .never : .at(due.rawValue)
        case .at(let time): return .at(min(time, due.rawValue))
        case .nextStart: return .atOnce
        }
    }

    /// Calls `then` once all records appended to the partition so far are committed (R17). It is not called
    /// if the epoch ends first.
    func whenCommitted(_ then: @escaping () -> Void) { holdUntilCommit(.call(then)) }

    /// Reverts an unwritten record's changes to the partition's outbox and inbox.
    func revertMessaging(_ operations: [TurnOperation] = []) {
        partition.outbox.withdraw()
        if case .message(_, let place, _)? = shard.caller {
            for case .ofPartition(.put(.inbox, _, _)) in commit.operations + operations {
                partition.inbox.revertApplied(place)
            }
        }
        commit.removeAll()
    }
}
