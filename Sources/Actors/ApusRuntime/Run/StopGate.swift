import ApusWorkflowCore

/// Prevents the body of `Workflow.run(_:until:)` from starting new work after its stop message arrives.
///
/// The body may start attempts, turns and calls only while the other branch is waiting for the stop message.
/// It is therefore blocked once that message is received, and at the start of a replay until the queue has
/// been checked. Recorded operations always replay.
struct StopGate {
    typealias Node = WorkflowCore.Node

    struct State {
        /// The forks whose work is blocked.
        fileprivate var blocked: Set<Node> = []
        /// The tickets of the turns and calls that wait for their fork to be unblocked.
        fileprivate var waiting: [RunCore.Ticket] = []
    }

    let run: RunContext

    var isBlocking: Bool { !run.state.stops.blocked.isEmpty }

    func blocks(_ scope: Node) -> Bool {
        !run.state.stops.blocked.isEmpty
            && run.state.stops.blocked.contains { run.state.core.history.contains(scope, in: $0) }
    }

    func block(_ fork: Node) { run.state.stops.blocked.insert(fork) }

    func forget(_ fork: Node) { run.state.stops.blocked.remove(fork) }

    /// Resumes the blocked operations of a fork that now waits for its stop.
    func unblock(_ fork: Node) {
        forget(fork)
        // Each operation checks the gate again, because forks can be nested.
        run.steps.beginHeld()
        for ticket in exchange(&run.state.stops.waiting, with: []) { run.waits.end(ticket)?.due() }
    }

    /// Calls `start` now or when the scope is unblocked. If the scope is cancelled first, the call throws.
    func whenAllowed(_ name: String, in scope: Node, _ call: OpenCall, _ start: @escaping () -> Void) {
        guard blocks(scope), run.isOpen(scope), !run.state.core.history.isReplayOnly(scope),
            run.state.core.history.node(named: name, in: scope) == nil
        else { return start() }
        let wait = RunWaits.Wait(call: call, due: { whenAllowed(name, in: scope, call, start) })
        run.state.stops.waiting.append(run.waits.add(.sleep, at: scope, until: nil, wait))
        run.catchUp.continueIfReady()
    }
}
