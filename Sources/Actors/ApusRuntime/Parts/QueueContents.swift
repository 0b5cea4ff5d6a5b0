import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusStorage

/// A read-only view of an actor's queues, in memory or in the state store.
///
/// An expired message is deleted only at the next use of its queue, so that expiry wakes no actor. Until
/// then, this view omits it.
struct QueueContents {
    let mailbox: MailboxCore
    private let storage: StoredMailbox?
    private let kind: (any ActorKindDefinition)?
    private let now: Timestamp

    init(_ queues: QueuePart, of kind: any ActorKindDefinition, at now: Timestamp) {
        mailbox = queues.mailbox
        storage = queues.storage
        self.kind = kind
        self.now = now
    }

    /// - Parameter kind: The actor's kind, or nil if the program lacks it.
    init(loading storage: StoredMailbox, of kind: (any ActorKindDefinition)?, at now: Timestamp) throws {
        mailbox = try MailboxCore(loading: storage) { kind?.storedNames.queue($0) ?? $0 }
        self.storage = storage
        self.kind = kind
        self.now = now
    }

    /// Returns the totals of each non-empty queue, sorted by name.
    func summaries() throws -> [QueueSummary] { try reading { bestKnownSummaries } }

    /// Like `summaries`, but after a failed read the totals can include expired messages.
    var bestKnownSummaries: [QueueSummary] {
        mailbox.summaries(cutoff: cutoff)
    }

    /// Returns the first messages of a queue after `number`: up to `limit`, and about `bytesMax` bytes.
    func messages(
        in queue: String, after number: UInt64 = 0, limit: Int, bytesMax: Int,
        where isIncluded: (QueuedMessage) -> Bool = { _ in true }
    ) throws -> [QueuedMessage] {
        try reading {
            var page: [QueuedMessage] = []
            var bytes = 0
            for message in mailbox.messages(in: queue, after: number, since: cutoff(of: queue)) {
                guard isIncluded(message) else { continue }
                page.append(message)
                bytes += message.body.count
                if page.count >= limit || bytes >= bytesMax { break }
            }
            return page
        }
    }

    /// Counts the matching unexpired messages of a queue. This reads the whole queue.
    func count(in queue: String, where isIncluded: (QueuedMessage) -> Bool) throws -> Int {
        try reading { mailbox.messages(in: queue, since: cutoff(of: queue)).count(where: isIncluded) }
    }

    /// Returns the unexpired message of a queue with this number.
    func message(_ number: UInt64, in queue: String) throws -> QueuedMessage? {
        guard let message = try reading({ mailbox.message(number) }) else { return nil }
        return message.queue == queue && message.availableAt >= cutoff(of: queue) ? message : nil
    }

    /// Returns the blocker of the first queue whose unexpired messages can still be handled.
    ///
    /// Without `keepsBacklog`, only dead letters and webhook events count, which no sender repeats. The
    /// counters of a paged mailbox do not identify events, so all its messages count.
    func expiryBlocker(keepsBacklog: Bool) throws -> ExpiryBlocker? {
        try reading {
            for (queue, _) in mailbox.counts {
                let hasDeadLetters: Bool = kind?.deadLetters.contains(queue) == true
                let holdsAll: Bool = hasDeadLetters || keepsBacklog || mailbox.isPaged
                let arrival: UInt64? =
                    holdsAll ? mailbox.lateArrival(in: queue, since: cutoff(of: queue)) : lastEvent(in: queue)
                guard let arrival else { continue }
                // A message expires when it is older than the period.
                let end = kind?.retention(ofQueue: queue).map { Timestamp(rawValue: arrival) + $0 }
                let reviewTime: Timestamp? = end.map { $0 + .microseconds(1) }
                return ExpiryBlocker(hasDeadLetters ? .deadLetters : .messages, reviewAt: reviewTime)
            }
            return nil
        }
    }

    /// Returns when the last unexpired webhook event of a queue became available.
    private func lastEvent(in queue: String) -> UInt64? {
        let events = mailbox.messages(in: queue, since: cutoff(of: queue)).filter(\.isWebhookEvent)
        return events.map(\.availableAt).max()
    }

    /// Returns the result of `body`, or throws if it is incomplete because a read has failed.
    func reading<Value>(_ body: () -> Value) throws -> Value {
        let value = body()
        try storage?.checkReads()
        return value
    }

    private func cutoff(of queue: String) -> UInt64 { kind?.expiryCutoff(ofQueue: queue, at: now) ?? 0 }
}

extension StoredMailbox {
    /// Returns the totals of each non-empty queue without loading the mailbox.
    func summaries(
        of kind: (any ActorKindDefinition)?, at now: Timestamp, skipsUndecodable: Bool = false
    ) throws -> [QueueSummary] {
        let summaries = try summaries(
            skipsUndecodable: skipsUndecodable,
            currentName: { kind?.storedNames.queue($0) ?? $0 },
            cutoff: { kind?.expiryCutoff(ofQueue: $0, at: now) ?? 0 })
        try checkReads()
        return summaries
    }
}

extension PartitionIndex {
    /// Visits the totals of the non-empty queues of each actor of a kind. They omit undecodable messages, and
    /// an actor whose index is undecodable. That actor's own requests report the error.
    func forEachMailbox(
        of name: String, _ kind: (any ActorKindDefinition)?, at now: Timestamp,
        _ visit: (ActorID, [QueueSummary]) -> Void
    ) throws(StoreError) {
        for actor in try actorsWithMessages(of: name) {
            do {
                let mailbox = StoredMailbox(of: actor, in: self)
                visit(actor, try mailbox.summaries(of: kind, at: now, skipsUndecodable: true))
            } catch let error as StoreError {
                throw error
            } catch {
                continue
            }
        }
    }
}

extension ActorKindDefinition {
    /// Messages that became available before the returned time have expired.
    func expiryCutoff(ofQueue name: String, at now: Timestamp) -> UInt64 {
        guard let period = retention(ofQueue: name) else { return 0 }
        return now.rawValue - min(now.rawValue, UInt64(clamping: period.wholeMicroseconds))
    }

    func retention(ofQueue name: String) -> Duration? {
        if let queue = queues[storedNames.queue(name)] { return queue.rules.retention }
        return deadLetters.source(ofDefault: name) == nil ? nil : DeadLetterQueues.defaultRetention
    }

    /// Whether an actor with these queues needs attention for a reason that `isDerivedFromQueues`.
    func needsAttention(for reason: AttentionReason, _ summaries: [QueueSummary]) -> Bool {
        summaries.contains { queue in
            if deadLetters.contains(queue.name) { return reason == .deadLetters }
            guard let capacity = queues[queue.name]?.rules.capacity else { return false }
            if reason == .fullQueue { return queue.count >= capacity }
            return reason == .backlog && queue.count > capacity
        }
    }
}
