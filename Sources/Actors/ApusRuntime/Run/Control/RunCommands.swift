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
    /// A bulk command does not apply to this run.
    case skipped(reason: String)
    /// The command would take effect, but only its preview was requested.
    case previewed(detail: String, PlanTotals = PlanTotals())
}

/// Performs a management command on a run, writing its effects in a single record.
/// The caller settles the run afterward.
struct RunCommands {
    /// The command, its origin, and the callbacks that complete it.
    struct Request {
        /// The effect of a command on a closed run.
        enum Repetition {
            case repeatsWork
            /// The command only retries the failed operation of a run that has reversed nothing.
            case continuesAtFailure
        }

        var steering: Steering
        /// The parent run, if it sent the command.
        var parent: ParentLink?
        /// Whether that parent starts this run with `rollback: true`.
        var startsReversibleChild: Bool = false
        /// Whether another run sent the command.
        var isFromRun = false
        /// How the parent ends this run, if it does.
        var childEnding: ChildEnding?
        /// Whether the actor's code is loaded.
        var hasCode = true
        /// Finds the calls that have failed after a change.
        var actions = RepeatedActions(kinds: [:])
        /// Checks that the command can be applied. It throws if the actor is parked, or if `needsCode` is
        /// true and the actor's code cannot run.
        var claimActor: (_ needsCode: Bool) throws -> Void
        /// Adds the command to the run record, and prepares a response that contains `detail`.
        var recordCommand: (_ detail: String) -> RunChange
        /// Checks that the command may repeat the work of a closed run, and returns nil if it may.
        var checkRepetition: (Repetition) throws -> RunCommandResult? = { _ in nil }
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
        switch decision(for: command) {
        case .perform: return nil
        case .noChange(let reason): return reason
        case .stepInProgress:
            // A preview interrupts nothing.
            if !isPreview { try requireInterruptibleSteps() }
            return nil
        case .impossible(let reason): throw .notRecoverable(reason)
        }
    }

    /// Throws while a step is running that cannot be retried.
    func requireInterruptibleSteps() throws(ActorError) {
        guard case .stepInProgress(let step) = decision(for: .restart) else { return }
        throw ActorError(
            .notPausable,
            """
            step "\(step)" is in progress and cannot be retried; repeat the command after the step finishes
            """)
    }

    private func decision(for command: RunCore.Command) -> RunCore.CommandDecision {
        shared.core.decision(for: command, unretryableJob: run.steps.leases.unretryableStep)
    }

    /// Responds to a preview, and adds any temporary reason for which `check` rejects the command.
    func preview(
        _ detail: String, of plan: RunPlan?, hazards: Hazards = Hazards(), check: () throws -> Void
    ) -> RunCommandResult {
        var obstacle: String = ""
        do {
            try check()
        } catch {
            let reason: String = host.turns.publicError(error, of: request.steering.name).message
            obstacle = "; the command is rejected for now: \(reason)"
        }
        return hazards.preview(detail + obstacle, plan.map { PlanText($0).totals } ?? PlanTotals())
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
        shared.core.changeSavedStatus(to: .running, at: host.now)
        guard status == .paused else {
            host.record(request.recordCommand("the run was resumed, and continues after its rollbacks"))
            return .recorded
        }
        shared.core.resume(at: host.now)
        replay("the run was resumed")
        return .recorded
    }

    /// Ends the run. If `rollback` is true, a replay first compensates its finished steps.
    func cancel(rollback: Bool) throws -> RunCommandResult {
        if let reason = try reasonToSkip(.cancel(rollback: rollback)) { return .unchanged(detail: reason) }
        let plan: RunPlan = try reset.plan(.cancel(rollback: rollback))
        let hazards: Hazards = hazards(ofCancellation: plan)
        if !isPreview {
            try hazards.refuse(
                request.steering, at: host.address, alternatives: cancellation(withRollbackOf: plan))
        }
        guard plan.awaitedSteps.isEmpty else {
            return try deferCancellation(plan, hazards, rollback: rollback)
        }
        // Another run never repeats its command, so accept that even if the code cannot run yet.
        let claim = { try claimActor(needsCode: plan.isPostponed && !request.isFromRun) }
        if isPreview {
            return preview(
                "the run would be \(describeCancellation(plan))", of: plan, hazards: hazards, check: claim)
        }
        try claim()
        applyCancellation(plan, cause: request.steering.describe("cancelled"))
        return .recorded
    }

    private func describeCancellation(_ plan: RunPlan) -> String {
        let interrupted = InterruptedSteps(in: shared.core.entriesIfInterrupted(at: host.now))
        return (plan.isPostponed ? "rolled back and then cancelled" : "cancelled")
            + describe(plan, interrupting: interrupted)
    }

    /// Stores a cancellation that `DeferredInterruptions` applies when the irreversible steps are settled.
    private func deferCancellation(
        _ plan: RunPlan, _ hazards: Hazards, rollback: Bool
    ) throws -> RunCommandResult {
        let outcome: String = """
            cancelled when the outcome of \(PlanText.list(plan.awaitedSteps)) is known, unless it has \
            completed by then; an irreversible step that has taken effect makes the work before it final
            """
        let claim = { try claimActor(needsCode: false) }
        if isPreview {
            return preview("the run would be \(outcome)", of: nil, hazards: hazards, check: claim)
        }
        try claim()
        let rollsBack: Bool = rollback || shared.core.record.deferredCancellation?.rollsBack == true
        DeferredCancellation.set(
            DeferredCancellation(cause: request.steering.describe("cancelled"), rollsBack: rollsBack),
            in: &shared.core)
        shared.core.changeSavedStatus(to: .running, at: host.now)
        // A replay would interrupt the attempt that the cancellation awaits.
        if request.hasCode, !status.isSuspended {
            run.stopGate.applyDeferredCancellation()
            host.record(request.recordCommand("the run will be \(outcome)"))
            return .recorded
        }
        if status.isSuspended { shared.core.resume(at: host.now) }
        host.report(.unstalled)
        replay("the run will be \(outcome)")
        return .recorded
    }

    /// Performs the plan of a cancellation that awaits no step.
    func applyCancellation(_ plan: RunPlan, cause: String) {
        let outcome: String = describeCancellation(plan)
        DeferredCancellation.set(nil, in: &shared.core)
        run.interruptions.interrupt(isFinal: true)
        let released: RunChange = run.taken.apply(
            plan.messages, because: ActorError.runEnded, keeping: plan.discardedRollbacks)
        if plan.isPostponed {
            run.ledger.reopen(plan.awaited)
            shared.core.cancelWithRollback(cause, at: host.now)
            host.report(.unstalled)
            replay("the run will be \(outcome)", and: released)
        } else {
            run.ledger.abandon(plan.abandoned, because: "the run was \(cause)")
            let confirmation = request.recordCommand("the run was \(outcome)")
            execution.close()
            // The failure shows the parent that this run has no work left in effect.
            let failure: FailureRecord? = request.childEnding == .rollBack ? .cancellation(cause) : nil
            shared.core.end(.cancelled, failure: failure, at: host.now)
            execution.recordEnd(released + confirmation)
        }
    }

    /// Ends the retry delays of all steps and compensations.
    func retryNow() throws -> RunCommandResult {
        guard shared.core.record.isExecuting else {
            return .unchanged(detail: "the run is \(status.name), not retrying")
        }
        try execution.loadHistory()
        guard shared.core.hasDelayedRetries(at: host.now) else {
            return try retryChildRollbacks() ?? .unchanged(detail: "no step is waiting for a retry")
        }
        if isPreview {
            let now: UInt64 = host.now.rawValue
            let delayed: [HistoryEntry] = try run.plans.storedRun().settleableSteps.filter { entry in
                switch entry.operation {
                case .step(.retrying(let due, _), _, _, _), .rollback(.retrying(let due, _), _, _, _):
                    due > now
                default: false
                }
            }
            return .previewed(detail: "the run would retry \(PlanText.list(delayed.map(\.path))) now")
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

    /// Repeats the requests to the children whose rollbacks the run awaits, so that they retry now.
    /// - Returns: nil if there is no such child.
    func retryChildRollbacks() throws -> RunCommandResult? {
        let history: WorkflowCore = shared.core.history
        let calls: [Rollbacks.Call] = history.rollbacks(under: .root).flatMap(Rollbacks(in: history).calls)
        let waiting: [SentMessage] = calls.filter { $0.state == .waiting }.map(\.sent).filter(\.endsChild)
        guard shared.core.record.isExecuting, !waiting.isEmpty else { return nil }
        let children: String = waiting.map(\.target).joined(separator: ", ")
        let verb: String = isPreview ? "would be" : "is"
        let detail: String = "the run waits for the rollback of \(children), which \(verb) asked to retry now"
        if isPreview { return .previewed(detail: detail) }
        try claimActor(needsCode: false)
        // The recorded call still receives the outcome, so these responses are dropped.
        let posts: [TurnOperation] = waiting.compactMap { sent in
            guard let content = sent.recordedCall, let child = ActorAddress(path: sent.target) else {
                return nil
            }
            return host.post(host.message(content, to: child, in: nil)).operation
        }
        host.record(RunChange(operations: posts) + request.recordCommand(detail))
        return .recorded
    }

    /// Removes a message that a stalled run has taken but not used, and replays the run without it.
    /// - Returns: nil if there is no such message.
    func cancelTakenMessage(
        _ number: UInt64, in queue: String, with error: ActorError
    ) throws -> RunCommandResult? {
        guard status == .stalled else { return nil }
        try execution.loadHistory()
        guard let (message, entry) = HeldMessages(in: shared.core.history).removingUnusedMessage(number),
            host.kind.storedNames.queue(message.queue) == queue
        else { return nil }
        if isPreview {
            return preview("message \(number) in queue \"\(queue)\" would be cancelled", of: nil) {
                try claimActor(needsCode: true)
            }
        }
        try claimActor(needsCode: true)
        let reply = host.queues.storeReply(to: message, .failure(error), host)
        replay(
            "message \(number) in queue \"\(queue)\" was cancelled",
            with: reset.apply(RunRecovery(replacing: entry)) + reply,
            and: RunChange(onCommit: { [host] in host.notifyWaiters(of: number, .failure(error)) })
        )
        return .recorded
    }

    // MARK: Rewinding and restarting

    var repeatOptions: RepeatOptions {
        let options: Steering.Options = request.steering.options
        return RepeatOptions(
            rollsBack: options.contains(.rollback), abandons: options.contains(.abandon),
            discardsMessages: options.contains(.discardMessages))
    }

    /// Discards the history from `step` onward, and replays the run.
    func rewind(to step: String) throws -> RunCommandResult {
        if let result = try request.checkRepetition(.repeatsWork) { return result }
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
        return try perform(.rewind(to: "\(rewind.target)"), plan, outcome: outcome)
    }

    /// Starts the run again with an empty history, and with `input` if it is not nil.
    func restart(input: [UInt8]?) throws -> RunCommandResult {
        if let result = try request.checkRepetition(.repeatsWork) { return result }
        if let reason = try reasonToSkip(.restart) { return .unchanged(detail: reason) }
        let origin: InputOrigin = request.parent == nil ? .client : .stored
        if let input { try host.turns.validate { try host.kind.validate(input: input, origin: origin) } }
        try execution.loadHistory()
        // A parent never repeats its command, so its child stalls instead of refusing it.
        let command = RunPlan.Command.restart(repeatOptions)
        let plan: RunPlan = try request.parent == nil ? reset.plan(command) : reset.uncheckedPlan(command)
        // A stalled child could not settle an operation in doubt, so its parent receives that refusal.
        if plan.isRefusedAsUnsettled,
            let refusal = PlanText(plan).refusal(given: Rollbacks(in: shared.core.history))
        {
            throw refusal
        }
        let entries = shared.core.entriesIfInterrupted(at: host.now)
        let interruptsSteps: Bool = !shared.core.record.hasWorkflowEnded && !plan.followsRollback
        let interrupted = InterruptedSteps(in: interruptsSteps ? entries : [])
        let outcome: String =
            "restarted" + (input == nil ? "" : " with new input")
            + (plan.followsRollback ? " after its rollback" : "")
            + childRunSummary(for: entries) + lostRetries(plan) + describe(plan, interrupting: interrupted)
        return try perform(.restart(input: input), plan, outcome: outcome)
    }

    /// Previews, performs or postpones a rewind or a restart. A refused plan stalls the run after a replay.
    private func perform(
        _ action: PendingCommand.Action, _ plan: RunPlan, outcome: String
    ) throws -> RunCommandResult {
        let isPostponed: Bool = plan.isPostponed || plan.refusal != nil
        let pause: String? = shared.core.record.pauseReason
        let outcome: String = outcome + (pause == nil ? "" : pauseClause(isPostponed: isPostponed))
        func claim() throws {
            try requireInterruptibleSteps()
            if isPostponed, repeatOptions.discardsMessages, !host.formatVersion.supports(.discardedMessages) {
                throw ActorError.upgradePending(
                    "discarding messages after a rollback", needs: .discardedMessages)
            }
            try claimActor(needsCode: true)
        }
        let hazards: Hazards = hazards(ofRepetition: plan)
        if isPreview {
            return preview("the run would be \(outcome)", of: plan, hazards: hazards, check: claim)
        }
        try hazards.refuse(
            request.steering, at: host.address, alternatives: repetitions(withRollbackOf: plan, action))
        try claim()
        DeferredCancellation.set(nil, in: &shared.core)
        if let parent = request.parent { link(to: parent) }
        let command = PendingCommand(action, after: plan.awaitedIDs, options: repeatOptions)
        var change: RunChange = reset.failLeftoverRequests()
        if isPostponed {
            change = change + run.taken.answerDiscarded(by: plan)
            postpone(command, plan, pause: pause, detail: "the run will be \(outcome)", recording: change)
        } else {
            run.interruptions.interrupt(isFinal: true)
            change = change + (try reset.apply(plan, of: command))
            replay("the run was \(outcome)", and: change, unlessPausedFor: pause)
        }
        return .recorded
    }

    private func link(to parent: ParentLink) {
        shared.core.link(to: parent, isNew: false)
        guard host.formatVersion.supports(.irreversibleSteps) else { return }
        IrreversiblePlacement.setReversibleChild(request.startsReversibleChild, in: &shared.core)
    }

    private func pauseClause(isPostponed: Bool) -> String {
        "; the run stays paused" + (isPostponed ? ", and its rollbacks wait until you resume it" : "")
    }

    /// Only `resume` ends a pause.
    private func replay(_ detail: String, and change: RunChange, unlessPausedFor reason: String?) {
        guard let reason else {
            replay(detail, and: change)
            return
        }
        shared.core.pause(reason, at: host.now)
        host.record(change + request.recordCommand(detail))
        execution.close()
        host.touch()
    }

    private func postpone(
        _ command: PendingCommand, _ plan: RunPlan, pause: String?, detail: String,
        recording change: RunChange
    ) {
        let isPlainRestart: Bool = plan.rewind == nil && !command.options.rollsBack
        let isUnwinding: Bool = status == .rollingBack && shared.core.record.pendingCommand == nil
        if isPlainRestart, shared.core.record.isRollingBackWholeRun, isUnwinding || status == .paused {
            shared.core.postpone(command, at: host.now)
            host.record(change + request.recordCommand(detail))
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
        replay(detail, and: change + released, unlessPausedFor: pause)
    }

    // MARK: Describing the outcome

    private func lostRetries(_ plan: RunPlan) -> String {
        PlanText(plan).lostRetries(given: Rollbacks(in: shared.core.history), repeatOptions)
    }

    private func describe(_ plan: RunPlan, interrupting steps: InterruptedSteps) -> String {
        let lineage: RunLineage = shared.core.record.lineage
        let text =
            steps.summary(runName: host.runName(lineage), lineage: lineage)
            + PlanText(plan).consequences(for: host.kind, replaysChat: plan.rewind != nil)
        guard status == .stalled, !plan.awaited.isEmpty else { return text }
        return text + """
            ; if the run stalls again, the command waits until you fix the cause; `cancel` and \
            `restart --abandon` do not wait
            """
    }

    /// Describes, for the command's response, how child runs are affected if the discarded entries run again.
    private func childRunSummary(for discarded: [HistoryEntry]) -> String {
        guard discarded.contains(where: \.operation.startsChild) else { return "" }
        return "; a child run is restarted when this run starts it again"
    }
}

extension ActorError {
    static let runEnded = ActorError(.runEnded, "the run that reads this queue has ended")

    static func notRecoverable(_ reason: String) -> ActorError { ActorError(.notRecoverable, reason) }
}
