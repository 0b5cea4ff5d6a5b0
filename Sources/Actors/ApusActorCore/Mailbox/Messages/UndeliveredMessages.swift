import ApusBase

/// An undeliverable message, stored with the sending actor for operators to inspect.
package struct UndeliveredMessage: Hashable, Sendable {
    package static let version: UInt8 = 1

    /// The prefix that marks `queue` as the action name of a one-way call instead of a queue name.
    package static let actionPrefix: String = "apus:action:"

    /// Converts a stored `queue` value for display: a noun ("queue", "action" or "operation") and a name.
    package static func destination(_ queue: String) -> (noun: String, name: String) {
        if queue == actionPrefix + "apus:start" { return ("operation", "create") }
        if queue == actionPrefix + "apus:destroy" { return ("operation", "destroy") }
        return (
            queue.hasPrefix(actionPrefix) ? "action" : "queue", String(queue.trimmingPrefix(actionPrefix))
        )
    }

    /// When the failure was reported, in microseconds since 1970.
    package var failedAt: UInt64
    package var target: ActorAddress
    package var queue: String
    package var body: [UInt8]
    /// The error, as encoded by the host.
    package var error: [UInt8]

    package init(time: UInt64, target: ActorAddress, queue: String, body: [UInt8], error: [UInt8]) {
        self.failedAt = time
        self.target = target
        self.queue = queue
        self.body = body
        self.error = error
    }

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(version: Self.version, capacity: body.count + error.count + 128)
        writer.varint(failedAt)
        writer.address(target)
        writer.string(queue)
        writer.blob(body)
        writer.blob(error)
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> UndeliveredMessage {
        var reader = try ByteReader(versioned: bytes, "undelivered message", newest: Self.version)
        let time = try reader.varint()
        let target = try reader.address()
        let queue = try reader.string()
        let body = try reader.blob()
        let error = try reader.blob()
        try reader.finish()
        return UndeliveredMessage(time: time, target: target, queue: queue, body: body, error: error)
    }
}

/// An actor's most recent undeliverable messages, and their total count.
package struct UndeliveredMessages: Sendable {
    /// The maximum number of retained messages.
    package static let retainedCountMax = 100
    /// The maximum total size of the retained bodies. The newest message is kept even if it is larger.
    package static let bytesMax = 4 << 20

    /// The total count, including messages that are no longer retained.
    package private(set) var totalCount: UInt64 = 0
    /// The retained messages, oldest first.
    package private(set) var retainedMessages: [UndeliveredMessage] = []

    package init() {}

    /// Adds a message, and evicts the oldest messages that exceed the limits.
    /// - Returns: the operations to store.
    package mutating func add(_ message: UndeliveredMessage) -> [TurnOperation] {
        totalCount += 1
        retainedMessages.append(message)
        var bytes = retainedMessages.reduce(0) { $0 + $1.body.count }
        var operations = [
            TurnOperation.put(.undelivered, id: TurnOperation.itemID(totalCount), message.encoded())
        ]
        while retainedMessages.count > Self.retainedCountMax
            || (retainedMessages.count > 1 && bytes > Self.bytesMax)
        {
            let number = totalCount - UInt64(retainedMessages.count) + 1
            bytes -= retainedMessages.removeFirst().body.count
            operations.append(.delete(.undelivered, id: TurnOperation.itemID(number)))
        }
        return operations
    }

    /// Loads a stored item. Items must be loaded in identifier order.
    package mutating func restore(id: [UInt8], value: [UInt8]) throws(WireError) {
        totalCount = try TurnOperation.itemNumber(id).validatedCounter("the count of undelivered messages")
        retainedMessages.append(try UndeliveredMessage.decode(value))
    }
}
