import ApusWorkflowCore
import Synchronization

/// Makes a run wait before it can send more messages, while its actor has exceeded the outbox's limit (I18).
///
/// A run's turn may exceed that limit, because failing the turn would fail the run. Recorded operations and
/// steps without a `commit:` send nothing, and wait only if the run's hooks send messages.
struct OutboxGate {
    /// A class, so that reading `isClosed` does not overlap with an access to the run's state.
    final class State {
        /// The run's code reads this on any thread.
        fileprivate let isClosed = Atomic<Bool>(false)
        fileprivate let hooksSend: Atomic<Bool> = Atomic(false)
    }

    let run: RunContext

    var isClosed: Bool { run.state.outbox.isClosed.load(ordering: .relaxed) }

    var holdsAllSteps: Bool { run.state.outbox.hooksSend.load(ordering: .relaxed) }

    /// Makes the next step check the outbox, because `onFailure` can send messages after each step.
    func noteHookMessages() {
        run.state.outbox.hooksSend.store(true, ordering: .relaxed)
        run.state.outbox.isClosed.store(true, ordering: .relaxed)
    }

    /// Call this when the code starts, and after a turn has sent messages.
    func refresh() { run.state.outbox.isClosed.store(run.host.overflowTarget != nil, ordering: .relaxed) }

    @concurrent func pass(_ name: String, in scope: WorkflowCore.Node) async throws {
        try await run.operation { call in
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
