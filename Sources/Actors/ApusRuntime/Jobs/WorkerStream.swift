import ApusActorCore
import ApusBase
import ApusProtocol
import DequeModule

/// The open `work` request of one worker, which receives its offers and cancellations.
///
/// `@unchecked Sendable`: other threads only pass the reference back to the shard.
final class WorkerStream: @unchecked Sendable {
    let request: ShardRequest
    private let task: String
    /// The events that wait for credit. Their number is bounded, because an expired offer ends the stream.
    private var backlog: Deque<Payload> = []

    /// The values of `WorkEvent.type`.
    private enum EventType: String { case offer, cancel }

    init(_ request: ShardRequest, task: String) {
        self.request = request
        self.task = task
    }

    func send(_ event: WorkerPool.Event, to worker: String, permitsNext: Bool = false) {
        switch event {
        case .offer(let entry): send(.offer, about: entry, to: worker, permitsNext: permitsNext)
        case .cancel(let entry, let end): send(.cancel, about: entry, to: worker, reason: "\(end)")
        case .disconnect: request.reply(.success(.output(.null)))
        }
    }

    /// Sends an event about a job, or queues it until the stream has credit.
    private func send(
        _ type: EventType, about entry: LimitEntry, to worker: String, reason: String? = nil,
        permitsNext: Bool = false
    ) {
        // Every `queueJob` message has a secret. No worker could start an entry without one, so its offer
        // is left to expire.
        guard let secret = entry.secret else { return }
        let lease = Lease(task: task, secret: secret, worker: worker)
        let event = WorkEvent {
            $0.type = type.rawValue
            $0.lease = lease.description
            $0.reason = reason
            $0.next = permitsNext.nilIfFalse
            $0.kind = entry.address.kind.name
            $0.key = entry.address.key.parts
        }
        backlog.append(Payload(encoding: event))
        flush()
    }

    /// Sends waiting events as far as the stream's credit allows.
    func flush() {
        while request.request.stream?.hasCredit == true, let value = backlog.popFirst() {
            // The position has no meaning. It lets nodes and clients repeat the request after a failover.
            request.yield(.value(value, position: "0"))
        }
    }
}
