import ApusBase

/// A message that waits in a queue of an actor.
package struct QueuedMessage: Hashable, Sendable {
    /// The newest encoding version. Version 2 adds the delay, priority and delivery count, version 3 the key
    /// hash, version 4 the sender's request context, version 5 the original number, and version 6 the
    /// failure. Version 7 adds whether it is an answered request, and the unreversed work.
    /// A message is written in the oldest version that can represent it.
    package static let version: UInt8 = 7
    /// The size of the range of message numbers reserved for each log position. Deriving numbers from the log
    /// position keeps them unique, even if the actor is destroyed and created again.
    package static let numbersPerRecord = 1 << 10

    /// A number that increases in arrival order across all of the actor's queues. It is also the message's
    /// storage ID.
    package var number: UInt64
    package var queue: String
    package var body: [UInt8]
    /// When the message was enqueued, in microseconds since 1970.
    package var enqueuedAt: UInt64
    /// The deduplication ID of the request that awaits this message's completion, if any.
    package var requester: [UInt8]?
    /// When the message becomes available, in microseconds since 1970, or 0 for immediately.
    package var visibleAt: UInt64
    /// From 0 to 9. Higher priorities are delivered first.
    package var priority: UInt8
    /// The delivery count, starting at 1.
    package var deliveryCount: UInt64
    /// A hash of the message's deduplication key or of the run's request that sent it, or else 0.
    package var keyHash: UInt64
    /// The encoded `RequestContext` of the client that sent the message, if any.
    package var sender: [UInt8]?
    /// The message's number before its first move to or from a dead-letter queue, or nil if it never moved.
    package var originalNumber: UInt64?
    private var boxedFailure: BoxedFailure?

    /// Keeps the messages without a failure small.
    private indirect enum BoxedFailure: Hashable { case value(DeliveryFailure) }

    /// The failure of a dead letter. It is stored only together with `originalNumber`.
    package var failure: DeliveryFailure? {
        get {
            guard case .value(let failure)? = boxedFailure else { return nil }
            return failure
        }
        set { boxedFailure = newValue.map(BoxedFailure.value) }
    }

    /// The approximate size in memory. It does not change while the message is queued.
    package var byteCount: Int { 256 + body.count + (failure?.byteCount ?? 0) }

    /// Whether this is the dead letter of a request whose sender has received an error.
    package var isFailedRequest: Bool { failure?.isAnswered == true }

    /// Identifies the message across moves to and from a dead-letter queue.
    package var firstNumber: UInt64 { originalNumber ?? number }

    /// Returns an upper bound on the message numbers assigned in the log up to and including `position`.
    package static func lastNumber(at position: LogPosition) -> UInt64 {
        (position.rawValue + 1) &* UInt64(numbersPerRecord)
    }

    package init(
        number: UInt64, queue: String, body: [UInt8], enqueuedAt: UInt64, requester: [UInt8]?,
        visibleAt: UInt64 = 0, priority: UInt8 = 0, delivery: UInt64 = 1, keyHash: UInt64 = 0,
        sender: [UInt8]? = nil, origin: UInt64? = nil
    ) {
        self.originalNumber = origin
        self.sender = sender
        self.keyHash = keyHash
        self.number = number
        self.queue = queue
        self.body = body
        self.enqueuedAt = enqueuedAt
        self.requester = requester
        self.visibleAt = visibleAt
        self.priority = priority
        self.deliveryCount = delivery
    }

    /// The time from which the message is available. The queue's retention period starts then.
    package var availableAt: UInt64 { max(enqueuedAt, visibleAt) }

    private var hasDefaultDelivery: Bool { visibleAt == 0 && priority == 0 && deliveryCount == 1 }

    private var oldestVersion: UInt8 {
        if originalNumber != nil {
            guard let failure else { return 5 }
            return failure.unreversed == nil ? 6 : 7
        }
        if sender != nil { return 4 }
        if keyHash != 0 { return 3 }
        return hasDefaultDelivery ? 1 : 2
    }

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(capacity: body.count + 48)
        let version: UInt8 = oldestVersion
        writer.byte(version)
        writer.varint(number)
        writer.string(queue)
        writer.blob(body)
        writer.varint(enqueuedAt)
        writer.optional(requester) { $0.blob($1) }
        if version > 1 {
            writer.varint(visibleAt)
            writer.byte(priority)
            writer.varint(deliveryCount)
        }
        if version > 2 { writer.fixed(keyHash) }
        if let originalNumber {
            writer.optional(sender) { $0.blob($1) }
            writer.varint(originalNumber)
            failure?.write(to: &writer)
            if let failure, let names = failure.unreversed {
                writer.bool(failure.isAnswered)
                writer.varint(names.count)
                for name in names { writer.string(name) }
            }
        } else if let sender {
            writer.blob(sender)
        }
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> QueuedMessage {
        var reader = ByteReader(bytes)
        let version = try reader.checkVersion(of: "queued message", newest: Self.version)
        let number = try reader.varint().validatedCounter("a message's number")
        let queue = try reader.string()
        let body = try reader.blob()
        let enqueuedAt = try reader.varint()
        let requester = try reader.optional { reader throws(WireError) in try reader.blob() }
        var message = QueuedMessage(
            number: number, queue: queue, body: body, enqueuedAt: enqueuedAt, requester: requester)
        if version > 1 {
            message.visibleAt = try reader.varint()
            message.priority = try reader.byte()
            message.deliveryCount = try reader.varint()
        }
        if version > 2 { message.keyHash = try reader.fixed() }
        if version == 4 { message.sender = try reader.blob() }
        if version > 4 {
            message.sender = try reader.optional { reader throws(WireError) in try reader.blob() }
            message.originalNumber = try reader.varint()
        }
        if version > 5 { message.failure = try DeliveryFailure(from: &reader) }
        if version > 6 {
            let isAnswered: Bool = try reader.bool()
            var names: [String] = []
            for _ in 0..<(try reader.count("unreversed operations", limit: 100)) {
                names.append(try reader.string())
            }
            message.failure?.isAnswered = isAnswered
            message.failure?.unreversed = names
        }
        try reader.finish()
        return message
    }
}
