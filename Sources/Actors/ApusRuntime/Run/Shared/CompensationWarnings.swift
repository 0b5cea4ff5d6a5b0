import Apus
import ApusWorkflowCore

/// Warns, once for each kind, of the forms of compensation whose results are rarely intended.
struct CompensationWarnings {
    typealias Node = WorkflowCore.Node

    struct State {
        /// The deadlines whose bodies have thrown, and past which the workflow has not continued yet.
        fileprivate var failedDeadlines: [(node: Node, execution: ExecutionID)] = []
    }

    let host: any RunHost
    private let shared: SharedRunState

    init(_ host: any RunHost, _ shared: SharedRunState) {
        self.host = host
        self.shared = shared
    }

    private var history: WorkflowCore { shared.core.history }

    // MARK: The error of a deadline's body

    func scopeFailed(_ scope: Node) {
        guard history.lastRollback(under: scope) != nil,
            let deadline = DeadlineScopes(in: history).deadline(ofBody: scope)
        else { return }
        shared.warnings.failedDeadlines.append((deadline, shared.core.execution))
    }

    /// Called when the workflow begins a new operation in `scope`, or completes.
    func runContinues(in scope: Node) {
        guard !shared.warnings.failedDeadlines.isEmpty, !history.isReplayOnly(scope) else { return }
        let branch: Node = history.branch(of: scope)
        for (deadline, execution) in exchange(&shared.warnings.failedDeadlines, with: []) {
            guard execution == shared.core.execution, history.isValid(deadline),
                history.lastRollback(under: deadline) != nil
            else { continue }
            guard history.ancestors(of: deadline).contains(branch) else {
                // A concurrent branch has not caught the error.
                shared.warnings.failedDeadlines.append((deadline, execution))
                continue
            }
            host.warnOnce(
                about: "caught error of a deadline",
                """
                the run continues after the body of deadline "\(history.path(of: deadline))" has thrown, and \
                the body's work stays in effect; to reverse it, put the deadline inside \
                `attempt(rollback: true)`
                """)
        }
    }

    // MARK: Messages of finished inner scopes

    /// Called before a failed `attempt`, or a failed or interrupted handler, is compensated.
    func scopesAreCompensated(_ scopes: [Node]) {
        if scopes.isEmpty || host.kind.queues.isEmpty { return }
        messagesStayConsumed(RunPlans(host, shared).planCompensation(of: scopes).messages)
    }

    /// Called with the inner messages of a compensated scope that is not an unused branch. A program may
    /// refund both in a rollback and for each dead letter, so these messages must not become dead letters.
    func messagesStayConsumed(_ messages: [PlannedMessage]) {
        guard case .held(let path, _)? = messages.first?.place else { return }
        host.warnOnce(
            about: "message of a finished inner scope",
            """
            the message of "\(path)" stays consumed, because its scope had finished when an enclosing scope \
            was rolled back; unless a rollback accounts for the message, take it directly in the enclosing \
            scope
            """)
    }

    // MARK: Checkpoints

    /// Called before the pending rollbacks of a scope run.
    /// - Parameter selection: The sequence numbers of those rollbacks, or nil for all.
    func compensationBegins(in scope: Node, among selection: Set<UInt64>?) {
        // A failed reversible step reverses only itself, so spare it the search.
        if selection?.count == 1, let last = history.lastRollback(under: scope, among: selection),
            history.parent(of: last).flatMap(history.noResultMark) != nil
        {
            return
        }
        let found = Checkpoints(in: history).rollbackBeforeBody(under: scope) { rollback in
            guard let selection else { return true }
            return history.sequence(of: rollback).map(selection.contains) == true
        }
        guard let found else { return }
        let operation: HistoryPath = Rollbacks(in: history).reference(to: found.rollback).operation
        host.warnOnce(
            about: "checkpoint in a deadline",
            """
            "\(operation)" is rolled back although checkpoint "\(history.path(of: found.checkpoint))" \
            follows it, because a checkpoint in the body of a deadline or of `run(until:)` applies only to \
            that body; call `rollbackCheckpoint` after `withDeadline` has returned, or before `run(until:)`
            """)
    }

    /// Called when the messages of cancelled branches return to their queues.
    func branchesReturn(_ messages: [PlannedMessage]) {
        for planned in messages {
            guard case .held(let path, _) = planned.place, let next = history.node(at: path),
                let checkpoint = Checkpoints(in: history).last(after: next)
            else { continue }
            host.warnOnce(
                about: "message before a checkpoint",
                """
                a cancelled branch returns the message of "\(path)" to its queue, although checkpoint \
                "\(history.path(of: checkpoint))" has made its work final, so that work can be repeated; \
                take the message before the race or deadline, or with `next(_:from:commit:)`
                """)
            return
        }
    }
}
