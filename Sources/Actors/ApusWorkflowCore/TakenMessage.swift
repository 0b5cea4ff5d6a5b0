import ApusBase

/// A message that a run has received from a queue.
package struct TakenMessage: Hashable, Sendable {
    package var number: UInt64
    package var queue: String
    package var body: [UInt8]
    /// The deduplication ID of the request that awaits this message's completion, if any.
    package var requester: [UInt8]?
    /// The message's priority, from 0 to 9, which is needed if the message is requeued.
    package var priority: UInt8
    /// The delivery count, starting at 1.
    package var deliveryCount: UInt64
    /// A hash of the message's deduplication key or of the run's request that sent it, or else 0.
    package var keyHash: UInt64
    /// The encoded `RequestContext` of the client that sent the message, if any.
    package var sender: [UInt8]?
    /// The message's number before its first move to or from a dead-letter queue, or nil if it never moved.
    package var originalNumber: UInt64?

    /// Identifies the message across moves to and from a dead-letter queue.
    package var firstNumber: UInt64 { originalNumber ?? number }

    package init(
        number: UInt64, queue: String, body: [UInt8], requester: [UInt8]?, priority: UInt8 = 0,
        delivery: UInt64 = 1, keyHash: UInt64 = 0, sender: [UInt8]? = nil, origin: UInt64? = nil
    ) {
        self.originalNumber = origin
        self.sender = sender
        self.keyHash = keyHash
        self.number = number
        self.queue = queue
        self.body = body
        self.requester = requester
        self.priority = priority
        self.deliveryCount = delivery
    }

    func write(to writer: inout ByteWriter, _ version: UInt8) {
        writer.varint(number)
        writer.string(queue)
        writer.blob(body)
        writer.optional(requester) { $0.blob($1) }
        guard version > 1 else { return }
        writer.byte(priority)
        writer.varint(deliveryCount)
        if version > 8 { writer.varint(keyHash) }
        if version > 9 { writer.optional(sender) { $0.blob($1) } }
        if version > 10 { writer.optional(originalNumber) { $0.varint($1) } }
    }

    static func read(
        _ reader: inout ByteReader, _ version: UInt8
    ) throws(WireError) -> TakenMessage {
        let number = try reader.varint()
        let queue = try reader.string()
        let body = try reader.blob()
        let requester = try reader.optional { reader throws(WireError) in try reader.blob() }
        var message = TakenMessage(number: number, queue: queue, body: body, requester: requester)
        if version > 1 {
            message.priority = try reader.byte()
            message.deliveryCount = try reader.varint()
        }
        if version > 8 { message.keyHash = try reader.varint() }
        if version > 9 {
            message.sender = try reader.optional { reader throws(WireError) in try reader.blob() }
        }
        if version > 10 {
            message.originalNumber = try reader.optional { reader throws(WireError) in try reader.varint() }
        }
        return message
    }
}
