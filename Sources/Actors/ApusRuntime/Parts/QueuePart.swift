import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore
import Logging

/// Connects the queues to the run that takes messages, and to the senders that wait for replies.
protocol QueueHost: TurnHost {
    var hasRunEnded: Bool { get }
    /// Whether the run has failed. An operator can continue it, so it still accepts other actors' messages.
    var hasRunFailed: Bool { get }
    var isParked: Bool { get }
    var isQuarantined: Bool { get }
    func isRunWaiting(on queue: String) -> Bool
    /// Delivers a message directly to the waiting run without storing it in the queue. Calls `then` after the
    /// commit.
    func deliverDirectly(_ message: QueuedMessage, _ then: @escaping () -> Void)
    /// Lets the run take queued messages, if it is waiting for any.
    func messagesArrived()
    /// Passes a webhook event that arrived after the run ended to `onUnreadMessages`.
    func offerLateEvent(_ message: QueuedMessage)

    var waiterCount: Int { get }
    /// Defers the response to `request` until the message is completed or the timeout expires.
    func wait(for message: UInt64, _ timeoutMillis: UInt64?, _ request: ShardRequest)
    func hasWaiters(of message: UInt64) -> Bool
    func notifyWaiters(of message: UInt64, _ result: Result<ActorReply, ActorError>)
}

extension QueueHost {
    func offerLateEvent(_ message: QueuedMessage) {}
    func hasWaiters(of message: UInt64) -> Bool { false }
}

/// The queues of an actor. Its own turns add messages here, and all other senders use `MessageIntake`.
///
/// `@unchecked Sendable`: user code reads `mailbox` only in a turn, while all other work of the actor waits.
final class QueuePart: ActorPart, QueueSource, @unchecked Sendable {
    enum ExpiryProgress { case unfinished, finished }

    static let messagesPerRecordMax = QueuedMessage.numbersPerRecord
    /// The size of the messages that expire, or that a condition examines, before the shard serves other
    /// actors.
    static let bytesPerJob: Int = 1 << 20

    private(set) var mailbox = MailboxCore()
    /// The source of the mailbox's stored part; nil until the actor is loaded or its mailbox is paged.
    private(set) var storage: StoredMailbox?
    /// Whether `QueuePaging` waits for the state store to apply a record.
    var awaitsApply: Bool = false
    /// Whether the stored messages are being deleted without the mailbox.
    private var isDetached: Bool = false
    private var hasFailedKeyRead: Bool = false
    let deduplication: DeduplicationPart
    private let outbox: OutboxPart
    let blobs: BlobPart

    init(_ deduplication: DeduplicationPart, _ outbox: OutboxPart, _ blobs: BlobPart) {
        self.deduplication = deduplication
        self.outbox = outbox
        self.blobs = blobs
    }

    var intake: MessageIntake { MessageIntake(queues: self) }

    // MARK: Paging

    func restore(_ host: any PartHost) throws {
        let stored = StoredMailbox(host.storage)
        storage = stored
        mailbox = try MailboxCore(loading: stored) { host.kind.storedNames.queue($0) }
        mailbox.loadFirstMessages(windowBytes: host.settings.queueWindowBytesMax)
        try stored.checkReads()
    }

    /// Whether the mailbox has returned an incomplete result. The activation must then end without a record.
    var hasFailedRead: Bool { hasFailedKeyRead || (mailbox.isPaged && storage?.failure != nil) }

    /// Whether the actor's next record must be passed to `index`.
    func needsIndexing(windowBytes: Int) -> Bool {
        hasFailedKeyRead || mailbox.needsIndexing(windowBytes: windowBytes)
    }

    /// Returns the changes to the mailbox's index that must share a record with `operations`.
    func index(
        _ operations: some Sequence<TurnOperation>, mayPage: Bool, _ host: any PartHost
    ) throws -> [TurnOperation] {
        try storage?.checkReads()
        if hasFailedKeyRead { throw ActorError.storeUnavailable }
        guard !isDetached else { return [] }
        let windowBytes = host.settings.queueWindowBytesMax
        let changes = try mailbox.record(operations) { host.kind.storedNames.queue($0) }
        guard mayPage, mailbox.needsPaging(windowBytes: windowBytes) else { return changes }
        let stored = storage ?? StoredMailbox(host.storage)
        storage = stored
        return mailbox.beginPaging(windowBytes: windowBytes, in: stored)
    }

    func didApply(through mark: Int) {
        awaitsApply = false
        mailbox.didApply(through: mark)
    }

    /// Stops maintaining the index. The next record must delete it, and the activation must end.
    func detach() { isDetached = true }

    // MARK: Adding

    /// Skips the message numbers that the log's records so far may have used.
    func reserveNumbers(_ host: any TurnHost) {
        mailbox.reserve(through: QueuedMessage.lastNumber(at: host.logPosition))
    }

    /// Adds a message to the mailbox and returns it. Returns nil if the queue is full.
    /// - Parameter work: Identifies the run's operation that has sent the message. Like a deduplication key,
    ///   it distinguishes messages with equal bodies. A client's idempotency key does not, because a message
    ///   that is sent again after a restore has a new one.
    func enqueue(
        _ message: OutgoingMessage, requester: [UInt8]? = nil, work: String? = nil,
        origin: UInt64? = nil, failure: DeliveryFailure? = nil, _ host: any TurnHost
    ) -> QueuedMessage? {
        let key: String? = work ?? message.options.deduplicationKey
        let now = host.now
        reserveNumbers(host)
        return mailbox.enqueue(
            message.body, to: message.queue, capacity: message.rules.capacity, at: now.rawValue,
            requester: requester, visibleAt: message.delay > .zero ? (now + message.delay).rawValue : 0,
            priority: message.options.priority, keyHash: key.map { XXH64.hash(Array($0.utf8)) } ?? 0,
            sender: message.sender, origin: origin, failure: failure)
    }

    func storeKey(_ key: String?, of message: QueuedMessage, _ host: any PartHost) -> [TurnOperation] {
        guard let key else { return [] }
        return deduplication.storeOutcome(
            .message(queue: message.queue, key: key, isAwaited: false),
            .result(.success(.accepted(message.number))), host)
    }

    // MARK: Restoring from a backup

    /// Removes up to `limit` messages whose first number is at most `last`, and returns their deletions.
    func removeMessages(originatingThrough last: UInt64, limit: Int) -> [TurnOperation] {
        mailbox.removeMessages(originatingThrough: last, limit: limit).map(TurnOperation.deleteMessage)
    }

    /// Adds or replaces a message, and returns the operations that store it. The stored message keeps the
    /// queue name of the backup, so that a rename can be rolled back.
    func adopt(_ saved: QueuedMessage, _ host: any PartHost) -> [TurnOperation] {
        var message = saved
        message.queue = host.kind.storedNames.queue(saved.queue)
        let replaced = mailbox.message(message.number)
        if let replaced { mailbox.remove(replaced) }
        mailbox.adopt(message)
        return replaced == nil ? [.put(saved)] : [.deleteMessage(saved.number), .put(saved)]
    }

    // MARK: Messages from the actor's own turns

    func byteCount(of effects: TurnEffects, _ host: any TurnHost) -> Int {
        effects.messages.reduce(0) { total, message in
            let headerBytes: Int = 128 + 2 * message.queue.utf8.count
            let keyBytes: Int = message.options.deduplicationKey?.utf8.count ?? 0
            let senderBytes: Int = message.sender?.count ?? 0
            return total + headerBytes + keyBytes + senderBytes + message.body.count
        }
    }

    /// Throws `queue.full` if a turn's messages do not fit.
    /// - Parameter mayUseBacklog: Whether the turn may exceed a capacity, because no client can retry it.
    func checkRoom(
        for messages: [OutgoingMessage], mayUseBacklog: Bool, _ host: any PartHost
    ) throws(ActorError) {
        var arriving: [String: Int] = [:]
        var counts: [String: Int] = [:]
        for message in messages where isNew(message, host) {
            let queue = message.queue
            if mayUseBacklog, hasRoomForOwnBacklog(in: queue, host) { continue }
            arriving[queue, default: 0] += 1
            let countMax: Int = message.rules.capacity - arriving[queue, default: 0]
            guard mailbox.count(in: queue) > countMax else { continue }
            let count: Int = counts[queue] ?? unexpiredCount(in: queue, host)
            counts[queue] = count
            guard count <= countMax else { throw .queueFull(queue, capacity: message.rules.capacity) }
        }
    }

    /// Counts a queue's messages, without those that have expired and are not deleted yet (A210).
    func unexpiredCount(in queue: String, _ host: any PartHost) -> Int {
        let cutoff: UInt64 = host.kind.expiryCutoff(ofQueue: queue, at: host.now)
        guard mailbox.earliestArrival(in: queue) < cutoff else { return mailbox.count(in: queue) }
        return mailbox.summary(of: queue, since: cutoff)?.count ?? 0
    }

    /// The actor's own turns get twice the limit, so that messages from other actors cannot make them fail.
    private func hasRoomForOwnBacklog(in queue: String, _ host: any PartHost) -> Bool {
        mailbox.byteCount(in: queue) < 2 * host.backlogBytesMax
    }

    func check(_ effects: TurnEffects, _ host: any TurnHost) throws(ActorError) {
        guard !effects.messages.isEmpty else { return }
        if effects.needsRun, try host.rejectsMessages { throw .runEnded }
        let messages = effects.messages.filter { isNew($0, host) }
        for message in messages {
            try ActorError.checkSize(message.body.count, "the message", limit: message.rules.messageBytesMax)
        }
        let reserved = QueuedMessage.lastNumber(at: host.logPosition)
        let used = Int(clamping: max(mailbox.lastNumber, reserved) - reserved)
        guard messages.count <= max(0, Self.messagesPerRecordMax - used) else { throw .tooManyMessages }
        guard messages.reduce(0, { $0 + $1.body.count }) <= RecordedValue.bytesMax else {
            throw .tooMuchMessageData
        }
    }

    func apply(_ effects: TurnEffects, to turn: inout RecordableTurn, _ host: any TurnHost) {
        // Check each message as it is queued, because one turn can send the same key twice.
        for var message in effects.messages where isNew(message, host) {
            // `checkRoom` has admitted the message.
            message.rules.capacity = .max
            turn.hasMessages = true
            // If a storage read fails, queue the message rather than lose it or fail the turn.
            if (try? host.rejectsMessages) == true, (try? outbox.loadUndelivered(host)) != nil {
                turn.operations += storeUndelivered(message, host)
            } else if let queued = enqueue(message, host) {
                turn.operations +=
                    [.put(queued)] + storeKey(message.options.deduplicationKey, of: queued, host)
            }
        }
        deleteExpiredLater(besides: effects.messages, host)
        // Ensure that the turn needs a record, which `index` rejects. Otherwise it could be acknowledged.
        if hasFailedKeyRead { turn.operations.append(.set(.state, host.instance.encodedState)) }
    }

    /// Frees the space of expired messages after the turn, because their queues may have no consumer.
    private func deleteExpiredLater(besides messages: [OutgoingMessage], _ host: any TurnHost) {
        guard !messages.isEmpty, nextExpiry(host) <= host.now.rawValue, let host = host as? any QueueHost
        else { return }
        let queues: [String] = Set(messages.map(\.queue)).sorted()
        host.scheduleNextRound { [self] in
            if host.isActive { expire(in: queues, host) }
        }
    }

    /// A failed read ends the activation instead of the turn, because a run would record the turn's error.
    private func isNew(_ message: OutgoingMessage, _ host: any PartHost) -> Bool {
        let key = message.options.deduplicationKey
        do {
            return try !deduplication.isKnown(messageKey: key, in: message.queue, host)
        } catch {
            hasFailedKeyRead = true
            return false
        }
    }

    /// Stores a message as undelivered because the run has ended. The sending turn still succeeds.
    private func storeUndelivered(_ message: OutgoingMessage, _ host: any PartHost) -> [TurnOperation] {
        host.logger.error(
            "\(host.address) sent a message to its own queue \"\(message.queue)\" after its run ended")
        let undelivered = UndeliveredMessage(
            time: host.now.rawValue, target: host.address, queue: message.queue, body: message.body,
            error: ReplyRecord.encode(.failure(.runEnded)),
            delivery: MessageDelivery(message.options, delay: message.delay))
        return outbox.storeUndelivered(undelivered, host)
    }

    // MARK: Taking, completion and redelivery

    // Taking or removing a message changes only memory. The caller must record the removal.

    func take(from queues: [String], upTo limit: Int, at time: UInt64) -> [QueuedMessage] {
        mailbox.take(from: queues, upTo: limit, at: time)
    }

    /// Returns the page for which the caller should wait before it takes messages, if there is one.
    func uncachedPage(
        of queues: [String], taking limit: Int, at time: UInt64, _ host: any PartHost
    ) -> Footprint? {
        guard let page = mailbox.nextPage(of: queues, taking: limit, at: time) else { return nil }
        let footprint = Footprint.messages(page, of: host.id)
        return host.loader?.shouldWait(for: footprint) == true ? footprint : nil
    }

    /// Makes a queue's delayed messages available if they are due.
    func promoteDue(in queue: String, at time: UInt64) { mailbox.promoteDue(in: queue, at: time) }

    func countDue(in queue: String, upTo limit: Int) { mailbox.countDue(in: queue, upTo: limit) }

    func remove(_ message: QueuedMessage) { mailbox.remove(message) }
    func withdraw(_ message: QueuedMessage) { mailbox.withdraw(message) }
    func forget(_ queue: String) { mailbox.forget(queue) }
    func remove(numbers: Set<UInt64>) { mailbox.remove(numbers: numbers) }

    /// Sets the request that awaits a queued message's reply. Returns the operation that stores the updated
    /// message, or nil if the message is not queued.
    func setRequester(_ identity: RequestIdentityID, of number: UInt64) -> TurnOperation? {
        mailbox.setRequester(identity.encoded, of: number).map { .put($0) }
    }

    /// Returns the earliest time at which `expire` can drop a message.
    func nextExpiry(_ host: any PartHost) -> UInt64 {
        host.kind.queues.reduce(UInt64.max) { next, queue in
            guard let retention = queue.value.rules.retention else { return next }
            let (time, overflows) = mailbox.earliestArrival(in: queue.key)
                .addingReportingOverflow(UInt64(clamping: retention.wholeMicroseconds) + 1)
            return overflows ? next : min(next, time)
        }
    }

    /// Drops a batch of the messages that have waited longer than each queue's retention, and fails their
    /// senders.
    @discardableResult
    func expire(in queues: [String], bytesMax: Int = bytesPerJob, _ host: any QueueHost) -> ExpiryProgress {
        var progress = ExpiryProgress.finished
        for queue in queues {
            guard let (expired, error) = removeExpired(from: queue, bytesMax: bytesMax, host) else {
                continue
            }
            recordExpiry(of: expired, with: error, host)
            let cutoff = host.kind.expiryCutoff(ofQueue: queue, at: host.now)
            if mailbox.earliestArrival(in: queue) < cutoff { progress = .unfinished }
        }
        return progress
    }

    private func recordExpiry(of messages: [QueuedMessage], with error: ActorError, _ host: any QueueHost) {
        for message in messages {
            host.addToCommit(delete(message, with: error, host))
            host.flushIfOverLimit()
        }
        let numbers = messages.map(\.number)
        host.record([]) {
            for number in numbers { host.notifyWaiters(of: number, .failure(error)) }
        }
    }

    /// Drops one message if it has expired, and returns whether it has.
    func expireIfDue(_ number: UInt64, _ host: any QueueHost) -> Bool {
        guard nextExpiry(host) <= host.now.rawValue, let message = mailbox.message(number),
            let retention = host.kind.retention(ofQueue: message.queue),
            message.availableAt < host.kind.expiryCutoff(ofQueue: message.queue, at: host.now)
        else { return false }
        mailbox.remove(message)
        let error: ActorError = reportExpiry(count: 1, in: message.queue, after: retention, host)
        recordExpiry(of: [message], with: error, host)
        return true
    }

    /// Drops all expired messages in one job, for a caller that cannot continue later.
    func expireAll(in queues: [String], _ host: any QueueHost) {
        var progress = ExpiryProgress.unfinished
        while progress == .unfinished { progress = expire(in: queues, host) }
    }

    /// Removes and returns the next batch of a queue's expired messages with the error for their senders, or
    /// returns nil if none have expired.
    func removeExpired(
        from queue: String, bytesMax: Int = bytesPerJob, _ host: any TurnHost
    ) -> ([QueuedMessage], ActorError)? {
        guard let retention = host.kind.retention(ofQueue: queue) else { return nil }
        let cutoff = host.kind.expiryCutoff(ofQueue: queue, at: host.now)
        let expired = mailbox.expire(queue, before: cutoff, bytesMax: bytesMax)
        guard !expired.isEmpty else { return nil }
        return (expired, reportExpiry(count: expired.count, in: queue, after: retention, host))
    }

    /// Logs expired messages, and returns the error for their senders.
    private func reportExpiry(
        count: Int, in queue: String, after retention: Duration, _ host: any TurnHost
    ) -> ActorError {
        host.logger.warning("unread messages expired in queue \"\(queue)\" of \(host.address): \(count)")
        return ActorError(.messageExpired, "the message expired after \(retention) in queue \"\(queue)\"")
    }

    /// Returns the operations that delete a stored message and store its sender's error.
    func delete(
        _ message: QueuedMessage, with error: ActorError, _ host: any PartHost
    ) -> [TurnOperation] {
        [.deleteMessage(message.number)] + storeReply(to: TakenMessage(message), .failure(error), host)
    }

    /// Returns the operations that store a message's reply, so that a retried request receives the same
    /// reply.
    func storeReply(
        to message: TakenMessage, _ result: Result<ActorReply, ActorError>, _ host: any PartHost
    ) -> [TurnOperation] {
        guard let identity = message.requester.flatMap({ try? RequestIdentityID.decode($0) }) else {
            return []
        }
        let reply: [TurnOperation] = deduplication.storeOutcome(identity, .result(result), host)
        guard identity.numbers(after: RequestIdentityID.callKeyPrefix) != nil else { return reply }
        // After a failure, a resent request needs the number to find the message.
        let outcome: ActorReply = (try? result.get()) ?? .accepted(message.number)
        let key: RequestIdentityID = ResentRequests.entryKey(forKeyHash: message.keyHash)
        return reply + deduplication.storeOutcome(key, .result(.success(outcome)), host)
    }

    /// Puts a received message back in its queue under its original number, for redelivery after
    /// `visibility`.
    func reinsert(
        _ message: TakenMessage, after visibility: Duration, delivery: UInt64, _ host: any PartHost
    ) -> TurnOperation {
        let queued = QueuedMessage(
            number: message.number, queue: host.kind.storedNames.queue(message.queue), body: message.body,
            enqueuedAt: host.now.rawValue,
            requester: message.requester,
            visibleAt: visibility > .zero ? (host.now + visibility).rawValue : 0,
            priority: message.priority, delivery: delivery, keyHash: message.keyHash, sender: message.sender,
            origin: message.originalNumber)
        mailbox.restore(queued)
        return .put(queued)
    }

    /// Moves a message to the end of `queue`, under a new message number.
    /// - Returns: The operation that stores the moved message, or nil if `queue` is full.
    func requeue(
        _ message: QueuedMessage, in queue: String, _ rules: QueueRules, body: [UInt8]? = nil,
        _ host: any TurnHost
    ) -> TurnOperation? {
        let outgoing = OutgoingMessage(
            queue: queue, body: body ?? message.body, rules: rules, delay: .zero, options: MessageOptions(),
            sender: message.sender)
        guard let queued = enqueue(outgoing, origin: message.firstNumber, host) else { return nil }
        mailbox.remove(message)
        return .put(queued)
    }

    // MARK: Retention

    static func expiryBlocker(on actor: DescribedActor) throws -> ExpiryBlocker? {
        let status: StoredRunStatus? = try actor.runRecord()?.workflowStatus
        let isFinal: Bool = status == .completed || status == .cancelled
        // The policy for approvals also decides on the messages that wait behind an approval.
        let keepsBacklog: Bool = try !isFinal && !AttributePart.awaitsApproval(actor)
        return try actor.queues().expiryBlocker(keepsBacklog: keepsBacklog)
    }
}

extension PartHost {
    /// The size of a full queue. Within the disk reserve, it is much lower.
    var backlogBytesMax: Int {
        guard isLowOnDisk else { return settings.queueBacklogBytesMax }
        return min(settings.queueBacklogBytesMax, settings.lowDiskQueueBytesMax)
    }
}

extension TurnOperation {
    static func put(_ message: QueuedMessage) -> Self {
        .put(.message, id: itemID(message.number), message.encoded())
    }
}

extension ActorError {
    /// Returns a copy of this error that reports the message as already stored, so that the sender does not
    /// resend it.
    func adding(pendingMessage number: UInt64?) -> ActorError {
        guard let number else { return self }
        var error = self
        error.message += "; message \(number) is stored, and will be processed if the run continues"
        error.metadata["pendingMessage"] = String(number)
        return error
    }
}
