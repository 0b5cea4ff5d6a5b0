import Apus
import ApusActorCore
import ApusBase

// An expired message is deleted only at the next use of its queue, so that expiry wakes no actor. Until then,
// every reader omits it.
extension ActorKindDefinition {
    /// The last time at which a message is still in its queue, or nil if the queue has no `retention`.
    func expiry(of message: QueuedMessage) -> Timestamp? {
        retention(ofQueue: message.queue).map { Timestamp(rawValue: message.availableAt) + $0 }
    }

    func hasExpired(_ message: QueuedMessage, at now: Timestamp) -> Bool {
        guard let expiry = expiry(of: message) else { return false }
        return expiry < now
    }

    func omittingExpired(_ mailbox: MailboxCore, at now: Timestamp) -> MailboxCore {
        var remaining = mailbox
        for (queue, _) in mailbox.counts {
            guard let period = retention(ofQueue: queue) else { continue }
            let span = UInt64(clamping: period.wholeMicroseconds)
            if now.rawValue > span { _ = remaining.expire(queue, before: now.rawValue - span) }
        }
        return remaining
    }

    func retention(ofQueue name: String) -> Duration? {
        if let queue = queues[storedNames.queue(name)] { return queue.rules.retention }
        return deadLetters.source(ofDefault: name) == nil ? nil : DeadLetterQueues.defaultRetention
    }
}
