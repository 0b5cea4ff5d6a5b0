import ApusWorkflowCore
import Synchronization

/// Applies backpressure to a run whose actor has exceeded the outbox limit (I18).
///
/// A workflow turn may exceed the limit, because rejecting it would fail the run. Later operations that can
/// send messages then wait here. Replayed operations never wait. Steps without `commit:` wait only if the
/// run's hooks send messages.
struct OutboxGate {
    /// The gate's flags. They are atomic because workflow code reads them from any thread.
    struct State: ~Copyable, Sendable {
        private let closedFlag: Atomic<Bool> = Atomic(false)
        private let hookFlag: Atomic<Bool> = Atomic(false)

        fileprivate func isClosed() -> Bool { closedFlag.load(ordering: .relaxed) }
        fileprivate func setClosed(_ isClosed: Bool) { closedFlag.store(isClosed, ordering: .relaxed) }
        fileprivate func hasHookMessages() -> Bool { hookFlag.load(ordering: .relaxed) }
        fileprivate func markHookMessages() { hookFlag.store(true, ordering: .relaxed) }
    }

    let host: any RunHost
    private let shared: SharedRunState

    init(_ host: any RunHost, _ shared: SharedRunState) {
        self.host = host
        self.shared = shared
    }

    private var recorder: RunRecorder { RunRecorder(host, shared) }
    private var scheduler: RunScheduler { RunScheduler(host, shared) }
    private var waits: RunWaits { RunWaits(host, shared) }

    /// Whether the outbox may be full, so that new operations must call `waitUntilOpen`.
    var isClosed: Bool { shared.outbox.isClosed() }

    var gatesAllSteps: Bool { shared.outbox.hasHookMessages() }

    /// Closes the gate, and makes steps without `commit:` wait for it too. Called when `onFailure` sends
    /// messages, because any step can trigger that hook.
    func markHookMessages() {
        shared.outbox.markHookMessages()
        shared.outbox.setClosed(true)
    }

    /// Updates `isClosed` from the outbox. Call this when the workflow starts and after a turn sends
    /// messages.
    func refresh() { shared.outbox.setClosed(host.overflowTarget != nil) }

    @concurrent func waitUntilOpen(_ name: String, in scope: WorkflowCore.Node) async throws {
        try await scheduler.performOperation { call in
            try recorder.requireOpen(scope)
            guard recorder.isNewOperation(name, in: scope) else {
                call.succeed()
                return
            }
            wait(in: scope, resuming: call)
        }
    }

    private func wait(in scope: WorkflowCore.Node, resuming call: OpenOperation<Void>) {
        if let target = host.overflowTarget {
            waits.waitForOutboxSpace(to: "\(target)", at: scope, resuming: call) {
                wait(in: scope, resuming: call)
            }
            return
        }
        refresh()
        call.succeed()
    }
}
