import ApusBase

/// A message that a run has sent. The target's partition and a sequence number identify it.
package struct SentMessage: Hashable, Sendable {
    /// The target actor, for display.
    package var target: String
    package var partition: UInt32
    package var number: UInt64

    package init(target: String, partition: UInt32, number: UInt64) {
        self.target = target
        self.partition = partition
        self.number = number
    }

    func write(to writer: inout ByteWriter) {
        writer.string(target)
        writer.fixed(partition)
        writer.varint(number)
    }

    static func read(_ reader: inout ByteReader) throws(WireError) -> SentMessage {
        let target = try reader.string()
        let partition = try reader.fixed(UInt32.self)
        return SentMessage(target: target, partition: partition, number: try reader.varint())
    }
}

/// The state of a call to another actor.
package enum CallState: Hashable, Sendable {
    case waiting
    /// The call received a reply, encoded as a `ReplyRecord`.
    case answered([UInt8])
    case timedOut
}
