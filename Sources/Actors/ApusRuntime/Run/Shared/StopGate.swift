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
        fileprivate(set) var blockedForks: Set<Node> = []
        /// The tickets of the turns and calls that wait for their fork to be unblocked.
        fileprivate var waitingTickets: [RunCore.Ticket] = []
        /// The branch of each fork that waits for the stop message.
        fileprivate var stopBranches: [Node: Node] = [:]
        /// The forks that were unblocked, and whose held steps have not been released yet.
        fileprivate(set) var unblockedForks: [Node] = []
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

    var isBlocking: Bool { !shared.stopGate.blockedForks.isEmpty }

    func blocks(_ scope: Node) -> Bool {
        guard isBlocking else { return false }
        return sequence(first: scope) { shared.core.history.parent(of: $0) }
            .contains { shared.stopGate.blockedForks.contains($0) }
    }

    func block(_ fork: Node) { shared.stopGate.blockedForks.insert(fork) }

    /// Blocks the whole workflow if a cancellation waits for an irreversible step, and otherwise unblocks it.
    func applyDeferredCancellation() {
        if shared.core.record.deferredCancellation != nil, shared.core.rollbackCause == nil {
            block(.root)
        } else if isBlocking {
            remove(.root)
        }
    }

    func add(stopBranch: Node, of fork: Node) { shared.stopGate.stopBranches[fork] = stopBranch }

    func remove(_ fork: Node) {
        shared.stopGate.blockedForks.remove(fork)
        shared.stopGate.stopBranches[fork] = nil
    }

    /// Returns the running fork whose stop message the branch `scope` awaits.
    func fork(stoppedBy scope: Node) -> Node? {
        guard let fork = shared.core.history.parent(of: scope) else { return nil }
        return shared.stopGate.stopBranches[fork] == scope ? fork : nil
    }

    /// Resumes a fork's blocked operations. Called when the fork starts waiting for its stop message.
    func unblock(_ fork: Node) {
        shared.stopGate.blockedForks.remove(fork)
        shared.stopGate.unblockedForks.append(fork)
        // Each operation checks the gate again, because an enclosing fork may still be blocked.
        for ticket in exchange(&shared.stopGate.waitingTickets, with: []) { waits.signal(ticket) }
    }

    func takeUnblockedForks() -> [Node] { exchange(&shared.stopGate.unblockedForks, with: []) }

    /// Like `RunScheduler.performOperation`, for side effects. The operation does not start if a pending
    /// stop message is about to cancel its scope.
    /// - Parameter canRecordResult: Whether the operation is a turn without a rollback. Such a turn starts
    ///   anyway after an irreversible step, so that the actor's state shows what has happened (W320).
    @concurrent func performUnlessStopped<Value: Sendable>(
        _ name: String, in scope: Node, canRecordResult: Bool = false,
        start: @escaping @Sendable (OpenOperation<Value>) throws -> Void
    ) async throws -> Value {
        try await scheduler.performOperation { call in
            if canRecordResult, blocks(scope), followsIrreversibleResult(in: scope) { return try start(call) }
            whenAllowed(name, in: scope, resuming: call) {
                do {
                    try start(call)
                } catch {
                    call.resume(.failure(error))
                }
            }
        }
    }

    private func followsIrreversibleResult(in scope: Node) -> Bool {
        recorder.isOpen(scope) && IrreversibleResults(in: shared.core.history).isLast(in: scope)
    }

    /// Calls `start` now or when the scope is unblocked. If the scope is cancelled first, the call throws.
    private func whenAllowed(
        _ name: String, in scope: Node, resuming call: OpenCall, start: @escaping () -> Void
    ) {
        guard blocks(scope), recorder.isOpen(scope), recorder.isNewOperation(name, in: scope) else {
            start()
            return
        }
        let retry = { whenAllowed(name, in: scope, resuming: call, start: start) }
        let ticket = waits.add(PendingWait(goal: .sleep, node: scope, trigger: .signal(retry), call: call))
        shared.stopGate.waitingTickets.append(ticket)
    }
}
