import Apus
import ApusActorCore
import ApusBase

/// Finds the message for a wait that has a condition. It evaluates the condition once for each message.
final class MessageSelector {
    private let filter: MessageFilter
    private let queue: String
    private var rejected: Set<UInt64> = []
    /// Whether an evaluation is queued on the shard.
    var isScheduled = false

    init(_ filter: MessageFilter, in queue: String) { (self.filter, self.queue) = (filter, queue) }

    var isStop: Bool { filter.stopsAfter != nil }

    /// The arrival time of the first ready message that the condition has not rejected.
    func firstArrival(in mailbox: MailboxCore) -> UInt64? {
        mailbox.ready(in: queue).first { !rejected.contains($0.number) }?.enqueuedAt
    }

    /// Returns the first matching message without removing it, and discards outdated stop messages.
    func select(at time: Timestamp, _ host: any RunHost) -> QueuedMessage? {
        host.queues.reveal(in: queue, at: time.rawValue)
        let ready = host.queues.mailbox.ready(in: queue)
        // Prune the numbers of messages that are no longer queued.
        if rejected.count > 2 * ready.count { rejected.formIntersection(ready.map(\.number)) }
        for message in ready where !rejected.contains(message.number) {
            if let matches = filter.matches, !host.enter(.value, { matches(message.body) }) {
                rejected.insert(message.number)
            } else if message.number <= filter.stopsAfter ?? 0 {
                host.queues.remove(message)
                host.addToCommit([.deleteMessage(message.number)])
            } else {
                return message
            }
        }
        return nil
    }
}
