import ApusBase
import ApusExecutor
import ApusWorkflowCore
import Logging

/// Reports operations in doubt, and keeps a race, a deadline, a stop or `failFast` from cancelling them.
///
/// A cancellation would roll back the work around the operation, and hide its problem. The branch that would
/// cause it is therefore held until the operation has ended and its own branch has reacted to the outcome.
/// An unsettled irreversible step holds such a branch in the same way (W320). So does the code after its
/// result, which may have yet to record that result, for example after a failover.
struct DoubtGate {
    typealias Node = WorkflowCore.Node

    /// A branch that has returned, and whose outcome its fork has not received yet.
    ///
    /// `@unchecked Sendable`: used only on the shard's thread.
    struct HeldBranch: @unchecked Sendable {
        let ticket: RunCore.Ticket
        let fork: Node
        let doubts: [HistoryPath]
        /// Whether another branch of the fork, at any depth, is between two operations.
        let hasBusySibling: () -> Bool
        let resume: () -> Void
    }

    struct State {
        var heldBranches: [HeldBranch] = []
        /// Whether a job of `DeferredInterruptions` is queued.
        var isInterruptionQueued: Bool = false
    }

    /// Together with the key, these parts of a problem's message fit in a `RunDiagnosis`.
    private static let reasonBytesMax: Int = 280
    private static let inputBytesMax: Int = 160

    let host: any RunHost
    private let shared: SharedRunState

    init(_ host: any RunHost, _ shared: SharedRunState) {
        self.host = host
        self.shared = shared
    }

    // MARK: Reporting

    /// Returns the goal of an operation in doubt. `identity` lets an operator find its effect.
    static func goal(reason: String, identity: String, input: [UInt8]?) -> RunWait.Goal {
        func abridged(_ text: String, to bytes: Int) -> String {
            text.utf8.count > bytes ? text.prefix(bytes: bytes) + "…" : text
        }
        var facts: String = identity
        if let input {
            facts += ", input " + abridged(String(decoding: input, as: UTF8.self), to: inputBytesMax)
        }
        return .doubt(problem: "\(abridged(reason, to: reasonBytesMax)) (\(facts))")
    }

    func log(_ operation: Node, because reason: String) {
        let path: HistoryPath = shared.core.history.path(of: operation)
        host.logger.warning("\"\(path)\" of \(host.address) is in doubt: \(reason)")
    }

    /// Adds the run's problem to the next record. Other records update it only if the wake time changes.
    func refreshStatus() {
        shared.core.updateStatus()
        shared.core.isChanged = true
    }

    // MARK: Holding branches

    /// Whether the outcome of a branch would cancel an operation in doubt, or the record of a payment.
    func holds(_ branch: Node, of fork: Node, succeeds: Bool, hasBusySibling: () -> Bool) -> Bool {
        guard shared.core.forks[fork]?.cancelsOthers(ifBranchSucceeds: succeeds) == true,
            !shared.core.history.isReplayOnly(branch)
        else { return false }
        return !doubts(under: fork).isEmpty || !UnsettledSteps.all(under: fork, in: shared.core).isEmpty
            || (hasBusySibling() && IrreversibleResults(in: shared.core.history).exist(under: fork))
    }

    /// Whether a cancellation or a held branch is going to interrupt an operation.
    func isInterrupting(_ operation: Node) -> Bool {
        if shared.core.record.deferredCancellation != nil { return true }
        return shared.doubts.heldBranches.contains { held in
            shared.core.waits[held.ticket] != nil
                && shared.core.history.ancestors(of: operation).contains(held.fork)
        }
    }

    private func doubts(under fork: Node) -> [HistoryPath] {
        Doubts(in: shared.core.history).all(under: fork).map(\.path)
    }

    /// Makes a branch wait, and calls `resume` when its fork can receive its outcome.
    func hold(
        _ branch: Node, of fork: Node, hasBusySibling: @escaping () -> Bool, resume: @escaping () -> Void
    ) {
        let doubts: [HistoryPath] = doubts(under: fork)
        let ticket: RunCore.Ticket = shared.core.wait(
            for: .event(description: "the outcome of an operation in doubt"), at: branch, until: nil)
        shared.doubts.heldBranches.append(
            HeldBranch(
                ticket: ticket, fork: fork, doubts: doubts, hasBusySibling: hasBusySibling, resume: resume))
        host.report(.waitBegan)
    }

    /// Resumes the oldest held branch that no longer needs to wait.
    func settle() {
        guard !shared.doubts.heldBranches.isEmpty else { return }
        let open: [HeldBranch] = shared.doubts.heldBranches.filter { shared.core.waits[$0.ticket] != nil }
        shared.doubts.heldBranches = open
        guard let held = open.first(where: mayResume) else { return }
        _ = shared.core.endWait(held.ticket)
        let scheduler = RunScheduler(host, shared)
        let execution: ExecutionID = shared.core.execution
        host.executor.post { scheduler.report(from: execution) { held.resume() } }
    }

    private func mayResume(_ held: HeldBranch) -> Bool {
        // An operation that an operator has repeated is no longer in doubt, but has no outcome yet.
        let isUnfinished: Bool = held.doubts.contains { path in
            shared.core.history.node(at: path).flatMap(shared.core.history.recordedOperation)?.isOpen == true
        }
        if isUnfinished || !UnsettledSteps.all(under: held.fork, in: shared.core).isEmpty { return false }
        return !held.hasBusySibling()
    }
}
