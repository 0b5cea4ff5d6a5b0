import Apus
import ApusBase
import ApusWorkflowCore

/// Suspends workflow code until a condition on the actor's state is true (W130).
///
/// Only a turn changes the state, and a turn needs the actor in memory. A condition is therefore checked when
/// an execution reaches it and after each such turn, and needs no work while its actor hibernates.
struct RunConditions {
    fileprivate struct Condition {
        let request: ConditionWaitRequest
        let node: WorkflowCore.Node
        let deadline: UInt64?
        let call: OpenOperation<Bool>
    }

    struct State {
        fileprivate var waits: OrderedTable<RunCore.Ticket, (RunCore.Ticket, Condition)> = OrderedTable()
        /// Whether the state has changed since the conditions were last checked.
        fileprivate(set) var needsCheck: Bool = false

        var hasWaits: Bool { !waits.isEmpty }
    }

    let run: RunContext

    /// Returns the recorded outcome of a wait, or begins to wait. The call returns false after a timeout.
    func wait(_ request: ConditionWaitRequest, resuming call: OpenOperation<Bool>) throws {
        run.review?.condition(request)
        let (node, recorded) = try run.visit(request.name, kind: .wait, in: request.scope)
        var deadline = request.timeout.map { (run.now + $0).rawValue }
        switch recorded {
        case .wait(_, .timedOut) where request.timeout == nil:
            throw run.waits.stallForMissingTimeout(at: node)
        case .wait(let recordedDeadline, .waiting):
            // A deploy can remove the timeout of a wait that has begun, but cannot add or change one (W107).
            if deadline != nil { deadline = recordedDeadline }
        case .wait(_, let outcome):
            call.resume(.success(outcome == .met))
            return
        default: try run.requireFormat(.v6, for: "waiting for a condition")
        }
        try begin(Condition(request: request, node: node, deadline: deadline, call: call), after: recorded)
    }

    private func begin(_ condition: Condition, after recorded: HistoryOperation?) throws {
        let isMet = evaluate(condition)
        // The execution can be closed while user code runs.
        try run.requireOpen(condition.node)
        if isMet {
            finish(condition, as: .met)
            return
        }
        let pending = HistoryOperation.wait(deadline: condition.deadline, .waiting)
        if recorded != pending { run.host.record([run.addEntry(pending, at: condition.node)]) }
        let callbacks = RunWaits.Wait(call: condition.call, onDeadline: { finish(condition, as: .timedOut) })
        let ticket = run.waits.add(
            .condition, at: condition.node, until: condition.deadline, callbacks: callbacks)
        run.state.conditions.waits.append((ticket, condition), forKey: ticket)
        run.host.report(.waitBegan)
    }

    /// Checks the conditions in the shard's next job, so that a trap does not fail the current request.
    /// Call this before recording the changed state, because it affects that record's wake time.
    func scheduleCheck() {
        guard !run.state.conditions.needsCheck else { return }
        run.state.conditions.needsCheck = true
        run.host.executor.performNext { run.host.whenOutsideTurn { checkIfNeeded() } }
    }

    /// Ends the waits whose conditions have become true, oldest first.
    func checkIfNeeded() {
        guard run.state.conditions.needsCheck, run.host.isAwake else { return }
        for (ticket, condition) in run.state.conditions.waits.values {
            let isMet = evaluate(condition)
            guard isMet else { continue }
            let ended = run.waits.end(ticket)
            if ended != nil { finish(condition, as: .met) }
        }
        run.state.conditions.needsCheck = false
    }

    /// Forgets the condition of a wait that has ended, if it had one.
    func remove(_ ticket: RunCore.Ticket) {
        if run.state.conditions.hasWaits { run.state.conditions.waits.removeValue(forKey: ticket) }
    }

    private func evaluate(_ condition: Condition) -> Bool {
        run.host.runUserCode(.turn(condition.request.name), condition.request.isMet)
    }

    private func finish(_ condition: Condition, as outcome: ConditionState) {
        let entry = run.addEntry(.wait(deadline: condition.deadline, outcome), at: condition.node)
        run.host.record([entry]) { condition.call.resume(.success(outcome == .met)) }
    }
}
