import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// Whether a management command has changed a run.
enum RunCommandResult {
    /// The change is recorded, and its commit sends the response.
    case recorded
    /// Nothing was recorded. The caller responds with `detail`.
    case unchanged(detail: String)
    /// The command would take effect, but only its preview was requested.
    case previewed(detail: String, PlanTotals = PlanTotals())
}

/// Performs a management command on a run, writing its effects in a single record.
/// The caller settles the run afterward.
struct RunCommands {
    /// The command, its origin, and the callbacks that complete it.
    struct Request {
        var steering: Steering
        /// The parent run, if it sent the command.
        var parent: ParentLink?
        /// Whether another run sent the command.
        var isFromRun = false
        /// Whether the actor's code is loaded.
        var hasCode = true
        /// Checks that the command can be applied. It throws if the actor is parked, or if `needsCode` is
        /// true and the actor's code cannot run.
        var claimActor: (_ needsCode: Bool) throws -> Void
        /// Adds the command to the run record, and prepares a response that contains `detail`.
        var recordCommand: (_ detail: String) -> RunChange
    }

    let run: RunComponents
    let request: Request
    private var host: any RunHost { run.host }
    private var shared: SharedRunState { run.shared }
    private var execution: RunExecution { RunExecution(run: run) }
    private var reset: RunReset { RunReset(run: run) }
    private var status: StoredRunStatus { shared.core.record.status }

    private var isPreview: Bool { request.steering.isPreview }

    private func claimActor(needsCode: Bool) throws { try request.claimActor(needsCode) }

    /// Returns why a command would have no effect, or nil if it can proceed. Throws if the run's state
    /// forbids the command.
    func reasonToSkip(_ command: RunCore.Command) throws(ActorError) -> String? {
        switch shared.core.decision(for: command, unretryableJob: run.steps.leases.unretryableStep) {
        case .perform, .compensateFirst: return nil
        case .noChange(let reason): return reason
        // A preview interrupts nothing.
        case .stepInProgress where isPreview: return nil
        case .stepInProgress(let step):
            throw ActorError(
                .notPausable,
                """
                step "\(step)" is in progress and cannot be retried; repeat the command after the step \
                finishes
                """)
        case .impossible(let reason): throw .notRecoverable(reason)
        }
    }

    /// Records the command together with `operations` and `change`, and replays the run.
    func replay(
        _ detail: String, with operations: [TurnOperation] = [], and change: RunChange = RunChange()
    ) {
        let change = RunChange(operations: operations) + change + request.recordCommand(detail)
        execution.recordAndReplay(change, hasCode: request.hasCode)
    }

    /// Interrupts the running steps, and suspends the run until it is resumed.
    func pause() throws -> RunCommandResult {
        if let reason = try reasonToSkip(.pause) { return .unchanged(detail: reason) }
        try claimActor(needsCode: false)
        run.interruptions.suspend()
        shared.core.pause(request.steering.describe("paused"), at: host.now)
        host.record(request.recordCommand("the run was paused"))
        execution.close()
        host.touch()
        return .recorded
    }

    func resume() throws -> RunCommandResult {
        if let reason = try reasonToSkip(.resume) { return .unchanged(detail: reason) }
        try claimActor(needsCode: true)
        shared.core.resume(at: host.now)
        replay("the run was resumed")
        return .recorded
    }

    /// Ends the run. If `rollback` is true, a replay first compensates its finished steps.
    func cancel(rollback: Bool) throws -> RunCommandResult {
        // A cancellation withdraws a waiting restart, but does not abandon the rollback that it awaits.
        let rollback: Bool = rollback || (status == .rollingBack && isReversingAllWork)
        if let reason = try reasonToSkip(.cancel(rollback: rollback)) { return .unchanged(detail: reason) }
        let compensates: Bool = shared.core.decision(for: .cancel(rollback: rollback)) == .compensateFirst
        let plan: RunPlan = try reset.plan(.cancel(rollback: rollback))
        let interrupted = InterruptedSteps(in: shared.core.entriesIfInterrupted(at: host.now))
        let outcome: String =
            (compensates ? "rolled back and then cancelled" : "cancelled")
            + describe(plan, interrupting: interrupted)
        if isPreview { return .previewed(detail: "the run would be \(outcome)", PlanText(plan).totals) }
        // Another run never repeats its command, so accept that even if the code cannot run yet.
        try claimActor(needsCode: compensates && !request.isFromRun)
        run.interruptions.interrupt(isFinal: true)
        let cause: String = request.steering.describe("cancelled")
        let released: RunChange = run.taken.apply(plan.messages, because: ActorError.runEnded)
        if compensates {
            shared.core.cancelWithRollback(cause, at: host.now)
            host.report(.unstalled)
            replay("the run will be \(outcome)", and: released)
        } else {
            run.ledger.abandon(plan.abandoned, because: "the run was \(cause)")
            let confirmation = request.recordCommand("the run was \(outcome)")
            execution.close()
            shared.core.end(.cancelled, failure: nil, at: host.now)
            execution.recordEnd(released + confirmation)
        }
        return .recorded
    }

    private var isReversingAllWork: Bool {
        if shared.core.record.isRollingBackWholeRun { return true }
        guard let command = shared.core.record.pendingCommand, case .restart = command.action else {
            return false
        }
        return command.options.rollsBack
    }

    /// Ends the retry delays of all steps and compensations.
    func retryNow() throws -> RunCommandResult {
        guard !status.hasEnded, !status.isSuspended else {
            return .unchanged(detail: "the run is \(status.name), not retrying")
        }
        try execution.loadHistory()
        guard shared.core.hasDelayedRetries(at: host.now) else {
            return .unchanged(detail: "no step is waiting for a retry")
        }
        try claimActor(needsCode: false)
        let entries = shared.core.skipRetryDelays(at: host.now)
        let detail = "the run will retry \(PlanText.list(entries.map(\.path))) now"
        let operations = entries.map(TurnOperation.init)
        guard request.hasCode else {
            // The next activation, which loads the code, performs the retries.
            replay(detail, with: operations)
            return .recorded
        }
        // Do not replay, because that would interrupt running attempts in other branches.
        run.compensations.signalAll()
        host.record(RunChange(operations: operations) + request.recordCommand(detail))
        return .recorded
    }

    /// Removes a message that a stalled run has taken but not used, and replays the run without it.
    /// - Returns: nil if there is no such message.
    func cancelTakenMessage(
        _ number: UInt64, in queue: String, with error: ActorError
    ) throws -> RunCommandResult? {
        guard status == .stalled else { return nil }
        try execution.loadHistory()
        guard let (message, entry) = shared.core.history.removingUnusedMessage(number),
            host.kind.storedNames.queue(message.queue) == queue
        else { return nil }
        if isPreview {
            return .previewed(detail: "message \(number) in queue \"\(queue)\" would be cancelled")
        }
        try claimActor(needsCode: true)
        let reply = host.queues.storeReply(message.requester, .failure(error), host)
        replay(
            "message \(number) in queue \"\(queue)\" was cancelled",
            with: reset.apply(RunRecovery(replacing: entry)) + reply,
            and: RunChange(onCommit: { [host] in host.notifyWaiters(of: number, .failure(error)) })
        )
        return .recorded
    }

    // MARK: Rewinding and restarting

    private var repeatOptions: RepeatOptions {
        let options: Steering.Options = request.steering.options
        return RepeatOptions(rollsBack: options.contains(.rollback), abandons: options.contains(.abandon))
    }

    /// Discards the history from `step` onward, and replays the run.
    func rewind(to step: String) throws -> RunCommandResult {
        if let reason = try reasonToSkip(.rewind) { return .unchanged(detail: reason) }
        try execution.loadHistory()
        let plan: RunPlan = try reset.plan(.rewind(to: step, repeatOptions))
        guard let rewind = plan.rewind else { throw ActorError.internalError }
        let entries = shared.core.entriesIfInterrupted(at: host.now)
        var interrupted = InterruptedSteps(in: entries)
        interrupted.keepOnly(rewind.recovery.deletedSequences)
        let discarded = entries.filter { rewind.recovery.deletedSequences.contains($0.sequence) }
        let outcome: String =
            "rewound to \"\(rewind.target)\"" + lostRetries(plan) + describe(plan, interrupting: interrupted)
            + childRunSummary(for: discarded)
        return try perform(
            .rewind(to: "\(rewind.target)"), plan, isPostponed: !plan.awaited.isEmpty, outcome: outcome)
    }

    /// Starts the run again with an empty history, and with `input` if it is not nil.
    func restart(input: [UInt8]?) throws -> RunCommandResult {
        if let reason = try reasonToSkip(.restart) { return .unchanged(detail: reason) }
        if let input { try host.turns.validate { try host.kind.validate(input: input) } }
        try execution.loadHistory()
        // A parent never repeats its command, so its child stalls instead of refusing it.
        let command = RunPlan.Command.restart(repeatOptions)
        let plan: RunPlan = try request.parent == nil ? reset.plan(command) : reset.uncheckedPlan(command)
        // The end of a rollback in progress also calls the hook for its cause.
        let followsRollback: Bool =
            shared.core.record.isRollingBackWholeRun && status != .stalled && !repeatOptions.abandons
        let entries = shared.core.entriesIfInterrupted(at: host.now)
        let interrupted = InterruptedSteps(in: status.hasEnded || followsRollback ? [] : entries)
        let outcome: String =
            "restarted" + (input == nil ? "" : " with new input")
            + (followsRollback ? " after its rollback" : "")
            + childRunSummary(for: entries) + lostRetries(plan) + describe(plan, interrupting: interrupted)
        let isPostponed: Bool = followsRollback || !plan.awaited.isEmpty || plan.refusal != nil
        return try perform(.restart(input: input), plan, isPostponed: isPostponed, outcome: outcome)
    }

    /// Previews, performs or postpones a rewind or a restart.
    private func perform(
        _ action: PendingCommand.Action, _ plan: RunPlan, isPostponed: Bool, outcome: String
    ) throws -> RunCommandResult {
        if isPreview { return .previewed(detail: "the run would be \(outcome)", PlanText(plan).totals) }
        if isPostponed, host.formatVersion < .v3 {
            throw ActorError.upgradePending("a rollback before a rewind or a restart", needs: .v3)
        }
        try claimActor(needsCode: true)
        if let parent = request.parent { shared.core.link(to: parent, isNew: false) }
        let command = PendingCommand(action, after: plan.awaitedIDs, options: repeatOptions)
        if isPostponed {
            postpone(command, plan, detail: "the run will be \(outcome)")
        } else {
            run.interruptions.interrupt(isFinal: true)
            replay("the run was \(outcome)", and: try reset.apply(plan, of: command))
        }
        return .recorded
    }

    private func postpone(_ command: PendingCommand, _ plan: RunPlan, detail: String) {
        let isPlainRestart: Bool = plan.rewind == nil && !command.options.rollsBack
        let isUnwinding: Bool = status == .rollingBack && shared.core.record.pendingCommand == nil
        // Only an operator ends a pause.
        let staysPaused: Bool = status == .paused && request.parent != nil
        if isPlainRestart, shared.core.record.isRollingBackWholeRun, isUnwinding || staysPaused {
            shared.core.postpone(command, at: host.now)
            host.record(request.recordCommand(detail))
            return
        }
        run.interruptions.interrupt(isFinal: true)
        // A node of an earlier release can complete a plain restart, and releases only handlers' messages.
        let released: RunChange = run.taken.apply(isPlainRestart ? plan.messages(.returned) : [])
        run.ledger.adoptEarlierFailures()
        run.ledger.reopen(plan.awaited)
        shared.core.postpone(command, at: host.now)
        shared.core.resume(at: host.now)
        host.report(.unstalled)
        replay(detail, and: released)
    }

    // MARK: Describing the outcome

    private func lostRetries(_ plan: RunPlan) -> String {
        PlanText(plan).lostRetries(
            given: Rollbacks(in: shared.core.history), repeatOptions, at: host.formatVersion)
    }

    private func describe(_ plan: RunPlan, interrupting steps: InterruptedSteps) -> String {
        let lineage: RunLineage = shared.core.record.lineage
        let text =
            steps.summary(runName: host.runName(lineage), lineage: lineage) + PlanText(plan).consequences
        guard status == .stalled, !plan.awaited.isEmpty else { return text }
        return text + """
            ; if the run stalls again, the command waits until you fix the cause; `cancel` and \
            `restart --abandon` do not wait
            """
    }

    /// Describes, for the command's response, how child runs are affected if the discarded entries run again.
    private func childRunSummary(for discarded: [HistoryEntry]) -> String {
        guard discarded.contains(where: { $0.operation.kind == .call }) else { return "" }
        return host.formatVersion >= .v3
            ? "; a child run is restarted when this run starts it again, unless it predates release 0.3"
            : "; any child run that exists already keeps its input and its result"
    }
}

extension ActorError {
    static let runEnded = ActorError(.runEnded, "the run that reads this queue has ended")

    static func notRecoverable(_ reason: String) -> ActorError { ActorError(.notRecoverable, reason) }
}
