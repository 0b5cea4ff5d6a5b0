import Apus
import ApusBase
import ApusWorkflowCore

/// Suspends workflow code until a condition on the actor's state is true (W130).
struct RunConditions {
    let recorder: RunRecorder
    let waits: RunWaits

    private var host: any RunHost { recorder.host }

    /// Returns the recorded outcome of a wait, or begins to wait. The call returns false after a timeout.
    func wait(_ request: ConditionWaitRequest, resuming call: OpenOperation<Bool>) throws {
        recorder.review?.condition(request)
        let (node, recorded) = try recorder.visit(request.name, kind: .wait, in: request.scope)
        var deadline = request.timeout.map { (host.now + $0).rawValue }
        switch recorded {
        case .wait(_, .timedOut) where request.timeout == nil:
            throw recorder.stallForMissingTimeout(at: node)
        case .wait(let recordedDeadline, .waiting):
            // A deploy can remove the timeout of a wait that has begun, but cannot add or change one (W107).
            if deadline != nil { deadline = recordedDeadline }
        case .wait(_, let outcome):
            call.resume(.success(outcome == .met))
            return
        default: break
        }
        try begin(request, at: node, recorded: recorded, until: deadline, resuming: call)
    }

    private func begin(
        _ request: ConditionWaitRequest, at node: WorkflowCore.Node, recorded: HistoryOperation?,
        until deadline: UInt64?, resuming call: OpenOperation<Bool>
    ) throws {
        let finish = { (outcome: ConditionState) in
            recorder.record(.wait(deadline: deadline, outcome), at: node) {
                call.resume(.success(outcome == .met))
            }
        }
        let condition = AwaitedCondition(request) { finish(.met) }
        condition.evaluate(on: host)
        // The execution can be closed while user code runs.
        try recorder.requireOpen(node)
        if condition.wasMet {
            finish(.met)
            return
        }
        let pending = HistoryOperation.wait(deadline: deadline, .waiting)
        if recorded != pending { recorder.record(pending, at: node) }
        let description = "the condition \"\(recorder.path(of: node).name)\""
        waits.begin(
            PendingWait(
                goal: .event(description: description), node: node, trigger: .condition(condition),
                deadline: .at(deadline) { finish(.timedOut) }, call: call))
    }
}
