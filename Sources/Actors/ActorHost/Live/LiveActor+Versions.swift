import Apus
import WorkflowCore

/// Runs that go on with other code than they have begun with.
extension LiveActor {
    @concurrent func version(
        _ name: String, in scope: WorkflowCore.Node, latest: UInt64
    ) async throws -> UInt64 {
        try await operation { resume in
            guard !self.run.isClosed, self.run.history.isOpen(scope) else {
                return resume(.failure(RunClosed()))
            }
            // The history shows it again on each replay, so it needs no record.
            if self.run.history.hasPassed(name, in: scope) { return resume(.success(1)) }
            guard let (node, recorded) = self.visit(.name(name), .version, in: scope) else {
                return resume(.failure(RunClosed()))
            }
            guard case .version(let version) = recorded else {
                self.commit.replace(self.entry(.version(latest), at: node))
                return resume(.success(latest))
            }
            guard version <= latest else {
                let path = self.run.history.path(of: node)
                self.stall(
                    """
                    the run uses version \(version) of "\(path)", but this code supports only versions up \
                    to \(latest)
                    """)
                return resume(.failure(RunClosed()))
            }
            resume(.success(version))
        }
    }

    @concurrent func leaveOut(
        _ name: String, _ kind: OperationKind, in scope: WorkflowCore.Node
    ) async throws {
        try await operation { (resume: @escaping @Sendable (Result<Void, any Error>) -> Void) in
            guard !self.run.isClosed, self.run.history.isOpen(scope) else {
                return resume(.failure(RunClosed()))
            }
            do throws(Divergence) {
                try self.run.history.leaveOut(name, kind, in: scope)
                resume(.success(()))
            } catch {
                self.stall(error.description)
                resume(.failure(RunClosed()))
            }
        }
    }
}
