import ApusActorCore
import ApusBase
import ApusProtocol
import DequeModule

/// The open `work` request of one worker, which receives its offers and cancellations.
///
/// `@unchecked Sendable`: other threads only pass the reference back to the shard.
final class WorkerStream: @unchecked Sendable {
    let request: ShardRequest
    /// The events that wait for credit. Their number is bounded, because an expired offer ends the stream.
    private var backlog: Deque<Payload> = []

    init(_ request: ShardRequest) { self.request = request }

    func send(_ event: WorkerPool.Event, to worker: String) {
        switch event {
        case .offer(let entry): enqueue("offer", entry, for: worker)
        case .cancel(let entry, let end): enqueue("cancel", entry, for: worker, reason: "\(end)")
        case .disconnect: request.reply(.success(.output(.null)))
        }
    }

    private func enqueue(_ type: String, _ entry: LimitEntry, for worker: String, reason: String? = nil) {
        let task = request.request.target.taskName ?? ""
        let lease = Lease(task: task, secret: entry.secret ?? "", worker: worker)
        let event = WorkEvent {
            $0.type = type
            $0.lease = lease.description
            $0.reason = reason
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
