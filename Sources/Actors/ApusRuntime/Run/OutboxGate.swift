import ApusWorkflowCore
import Synchronization

/// Applies backpressure to a run whose actor has exceeded the outbox limit (I18).
///
/// A workflow turn may exceed the limit, because rejecting it would fail the run. Later operations that can
/// send messages then wait here. Replayed operations never wait. Steps without `commit:` wait only if the
/// run's hooks send messages.
struct OutboxGate {
    /// The gate's state. It is a class so that reading it does not conflict with exclusive access to
    /// `RunState`.
    final class State {
        /// Whether new operations must check the outbox. Workflow code reads this from any thread.
        fileprivate let isClosed = Atomic<Bool>(false)
        fileprivate let hasHookMessages: Atomic<Bool> = Atomic(false)
    }

    let run: RunContext

    var isClosed: Bool { run.state.outbox.isClosed.load(ordering: .relaxed) }

    var gatesAllSteps: Bool { run.state.outbox.hasHookMessages.load(ordering: .relaxed) }

    /// Makes the next step check the outbox, because `onFailure` can send messages after each step.
    func markHookMessages() {
        run.state.outbox.hasHookMessages.store(true, ordering: .relaxed)
        run.state.outbox.isClosed.store(true, ordering: .relaxed)
    }

    /// Updates `isClosed` from the outbox. Call this when the workflow starts and after a turn sends
    /// messages.
    func refresh() { run.state.outbox.isClosed.store(run.host.overflowTarget != nil, ordering: .relaxed) }

    @concurrent func waitUntilOpen(_ name: String, in scope: WorkflowCore.Node) async throws {
        try await run.performOperation { call in
            try run.requireOpen(scope)
            guard !run.state.core.history.isReplayOnly(scope),
                run.state.core.history.node(named: name, in: scope) == nil
            else { return call.succeed() }
            wait(in: scope, call)
        }
    }

    private func wait(in scope: WorkflowCore.Node, _ call: OpenOperation<Void>) {
        if let target = run.host.overflowTarget {
            return run.waits.waitForOutboxSpace(to: "\(target)", at: scope, call) { wait(in: scope, call) }
        }
        refresh()
        call.succeed()
    }
}
