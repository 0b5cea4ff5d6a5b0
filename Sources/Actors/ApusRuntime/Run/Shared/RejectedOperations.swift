import ApusWorkflowCore
import Logging

/// Warns when code tries to clean up after a cancellation, which a cancelled scope does not allow.
struct RejectedOperations {
    typealias Node = WorkflowCore.Node

    struct State {
        /// The branches whose code has received the error that cancels it.
        fileprivate var cancelledBranches: Set<Node> = []
        fileprivate var hasWarned: Bool = false
    }

    let host: any RunHost
    private let shared: SharedRunState

    init(_ host: any RunHost, _ shared: SharedRunState) {
        self.host = host
        self.shared = shared
    }

    /// Notes that the pending operation at `node` throws, if a cancellation is the cause.
    func noteCancellation(at node: Node) {
        if let branch = cancelledBranch(of: node) { shared.rejections.cancelledBranches.insert(branch) }
    }

    /// Notes an operation that throws instead of starting. If its branch has already received that error, the
    /// code has caught it.
    func noteRejection(of name: String, in scope: Node) {
        guard let branch = cancelledBranch(of: scope) else { return }
        let isFirst = shared.rejections.cancelledBranches.insert(branch).inserted
        guard !isFirst, !shared.rejections.hasWarned else { return }
        shared.rejections.hasWarned = true
        host.logger.warning(
            """
            the run of \(host.address) did not perform "\(name)", because its scope was cancelled; a `catch` \
            block cannot reverse work after a cancellation, so give that work a `rollback:`
            """)
    }

    func branchEnded(_ branch: Node) { shared.rejections.cancelledBranches.remove(branch) }
    func executionBegan() { shared.rejections.cancelledBranches = [] }

    /// Returns the branch of a node if a command or a fork has cancelled it. Hibernation is no cancellation.
    private func cancelledBranch(of node: Node) -> Node? {
        guard host.replayCheck == nil, shared.core.history.isValid(node) else { return nil }
        let isRunCancelled =
            shared.core.record.status == .cancelled || shared.core.record.failure?.isCancellation == true
        guard isRunCancelled || !shared.core.history.isOpen(node) else { return nil }
        return shared.core.history.branch(of: node)
    }
}
