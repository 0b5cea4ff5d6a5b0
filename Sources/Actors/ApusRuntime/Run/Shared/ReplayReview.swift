import Apus
import ApusBase
import ApusWorkflowCore

/// Compares the operations that the code requests with those of the stored run, for a deploy check (W108).
/// The replay itself detects only the differences that stall a run.
struct ReplayReview {
    typealias Node = WorkflowCore.Node

    let host: any RunHost
    let shared: SharedRunState
    let check: ReplayFindings.Reporter

    private var history: WorkflowCore { shared.core.history }
    private var position: StoredPosition { shared.core.storedPosition }

    private func entry(_ name: String, in scope: Node) -> HistoryOperation? {
        history.node(named: name, in: scope).flatMap(history.recordedOperation)
    }

    private func listing(_ name: String, in scope: Node) -> ActiveOperation? {
        let path: HistoryPath = history.path(of: name, in: scope)
        return position.operations.first { $0.path == path && $0.detail != nil }
    }

    private func doubt(_ name: String, _ change: String, advice: String? = "guard the change with `version`")
    {
        check.report(DeployFinding("\"\(name)\" \(change)", .undecided(name), advice: advice))
    }

    private func compareTimeout(of name: String, _ deadline: UInt64?, _ hasTimeout: Bool) {
        if deadline != nil, !hasTimeout { doubt(name, "is waiting with a timeout, which the code removes") }
        guard deadline == nil, hasTimeout else { return }
        check.report(DeployFinding("\"\(name)\" began without a timeout, and does not get one", .warning))
    }

    /// Reports a `version` call or a timeout that may be new, in a join that is too large to list its waits.
    func requireKnownWaits(at name: String, in scope: Node) {
        guard !position.isComplete, history.branch(of: scope) != .root, entry(name, in: scope) == nil,
            history.unvisitedOperations(in: scope).isEmpty
        else { return }
        doubt(name, "also applies to the waiting branches of a large join, if it is new", advice: nil)
    }

    func wait(_ request: MessageWaitRequest) {
        let name = request.name
        let scope = request.scope
        let hasTimeout = request.timeout != nil
        var queues: [String] = request.queues
        switch entry(name, in: scope) {
        case .next(_, let taken?): queues = taken.map { host.kind.storedNames.queue($0.queue) }
        case .next(let deadline, nil): compareTimeout(of: name, deadline, hasTimeout)
        case _ where shared.core.wasWaiting(at: name, in: scope): compareTimeout(of: name, nil, hasTimeout)
        default: if hasTimeout { requireKnownWaits(at: name, in: scope) }
        }
        let isListed = listing(name, in: scope).map {
            $0.detail == .terms(ActiveOperation.Terms(queues: request.queues))
        }
        if isListed == false || !queues.allSatisfy(request.queues.contains) {
            doubt(name, "reads other queues")
        }
    }

    func condition(_ request: ConditionWaitRequest) {
        guard case .wait(let deadline, .waiting) = entry(request.name, in: request.scope) else { return }
        compareTimeout(of: request.name, deadline, request.timeout != nil)
    }

    func call(_ name: String, in scope: Node, to target: ActorAddress, hasTimeout: Bool) {
        switch entry(name, in: scope) {
        case .call(let sent, _, _) where sent.target != "\(target)",
            .send(let sent) where sent.target != "\(target)":
            doubt(name, "now addresses another kind or key, and the run can fail if that actor is missing")
        case .call(_, let deadline, .waiting): compareTimeout(of: name, deadline, hasTimeout)
        default: break
        }
    }

    func step(_ request: StepRequest, named name: String) {
        let scope = request.scope
        guard shared.core.rollbackCause == nil,
            case .step(let state, let attempts, let log, _) = entry(name, in: scope)
        else { return }
        switch state {
        case .started, .retrying, .leased, .inDoubt: compareInputs(of: request, named: name, with: log)
        case .completed, .failed, .uncommitted, .commitPending: break
        }
        // A lookup has no retry limit.
        if log.phase == .lookingUp { return }
        let uncounted: UInt64
        switch state {
        case .retrying(_, let interruptions): uncounted = interruptions
        // A leased attempt counts only once it has an outcome.
        case .leased(_, let interruptions): uncounted = interruptions + 1
        case .started, .completed, .failed, .uncommitted, .commitPending, .inDoubt: return
        }
        let terms = ActiveOperation.Terms(retries: request.retry.retries)
        if request.retry.isExhausted(after: attempts - min(attempts, uncounted)) {
            let fate: String = request.retry.retries == 0 ? "without another attempt" : "at its next error"
            doubt(name, "has used up its changed retry limit, and fails \(fate)")
        } else if let old = listing(name, in: scope), old.status == .waiting, old.detail != .terms(terms) {
            doubt(name, "is between attempts, and gives up earlier or later under its changed retry limit")
        }
        if case .leased = state, request.job == nil { doubt(name, "is running on a worker") }
        compareJob(of: request, named: name, with: log, in: state)
    }

    /// Reports a step whose next attempt would receive another input than an earlier one.
    private func compareInputs(of request: StepRequest, named name: String, with log: AttemptLog) {
        let isReplaced: Bool = host.runUserCode(.value) { request.replacedInput(in: log) != nil }
        if isReplaced { doubt(name, request.replacedInputEffect) }
    }

    /// Reports a running job or a checkpoint that a changed task or input would discard.
    private func compareJob(
        of request: StepRequest, named name: String, with log: AttemptLog, in state: StepState
    ) {
        guard let job = request.job, let origin = log.origin else { return }
        let changesTask = origin.task != job.task
        let inputHash: UInt64? = try? host.runUserCode(.value) { job.hashInput(try job.encodeInput()) }
        guard changesTask || origin.inputHash != inputHash else { return }
        if !changesTask, let recorded = origin.input {
            let isSame: Bool = host.runUserCode(.value) { job.matchesInput(recorded) }
            if isSame { return }
            let reason = "\"\(name)\" changes its input, but keeps the input of its first job"
            check.report(DeployFinding(reason, .warning, advice: "rewind to the step to use the new input"))
            return
        }
        // Before format version 7, a job stored only the hash of its input.
        if changesTask, origin.input == nil, origin.inputHash != inputHash {
            doubt(name, "keeps its idempotency key, but its next job and any rollback get a changed input")
        }
        let change = "changes its \(changesTask ? "task" : "input")"
        let isLeased: Bool =
            switch state {
            case .leased: true
            default: false
            }
        if isLeased, request.retry.retries == 0 {
            let keepsInput: Bool = origin.isSingleAttempt && !changesTask
            let fate: String = keepsInput ? "can receive the result for the old input" : "fails"
            doubt(name, "\(change) while a worker is running its only attempt, and \(fate)")
        } else if isLeased, changesTask || origin.isSingleAttempt {
            doubt(name, "\(change) while a worker is running it, and starts again")
        } else if isLeased || log.checkpoint != nil {
            check.report(DeployFinding("\"\(name)\" \(change), and starts again", .warning))
        }
    }

    func fork(_ request: ForkRequest, isRace: Bool) {
        guard let old = listing(request.name, in: request.scope) else { return }
        if case .branches(UInt64(request.branches.count), _)? = old.detail, isRace == (old.kind == .race) {
            return
        }
        doubt(request.name, "is in progress, and changes its branches or kind when its actor next wakes")
    }

    /// Reports a fork whose unused work release 0.11 has left to the code that follows it.
    func endedFork(at fork: Node) {
        guard shared.core.rollbackCause == nil, let outcome = history.recordedOperation(at: fork) else {
            return
        }
        let outcomes = ScopeOutcomes(in: history)
        let kept: [Node] =
            outcomes.rollbacksOfFailures(in: fork, endingAs: outcome)
            + outcomes.rollbacksOfLosers(in: fork, endingAs: outcome)
        guard RunPlans(host, shared).mayHaveEffect(anyOf: kept) else { return }
        doubt(
            history.path(of: fork).name,
            "has kept the work of a failed or cancelled branch, but later runs reverse that work",
            advice: """
                if your code reverses it too, call `version` first in the `catch` block or after the scope, \
                and guard only the refunds of the failed or cancelled branches; completed branches stay
                """)
    }

    /// Reviews `removed` or `formerly:`. `abandons` is true if the operation would end without consent.
    func declaration(of name: String, in scope: Node, abandons: Bool) {
        guard history.node(named: name, in: scope) != nil else { return }
        let reason = "the history has the removed or renamed operation \"\(name)\""
        let advice = "keep its declaration, and do not reuse the name, which this check cannot see"
        check.report(DeployFinding(reason, .warning, advice: advice))
        guard abandons, shared.core.isInProgress(name, in: scope) else { return }
        doubt(name, "is in progress, and is abandoned when its actor next wakes")
    }

    /// Reviews an operation at which the replay stops.
    func stop(at name: String, in scope: Node) {
        guard position.hasFinished(history.path(of: scope)), entry(name, in: scope) == nil else { return }
        doubt(name, "is new in a finished branch, and executes when its actor next wakes")
    }

    /// Reports how the replay has ended, and completes the check of the actor.
    /// - Parameter unregistered: The pending and deferred compensations whose code the replay lacks.
    func finish(with result: Result<[UInt8], any Error>, unregistered: [Node]) {
        if history.endOfReplay != nil { check.markOperationReached() }
        // The replay of a rollback only registers compensations, and stops at the failure.
        let isRollingBack: Bool = shared.core.rollbackCause != nil
        do throws(Divergence) {
            if !isRollingBack {
                try shared.core.leaveRun()
            }
        } catch {
            return check.finish(error.mismatch, advice: error.advice)
        }
        // An error at the end of the history is expected: the code may have wrapped `RunClosed`.
        if !isRollingBack, history.endOfReplay == nil, case .failure(let error) = result,
            !(error is RunClosed)
        {
            let failure: FailureRecord = host.turns.failureRecord(of: error)
            reportFailure(failure, isRecorded: error is StepFailure || error is BranchesFailed)
            check.finish(nil)
            return
        }
        for wait in position.unreachedWaits where wait.kind == .next {
            let name: String = wait.path.name.isEmpty ? "next" : wait.path.name
            let other: String = history.endOfReplay.map { "continues at \"\($0)\"" } ?? "ends the run"
            doubt(name, "waits for a message, but the code \(other) when its actor next wakes")
        }
        if !isRollingBack { LoopRuleCheck(host: host, shared: shared).reportMissingRules(to: check) }
        for node in unregistered { reportMissingCode(of: node, isRollingBack: isRollingBack) }
        check.finish(nil)
    }

    /// Reports an error that ends the run. Unchanged code also throws it if the copy has caught the run just
    /// before its failure, so it is a problem only if the run was waiting, or the deployed program continues.
    private func reportFailure(_ failure: FailureRecord, isRecorded: Bool) {
        let reason: String = "the run would fail: \(failure.type): \(failure.message)"
        guard position.unreachedWaits.isEmpty else {
            check.report(DeployFinding(reason))
            return
        }
        let finding = DeployFinding(reason, isRecorded ? .warning : .problem)
        check.report(finding.identified(by: "\(host.address) \(reason)"))
    }

    private func reportMissingCode(of rollback: Node, isRollingBack: Bool) {
        let rollbacks = Rollbacks(in: history)
        let record: RunRecord = shared.core.record
        let isDeferred: Bool = rollbacks.isDeferred(rollback)
        let id: UInt64 = rollbacks.reference(to: rollback).id
        // The other work of an ended run is final.
        if record.hasWorkflowEnded, !isDeferred, record.pendingCommand?.rollbacks.contains(id) == false {
            return
        }
        let step: String = history.path(of: rollback).components.dropLast().last?.description ?? ""
        let consequence: String =
            isDeferred ? "the run cannot retry the rollback of" : "the run stalls if it must compensate"
        let text: String = "\(consequence) \"\(step)\", which has no `rollback:` now"
        check.report(DeployFinding(text, isRollingBack ? .problem : .undecided(step)))
    }
}
