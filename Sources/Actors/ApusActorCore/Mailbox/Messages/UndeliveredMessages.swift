import ApusBase
import ApusWorkflowCore

/// An undeliverable message, stored with the sending actor until an operator resends or discards it.
package struct UndeliveredMessage: Hashable, Sendable {
    /// The newest encoding version. Version 2 appends delivery options other than the defaults.
    package static let version: UInt8 = 2

    /// The prefix that marks `queue` as the action name of a one-way call instead of a queue name.
    package static let actionPrefix: String = "apus:action:"

    /// Converts a stored `queue` value for display: a noun ("queue", "action" or "operation") and a name.
    package static func destination(_ queue: String) -> (noun: String, name: String) {
        guard queue.hasPrefix(actionPrefix) else { return ("queue", queue) }
        let call = SentMessage.Request(name: String(queue.trimmingPrefix(actionPrefix)), argument: [])
        switch ActorMessage.Content(storedCall: call) {
        case .create: return ("operation", "create")
        case .destroy: return ("operation", "destroy")
        default: return ("action", call.name)
        }
    }

    /// When the failure was reported, in microseconds since 1970.
    package var failedAt: UInt64
    package var target: ActorAddress
    package var queue: String
    package var body: [UInt8]
    /// The error, as encoded by the host.
    package var error: [UInt8]
    package var delivery: MessageDelivery

    package init(
        time: UInt64, target: ActorAddress, queue: String, body: [UInt8], error: [UInt8],
        delivery: MessageDelivery = MessageDelivery()
    ) {
        self.failedAt = time
        self.target = target
        self.queue = queue
        self.body = body
        self.error = error
        self.delivery = delivery
    }

    /// The message or the one-way call as it was sent.
    package var content: ActorMessage.Content {
        guard queue.hasPrefix(Self.actionPrefix) else { return .send(queue: queue, body: body, delivery) }
        let action = String(queue.trimmingPrefix(Self.actionPrefix))
        return ActorMessage.Content(storedCall: SentMessage.Request(name: action, argument: body))
    }

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(version: delivery.isDefault ? 1 : 2, capacity: body.count + error.count + 128)
        writer.varint(failedAt)
        writer.address(target)
        writer.string(queue)
        writer.blob(body)
        writer.blob(error)
        if !delivery.isDefault { delivery.write(to: &writer) }
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> UndeliveredMessage {
        var reader = ByteReader(bytes)
        let version = try reader.checkVersion(of: "undelivered message", newest: Self.version)
        let time = try reader.varint()
        let target = try reader.address()
        let queue = try reader.string()
        let body = try reader.blob()
        let error = try reader.blob()
        let delivery = version > 1 ? try MessageDelivery.read(&reader) : MessageDelivery()
        try reader.finish()
        return UndeliveredMessage(
            time: time, target: target, queue: queue, body: body, error: error, delivery: delivery)
    }
}

/// An actor's undeliverable messages. They are stored under consecutive numbers, and only the numbers are
/// in memory.
package struct UndeliveredMessages: Sendable {
    /// The maximum number of messages in a description.
    package static let recentCountMax: Int = 100
    /// The maximum total size of the recent bodies. The newest message is included even if it is larger.
    private static let recentBytesMax: Int = 4 << 20
    /// The operation that lists an actor under the attention reason `undelivered`.
    package static let attentionMark: TurnOperation = .put(
        .attention, id: AttentionReason.undelivered.itemID, AttentionReason.itemValue)

    /// The numbers of the stored messages.
    package private(set) var numbers: Range<UInt64> = 1..<1

    package init() {}

    /// Finds the stored messages with a logarithmic number of reads.
    /// - Parameters:
    ///   - firstID: The identifier of the first stored item.
    ///   - read: Returns the stored item with an identifier.
    package init(firstID: [UInt8], read: ([UInt8]) throws -> [UInt8]?) throws {
        let first = try TurnOperation.itemNumber(firstID).validatedCounter("an undelivered message's number")
        var last = first
        var distance: UInt64 = 1
        while distance > 0 {
            if try read(TurnOperation.itemID(last + distance)) == nil {
                distance /= 2
            } else {
                last += distance
                distance *= 2
            }
        }
        numbers = first..<last + 1
    }

    /// Returns the messages for a description, oldest first.
    /// - Parameter read: Returns the message with a number.
    package func recentMessages(read: (UInt64) throws -> UndeliveredMessage?) rethrows -> [UndeliveredMessage]
    {
        var messages: [UndeliveredMessage] = []
        var bytes = 0
        for number in numbers.suffix(Self.recentCountMax).reversed() {
            guard let message = try read(number) else { break }
            bytes += message.body.count
            guard messages.isEmpty || bytes <= Self.recentBytesMax else { break }
            messages.append(message)
        }
        return messages.reversed()
    }

    /// Adds a message, and returns the operations that store it.
    package mutating func add(_ message: UndeliveredMessage) -> [TurnOperation] {
        let number = numbers.upperBound
        numbers = numbers.lowerBound..<number + 1
        let put = TurnOperation.put(.undelivered, id: TurnOperation.itemID(number), message.encoded())
        return [put, Self.attentionMark]
    }

    /// Removes the oldest messages, and returns the operations that delete them.
    package mutating func removeFirst(_ count: Int) -> [TurnOperation] {
        assert(count > 0 && count <= numbers.count, "only stored messages are removed")
        numbers.removeFirst(count)
        let last = TurnOperation.itemID(numbers.lowerBound - 1)
        let deletion = TurnOperation.deleteRange(.undelivered, from: [], through: last)
        guard numbers.isEmpty else { return [deletion] }
        return [deletion, .delete(.attention, id: AttentionReason.undelivered.itemID)]
    }
}
