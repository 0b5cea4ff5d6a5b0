import ApusActorCore
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// Withdraws a cancelled `awaitRun` from its target, which would otherwise keep it until its run ends (W151).
///
/// It works on the history, because a run can be cancelled before its replay reaches the wait. An entry need
/// not name its action, so the target may also receive the withdrawal of another call, which it ignores.
struct AwaitedRuns {
    /// Bounds the withdrawals in one record. Further waits stay until their targets end.
    private static let countMax: Int = 10_000
    private static let bytesMax: Int = 4 << 20
    /// The commands that can make a run continue at a wait that it has withdrawn.
    private static let reopeningCommands: Set<String> = ["recover", "rewind", "restore"]

    let host: any RunHost
    private let shared: SharedRunState

    init(_ host: any RunHost, _ shared: SharedRunState) {
        self.host = host
        self.shared = shared
    }

    /// Returns the unanswered calls below `scope` that may await a run.
    /// - Parameter selection: The sequence numbers of the entries to consider, or nil for all.
    func calls(under scope: WorkflowCore.Node, among selection: Set<UInt64>? = nil) -> [SentMessage] {
        UnansweredCalls(in: shared.core.history).all(under: scope).compactMap { node, entry in
            if let selection, !selection.contains(entry.sequence) { return nil }
            let goal = shared.core.waitTicket(at: node).flatMap { shared.core.waits[$0]?.goal }
            if case .answer(_, needsRun: false)? = goal { return nil }
            guard case .call(let sent, _, _) = entry.operation else { return nil }
            return sent
        }
    }

    /// Posts the withdrawals of calls. The caller must write the operations in the next record.
    func withdraw(_ calls: [SentMessage]) -> [TurnOperation] {
        var operations: [TurnOperation] = []
        var byteCount = 0
        for call in calls.prefix(Self.countMax) where byteCount < Self.bytesMax {
            guard let target = ActorAddress(path: call.target) else { continue }
            let message = host.message(.withdrawWait(call: call.number), to: target, in: nil)
            let operation = host.post(message).operation
            byteCount += operation.byteCount
            operations.append(operation)
        }
        return operations
    }

    /// The request to record for a new `awaitRun`. Its result proves that a child's work is in effect, which
    /// is reported only for a `start` with a pending rollback.
    var requestToRecord: SentMessage.Request? {
        let isSaga: Bool = shared.core.history.lastRollback(under: .root) != nil
        return isSaga ? .awaitRun : nil
    }

    /// Whether the call at `node` was sent before a command that can reopen a cancelled wait.
    func mayBeWithdrawn(at node: WorkflowCore.Node) -> Bool {
        guard let entry = shared.core.history.entry(at: node) else { return false }
        let commands = shared.core.record.recentCommands.filter { $0.time >= entry.recordedAt }
        // A full list may have dropped such a command.
        if commands.count == CommandRecord.countMax { return true }
        return commands.contains { Self.reopeningCommands.contains($0.command) }
    }
}
