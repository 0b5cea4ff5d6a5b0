import Apus
import ApusBase
import ApusWorkflowCore

/// Compares the operations that the code requests with those of the stored run, for a deploy check (W108).
/// The replay itself detects only the differences that stall a run.
struct ReplayReview {
    typealias Node = WorkflowCore.Node

    let run: RunContext
    let check: ReplayFindings.Reporter

    private var history: WorkflowCore { run.state.core.history }
    private var position: StoredPosition { run.state.core.storedPosition }

    private func entry(_ name: String, in scope: Node) -> HistoryOperation? {
        history.node(named: name, in: scope).flatMap(history.recordedOperation)
    }

    private func listing(_ name: String, in scope: Node) -> ActiveOperation? {
        let path: HistoryPath = history.path(of: name, in: scope)
        return position.operations.first { $0.path == path && $0.count > 0 }
    }

    private func doubt(_ name: String, _ change: String, advice: String = "guard the change with `version`") {
        check.report(DeployFinding("\"\(name)\" \(change)", .undecided(name), advice: advice))
    }

    private func compareTimeout(of name: String, recorded deadline: UInt64?, hasTimeout: Bool) {
        if deadline != nil, !hasTimeout { doubt(name, "is waiting with a timeout, which the code removes") }
        guard deadline == nil, hasTimeout else { return }
        check.report(
            DeployFinding("\"\(name)\" began without a timeout, and continues without one", .warning))
    }

    /// Reports a new `version` call or timeout in a join that is too large to list its waits.
    func requireKnownWaits(at name: String, in scope: Node) {
        guard !position.isComplete, history.branch(of: scope) != .root,
            history.node(named: name, in: scope) == nil,
            history.unvisitedOperations(in: scope).isEmpty
        else { return }
        doubt(
            name, "may apply to waiting branches of a large join",
            advice: "if it is new, let the join end first")
    }

    func wait(_ request: MessageWaitRequest) {
        let (name, scope, hasTimeout) = (request.name, request.scope, request.timeout != nil)
        var isOtherQueue = listing(name, in: scope).map {
            $0.count != ActiveOperation.terms(queues: request.queues)
        }
        switch entry(name, in: scope) {
        case .next(_, let taken?):
            isOtherQueue = taken.contains {
                !request.queues.contains(run.host.kind.storedNames.queue($0.queue))
            }
        case .next(let deadline, nil): compareTimeout(of: name, recorded: deadline, hasTimeout: hasTimeout)
        case _ where run.state.core.wasWaiting(at: name, in: scope):
            compareTimeout(of: name, recorded: nil, hasTimeout: hasTimeout)
        default: if hasTimeout { requireKnownWaits(at: name, in: scope) }
        }
        if isOtherQueue == true { doubt(name, "now reads other queues") }
    }

    func call(_ name: String, in scope: Node, to target: ActorAddress, hasTimeout: Bool) {
        switch entry(name, in: scope) {
        case .call(let sent, _, _) where sent.target != "\(target)",
            .send(let sent) where sent.target != "\(target)":
            doubt(name, "now addresses another actor, for example because of an added or removed `uuid()`")
        case .call(_, let deadline, .waiting):
            compareTimeout(of: name, recorded: deadline, hasTimeout: hasTimeout)
        default: break
        }
    }

    func step(_ request: StepRequest) {
        let name: String = run.steps.name(of: request)
        guard run.state.core.rollbackCause == nil,
            case .step(.retrying(_, let uncounted), let attempts, let failures, _) = entry(
                name, in: request.scope)
        else { return }
        let terms: UInt64 = ActiveOperation.terms(retries: request.retry.retries)
        if listing(name, in: request.scope).map({ $0.status == .waiting && $0.count != terms }) == true
            || request.retry.isExhausted(after: attempts - min(attempts, uncounted))
        {
            doubt(name, "is between attempts, and has another retry limit now, which can make it fail")
        }
        if failures.last?.isLeased == true, request.job == nil {
            doubt(name, "runs on a worker, but is local now")
        }
    }

    func fork(_ request: ForkRequest, isRace: Bool) {
        guard let old = listing(request.name, in: request.scope),
            old.count != request.branches.count || isRace != (old.kind == .race)
        else { return }
        doubt(
            request.name, "is in progress, and has other branches or another kind when its actor next wakes")
    }

    /// Reviews `removed` or `formerly:`. `abandons` is true if the operation would end without consent.
    func declaration(of name: String, in scope: Node, abandons: Bool) {
        guard history.node(named: name, in: scope) != nil else { return }
        let advice = "keep its declaration, and do not reuse the name, which this check cannot see"
        check.report(
            DeployFinding("the history has the removed or renamed \"\(name)\"", .warning, advice: advice))
        guard abandons, run.state.core.isInProgress(name, in: scope) else { return }
        doubt(name, "is in progress, and is abandoned when its actor next wakes")
    }

    /// Reviews an operation at which the replay stops.
    func stop(at name: String, in scope: Node) {
        guard run.state.core.rollbackCause == nil, position.hasFinished(history.path(of: scope)),
            entry(name, in: scope) == nil
        else { return }
        doubt(name, "is new in a finished branch, and executes when its actor next wakes")
    }

    /// Reports how the replay has ended, and completes the check of the actor.
    func finish(with result: Result<[UInt8], any Error>) {
        if history.isAtEnd { check.markOperationReached() }
        // The replay of a rollback only registers compensations, and stops at the failure.
        let isRollingBack: Bool = run.state.core.rollbackCause != nil
        do throws(Divergence) { if !isRollingBack { try run.state.core.history.leaveRun() } } catch {
            return check.finish(error.mismatch, advice: error.advice)
        }
        // An error at the end of the history is expected: the code may have wrapped `RunClosed`.
        if !isRollingBack, !history.isAtEnd, case .failure(let error) = result {
            let failure: FailureRecord = run.host.turns.failureRecord(of: error)
            return check.finish("the run would fail: \(failure.type): \(failure.message)")
        }
        for wait in position.unreachedWaits where wait.kind == .next {
            let name: String = wait.path.name.isEmpty ? "next" : wait.path.name
            doubt(
                name,
                "is waiting for a message, but the code does something else there when its actor next wakes")
        }
        for node in run.compensations.unregistered(under: .root) {
            let step: String = history.path(of: node).components.dropLast().last?.description ?? ""
            let text = "the run stalls if it must compensate \"\(step)\", which has no `rollback:` now"
            check.report(DeployFinding(text, isRollingBack ? .problem : .undecided(step)))
        }
        check.finish(nil)
    }
}
