import ApusBase

/// The category of a message stream between two partitions. Responses have their own stream to avoid
/// deadlock: a request waits while its response would have no room, so responses must always be able to go.
package enum MessageFlow: UInt8, CaseIterable, Comparable, Sendable {
    /// Sent messages, calls, and the answers that must not overtake them.
    case request = 1
    /// All other answers, and returned messages.
    case answer = 2
    /// `LimitMessage` requests. They use their own stream so that a full actor queue cannot delay them.
    case limit = 3

    package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
}

/// Consecutive messages of the stream from one partition to another (W60). Numbers start at 1, and have gaps
/// only between eras (`MessageEra`). A batch belongs to one era.
package struct MessageBatch: Hashable, Sendable {
    package static let version: UInt8 = 1
    package static let messagesMax = 256
    /// The size in bytes at which no more messages are added to a batch. The last message can take the batch
    /// past this size.
    package static let targetByteCount = 1 << 20

    package var source: PartitionID
    package var destination: PartitionID
    package var flow: MessageFlow
    /// The highest message number that the destination has acknowledged.
    package var lastAcknowledged: UInt64
    /// The number of the first message.
    package var firstNumber: UInt64
    package var messages: [ActorMessage]

    package init(
        source: PartitionID, destination: PartitionID, flow: MessageFlow, acknowledged: UInt64, first: UInt64,
        messages: [ActorMessage]
    ) {
        self.source = source
        self.destination = destination
        self.flow = flow
        self.lastAcknowledged = acknowledged
        self.firstNumber = first
        self.messages = messages
    }

    /// The number of the last message.
    package var lastNumber: UInt64 { firstNumber + UInt64(messages.count) - 1 }

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(version: Self.version, capacity: messages.reduce(64) { $0 + $1.byteCount })
        writer.fixed(source.rawValue)
        writer.fixed(destination.rawValue)
        writer.byte(flow.rawValue)
        writer.varint(lastAcknowledged)
        writer.varint(firstNumber)
        writer.varint(messages.count)
        for message in messages { writer.blob(message.encoded()) }
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> MessageBatch {
        var reader = try ByteReader(versioned: bytes, "batch of messages", newest: Self.version)
        let source = PartitionID(rawValue: try reader.fixed())
        let destination = PartitionID(rawValue: try reader.fixed())
        let flow = try MessageFlow.read(&reader)
        let acknowledged = try reader.varint().validatedCounter("a message's number")
        let first = try reader.varint().validatedCounter("a message's number")
        let count = try reader.count("messages of a batch", limit: messagesMax)
        guard count > 0, first > acknowledged else {
            throw .invalid("a batch of \(count) messages from \(first), with \(acknowledged) acknowledged")
        }
        var messages: [ActorMessage] = []
        for _ in 0..<count {
            let message = try ActorMessage.decode(try reader.blob())
            guard message.flow == flow else {
                throw .invalid("a message is in the stream for the opposite direction")
            }
            messages.append(message)
        }
        try reader.finish()
        return MessageBatch(
            source: source, destination: destination, flow: flow, acknowledged: acknowledged, first: first,
            messages: messages)
    }
}

extension MessageFlow {
    static func read(_ reader: inout ByteReader) throws(WireError) -> MessageFlow {
        let flow: MessageFlow = try reader.tag("direction of messages")
        return flow
    }
}

/// The result of sending a batch.
package enum BatchResult: Hashable, Sendable {
    package static let version: UInt8 = 1

    /// The destination has applied and committed the messages up to this number. If `isHeld` is true, the
    /// next message must wait because its queue is full.
    case received(through: UInt64, isHeld: Bool)
    /// The batch was not accepted, or its outcome is unknown. It must be resent.
    case unavailable

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(version: Self.version, capacity: 12)
        switch self {
        case .received(let number, let isHeld):
            writer.byte(1)
            writer.varint(number)
            writer.bool(isHeld)
        case .unavailable: writer.byte(2)
        }
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> BatchResult {
        var reader = try ByteReader(versioned: bytes, "result of a batch", newest: Self.version)
        let result: BatchResult
        switch try reader.byte() {
        case 1:
            let number = try reader.varint().validatedCounter("a message's number")
            result = .received(through: number, isHeld: try reader.bool())
        case 2: result = .unavailable
        case let tag: throw .unknown(what: "result of a batch", value: UInt64(tag))
        }
        try reader.finish()
        return result
    }
}
