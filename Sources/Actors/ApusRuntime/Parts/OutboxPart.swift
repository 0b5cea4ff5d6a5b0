import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusProtocol
import ApusStorage
import Logging

/// Checks an actor's messages to other actors (W60), and keeps those that could not be delivered.
final class OutboxPart: ActorPart {
    /// The undelivered messages; nil until they are read from storage, which most activations never need.
    private var cachedUndelivered: UndeliveredMessages? = UndeliveredMessages()
    /// The undelivered messages that the state store may lack, by number. They are in unapplied records, so
    /// `HostSettings.backlogBytesMax` bounds their size for the whole node.
    private var unappliedMessages: [UInt64: UndeliveredMessage] = [:]
    private var isAwaitingApply: Bool = false
    /// Whether the actor is destroyed, and its tombstone keeps messages for `UndeliveredTransfer`.
    private(set) var leavesUndelivered: Bool = false

    /// Whether `onWake` has sent messages in this activation.
    var hasSentOnWake: Bool = false

    func restore(_ host: any PartHost) { cachedUndelivered = nil }

    func byteCount(of effects: TurnEffects, _ host: any TurnHost) -> Int {
        effects.posts.reduce(0) { $0 + host.message($1).byteCount }
    }

    func check(_ effects: TurnEffects, _ host: any TurnHost) throws(ActorError) {
        guard !effects.posts.isEmpty else { return }
        try checkSizes(of: effects.posts)
    }

    func apply(_ effects: TurnEffects, to turn: inout RecordableTurn, _ host: any TurnHost) {
        turn.posts = effects.posts
    }

    /// Throws if the messages of one record exceed the count or size limits, or do not fit in the outbox.
    func check(_ posts: [OutgoingPost], mayExceedLimit: Bool, _ host: any TurnHost) throws(ActorError) {
        try checkSizes(of: posts)
        try checkRoom(for: posts, mayExceedLimit: mayExceedLimit, host)
    }

    func checkRoom(for posts: [OutgoingPost], mayExceedLimit: Bool, _ host: any TurnHost) throws(ActorError) {
        do {
            try host.checkRoom(for: posts.map(host.message))
        } catch {
            guard mayExceedLimit, error.is(.outboxFull) else { throw error }
        }
    }

    private func checkSizes(of posts: [OutgoingPost]) throws(ActorError) {
        guard posts.count <= QueuePart.messagesPerRecordMax else { throw .tooManyMessages }
        for post in posts {
            let limit = min(post.bodyBytesMax, ActorMessage.payloadBytesMax)
            try ActorError.checkSize(post.body.count, "the message", limit: limit)
        }
        guard posts.reduce(0, { $0 + $1.body.count }) <= RecordedValue.bytesMax else {
            throw .tooMuchMessageData
        }
    }

    // MARK: Undelivered messages

    /// Loads the undelivered messages. Call this before `storeUndelivered` or `recordRejected`, which would
    /// otherwise overwrite them.
    func loadUndelivered(_ host: any PartHost) throws(ActorError) {
        guard cachedUndelivered == nil else { return }
        do {
            cachedUndelivered = try UndeliveredMessages(host.storage)
        } catch {
            host.logger.error("cannot read the undelivered messages of \(host.address): \(error)")
            if ActorError.hostFailure(error) == .storeUnavailable { throw .storeUnavailable }
            // Treat a corrupt list as empty. Throwing would block later responses from the same partition.
            cachedUndelivered = UndeliveredMessages()
        }
    }

    func undeliveredMessages(_ host: any PartHost) -> UndeliveredMessages {
        try? loadUndelivered(host)
        return cachedUndelivered ?? UndeliveredMessages()
    }

    /// Returns the undelivered message with a number, or nil if the state store does not have it yet.
    func undeliveredMessage(_ number: UInt64, _ host: any PartHost) throws -> UndeliveredMessage? {
        try unappliedMessages[number] ?? host.storage.undeliveredMessage(number)
    }

    /// Returns the operations that store a message as undelivered.
    func storeUndelivered(_ message: UndeliveredMessage, _ host: any PartHost) -> [TurnOperation] {
        host.increment(\.messagesUndelivered)
        return appendUndelivered(message, host)
    }

    /// Returns the operations that store a message as the newest undelivered one.
    func appendUndelivered(_ message: UndeliveredMessage, _ host: any PartHost) -> [TurnOperation] {
        var messages = undeliveredMessages(host)
        unappliedMessages[messages.numbers.upperBound] = message
        let operations = messages.add(message)
        cachedUndelivered = messages
        releaseMessagesAfterApply(host)
        return operations
    }

    private func releaseMessagesAfterApply(_ host: any PartHost) {
        guard !isAwaitingApply, let last = unappliedMessages.keys.max() else { return }
        isAwaitingApply = true
        host.afterRecordsAreApplied { [self] in
            isAwaitingApply = false
            // A run's turn can still be pending, so look before releasing the only readable copy.
            let isStored = (try? host.storage.item(TurnOperation.itemID(last), in: .undelivered)) != nil
            guard isStored || unappliedMessages[last] == nil else { return }
            unappliedMessages = unappliedMessages.filter { $0.key > last }
            releaseMessagesAfterApply(host)
        }
    }

    /// Returns the operations that delete the oldest undelivered messages, which must be loaded.
    func removeUndelivered(_ count: Int) -> [TurnOperation] {
        guard var messages = cachedUndelivered else { return [] }
        let operations = messages.removeFirst(count)
        cachedUndelivered = messages
        unappliedMessages = unappliedMessages.filter { messages.numbers.contains($0.key) }
        return operations
    }

    /// Decides whether the undelivered messages outlive the actor, which is being destroyed.
    func actorWillBeDestroyed(_ host: any PartHost) {
        // If the messages cannot be read now, assume that there are some.
        let isLoaded = (try? loadUndelivered(host)) != nil
        guard !isLoaded || cachedUndelivered?.numbers.isEmpty == false else { return }
        leavesUndelivered = !host.address.kind.isUndeliveredHolder
        if isLoaded, !leavesUndelivered {
            host.logger.warning("\(host.address) was destroyed with its undelivered messages")
        }
    }

    /// Whether the actor has undelivered messages that the attention filter reports.
    func needsAttention(_ host: any PartHost) throws(ActorError) -> Bool {
        try loadUndelivered(host)
        return cachedUndelivered?.numbers.isEmpty == false
    }

    /// Records a message that its target has rejected, together with the inbox position.
    /// - Parameter isNew: Whether the message still needs to be logged.
    func recordRejected(
        _ message: UndeliveredMessage, isNew: Bool = true, _ position: TurnOperation, _ host: any PartHost
    ) {
        if isNew { logRejection(of: message, host) }
        host.touch()
        host.record(storeUndelivered(message, host) + [position]) {}
        host.deadlinesChanged()
    }

    private func logRejection(of message: UndeliveredMessage, _ host: any PartHost) {
        let (noun, name) = UndeliveredMessage.destination(message.queue)
        var reason = "unknown error"
        if case .failure(let error)? = try? ReplyRecord.decode(message.error) { reason = error.message }
        host.logger.error(
            """
            cannot deliver a message from \(host.address) to \(noun) "\(name)" of \(message.target): \
            \(reason)
            """)
    }

    // MARK: Retention

    /// Messages in transit belong to the partition, and outlive their sender.
    static func expiryBlocker(on actor: DescribedActor) throws -> ExpiryBlocker? {
        let loaded: UndeliveredMessages? = actor.liveActor?.parts.outbox.cachedUndelivered
        let undelivered: UndeliveredMessages = try loaded ?? UndeliveredMessages(actor.storage)
        return undelivered.numbers.isEmpty ? nil : ExpiryBlocker(.undelivered)
    }
}

extension TurnHost {
    func message(_ post: OutgoingPost) -> ActorMessage {
        let content: ActorMessage.Content =
            post.call
            ?? .send(queue: post.queue, body: post.body, MessageDelivery(post.options, delay: post.delay))
        return unawaitedMessage(content, to: post.target, in: post.trace)
    }

    /// Builds a message for a queue, or a one-way call.
    func unawaitedMessage(
        _ content: ActorMessage.Content, to target: ActorAddress, in trace: TraceContext?
    ) -> ActorMessage {
        var message = message(content, to: target, in: trace)
        if message.isSend { return message }
        // Set `workHash` to the current time to keep the call's idempotency keys unique. Message numbers
        // alone can repeat after a backup is restored.
        message.workHash = now.rawValue
        message.isOneWay = true
        return message
    }

    func message(
        _ content: ActorMessage.Content, to target: ActorAddress, in trace: TraceContext?
    ) -> ActorMessage {
        // An actor that is being created has no ID yet. Its ID will be the position of the next record.
        let actorID = id == .partition ? ActorID(rawValue: logPosition.next.rawValue) : id
        var message = ActorMessage(sender: address, target: target, actorID: actorID, content: content)
        if let trace { message.encodedTrace = trace.encodedItem() }
        return message
    }
}

extension ActorStorage {
    func undeliveredMessage(_ number: UInt64) throws -> UndeliveredMessage? {
        try item(TurnOperation.itemID(number), in: .undelivered).map { try UndeliveredMessage.decode($0) }
    }
}

extension UndeliveredMessage {
    /// The number of stored messages in one read. Each can have a body of 1 MiB.
    static let itemsPerRead: Int = 16
}

extension UndeliveredMessages {
    /// The limits of one record that sends undelivered messages. They leave half of a stream to other actors.
    static let batchCountMax: Int = OutboxCore.countMax / 2
    static let batchBytesMax: Int = OutboxCore.bytesMax / 2

    init(_ storage: any ActorStorage) throws {
        guard let first = try storage.items(from: [], limit: 1, in: .undelivered).first else {
            self.init()
            return
        }
        try self.init(firstID: first.id) { try storage.item($0, in: .undelivered) }
    }
}

extension MessageDelivery {
    init(_ options: MessageOptions, delay: Duration) {
        self.init(
            delayMicros: UInt64(clamping: delay.wholeMicroseconds), priority: options.priority,
            deduplicationKey: options.deduplicationKey)
    }
}

extension ActorMessage {
    /// The sender's trace context; nil if it is absent or cannot be decoded.
    var trace: TraceContext? { encodedTrace.flatMap { try? TraceContext.decodeItem($0) } }
}

extension ActorError {
    static let tooManyMessages = ActorError(
        .tooManyMessages, "a turn can send at most \(QueuePart.messagesPerRecordMax) messages",
        metadata: ["limit": String(QueuePart.messagesPerRecordMax)])
    static let tooMuchMessageData = tooLarge("the data sent by one turn", limit: RecordedValue.bytesMax)
}
