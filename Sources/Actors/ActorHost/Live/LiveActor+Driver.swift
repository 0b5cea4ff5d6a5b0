import Apus
import ApusIdentifiers
import ByteCoding
import ClientProtocol
import MailboxCore
import Synchronization
import TimeAndChance
import WorkflowCore

/// Brings what the run's code asks for to the thread of the actor's shard.
extension LiveActor: RunDriver {
    func historyTime(in branch: WorkflowCore.Node) -> Timestamp {
        let time = branch == .root ? nil : branchPositions.withLock { $0[branch]?.time }
        return Timestamp(rawValue: time ?? passedAt.load(ordering: .relaxed))
    }

    func inputDigest(in branch: WorkflowCore.Node) -> InputDigest {
        let digest = branch == .root ? nil : branchPositions.withLock { $0[branch]?.inputDigest }
        return digest ?? InputDigest(rawValue: passedInput.load(ordering: .relaxed))
    }

    /// Starts an operation on the shard's thread and waits until it calls back.
    @concurrent func operation<Value: Sendable>(
        _ start: @escaping @Sendable (@escaping @Sendable (Result<Value, any Error>) -> Void) -> Void
    ) async throws -> Value {
        try await withUnsafeThrowingContinuation { continuation in
            shard.executor.perform {
                if self.leavesBehind() { return }
                let call = OpenOperation(continuation, of: self)
                self.whenFree {
                    start { call.resume($0) }
                    self.recordPendingIfUnsafe()
                }
            }
        }
    }

    /// The same as `operation`, with fewer closures: steps are what a node does most.
    @concurrent func step(_ request: StepRequest) async throws -> OperationResult {
        try await withUnsafeThrowingContinuation { continuation in
            let entry = shard.executor.enter()
            guard entry.isInside, turn == nil else {
                shard.executor.leave(entry)
                return shard.executor.post {
                    self.whenFree { if !self.leavesBehind() { self.startStep(request, continuation) } }
                }
            }
            if !leavesBehind() { startStep(request, continuation) }
            shard.executor.leave(entry)
        }
    }

    /// A record does not fit its type any more (W7). The code of a branch that is given up changes nothing.
    func stall(_ reason: String, in scope: WorkflowCore.Node) {
        // What the code asks for next comes to the shard behind this.
        shard.executor.perform { [self] in
            whenFree { [self] in
                if !run.isClosed, run.history.isOpen(scope) { stall(reason) }
            }
        }
    }
}
