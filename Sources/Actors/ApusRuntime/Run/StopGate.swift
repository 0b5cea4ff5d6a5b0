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
        fileprivate var blockedForks: Set<Node> = []
        /// The tickets of the turns and calls that wait for their fork to be unblocked.
        fileprivate var waitingTickets: [RunCore.Ticket] = []
    }

    let run: RunContext

    var isBlocking: Bool { !run.state.stopGate.blockedForks.isEmpty }

    func blocks(_ scope: Node) -> Bool {
        guard isBlocking else { return false }
        return sequence(first: scope) { run.state.core.history.parent(of: $0) }
            .contains { run.state.stopGate.blockedForks.contains($0) }
    }

    func block(_ fork: Node) { run.state.stopGate.blockedForks.insert(fork) }

    func remove(_ fork: Node) { run.state.stopGate.blockedForks.remove(fork) }

    /// Resumes a fork's blocked operations. Called when the fork starts waiting for its stop message.
    func unblock(_ fork: Node) {
        remove(fork)
        // Resume all blocked operations. Each checks the gate again, because an enclosing fork may still be
        // blocked.
        run.steps.releaseHeld()
        for ticket in run.state.core.stepTickets(under: fork) {
            guard let claim = run.host.claims?[run.host.id].first(.ticket(ticket)), claim.needsStep else {
                continue
            }
            run.host.claims?.deliverSoon(claim)
        }
        for ticket in exchange(&run.state.stopGate.waitingTickets, with: []) {
            run.waits.end(ticket)?.onDeadline()
        }
    }

    /// Calls `start` now or when the scope is unblocked. If the scope is cancelled first, the call throws.
    func whenAllowed(_ name: String, in scope: Node, resuming call: OpenCall, start: @escaping () -> Void) {
        guard blocks(scope), run.isOpen(scope), run.isNewOperation(name, in: scope) else {
            start()
            return
        }
        // The wait has no deadline. `unblock` ends it, and calls `onDeadline`.
        let wait = RunWaits.Wait(
            call: call, onDeadline: { whenAllowed(name, in: scope, resuming: call, start: start) })
        let ticket = run.waits.add(.sleep, at: scope, until: nil, callbacks: wait)
        run.state.stopGate.waitingTickets.append(ticket)
        run.catchUp.continueIfReady()
    }
}
