import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusWorkflowCore
import Logging

/// Starts, replays and closes the task that executes a run's code, and records how the run ends.
struct RunExecution: ExecutionControl {
    struct State {
        fileprivate var task: Task<Void, Never>?
        /// The execution that starts when the tasks of the closed one have returned.
        fileprivate var pendingReplay: ExecutionID?
        /// Whether `abandonCallIfLooping` has left the workflow suspended, so that its task never finishes.
        fileprivate var isAbandoned = false
    }

    /// The name of the command in a `CommandRecord`.
    private static let pauseCommand: String = "pause"

    let run: RunComponents

    private var host: any RunHost { run.host }
    private var shared: SharedRunState { run.shared }

    var tasks: [Task<Void, Never>] { (run.state.execution.task.map { [$0] } ?? []) + run.forks.tasks }

    var hasTasks: Bool { run.state.execution.task != nil || run.forks.taskCount > 0 }

    private var isReplayPending: Bool { run.state.execution.pendingReplay == shared.core.execution }

    /// Whether the run has ended, is paused or stalled, or belongs to a parked actor.
    var isStopped: Bool { !shared.core.record.isExecuting || host.isParked }

    // MARK: Starting

    /// Loads the history if it is not in memory. Activation does not load the history of an ended run.
    func loadHistory() throws {
        if shared.core.history.entryCount == 0 {
            let entries = try host.storedHistory()
            shared.core.load(entries)
            run.conditions.historyLoaded(entries)
            run.scheduler.countReplayedItems(shared.core.history.entryCount)
        }
    }

    /// Continues a run that was loaded from storage, unless it has ended, is paused, or has already stalled
    /// in this process. Calls `wakeHook` before any workflow code runs.
    func wake(hasStalledHere: Bool, wakeHook: () -> Void) {
        let status = shared.core.record.status
        let hasCrashed = host.durability.wake == .interrupted && !status.hasEnded
        let wouldStallAgain = status == .stalled && hasStalledHere
        if wouldStallAgain || status == .paused { shared.core.deferExecution() }
        if !shared.core.isClosed, !status.hasEnded { run.catchUp.beginIfLate() }
        if shared.core.history.hasRestoredFailedRollback { run.ledger.adoptEarlierFailures() }
        // Write pending migration changes separately, to stay within the record size limit.
        if !host.commit.isEmpty { host.recordStagedChanges() }
        wakeHook()
        // If the hook has parked the actor, a later activation counts the crash.
        if shared.core.record.status.hasEnded || host.isParked { return }
        if hasCrashed {
            startAfterRecordingCrash()
        } else {
            start()
        }
    }

    /// Commits the crash count before starting the workflow, which may crash the process again (W13).
    private func startAfterRecordingCrash() {
        shared.core.isChanged = true
        let execution: ExecutionID = shared.core.execution
        host.recordStagedChanges {
            run.scheduler.report(from: execution) { if !hasTasks { start() } }
        }
    }

    /// Executes the code from its beginning. Recorded operations return their stored results (W2, W5).
    /// Does nothing if the execution is closed, and pauses the run instead if the node pauses its kind.
    func start() {
        guard !shared.core.isClosed else { return }
        guard !isPausedByNode else {
            pauseAtStart()
            return
        }
        if host.formatVersion.supports(.countedEntries) { shared.core.countFurtherEntries() }
        shared.core.begin()
        run.stopGate.applyDeferredCancellation()
        shared.traces = RunTraces.State()
        shared.valueCounters.removeAll()
        run.outbox.refresh()
        if host.settings.replayCheck != nil { shared.core.restrictToReplay() }
        shared.name = host.runName(shared.core.record.lineage)
        run.recorder.publishPosition(at: .root)
        launchWorkflowTask()
    }

    /// Calls the workflow in a new task, and passes its outcome to `codeReturned` on the shard.
    private func launchWorkflowTask() {
        let instance = host.instance
        let driver = WorkflowDriver(run, runName: shared.name)
        let execution: ExecutionID = shared.core.execution
        let isReviewed: Bool = host.replayCheck != nil
        // A branch, a tool or a step can request a replay, which must not inherit their task-local values.
        run.state.execution.task = Task.detached(executorPreference: host) {
            let result: Result<[UInt8], any Error>
            do {
                let output = try await instance.run(driver)
                try await driver.audit?.check("(the result of the run)", in: .root, output: output)
                result = .success(output)
            } catch {
                result = .failure(error)
            }
            if isReviewed {
                host.onShard { finishReview(with: result) }
            } else {
                run.scheduler.report(from: execution) { codeReturned(result) }
            }
        }
    }

    /// Whether the node was started with `--pause` for this kind, and no command has overridden that since.
    private var isPausedByNode: Bool {
        guard let since = host.pausedSince else { return false }
        guard let last = shared.core.record.recentCommands.last else { return true }
        return last.command == Self.pauseCommand || last.time < since.rawValue
    }

    private func pauseAtStart() {
        let reason = "the node was started with --pause"
        run.steps.leases.revokeAll(as: .interrupted)
        shared.core.pause(reason, at: host.now)
        shared.core.addCommand(
            CommandRecord(time: host.now.rawValue, by: "", command: Self.pauseCommand, outcome: reason))
        host.recordStagedChanges()
        close()
    }

    /// Records a change to the run's history or status, and then replays the workflow.
    /// - Parameter hasCode: Pass false if the actor was loaded without its code. The replay is then left to
    ///   the next activation.
    func recordAndReplay(_ change: RunChange, hasCode: Bool = true) {
        // After a restart or a rewind, the same path can have another operation.
        run.state.audit = nil
        shared.core.scheduleReplay()
        host.record(change)
        guard hasCode else { return }
        replay()
    }

    func replay() {
        close()
        guard !run.state.execution.isAbandoned else {
            // Abandoned code never returns, so only a new activation can replay the run.
            host.report(.needsReactivation)
            return
        }
        shared.core.scheduleReplay()
        let next: ExecutionID = shared.core.execution
        run.state.execution.pendingReplay = next
        shared.lateCalls = LateCalls()
        let tasks = tasks
        run.state.execution.task = Task(executorPreference: host) {
            for task in tasks { await task.value }
            run.scheduler.report(from: next) { if host.isAwake, !isStopped { startPendingReplay() } }
        }
    }

    /// Discards what the closed execution has left in memory, and starts a new one.
    private func startPendingReplay() {
        run.state.execution.pendingReplay = nil
        run.compensations.removeAll()
        shared.positions.removeBranches()
        run.recorder.rejections.executionBegan()
        shared.core.reopen()
        run.catchUp.begin()
        start()
    }

    // MARK: Ending

    /// Passes the result of a deploy check's last execution to its review, even if that execution is closed.
    private func finishReview(with result: Result<[UInt8], any Error>) {
        if isReplayPending { return }
        run.recorder.review?.finish(with: result, unregistered: run.compensations.unregistered(under: .root))
    }

    /// Ends the run, or starts its rollback, after the workflow has returned or thrown.
    private func codeReturned(_ result: Result<[UInt8], any Error>) {
        // During a rollback, the code was replayed only to register its compensations.
        if let failure = shared.core.rollbackCause {
            unwind(because: failure)
            return
        }
        switch result {
        case .success(let output): complete(with: output)
        // `RunClosed` ends only this execution, and is not a failure of the run.
        case .failure(is RunClosed): break
        case .failure(let error): fail(with: error)
        }
    }

    /// Fails the run after any compensations. Stalls it instead if the code threw before the end of its
    /// history, because the error may then be caused by a change of the code.
    private func fail(with error: any Error) {
        do throws(Divergence) {
            try shared.core.leaveRun()
        } catch let divergence {
            stall("the run threw \(type(of: error)); \(run.recorder.explain(divergence))")
            return
        }
        let released = run.taken.apply(run.plans.planFailure().messages, because: error)
        let failure = host.turns.failureRecord(of: error)
        let step = (error as? StepFailure)?.step
        if shared.core.history.rollbacks(under: .root).isEmpty {
            shared.core.end(.failed, failure: failure, thrownBy: step, at: host.now)
            recordEnd(released)
        } else {
            unwind(because: failure, thrownBy: step)
            host.record(released)
        }
    }

    /// Completes the run with `output`. Stalls the run instead if the output is too large or the history has
    /// diverged.
    /// - Parameter endOperation: The `endIfQueuesAreEmpty` operation that ends the run, or nil if the
    ///   workflow returned.
    func complete(with output: [UInt8], at endOperation: WorkflowCore.Node? = nil) {
        do throws(Divergence) {
            try shared.core.leaveRun()
        } catch {
            stall(run.recorder.explain(error))
            return
        }
        guard output.count <= RunRecord.outputBytesMax else {
            // Stall instead of failing: a failure would compensate finished work, and a fix can be
            // deployed.
            stall(
                """
                the run's result is \(output.count) bytes, which exceeds the limit of \
                \(RunRecord.outputBytesMax); deploy code that returns less, such as a blob
                """)
            return
        }
        do {
            try codeContinues(in: .root)
        } catch {
            // The run has stalled, because a dead letter has no room.
            return
        }
        var change = RunChange()
        if let endOperation { change.operations = [run.leftovers.addEntry(at: endOperation)] }
        let hasOutput = output != Payload.null.bytes
        shared.core.complete(with: hasOutput ? output : nil, at: host.now)
        // Release the task, because a finished task keeps its stack while it is referenced.
        let hasTaskFinished = endOperation == nil
        if hasTaskFinished { run.state.execution.task = nil }
        run.steps.releaseMemory()
        recordEnd(change)
    }

    /// Runs the compensations. Then performs the pending rewind or restart, if any, and otherwise ends the
    /// run.
    private func unwind(because failure: FailureRecord, thrownBy step: String? = nil) {
        shared.core.beginRollback(because: failure)
        let selection = shared.core.record.pendingCommand?.rollbacks
        let execution: ExecutionID = shared.core.execution
        let failedChildren: [String] = run.cancellations.failedChildrenOfEndingRun
        run.state.execution.task = Task(executorPreference: host) {
            if !failedChildren.isEmpty {
                // A refund can take long, and these children must not be recovered in the meantime.
                run.scheduler.report(from: execution) { host.record(run.cancellations.end(failedChildren)) }
            }
            do {
                try await run.rollbacks.compensate(.root, among: selection, initiator: .runtime)
            } catch {
                // The execution was closed. The next one continues the rollback.
                return
            }
            run.scheduler.report(from: execution) {
                if let command = shared.core.record.pendingCommand {
                    perform(command, after: failure)
                    return
                }
                shared.core.endRollback(thrownBy: step, at: host.now)
                recordEnd()
            }
        }
    }

    /// Performs a command that was postponed until the end of the rollback that `cause` began. Stalls the run
    /// if a failed rollback forbids the command.
    private func perform(_ command: PendingCommand, after cause: FailureRecord) {
        if case .resume = command.action {
            if shared.core.record.hasWorkflowEnded, shared.core.record.rollbackRetryTime != nil {
                run.deferredRetries.performRound { endRetry() }
            } else {
                endRetry()
            }
            return
        }
        let reset = RunReset(run: run)
        do {
            let plan: RunPlan = try reset.plan(.finishPending)
            guard plan.awaited.isEmpty else {
                // An earlier release has not listed every due rollback, or the command followed a failure.
                run.deferredRetries.reopen(plan.awaited.compactMap(Rollbacks(in: shared.core.history).node))
                var extended: PendingCommand = command
                extended.rollbacks.formUnion(plan.awaitedIDs)
                shared.core.postpone(extended, at: host.now)
                recordAndReplay(RunChange())
                return
            }
            // Only a restart follows a hook, and a planned restart cannot fail.
            let hook: RecordableTurn =
                plan.rewind == nil ? run.hooks.beforeRestart(after: cause) : RecordableTurn()
            let change: RunChange = try reset.apply(plan, of: command)
            shared.core.scheduleReplay()
            host.record(hook, also: change.operations, change.onCommit)
            replay()
        } catch {
            let reason = host.turns.publicError(error, of: command.name).message
            run.recorder.stall("the \(command.name) cannot be completed: \(reason)", cause: error)
        }
    }

    /// Begins a round of retries for the deferred rollbacks. An ended run first replays to register them.
    func retryDeferredRollbacks() {
        guard shared.core.record.status.hasEnded else {
            run.deferredRetries.performRound { host.recordStagedChanges() }
            return
        }
        run.deferrals.reserveRound()
        do {
            try loadHistory()
        } catch {
            host.report(.readFailed)
            return
        }
        guard !shared.core.history.deferredRollbacks(under: .root).isEmpty else {
            run.deferrals.endRound()
            host.recordStagedChanges { host.report(.retryEnded) }
            return
        }
        let retry = PendingCommand(.resume(SavedStatus(of: shared.core.record)), after: [])
        shared.core.postpone(retry, at: host.now)
        recordAndReplay(RunChange())
    }

    /// Returns the run to the status that it had before its owed rollbacks were retried.
    private func endRetry() {
        shared.core.endRetry()
        guard isStopped else {
            recordAndReplay(RunChange())
            return
        }
        close()
        host.recordStagedChanges { host.report(.retryEnded) }
        host.touch()
    }

    /// Records the end of the run (W6), together with `change` and the effects of the run's final hooks. Also
    /// ends its streams, and cancels the children that end with it.
    func recordEnd(_ change: RunChange = RunChange()) {
        let failure = shared.core.record.status == .failed ? shared.core.record.failure : nil
        var hook: RecordableTurn?
        if let failure {
            hook = run.hooks.onFailure(of: .run, failure)
        } else if shared.core.record.status == .cancelled {
            hook = run.hooks.onCancel()
        }
        let ended = shared.core.record
        var change: RunChange = change
        // Skip the cleanup for a kind without a workflow. Its run completes immediately, but its queues and
        // streams remain in use.
        let hasWorkflow = ended.status != .completed || shared.core.history.entryCount > 0
        if hasWorkflow {
            let isDestroyed = hook?.destroysActor == true
            let turn = run.leftovers.handle(runsHook: !isDestroyed)
            if let turn {
                hook = (hook ?? RecordableTurn()).followed(by: turn)
            }
            if !isDestroyed { change = change + run.leftovers.failRequests() }
            host.streams.runEnded(StreamEnd(ended.status), host)
        }
        run.deferredRetries.runEnded()
        run.compensations.removeAll()
        let cancellations = run.releaseOtherRuns()
        host.record(hook ?? RecordableTurn(), also: change.operations + cancellations) { [change] in
            change.onCommit()
            host.report(.ended(ended))
        }
        if let failure {
            host.logger.warning("the run of \(host.address) failed: \(failure.summary)")
        }
        host.touch()
    }

    func codeContinues(in scope: WorkflowCore.Node) throws(RunClosed) {
        try run.scopeEnds.codeContinues(in: scope)
    }

    func stall(_ reason: String, cause: (any Error)? = nil, isQuarantined: Bool = false) {
        if host.replayCheck == nil, let command = shared.core.record.pendingCommand,
            case .resume = command.action
        {
            // A deploy need not be compatible with finished work, so that must not stall a healthy run.
            host.logger.error("\(host.address) cannot retry its owed rollbacks: \(reason)")
            run.interruptions.suspend()
            run.ledger.failRetry(of: command.rollbacks, because: reason)
            endRetry()
            return
        }
        host.replayCheck?.finish(reason)
        // Without a deploy, a stall is a fault of the workflow, which the replay audit of tests reports.
        if host.isCodeUnchanged {
            host.settings.replayAudit?("the run of \(host.address) stalled: \(reason)")
        }
        run.interruptions.suspend()
        shared.core.stall(reason, isQuarantined: isQuarantined, at: host.now)
        if (cause as? Divergence)?.canBeAccepted == true { shared.core.markStalledByInput() }
        host.logger.error("the run of \(host.address) is stalled: \(reason)")
        host.report(.stalled(cause: cause))
        host.recordStagedChanges()
        close()
        host.touch()
    }

    // MARK: Closing

    func close(isCancelled: Bool = true) {
        guard !shared.core.isClosed else {
            // A replay that has not started must not outlive a later command, a handover or a stop.
            shared.core.retireExecution()
            return
        }
        run.forks.abort(shared.core.close())
        run.compensations.removeAll()
        if isCancelled { tasks.forEach(host.cancel) }
    }

    func abandonWithoutCancelling() {
        for call in host.calls.all { _ = call.unregister() }
        // The calls were unregistered above, so aborting does not resume any workflow code.
        run.forks.abort(shared.core.close(), cancelsEffects: false)
    }

    func abandonCallIfLooping() -> Bool {
        let excess = shared.lateCalls.add(branchCount: run.forks.taskCount)
        guard excess > 0 else { return false }
        run.state.execution.isAbandoned = true
        host.report(.codeAbandoned(isFirstCall: excess == 1))
        guard isReplayPending else { return true }
        // The pending replay would wait forever for the abandoned code, so reload the actor instead.
        host.whenOutsideTurn {
            if isReplayPending, !isStopped { host.report(.needsReactivation) }
        }
        return true
    }
}
