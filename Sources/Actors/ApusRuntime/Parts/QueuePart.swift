import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore
import Logging

/// Connects the queues to the run that takes messages, and to the senders that wait for replies.
protocol QueueHost: TurnHost {
    var hasRunEnded: Bool { get }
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
    func notifyWaiters(of message: UInt64, _ result: Result<ActorReply, ActorError>)
}

extension QueueHost {
    func offerLateEvent(_ message: QueuedMessage) {}
}

/// The queues of an actor. Messages come from clients, from other actors, and from the actor's own turns.
///
/// `@unchecked Sendable`: user code reads `mailbox` only in a turn, while all other work of the actor waits.
final class QueuePart: ActorPart, QueueSource, @unchecked Sendable {
    static let messagesPerRecordMax = QueuedMessage.numbersPerRecord
    /// How many messages from other actors a parked actor's queue accepts beyond its capacity. A full queue
    /// would block all later messages from the sender's partition.
    static let parkedMessagesMax = 10_000
    /// The approximate total size, in bytes, of the webhook events that a full queue still accepts.
    static let webhookBytesMax: Int = 256 << 20

    private(set) var mailbox = MailboxCore()
    private let deduplication: DeduplicationPart
    private let outbox: OutboxPart
    private let blobs: BlobPart

    init(_ deduplication: DeduplicationPart, _ outbox: OutboxPart, _ blobs: BlobPart) {
        (self.deduplication, self.outbox, self.blobs) = (deduplication, outbox, blobs)
    }

    func restore(_ host: any PartHost) throws {
        for item in try host.storage.items(in: .message) {
            var message = try QueuedMessage.decode(item.body)
            message.queue = host.kind.storedNames.queue(message.queue)
            mailbox.restore(message)
        }
    }

    /// Adds a message to the mailbox and returns it. Returns nil if the queue is full.
    /// - Parameter identity: The sending request, whose idempotency key distinguishes messages with equal
    ///   bodies.
    private func enqueue(
        _ message: OutgoingMessage, requester: [UInt8]? = nil, identity: RequestIdentityID? = nil,
        origin: UInt64? = nil, _ host: any TurnHost
    ) -> QueuedMessage? {
        var key = message.options.deduplicationKey
        if case .key(let idempotencyKey) = identity { key = idempotencyKey }
        if host.admission.version < .v3 { key = nil }
        let now = host.now
        mailbox.reserve(through: QueuedMessage.lastNumber(at: host.logPosition))
        return mailbox.enqueue(
            message.body, to: message.queue, capacity: message.rules.capacity, at: now.rawValue,
            requester: requester, visibleAt: message.delay > .zero ? (now + message.delay).rawValue : 0,
            priority: message.options.priority, keyHash: key.map { XXH64.hash(Array($0.utf8)) } ?? 0,
            sender: host.admission.version >= .v3 ? message.sender : nil,
            origin: host.admission.version >= .v3 ? origin : nil)
    }

    private func storeKey(
        _ key: String?, of message: QueuedMessage, _ host: any PartHost
    ) -> [TurnOperation] {
        guard let key else { return [] }
        return deduplication.storeOutcome(
            .message(queue: message.queue, key: key, isAwaited: false),
            .result(.success(.accepted(message.number))), host)
    }

    // MARK: Messages from the actor's own turns

    func byteCount(of effects: TurnEffects, _ host: any TurnHost) -> Int {
        effects.messages.reduce(0) {
            $0 + 128 + 2 * $1.queue.utf8.count + ($1.options.deduplicationKey?.utf8.count ?? 0)
                + $1.body.count + ($1.sender?.count ?? 0)
        }
    }

    func check(_ effects: TurnEffects, _ host: any TurnHost) throws(ActorError) {
        guard !effects.messages.isEmpty else { return }
        if effects.needsRun, try host.rejectsMessages { throw .runEnded }
        var arriving: [String: Int] = [:]
        let messages = effects.messages.filter(isNew)
        for message in messages {
            let (queue, rules) = (message.queue, message.rules)
            arriving[queue, default: 0] += 1
            guard mailbox.count(in: queue) + arriving[queue, default: 0] <= rules.capacity else {
                throw .queueFull(queue, capacity: rules.capacity)
            }
            try ActorError.checkSize(message.body.count, "the message", limit: rules.messageBytesMax)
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
        for message in effects.messages where isNew(message) {
            turn.hasMessages = true
            // If a storage read fails, queue the message rather than lose it or fail the turn.
            if (try? host.rejectsMessages) == true, (try? outbox.loadUndelivered(host)) != nil {
                turn.operations += storeUndelivered(message, host)
            } else if let queued = enqueue(message, host) {
                turn.operations +=
                    [.put(queued)] + storeKey(message.options.deduplicationKey, of: queued, host)
            }
        }
    }

    private func isNew(_ message: OutgoingMessage) -> Bool {
        !deduplication.isKnown(messageKey: message.options.deduplicationKey, in: message.queue)
    }

    /// Stores a message as undelivered because the run has ended. The sending turn still succeeds.
    private func storeUndelivered(_ message: OutgoingMessage, _ host: any PartHost) -> [TurnOperation] {
        host.logger.error(
            "\(host.address) sent a message to its own queue \"\(message.queue)\" after its run ended")
        let undelivered = UndeliveredMessage(
            time: host.now.rawValue, target: host.address, queue: message.queue, body: message.body,
            error: ReplyRecord.encode(.failure(.runEnded)))
        return outbox.storeUndelivered(undelivered, host)
    }

    // MARK: Messages from clients and other actors

    /// Checks a message against its queue's declaration, and returns the queue's rules.
    /// - Parameter decodes: whether to decode the body, which runs user code.
    @discardableResult
    func validate(
        _ body: [UInt8], for queue: String, _ options: MessageOptions, isAwaited: Bool = false,
        decodes: Bool = true, _ host: any TurnHost
    ) throws(ActorError) -> QueueRules {
        guard let declaration = host.kind.queues[queue] else {
            throw .queueUnknown(queue, kind: host.address.kind, known: Array(host.kind.queues.keys))
        }
        let rules = declaration.rules
        try ActorError.checkSize(body.count, "the message", limit: rules.messageBytesMax)
        if decodes { try host.turns.validate { try declaration.validate(body: body) } }
        try options.validate()
        guard !isAwaited || declaration.isCompletable else {
            throw .badRequest("queue \"\(queue)\" does not support replies; send the message without waiting")
        }
        return rules
    }

    /// Queues a client's message.
    /// - Parameter waits: whether to reply when the message is completed, instead of when it is stored.
    func send(
        _ body: Payload, to queue: String, _ options: MessageOptions, waits: Bool, _ timeout: UInt64?,
        _ request: ShardRequest, _ host: any QueueHost
    ) {
        var rules: QueueRules
        let isRefused: Bool
        let blobHolder: String?
        do throws(ActorError) {
            rules = try validate(body.bytes, for: queue, options, isAwaited: waits, host)
            if waits, host.waiterCount >= host.settings.waitersMax { throw .overloaded }
            blobHolder = try blobs.holder(of: request.request)
            isRefused = waits ? host.hasRunEnded : try host.rejectsMessages
        } catch { return request.reply(.failure(error)) }
        if request.request.isWebhookEvent {
            // Accept the event even if the queue is full or the run has ended, because some providers never
            // retry.
            if mailbox.count(in: queue) == rules.capacity {
                logWaitingEvents(in: queue, "the queue is full", host)
            }
            rules.capacity += min(.max - rules.capacity, Self.webhookBytesMax / (256 + body.bytes.count))
        } else if isRefused {
            // Reply after the commit, so that the client never sees an uncommitted end of the run (A12).
            return host.whenCommitted { request.reply(.failure(.runEnded)) }
        }
        expire(in: [queue], host)
        let outgoing = OutgoingMessage(
            queue: queue, body: body.bytes, rules: rules,
            delay: .milliseconds(Int64(clamping: options.delayMillis)), options: options,
            sender: request.request.encodedOrigin)
        let identity = request.request.identityInActor
        guard
            let message = enqueue(
                outgoing, requester: waits ? identity?.encoded : nil, identity: identity, host)
        else {
            let full = ActorError.queueFull(queue, capacity: rules.capacity)
            // Store the error for a session request, because a delayed duplicate must fail too (A13). Do not
            // store it for an idempotency key, so that a retry can succeed once the queue has room.
            guard case .session = identity else { return request.reply(.failure(full)) }
            return deduplication.respond(to: request, with: .failure(full), host)
        }
        let accepted = ActorReply.accepted(message.number)
        let memory = deduplication.storeOutcome(
            request.request, waits ? .message(message.number) : .result(.success(accepted)), host)
        let published = blobHolder.map { blobs.release(heldBy: $0, publishing: true, host) } ?? []
        store(message, published + memory, host) { if !waits { request.reply(.success(accepted)) } }
        if waits { host.wait(for: message.number, timeout, request) }
        if !isRefused { warnIfNeverRead(queue, host) }
        guard isRefused else { return }
        host.offerLateEvent(message)
        if mailbox.count(in: queue) == 1 { logWaitingEvents(in: queue, "the run has ended", host) }
    }

    /// Warns about the first message for an actor whose run completed before its kind had a workflow.
    private func warnIfNeverRead(_ queue: String, _ host: any QueueHost) {
        guard host.hasRunEnded, mailbox.count(in: queue) == 1 else { return }
        host.logger.warning(
            """
            no run reads queue "\(queue)" of \(host.address); if its kind has a workflow now, start it with \
            `apus runs restart`
            """
        )
    }

    private func logWaitingEvents(in queue: String, _ cause: String, _ host: any PartHost) {
        host.logger.warning("webhook events wait in queue \"\(queue)\" of \(host.address); \(cause)")
    }

    /// Queues a message from another actor.
    /// - Parameter position: advances the partition's inbox; called only if the message is accepted.
    /// - Returns: false if the queue is full, in which case the message stays with its sender.
    func receive(
        _ body: [UInt8], to queue: String, _ delivery: MessageDelivery, in trace: TraceContext? = nil,
        position: () -> TurnOperation,
        _ host: any QueueHost
    ) throws(ActorError) -> Bool {
        let options = MessageOptions(priority: delivery.priority, deduplicationKey: delivery.deduplicationKey)
        // Accept messages for an undeclared queue, because the sender may be running a newer deployment.
        var rules =
            host.kind.queues[queue] == nil
            ? Queue<NoInput>(capacity: Self.parkedMessagesMax).rules
            : try validate(body, for: queue, options, decodes: false, host)
        if !host.isQuarantined, let declaration = host.kind.queues[queue] {
            do throws(ActorError) { try host.turns.validate { try declaration.validate(body: body) } } catch {
                // Queue the message despite a type mismatch. The run stalls on it until compatible code is
                // deployed.
                guard error.isTypeMismatch else { throw error }
            }
        }
        host.touch()
        if deduplication.isKnown(messageKey: delivery.deduplicationKey, in: queue) {
            host.record([position()]) {}
            return true
        }
        guard try !host.rejectsMessages else { throw ActorError.runEnded }
        expire(in: [queue], host)
        if host.isParked { rules.capacity += Self.parkedMessagesMax }
        let outgoing = OutgoingMessage(
            queue: queue, body: body, rules: rules,
            delay: .microseconds(Int64(clamping: delivery.delayMicros)),
            options: options, sender: RequestOrigin(trace: trace).encoded())
        guard let message = enqueue(outgoing, host) else {
            // Reject instead of waiting if no run can drain the queue.
            if host.hasRunEnded || host.isParked || host.kind.queues[queue] == nil {
                throw .queueFull(queue, capacity: rules.capacity)
            }
            return false
        }
        let memory = storeKey(delivery.deduplicationKey, of: message, host)
        store(message, [position()] + memory, host) {}
        warnIfNeverRead(queue, host)
        return true
    }

    /// Records a new message. If the run is already waiting for it, the message is accepted and consumed in a
    /// single record.
    private func store(
        _ message: QueuedMessage, _ extra: [TurnOperation], _ host: any QueueHost,
        _ then: @escaping () -> Void
    ) {
        guard message.visibleAt == 0, mailbox.count(in: message.queue) == 1,
            host.isRunWaiting(on: message.queue)
        else {
            host.record([.put(message)] + extra, then)
            return host.messagesArrived()
        }
        _ = mailbox.take(from: [message.queue], upTo: 1, at: host.now.rawValue)
        host.addToCommit(extra)
        host.deliverDirectly(message, then)
    }

    // MARK: Taking, completion and redelivery

    // Taking or removing a message changes only memory. The caller must record the removal.

    func take(from queues: [String], upTo limit: Int, at time: UInt64) -> [QueuedMessage] {
        mailbox.take(from: queues, upTo: limit, at: time)
    }

    /// Makes a queue's delayed messages available if they are due.
    func promoteDue(in queue: String, at time: UInt64) { mailbox.promoteDue(in: queue, at: time) }

    func remove(_ message: QueuedMessage) { mailbox.remove(message) }
    func remove(numbers: Set<UInt64>) { mailbox.remove(numbers: numbers) }

    func removeRedelivered() -> [QueuedMessage] { mailbox.removeRedelivered() }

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

    /// Drops messages that have waited longer than their queue's retention, and fails their senders.
    func expire(in queues: [String], _ host: any QueueHost) {
        for queue in queues {
            guard let (expired, error) = removeExpired(from: queue, host) else { continue }
            for message in expired {
                host.addToCommit(delete(message, with: error, host))
                host.flushIfOverLimit()
            }
            host.record([]) {
                for message in expired { host.notifyWaiters(of: message.number, .failure(error)) }
            }
        }
    }

    /// Removes and returns a queue's expired messages with the error for their senders, or returns nil if
    /// none have expired.
    private func removeExpired(from queue: String, _ host: any TurnHost) -> ([QueuedMessage], ActorError)? {
        guard let retention = host.kind.queues[queue]?.rules.retention else { return nil }
        let (time, span) = (host.now.rawValue, UInt64(clamping: retention.wholeMicroseconds))
        let expired = time > span ? mailbox.expire(queue, before: time - span) : []
        guard !expired.isEmpty else { return nil }
        return (
            expired,
            ActorError(.messageExpired, "the message expired after \(retention) in queue \"\(queue)\"")
        )
    }

    private func delete(
        _ message: QueuedMessage, with error: ActorError, _ host: any PartHost
    ) -> [TurnOperation] {
        [.deleteMessage(message.number)] + storeReply(message.requester, .failure(error), host)
    }

    /// Returns the operations that store a message's reply, so that a retried request receives the same
    /// reply.
    func storeReply(
        _ requester: [UInt8]?, _ result: Result<ActorReply, ActorError>, _ host: any PartHost
    ) -> [TurnOperation] {
        guard let requester, let identity = try? RequestIdentityID.decode(requester) else { return [] }
        return deduplication.storeOutcome(identity, .result(result), host)
    }

    /// Returns whether a received message must be tracked until it is completed, because it expects a reply
    /// or its queue has retries or a dead-letter queue.
    func requiresCompletion(_ message: TakenMessage, _ host: any PartHost) -> Bool {
        let queue = host.kind.queues[message.queue]
        return message.requester != nil || queue?.isCompletable ?? false || queue?.rules.attemptsMax ?? 1 > 1
            || queue?.rules.deadLetterQueue != nil
    }

    /// Puts a received message back in its queue under its original number, for redelivery after
    /// `visibility`.
    func reinsert(
        _ message: TakenMessage, after visibility: Duration, delivery: UInt64, _ host: any PartHost
    ) -> TurnOperation {
        let queued = QueuedMessage(
            number: message.number, queue: message.queue, body: message.body, enqueuedAt: host.now.rawValue,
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
        _ message: QueuedMessage, in queue: String, _ rules: QueueRules, _ host: any TurnHost
    ) -> TurnOperation? {
        let outgoing = OutgoingMessage(
            queue: queue, body: message.body, rules: rules, delay: .zero, options: MessageOptions(),
            sender: message.sender)
        guard let queued = enqueue(outgoing, origin: message.firstNumber, host) else {
            return nil
        }
        mailbox.remove(message)
        return .put(queued)
    }

    /// Fails messages that will not be delivered again, and moves them to their dead-letter queues.
    /// - Returns: the operations to record, and a closure that notifies the senders after the commit.
    func fail(
        _ messages: [TakenMessage], _ error: any Error, _ host: any QueueHost
    ) -> (operations: [TurnOperation], notify: () -> Void) {
        guard !messages.isEmpty else { return ([], {}) }
        let error = host.turns.publicError(error, of: "the run")
        var operations: [TurnOperation] = []
        var failures = messages.map { ($0.number, error) }
        // A dead-letter queue may have no consumer, so expire its old messages when new ones arrive.
        for queue in Set(messages.compactMap { host.kind.queues[$0.queue]?.rules.deadLetterQueue }).sorted() {
            guard let (expired, expiry) = removeExpired(from: queue, host) else { continue }
            operations += expired.flatMap { delete($0, with: expiry, host) }
            failures += expired.map { ($0.number, expiry) }
        }
        operations += messages.flatMap {
            deadLetter($0, host) + storeReply($0.requester, .failure(error), host)
        }
        return (
            operations,
            { for (number, error) in failures { host.notifyWaiters(of: number, .failure(error)) } }
        )
    }

    private func deadLetter(_ message: TakenMessage, _ host: any TurnHost) -> [TurnOperation] {
        guard let queue = host.kind.queues[message.queue]?.rules.deadLetterQueue,
            var rules = host.kind.queues[queue]?.rules
        else { return [] }
        if mailbox.count(in: queue) == rules.capacity {
            host.logger.warning("dead-letter queue \"\(queue)\" of \(host.address) exceeds its capacity")
        }
        host.increment(\.deadLetters)
        // Ignore the capacity: the message was already acknowledged and must not be lost.
        rules.capacity = .max
        let letter = OutgoingMessage(
            queue: queue, body: message.body, rules: rules, delay: .zero, options: MessageOptions(),
            sender: message.sender)
        return enqueue(letter, origin: message.firstNumber, host).map { [.put($0)] } ?? []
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
