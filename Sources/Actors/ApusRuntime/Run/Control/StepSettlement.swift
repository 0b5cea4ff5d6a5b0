import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusWorkflowCore
import Logging

/// Gives an unfinished step or rollback the outcome that an operator has decided (W158).
///
/// The stored history selects the step. The replay must then reach it, because only the code has the type of
/// its result, its `commit:` and its `rollback:`.
struct StepSettlement {
    private enum Target {
        case executing(StepExecution)
        case paused(PausedStep)
        /// A rollback that is owed, or is pending without an executing step.
        case rollback(RollbackReference)
        case call(HistoryPath)
        /// The step at which a failed run has stopped.
        case failed(HistoryEntry, WorkflowCore.Node)
        /// There is nothing to settle yet.
        case absent(RunCommandResult)
    }

    let commands: RunCommands
    let retryLater: () -> Void

    private var run: RunComponents { commands.run }
    private var steering: Steering { commands.request.steering }
    private var host: any RunHost { run.host }
    private var shared: SharedRunState { run.shared }
    private var rollbacks: RollbackSettlement { RollbackSettlement(commands: commands) }
    private var doubts: DoubtCommands { DoubtCommands(commands: commands, retryLater: retryLater) }

    // MARK: Failing

    func fail(_ name: String?) throws -> RunCommandResult {
        let (target, plan) = try select(name, fails: true)
        let totals: PlanTotals = PlanText(plan).totals
        switch target {
        case .absent(let result): return result
        case .rollback(let reference): return try rollbacks.fail(reference, plan: plan)
        case .call(let path): return try doubts.failCall(at: path)
        // Only the plan of `complete` selects a failed step.
        case .failed: throw ActorError.internalError
        case .executing(let step) where mustFindOut(step.node): return endAttempts(of: step)
        case .paused(let step) where mustFindOut(step.node): return try endAttempts(of: step)
        case .executing(let step):
            let detail: String = describe(plan, failing: step.node, describeRunningAttempt(of: step))
            if steering.isPreview { return .previewed(detail: detail, totals) }
            let failure: FailureRecord = failure(after: shared.core.steps[step.ticket]?.log)
            stopAttempts(of: step, with: failure)
            recordCommand(
                endOf: step, detail: { _ in detail },
                by: { run.steps.failures.fail(step, with: failure, timedOut: false) })
        case .paused(let step):
            let detail: String = describe(plan, failing: step.node, "")
            if steering.isPreview { return .previewed(detail: detail + Self.pauseNote, totals) }
            guard let request = try step.declaration() else { return repeatCommand() }
            var log: AttemptLog?
            if case .step(_, _, let recorded, _) = step.entry.operation { log = recorded }
            step.fail(request, with: failure(after: log), detail: detail + Self.pauseNote)
        }
        return .recorded
    }

    private func failure(after log: AttemptLog?) -> FailureRecord {
        let cause: String = log?.lastError.map { "; last error: \($0.summary.prefix(bytes: 1_024))" } ?? ""
        return FailureRecord(
            type: FailureRecord.failedByOperator, message: steering.describe("failed") + cause)
    }

    /// Describes what becomes of the effect of a failed step.
    /// - Parameter interruption: The clause about a running attempt, or an empty string.
    private func describe(_ plan: RunPlan, failing node: WorkflowCore.Node, _ interruption: String) -> String
    {
        let key: String = run.steps.attempt(1, at: node).idempotencyKey
        let doubt: String =
            interruption.isEmpty
            ? "; an attempt may have taken effect, so its outcome is unknown (idempotency key \(key))"
            : interruption
        let fate: String
        if shared.core.history.recordedOperation(at: node)?.isIrreversibleStep == true {
            fate = """
                ; this declares that the step has had no effect, so the workflow receives a StepFailure, and \
                the work before the step can be reversed
                """
        } else if !plan.abandoned.isEmpty {
            fate = "; it is then owed"
        } else if !plan.awaited.isEmpty {
            fate = "; it is rolled back, and the workflow then receives a StepFailure"
        } else if !plan.unreversed.isEmpty {
            fate = "; the workflow receives a StepFailure, and the step is rolled back only with its scope"
        } else {
            fate = """
                ; the workflow receives a StepFailure, but the step is not rolled back, so its effect is \
                repeated if the workflow or a redelivery performs it again
                """
        }
        let outcome: String = steering.isPreview ? "would fail" : "has failed"
        return "\(subject(node)) \(outcome)" + fate + doubt
    }

    // MARK: Ending the attempts of an irreversible step

    /// An irreversible step that may have taken effect fails only from a doubt, so that a command which is
    /// meant to end its retries cannot reverse the work before it (W320).
    private func mustFindOut(_ node: WorkflowCore.Node) -> Bool {
        let isInDoubt: Bool = shared.core.history.recordedOperation(at: node)?.isInDoubt == true
        return !isInDoubt && UnsettledSteps.all(in: shared.core).contains(node)
    }

    private func endAttempts(of step: StepExecution) -> RunCommandResult {
        let progress: StepProgress? = shared.core.steps[step.ticket]
        let hasFailedLookUp: Bool = progress?.log.lastFailure?.type == FailureRecord.lookUpFailed
        let wasLookingUp: Bool = progress?.isLookingUp == true || hasFailedLookUp
        let looksUp: Bool = step.request.finality == .withLookUp && !wasLookingUp
        let detail: String = describeEndOfAttempts(of: step.node, looksUp: looksUp)
        if steering.isPreview { return .previewed(detail: detail) }
        stopAttempts(of: step, with: nil)
        // The command shares a record with the step, so that a repeated request cannot fail it.
        let change: RunChange = commands.request.recordCommand(detail)
        host.addToCommit(change.operations)
        if looksUp {
            run.steps.irreversibles.findOut(step)
        } else {
            StepDoubts(context: run.steps.context).begin(step, because: reasonForDoubt)
        }
        host.record(RunChange(onCommit: change.onCommit))
        return .recorded
    }

    private func endAttempts(of step: PausedStep) throws -> RunCommandResult {
        let detail: String = describeEndOfAttempts(of: step.node, looksUp: false) + Self.pauseNote
        if steering.isPreview { return .previewed(detail: detail) }
        guard try step.declaration() != nil else { return repeatCommand() }
        step.doubt(because: reasonForDoubt, detail: detail)
        return .recorded
    }

    private var reasonForDoubt: String {
        "an attempt may have taken effect, and the step was \(steering.describe("stopped"))"
    }

    private func describeEndOfAttempts(of node: WorkflowCore.Node, looksUp: Bool) -> String {
        let verb: String = steering.isPreview ? "would make" : "makes"
        let outlook: String =
            looksUp ? "it calls `lookUp`, and is in doubt if that finds nothing" : "it is then in doubt"
        return """
            \(subject(node)) \(verb) no further attempt, but does not fail, because it is irreversible and \
            may have taken effect; \(outlook); a step in doubt can be completed or failed
            """
    }

    // MARK: Completing

    func complete(_ name: String?, with json: Payload?) throws -> RunCommandResult {
        let (target, plan) = try select(name, fails: false)
        return switch target {
        case .call(let path): try doubts.completeCall(at: path, with: json)
        case .failed(let entry, let node):
            try doubts.reopen(PausedStep(commands: commands, entry: entry, node: node), for: json, plan)
        case .absent(let result): result
        case .rollback(let reference): try rollbacks.complete(reference, with: json)
        case .executing(let step): try complete(step, with: json)
        case .paused(let step): try complete(step, with: json)
        }
    }

    private func complete(_ step: StepExecution, with json: Payload?) throws -> RunCommandResult {
        let result: RecordedValue = try host.runUserCode(.value) { try step.request.decodeResult(json) }
        // The shard can serve other work while the user's decoder runs.
        guard host.isAwake, run.steps[step.ticket] === step else { throw ActorError.moved }
        let subject: String = subject(step.node)
        let blobs = SettledBlobs(ofStep: step.node, execution: step, in: run)
        let effects: String = try describeRunningAttempt(of: step) + blobs.describeMissingBlob(in: json)
        if steering.isPreview { return .previewed(detail: "\(subject) would be completed" + effects) }
        // Publish even if the commit turn then fails, because a recovery repeats it with this result.
        host.addToCommit(blobs.publish(for: result))
        stopAttempts(of: step, with: nil)
        let attempts: UInt64 = shared.core.steps[step.ticket]?.attempts ?? 0
        step.log(steering.describe("completed"), level: .notice, attempt: attempts)
        step.flushLog()
        func detail(after state: StepState?) -> String {
            switch state {
            case .failed(let failure, _), .uncommitted(_, let failure):
                "\(subject) received the result, but its commit failed: \(failure.summary)" + effects
            case .commitPending(_, let reason):
                "\(subject) received the result, but its commit is pending: \(reason)" + effects
            case nil: "\(subject) received the result, but its commit failed, and is retried" + effects
            case .completed, .started, .retrying, .leased, .inDoubt: "\(subject) was completed" + effects
            }
        }
        recordCommand(endOf: step, detail: detail) {
            run.steps.finish(step, encodedResult: result.bytes, result: .fresh(result.value))
        }
        return .recorded
    }

    private func complete(_ step: PausedStep, with json: Payload?) throws -> RunCommandResult {
        let subject: String = subject(step.node)
        let blobs = SettledBlobs(ofStep: step.node, execution: nil, in: run)
        let notes: String = try blobs.describeMissingBlob(in: json) + Self.pauseNote
        guard !steering.isPreview else {
            // Checking the result needs a replay, which changes the run's record.
            return .previewed(detail: "\(subject) would be completed if the result has its type" + notes)
        }
        guard let request = try step.declaration() else { return repeatCommand() }
        let result: RecordedValue = try host.runUserCode(.value) { try request.decodeResult(json) }
        guard host.isAwake, shared.core.record.status == .paused,
            shared.core.history.entry(at: step.node) == step.entry
        else { throw ActorError.moved }
        try step.complete(request, with: result, blobs: blobs, detail: "\(subject) was completed" + notes)
        return .recorded
    }

    // MARK: Selecting

    private func select(_ name: String?, fails: Bool) throws -> (target: Target, plan: RunPlan) {
        if shared.core.record.status.hasEnded { try RunExecution(run: run).loadHistory() }
        let stored: StoredRun = try run.plans.storedRun()
        let plan: RunPlan = stored.plan(.settle(name, fails: fails))
        if let reference = plan.settledRollback { return (try target(of: reference), plan) }
        let status: StoredRunStatus = stored.record.workflowStatus
        if status.hasEnded, plan.settledStep == nil, plan.refusal == nil {
            return (noTarget("the run is \(status.name), not retrying", in: stored), plan)
        }
        try commands.request.claimActor(true)
        guard status != .stalled else {
            throw ActorError.notRecoverable("the run is stalled; fix the cause, and `recover` it first")
        }
        if let refusal = PlanText(plan).refusal(given: Rollbacks(in: stored.history)) { throw refusal }
        guard let path = plan.settledStep else {
            let absence: String = name.map { "step \"\($0)\" is not retrying" } ?? "no step is retrying"
            return (noTarget(absence, in: stored), plan)
        }
        return (try target(ofStep: path), plan)
    }

    private func target(ofStep path: HistoryPath) throws -> Target {
        if let node = shared.core.history.node(at: path) {
            if let entry = shared.core.history.entry(at: node) {
                if entry.operation.kind == .call { return .call(path) }
                if shared.core.record.workflowStatus == .failed { return .failed(entry, node) }
            }
            if let step = doubts.executingStep(at: node) { return .executing(step) }
            if shared.core.record.workflowStatus == .paused, let entry = shared.core.history.entry(at: node) {
                return .paused(PausedStep(commands: commands, entry: entry, node: node))
            }
        }
        guard !shared.core.hasReplayedAllBranches else {
            throw ActorError.notRecoverable("the run is not executing \"\(path)\" as a step")
        }
        return .absent(repeatCommand())
    }

    private func target(of reference: RollbackReference) throws -> Target {
        let stored = Rollbacks(in: shared.core.history)
        guard let node = stored.node(of: reference), stored.isPending(node), shared.core.record.isExecuting
        else { return .rollback(reference) }
        try commands.request.claimActor(true)
        if let step = doubts.executingStep(at: node) { return .executing(step) }
        return shared.core.hasReplayedAllBranches ? .rollback(reference) : .absent(repeatCommand())
    }

    private func noTarget(_ reason: String, in stored: StoredRun) -> Target {
        let steps: [HistoryPath] = stored.settleableSteps.filter { $0.operation.kind == .step }.map(\.path)
        let others: [HistoryPath] = steps + stored.unsettledRollbacks.map(\.path)
        let hint: String? = PlanText.clause(
            "to settle an unfinished step or rollback, pass --step with its path", others)
        return .absent(.unchanged(detail: reason + PlanText.joined([hint])))
    }

    private func repeatCommand() -> RunCommandResult {
        retryLater()
        return .recorded
    }

    // MARK: Ending

    private func stopAttempts(of step: StepExecution, with failure: FailureRecord?) {
        let wasRunning: Bool = step.isRunning
        let wasInDoubt: Bool = shared.core.steps[step.ticket]?.isInDoubt == true
        run.steps.permits.release(step)
        step.abandonAttempt(reason: "cancelled")
        run.steps.emitter.end(step, .cancelled)
        run.steps.permits.abort(shared.core.overrule(step.ticket, with: failure, at: host.now))
        if wasInDoubt { run.recorder.doubts.refreshStatus() }
        if wasRunning { host.executor.post { [host] in host.report(.attemptAbandoned(step)) } }
    }

    /// Calls `end`, and adds the command to the record of the step's outcome, so that a repeated request
    /// cannot settle a second step. `detail` receives nil if the step has not ended.
    private func recordCommand(
        endOf step: StepExecution, detail: @escaping (StepState?) -> String, by end: () -> Void
    ) {
        var respond: () -> Void = {}
        step.willEnd = { state in
            let change: RunChange = commands.request.recordCommand(detail(state))
            host.addToCommit(change.operations)
            respond = change.onCommit
        }
        end()
        let hasEnded: Bool = step.willEnd.take() == nil
        host.record(hasEnded ? RunChange(onCommit: respond) : commands.request.recordCommand(detail(nil)))
    }

    private static let pauseNote: String = "; the run stays paused"

    private func subject(_ node: WorkflowCore.Node) -> String {
        let path: HistoryPath = run.recorder.path(of: node)
        guard shared.core.history.recordedOperation(at: node)?.kind == .rollback else {
            return "step \"\(path)\""
        }
        return "the rollback of \"\(HistoryPath(path.components.dropLast()))\""
    }

    private func describeRunningAttempt(of step: StepExecution) -> String {
        guard step.isRunning || shared.core.steps[step.ticket]?.attemptState == .leased else { return "" }
        let key: String = run.steps.attempt(step.attempt, at: step.node).idempotencyKey
        return "; this interrupts attempt \(step.attempt), whose outcome is unknown (idempotency key \(key))"
    }
}
