import Apus
import ApusIdentifiers
import ByteCoding
import ClientProtocol
import Logging
import Synchronization
import TimeAndChance
import WorkflowCore

extension LiveActor {
    /// Executes the run's code from its beginning; what is recorded answers from the record (W2, W5).
    func startRun() {
        guard !run.isClosed else { return }
        guard !mustStandStill else { return pauseAtStart() }
        run.begin()
        if shard.settings.rehearsal != nil { run.history.replayOnly() }
        nameRun()
        showTime(at: .root)
        let instance = instance
        code.task = Task(executorPreference: self) { [self] in
            let result: Result<[UInt8], any Error>
            do { result = .success(try await instance.run(self)) } catch { result = .failure(error) }
            shard.executor.perform { self.whenFree { self.runEnded(result) } }
        }
        arm()
    }

    private func runEnded(_ result: Result<[UInt8], any Error>) {
        if let tell = shard.settings.rehearsal { return tell(misfit(of: result)) }
        guard !run.isClosed else { return }
        if let failure = run.unwinding { return unwind(because: failure) }
        switch result {
        case .success(let output):
            do throws(Divergence) { try run.history.leaveRun() } catch { return stall(error.description) }
            guard output.count <= RunRecord.outputBytesMax else {
                // To fail would undo what was done; other code can return less.
                return stall(
                    """
                    the run's result is \(output.count) bytes, which exceeds the limit of \
                    \(RunRecord.outputBytesMax)
                    """)
            }
            run.complete(with: output == Payload.null.bytes ? nil : output, at: now)
            code.finish()
            recordEnd()
        case .failure(let failure):
            if failure is RunClosed { return }
            do { try run.history.leaveRun() } catch {
                return stall("the run threw \(type(of: failure)); \(error)")
            }
            let (operations, tell) = releaseAllMessages(failure)
            let reason = failureRecord(of: failure)
            guard run.history.rollbacks(under: .root).isEmpty else {
                unwind(because: reason)
                return record(operations) { tell() }
            }
            run.end(.failed, reason, at: now)
            recordEnd(operations, tell)
        }
    }

    /// Why code that has gone over the history does not fit it.
    private func misfit(of result: Result<[UInt8], any Error>) -> String? {
        // It goes over the records only to say how that is undone, as it did where it failed.
        if run.unwinding != nil { return nil }
        do throws(Divergence) { try run.history.leaveRun() } catch { return error.description }
        // What ends the code at the end of its records may come in an error of its own.
        guard case .failure(let error) = result, !run.history.isAtEnd else { return nil }
        let failure = failureRecord(of: error)
        return "the run would fail: \(failure.type): \(failure.message)"
    }

    /// The run has ended for good (W6).
    /// - Parameters:
    ///   - operations: what else belongs to its end.
    ///   - tell: called when that is committed.
    func recordEnd(_ operations: [TurnOperation] = [], _ tell: @escaping () -> Void = {}) {
        let failure = run.record.status == .failed ? run.record.failure : nil
        let told =
            run.record.status == .cancelled ? reportCancellation() : failure.map { tellCode(of: .run, $0) }
        let ended = run.record
        record(told ?? RecordableTurn(), also: operations + cancelChildren()) { [self] in
            log.actors.runEnded(ended, at: address)
            tell()
            shard.counters.runsEnded += 1
            if ended.status == .failed { shard.counters.runsFailed += 1 }
            if ended.status == .cancelled { shard.counters.runsCancelled += 1 }
            slot.queue.failSenders(Self.runEndedError)
        }
        if let failure {
            shard.logger.warning("the run of \(address) failed: \(failure.type): \(failure.message)")
        }
        touch()
        arm()
    }

    /// Lets the actor's code do something about a failure, in the record of the failure.
    func tellCode(of subject: RunFailure.Subject, _ failure: FailureRecord) -> RecordableTurn {
        do {
            let failure = RunFailure(subject, type: failure.type, message: failure.message)
            return try performTurn(.hook("onFailure")) { ((), try instance.fail(failure, now: now)) }.turn
        } catch {
            shard.logger.error("onFailure of \(address) failed: \(error)")
            discardIfUpgradePending(error)
            return RecordableTurn()
        }
    }

    /// A hook that needs a newer format must not be skipped, so the run repeats it after the upgrade.
    private func discardIfUpgradePending(_ error: any Error) {
        if let error = error as? ActorError, error.awaitedVersion != nil { discardActivation(because: error) }
    }

    /// Calls `onCancel`, whose turn commits with the end of the run.
    private func reportCancellation() -> RecordableTurn? {
        guard kind.handlesCancellation else { return nil }
        let cancellation = RunCancellation(
            requestedBy: run.record.steering.last { $0.command == "cancel" }?.by ?? "",
            isRolledBack: run.record.failure != nil,
            interruptedSteps: InterruptedSteps(in: run.history.entries).entries.map { "\($0.path)" })
        do {
            return try performTurn(.hook("onCancel")) { ((), try instance.cancel(cancellation, now: now)) }
                .turn
        } catch {
            shard.logger.error("onCancel of \(address) failed: \(error)")
            discardIfUpgradePending(error)
            return nil
        }
    }

    static let runEndedError = ActorError(
        "run_ended", "the run that reads this queue has ended", group: "actor")

    /// The run is parked: the code does not fit its history (W7). Fixed code continues it at the next start.
    /// - Parameter isQuarantined: it ends processes (W13), so no start and no change of owner wakes it; what
    ///   is asked of its actor in a later process does.
    func stall(_ reason: String, isQuarantined: Bool = false) {
        if let tell = shard.settings.rehearsal { tell(reason) }
        interruptSteps()
        run.stall(reason, isQuarantined: isQuarantined, at: now)
        shard.logger.error("the run of \(address) is stalled: \(reason)")
        log.actors.stalled.insert(id)
        record([]) {}
        closeRun()
        touch()
        arm()
    }

    /// Asks the history for an operation. On a divergence the run is parked, and nil returned.
    func visit(
        _ component: PathComponent, _ kind: OperationKind, in scope: WorkflowCore.Node
    ) -> (node: WorkflowCore.Node, recorded: HistoryOperation?)? {
        guard !run.isClosed, run.history.isOpen(scope) else { return nil }
        if run.history.entryCount >= options.historyMax, run.history.unvisitedEntries == 0 {
            stall(
                """
                the history has reached the kind's limit of \(run.history.entryCount) operations \
                (historyMax); use a loop
                """)
            return nil
        }
        do {
            let place = try run.history.visit(component, kind: kind, in: scope)
            guard run.history.mayVisit(place.node, place.recorded) else { return nil }
            showTime(at: place.node)
            return place
        } catch {
            // Code that only goes over its records was told already that this operation never ends.
            // Code that does not take that for an end asks for ever.
            if error.reason == .nameReused, run.history.isReplayOnly(scope),
                code.callsAfterEnd < Self.callsAfterEndMax
            {
                code.callsAfterEnd += 1
            } else {
                stall(error.description)
            }
            return nil
        }
    }

    /// Notes what an operation did; the returned operation goes into the next record.
    func entry(_ operation: HistoryOperation, at node: WorkflowCore.Node) -> TurnOperation {
        put(run.note(operation, at: node, now), at: node)
    }

    /// Stores what was noted of an operation.
    func put(_ entry: HistoryEntry, at node: WorkflowCore.Node) -> TurnOperation {
        showTime(at: node)
        return TurnOperation(entry)
    }

    /// The code has left a scope whose end is recorded.
    func pass(_ scope: WorkflowCore.Node) {
        run.history.pass(scope)
        showTime(at: scope)
    }

    /// Tells the code of a branch how far it is.
    func showTime(at node: WorkflowCore.Node) {
        let branch = run.history.branch(of: node)
        let place = BranchPosition(
            time: run.history.passedAt(in: branch), inputDigest: run.history.inputDigest(in: branch))
        guard branch == .root else { return branchPositions.withLock { $0[branch] = place } }
        passedAt.store(place.time, ordering: .relaxed)
        passedInput.store(place.inputDigest.rawValue, ordering: .relaxed)
    }

    /// The run's code waits for something.
    func wait(
        for goal: RunCore.Wait.Goal, at node: WorkflowCore.Node, until deadline: UInt64?, _ wait: CodeWait
    ) {
        code.waits[run.wait(for: goal, at: node, until: deadline)] = wait
        waitBegan()
    }

    func waitBegan() {
        log.observers.noteChange(of: address)
        touch()
        code.waitingSince = lastActivity
        arm()
        // A run that was woken after a crash and only waits has survived: that is recorded, so that it
        // neither counts as crashed nor is woken again by the next restart.
        if run.record.crashWakes > 0, run.isWaiting, lifecycle.isActive { settle() }
    }
}

extension FailureRecord {
    /// What may be kept of an error: its type, what it says, cut to a sensible length, and itself if it is
    /// `Codable`.
    init(describing error: any Error) {
        switch error {
        case let failure as StepFailure: self.init(type: "StepFailure", message: failure.description)
        case let error as UnstorableResult: self.init(type: Self.unstorableResult, message: error.description)
        case let error as ActorError:
            self.init(
                type: "ActorError", message: "\(error.code): \(error.message)", value: Self.value(of: error))
        default:
            self.init(
                type: "\(Swift.type(of: error))", message: String("\(error)".prefix(4_096)),
                value: (error as? any Codable).flatMap { Self.value(of: $0) })
        }
    }

    private static func value<Value: Codable>(of error: Value) -> ErrorValue? {
        guard let json = try? PayloadCoding.encode(error), json.count <= ErrorValue.bytesMax else {
            return nil
        }
        return ErrorValue(type: String(reflecting: Value.self), json: json)
    }
}
