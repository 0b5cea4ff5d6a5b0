import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusWorkflowCore
import Logging

/// Starts, replays and closes the task that executes a run's code, and records how the run ends.
struct RunExecution {
    struct State {
        fileprivate var task: Task<Void, Never>?
        /// The run's globally unique name, which is set when the workflow starts.
        fileprivate(set) var name: [UInt8] = []
        /// Counts the replays that were requested in this activation.
        fileprivate var replayCount = 0
        /// Whether a replay is waiting for the current execution to return.
        fileprivate var isReplayPending = false
        /// The number of operations that the workflow has called since its execution was closed.
        fileprivate var callsAfterEnd = 0
        /// Whether `abandonCallIfLooping` has left the workflow suspended, so that its task never finishes.
        fileprivate var isAbandoned = false
    }

    /// The name of the command in a `CommandRecord`.
    private static let pauseCommand: String = "pause"

    let run: RunContext
    private var host: any RunHost { run.host }

    var tasks: [Task<Void, Never>] { (run.state.execution.task.map { [$0] } ?? []) + run.forks.tasks }

    var hasTasks: Bool { run.state.execution.task != nil || run.forks.taskCount > 0 }

    /// Whether the run has ended, is paused or stalled, or belongs to a parked actor.
    var isStopped: Bool {
        run.state.core.record.status.hasEnded || run.state.core.record.status.isSuspended || host.isParked
    }

    // MARK: Starting

    /// Mixes the run's input into its idempotency keys. Call this before the run starts.
    func digestInput() {
        if let input = run.state.input, host.formatVersion >= .v3 { run.state.core.setDigest(input: input) }
    }

    /// Loads the history if it is not in memory. Activation does not load the history of an ended run.
    func loadHistory() throws {
        if run.state.core.history.entryCount == 0 {
            run.state.core.history.restore(all: try host.storedHistory())
            run.countReplayedItems(run.state.core.history.entryCount)
        }
    }

    /// Continues a run that was loaded from storage, unless it has ended, is paused, or has already stalled
    /// in this process. Calls `wakeHook` before any workflow code runs.
    func wake(hasStalledHere: Bool, wakeHook: () -> Void) {
        let status = run.state.core.record.status
        let hasCrashed = host.durability.wake == .interrupted && !status.hasEnded
        let wouldStallAgain = status == .stalled && hasStalledHere
        if wouldStallAgain || status == .paused { run.state.core.deferExecution() }
        if !run.state.core.isClosed, !status.hasEnded { run.catchUp.beginIfLate() }
        // Write pending migration changes separately, to stay within the record size limit.
        if !host.commit.isEmpty { host.recordStagedChanges() }
        if hasCrashed { startAfterRecordingCrash() }
        wakeHook()
        if run.state.core.record.status.hasEnded || run.state.core.isClosed {
            host.armTimer()
            return
        }
        if !hasCrashed { start() }
    }

    /// Commits the crash count before starting the workflow, which may crash the process again (W13).
    private func startAfterRecordingCrash() {
        run.state.core.isChanged = true
        host.recordStagedChanges {
            host.whenOutsideTurn {
                // A command may have started a replay during the commit.
                if run.state.execution.task == nil { start() }
            }
        }
    }

    /// Executes the code from its beginning. Recorded operations return their stored results (W2, W5).
    /// Does nothing if the execution is closed, and pauses the run instead if the node pauses its kind.
    func start() {
        guard !run.state.core.isClosed else { return }
        guard !isPausedByNode else {
            pauseAtStart()
            return
        }
        run.state.core.begin()
        run.state.traces = RunTraces.State()
        run.outbox.refresh()
        if host.settings.replayCheck != nil { run.state.core.history.restrictToReplay() }
        run.state.execution.name = host.runName(run.state.core.record.lineage)
        run.publishPosition(at: .root)
        launchWorkflowTask()
        host.armTimer()
    }

    /// Calls the workflow in a new task, and passes its outcome to `codeReturned` on the shard.
    private func launchWorkflowTask() {
        let instance = host.instance
        let driver = WorkflowDriver(run, runName: run.state.execution.name)
        run.state.execution.task = Task(executorPreference: host) {
            let result: Result<[UInt8], any Error>
            do {
                let output = try await instance.run(driver)
                try await driver.audit?.check("(the result of the run)", in: .root) { [output] }
                result = .success(output)
            } catch {
                result = .failure(error)
            }
            host.onShard { codeReturned(result) }
        }
    }

    /// Whether the node was started with `--pause` for this kind, and no command has overridden that since.
    private var isPausedByNode: Bool {
        guard let since = host.pausedSince else { return false }
        guard let last = run.state.core.record.recentCommands.last else { return true }
        return last.command == Self.pauseCommand || last.time < since.rawValue
    }

    private func pauseAtStart() {
        let reason = "the node was started with --pause"
        run.leases.revokeAll(as: .interrupted)
        run.state.core.pause(reason, at: run.now)
        run.state.core.addCommand(
            CommandRecord(time: run.now.rawValue, by: "", command: Self.pauseCommand, outcome: reason))
        host.recordStagedChanges()
        close()
        host.armTimer()
    }

    /// Records a change to the run's history or status, and then replays the workflow.
    /// - Parameter hasCode: Pass false if the actor was loaded without its code. The replay is then left to
    ///   the next activation.
    func recordAndReplay(_ change: RunChange, hasCode: Bool = true) {
        run.state.core.scheduleReplay()
        host.record(change)
        guard hasCode else { return }
        replay()
        host.armTimer()
    }

    /// Records a hook's turn together with a rewind or a restart, and then replays the workflow.
    func recordAndReplay(_ hook: RecordableTurn, also operations: [TurnOperation]) {
        run.state.core.scheduleReplay()
        host.record(hook, also: operations) {}
        replay()
        host.armTimer()
    }

    /// Closes the current execution, waits for its tasks to finish, and then replays the workflow.
    func replay() {
        close()
        guard !run.state.execution.isAbandoned else {
            // Abandoned code never returns, so only a new activation can replay the run.
            host.report(.needsReactivation)
            return
        }
        run.state.core.scheduleReplay()
        run.state.execution.replayCount += 1
        run.state.execution.isReplayPending = true
        run.state.execution.callsAfterEnd = 0
        let number = run.state.execution.replayCount
        let tasks = tasks
        run.state.execution.task = Task(executorPreference: host) {
            for task in tasks { await task.value }
            host.executor.perform {
                // A command may have ended, paused or replayed the run in the meantime.
                guard host.isAwake, number == run.state.execution.replayCount, !isStopped else { return }
                startPendingReplay()
            }
        }
    }

    /// Discards what the closed execution has left in memory, and starts a new one.
    private func startPendingReplay() {
        run.state.execution.isReplayPending = false
        run.compensations.removeAll()
        run.state.positions.removeBranches()
        run.state.core.reopen()
        run.catchUp.begin()
        start()
    }

    // MARK: Ending

    /// Ends the run, or starts its rollback, after the workflow has returned or thrown. A deploy check only
    /// reviews the result, and a closed execution ignores it.
    private func codeReturned(_ result: Result<[UInt8], any Error>) {
        if let review = run.review {
            review.finish(with: result)
            return
        }
        guard !run.state.core.isClosed else { return }
        // During a rollback, the code was replayed only to register its compensations.
        if let failure = run.state.core.rollbackCause {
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
            try run.state.core.history.leaveRun()
        } catch let divergence {
            stall("the run threw \(type(of: error)); \(run.explain(divergence))")
            return
        }
        let released = run.messages.releaseAll(error)
        let failure = host.turns.failureRecord(of: error)
        let step = (error as? StepFailure)?.step
        if run.state.core.history.rollbacks(under: .root).isEmpty {
            run.state.core.end(.failed, failure: failure, thrownBy: step, at: run.now)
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
            try run.state.core.history.leaveRun()
        } catch {
            stall(run.explain(error))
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
        var change = RunChange()
        if let endOperation { change.operations = [run.leftovers.addEntry(at: endOperation)] }
        let hasOutput = output != Payload.null.bytes
        run.state.core.complete(with: hasOutput ? output : nil, at: run.now)
        // Release the task, because a finished task keeps its stack while it is referenced.
        let hasTaskFinished = endOperation == nil
        if hasTaskFinished { run.state.execution.task = nil }
        run.steps.releaseMemory()
        recordEnd(change)
    }

    /// Runs the compensations. Then performs the pending rewind or restart, if any, and otherwise ends the
    /// run.
    private func unwind(because failure: FailureRecord, thrownBy step: String? = nil) {
        run.state.core.beginRollback(because: failure)
        let selection = run.state.core.record.pendingCommand?.rollbacks
        run.state.execution.task = Task(executorPreference: host) {
            do {
                try await run.compensations.compensate(.root, among: selection, initiator: .runtime)
            } catch {
                // The execution was closed. The next one continues the rollback.
                return
            }
            host.onShard {
                guard !run.state.core.isClosed else { return }
                if let command = run.state.core.record.pendingCommand {
                    RunReset(run: run).perform(command, after: failure)
                    return
                }
                run.state.core.endRollback(thrownBy: step, at: run.now)
                recordEnd()
            }
        }
    }

    /// Records the end of the run (W6), together with `change` and the effects of the run's final hooks. Also
    /// ends its streams, and cancels the children that end with it.
    func recordEnd(_ change: RunChange = RunChange()) {
        let failure = run.state.core.record.status == .failed ? run.state.core.record.failure : nil
        var hook: RecordableTurn?
        if let failure {
            hook = RunHooks(run: run).onFailure(of: .run, failure)
        } else if run.state.core.record.status == .cancelled {
            hook = RunHooks(run: run).onCancel()
        }
        let ended = run.state.core.record
        // Skip the cleanup for a kind without a workflow. Its run completes immediately, but its queues and
        // streams remain in use.
        let hasWorkflow = ended.status != .completed || run.state.core.history.entryCount > 0
        if hasWorkflow {
            let isDestroyed = hook?.destroysActor == true
            let turn = run.leftovers.handle(runsHook: !isDestroyed)
            if let turn {
                hook = (hook ?? RecordableTurn()).followed(by: turn)
            }
            host.streams.runEnded(StreamEnd(ended.status), host)
        }
        run.compensations.removeAll()
        let cancellations = ChildRuns(run: run).cancelAll()
        host.record(hook ?? RecordableTurn(), also: change.operations + cancellations) {
            change.onCommit()
            host.report(.ended(ended))
        }
        if let failure {
            host.logger.warning("the run of \(host.address) failed: \(failure.summary)")
        }
        host.touch()
        host.armTimer()
    }

    /// Stalls the run until compatible code is deployed (W7).
    /// - Parameter isQuarantined: Whether the run keeps crashing the process (W13). If so, only a request
    ///   wakes its actor.
    func stall(_ reason: String, cause: (any Error)? = nil, isQuarantined: Bool = false) {
        host.replayCheck?.finish(reason)
        // Without a deploy, a stall is a fault of the workflow, which the replay audit of tests reports.
        if host.isCodeUnchanged {
            host.settings.replayAudit?("the run of \(host.address) stalled: \(reason)")
        }
        run.steps.interrupt()
        run.leases.revokeAll(as: .interrupted)
        run.state.core.stall(reason, isQuarantined: isQuarantined, at: run.now)
        host.logger.error("the run of \(host.address) is stalled: \(reason)")
        host.report(.stalled(cause: cause))
        host.recordStagedChanges()
        close()
        host.touch()
        host.armTimer()
    }

    // MARK: Closing

    /// Ends the current execution, so that its pending and later operations throw (W45).
    func close(isCancelled: Bool = true) {
        guard !run.state.core.isClosed else { return }
        abort(run.state.core.close())
        run.compensations.removeAll()
        if isCancelled { tasks.forEach(host.cancel) }
    }

    /// Fails the pending operations. The order is fixed, because workflow code can observe it.
    func abort(_ waiting: RunCore.PendingOperations, cancelsEffects: Bool = true) {
        run.steps.abort(waiting.steps, cancelsEffects: cancelsEffects)
        run.permits.abort(waiting)
        run.waits.abort(waiting.waits)
        run.forks.abort(waiting.forks)
    }

    func abandonWithoutCancelling() {
        for call in host.calls.all { _ = call.unregister() }
        // The calls were unregistered above, so aborting does not resume any workflow code.
        abort(run.state.core.close(), cancelsEffects: false)
    }

    private static let callsAfterEndMax = 16

    /// Counts an operation that was called after the execution closed. Returns false once the limit is
    /// reached.
    func countCallAfterEnd() -> Bool {
        guard run.state.execution.callsAfterEnd < Self.callsAfterEndMax else { return false }
        run.state.execution.callsAfterEnd += 1
        return true
    }

    /// Discounts the call with which a finished branch may have learned that it was closed.
    func branchTaskEnded() {
        guard run.state.core.isClosed, run.state.execution.callsAfterEnd > 0 else { return }
        run.state.execution.callsAfterEnd -= 1
    }

    /// Counts a call of a closed workflow, and abandons the workflow after too many. This stops code that
    /// catches every error from retrying endlessly.
    /// - Returns: Whether the caller must leave the call suspended forever.
    func abandonCallIfLooping() -> Bool {
        guard run.state.core.isClosed else { return false }
        run.state.execution.callsAfterEnd += 1
        // Allow one extra call per branch, because each branch must make a call to learn that it is closed.
        let excess = run.state.execution.callsAfterEnd - Self.callsAfterEndMax - run.forks.taskCount
        guard excess > 0 else { return false }
        run.state.execution.isAbandoned = true
        host.report(.codeAbandoned(isFirstCall: excess == 1))
        guard run.state.execution.isReplayPending else { return true }
        // The pending replay would wait forever for the abandoned code, so reload the actor instead.
        host.whenOutsideTurn {
            if run.state.execution.isReplayPending, !isStopped { host.report(.needsReactivation) }
        }
        return true
    }
}
