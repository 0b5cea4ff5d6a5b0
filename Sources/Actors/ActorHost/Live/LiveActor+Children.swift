import Apus
import ByteCoding
import ClientProtocol
import Identifiers
import Logging
import MailboxCore
import PartitionStore
import TimeAndChance
import WorkflowCore

/// Ends the runs of other actors that are to end with this one.
extension LiveActor {
    /// The next record has it. If none comes before a crash, the code adopts the child once more.
    @concurrent func adopt(_ child: ActorAddress) async throws {
        try await operation { (resume: @escaping @Sendable (Result<Void, any Error>) -> Void) in
            guard !self.run.isClosed else { return resume(.failure(RunClosed())) }
            guard self.run.adopt(child: child.description) else {
                self.stall("the run has more than \(RunCore.childrenMax) child runs")
                return resume(.failure(RunClosed()))
            }
            resume(.success(()))
        }
    }

    /// The child has ended by itself.
    @concurrent func release(_ child: ActorAddress) async throws {
        try await operation { (resume: @escaping @Sendable (Result<Void, any Error>) -> Void) in
            self.run.forget(child: child.description)
            resume(.success(()))
        }
    }

    func cancelChildren() -> [TurnOperation] {
        let steering = Steering(.cancel(undoing: true), by: address.description)
        let content = ActorMessage.Content.call(action: steering.action, input: steering.document.bytes)
        return run.takeChildren().compactMap { ActorAddress(path: $0) }.map {
            shard.post(message(content, to: $0), from: log).operation
        }
    }
}
