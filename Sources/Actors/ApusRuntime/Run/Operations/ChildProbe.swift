import ApusProtocol
import ApusWorkflowCore
import Synchronization

/// Collects the descriptions of several child actors and reports which of their runs have ended.
final class ChildProbe: Sendable {
    private let progress: Mutex<(waiting: Int, ended: [String])>
    private let completion: @Sendable ([String]) -> Void

    init(count: Int, done: @escaping @Sendable ([String]) -> Void) {
        progress = Mutex((count, []))
        self.completion = done
    }

    /// Records one child's response. A child that cannot be reached counts as running.
    /// - Parameter wasCreated: Whether the child is known to have been created. If so, a missing actor counts
    ///   as ended.
    func record(_ child: String, response result: Result<ActorReply, ActorError>, wasCreated: Bool) {
        switch result {
        case .success(.document(let document)):
            let status = document["run"]?["status"]?.string
            record(child, hasEnded: StoredRunStatus.allCases.contains { $0.hasEnded && $0.name == status })
        case .failure(let error):
            record(child, hasEnded: wasCreated && error.is(.actorNotFound))
        case .success: record(child, hasEnded: false)
        }
    }

    func record(_ child: String, hasEnded: Bool) {
        let ended: [String]? = progress.withLock { progress in
            if hasEnded { progress.ended.append(child) }
            progress.waiting -= 1
            return progress.waiting == 0 ? progress.ended : nil
        }
        if let ended { completion(ended) }
    }
}
