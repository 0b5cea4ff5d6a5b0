import ApusProtocol
import ApusWorkflowCore
import Synchronization

/// Collects the descriptions of several child actors and reports which of their runs have ended.
final class ChildProbe: Sendable {
    struct EndedChild: Sendable {
        let address: String
        /// Whether its run has failed or was cancelled.
        let hasFailed: Bool
    }

    private let progress: Mutex<(waiting: Int, ended: [EndedChild])>
    private let completion: @Sendable ([EndedChild]) -> Void

    init(count: Int, done: @escaping @Sendable ([EndedChild]) -> Void) {
        progress = Mutex((count, []))
        self.completion = done
    }

    /// Records one child's response. A child that cannot be reached counts as running.
    /// - Parameter wasCreated: Whether the child is known to have been created. If so, a missing actor counts
    ///   as ended.
    func record(_ child: String, response result: Result<ActorReply, ActorError>, wasCreated: Bool) {
        switch result {
        case .success(.document(let document)):
            let name: String? = document["run"]?["status"]?.string
            let end: StoredRunStatus? = StoredRunStatus.allCases.first { $0.hasEnded && $0.name == name }
            record(end.map { EndedChild(address: child, hasFailed: $0 == .failed || $0 == .cancelled) })
        case .failure(let error) where wasCreated && error.is(.actorNotFound):
            record(EndedChild(address: child, hasFailed: false))
        case .failure, .success: record(nil)
        }
    }

    /// - Parameter child: Nil for a child that is still running.
    func record(_ child: EndedChild?) {
        let ended: [EndedChild]? = progress.withLock { progress in
            if let child { progress.ended.append(child) }
            progress.waiting -= 1
            return progress.waiting == 0 ? progress.ended : nil
        }
        if let ended { completion(ended) }
    }
}
