import Apus
import ApusBase
import ApusProtocol

/// Keeps new asynchronous actions from starting while a partition is handed over or its node stops, and
/// tracks those that are still running. An action that is interrupted after a change fails permanently (A11).
final class ActionHold {
    private unowned let partition: OwnedPartition
    /// When the hold began, or nil if there is none.
    private(set) var start: Timestamp?
    private var heldRequests: [ShardRequest] = []
    /// The actions that were running at `start`, or were admitted later.
    private var actions: [RunningAction] = []

    init(_ partition: OwnedPartition) { self.partition = partition }

    func begin() {
        guard start == nil else { return }
        start = partition.now(partition.shard.reading)
        actions = partition.actors.sortedActors.flatMap(\.parts.runningActions)
    }

    /// Takes the request of an action that is about to start, unless the action may run.
    func takes(_ action: RunningAction) -> Bool {
        guard let start else { return false }
        // Such a stream continues at the next owner.
        if action.isStreamAction, action.isIdempotent || action.isResumed { return false }
        // An action that some hold waits for may need this call. Admitting only the calls of older actions
        // bounds the wait under load, and no two holds can wait for each other.
        if let outermost = action.identity?.startOfOutermostAction, outermost <= start {
            actions.append(action)
            return false
        }
        let request: ShardRequest = action.requests[0]
        if heldRequests.count < partition.shard.settings.deferredRequestsMax {
            heldRequests.append(request)
        } else {
            request.reply(.failure(request.scheduledAt == nil ? .overloaded : .moved))
        }
        return true
    }

    /// Whether an action or an `onRequest` handler has not returned yet.
    var hasRunningActions: Bool {
        actions.contains { !$0.hasEnded && !$0.hasResponded && !$0.isStreamAction }
    }

    /// The time from `start` until the last action with changes times out, or nil if none is running. A
    /// streaming action has no timeout, so it counts for that long after it began.
    func timeForChangedActions() -> Duration? {
        guard let start else { return nil }
        actions.removeAll(where: \.hasEnded)
        let now: Timestamp = partition.now(partition.shard.reading)
        let changed = actions.lazy.filter { $0.mustFinish && (!$0.isStreamAction || now < $0.deadline) }
        return changed.map(\.deadline).max().map { max($0, start).since(start) }
    }

    /// Drops the held calls from other actors and the held firings. They are stored, and start again when the
    /// partition is served.
    func dropStoredRequests() {
        let requests: [ShardRequest] = exchange(&heldRequests, with: [])
        for request in requests {
            if request.inputOrigin == .stored {
                request.reply(.failure(.moved))
            } else {
                heldRequests.append(request)
            }
        }
    }

    /// Ends the hold, and starts the held requests in their order.
    func release() {
        start = nil
        actions = []
        for request in exchange(&heldRequests, with: []).reversed() { partition.dispatcher.retry(request) }
    }

    /// Rejects the held requests with an error which states that they were not executed.
    func rejectAll(with error: ActorError) {
        for request in exchange(&heldRequests, with: []) { request.reply(.failure(error)) }
    }
}
