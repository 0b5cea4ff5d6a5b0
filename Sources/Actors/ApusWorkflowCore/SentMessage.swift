import ApusBase

/// A message that a run has sent. The target's partition and a sequence number identify it.
package struct SentMessage: Hashable, Sendable {
    /// The name of an action or a queue, and the JSON that it receives.
    package struct Request: Hashable, Sendable {
        package let name: String
        package let argument: [UInt8]

        package init(name: String, argument: [UInt8]) {
            self.name = name
            self.argument = argument
        }
    }

    /// The last version of a history entry whose messages have no `request`.
    static let versionWithoutRequest: UInt8 = 15

    /// The target actor, for display.
    package var target: String
    package var partition: UInt32
    package var number: UInt64
    /// Recorded only for a child's start, and for operations that affect rollbacks.
    package var request: Request?

    package init(target: String, partition: UInt32, number: UInt64) {
        self.target = target
        self.partition = partition
        self.number = number
    }

    func write(to writer: inout ByteWriter, _ version: UInt8) {
        writer.string(target)
        writer.fixed(partition)
        writer.varint(number)
        guard version > Self.versionWithoutRequest else { return }
        writer.optional(request) { writer, request in
            writer.string(request.name)
            writer.blob(request.argument)
        }
    }

    static func read(_ reader: inout ByteReader, _ version: UInt8) throws(WireError) -> SentMessage {
        let target = try reader.string()
        let partition = try reader.fixed(UInt32.self)
        var message = SentMessage(target: target, partition: partition, number: try reader.varint())
        guard version > Self.versionWithoutRequest else { return message }
        message.request = try reader.optional { reader throws(WireError) in
            Request(name: try reader.string(), argument: try reader.blob())
        }
        return message
    }
}

/// The state of a call to another actor.
package enum CallState: Hashable, Sendable {
    case waiting
    /// The call received a reply, encoded as a `ReplyRecord`.
    case answered([UInt8])
    case timedOut
    /// The action was interrupted after a change, so the call waits for an operator. It has no deadline.
    case inDoubt(reason: String)
}

/// The format stores a call in doubt as one that still waits, so that release 0.11 neither repeats nor fails
/// it. The name of its request consists of a marker, the original name, a line feed and the reason.
extension SentMessage {
    private static let doubtMarker: String = "(in doubt)"

    /// Returns the form in which a call in this state stores its message.
    func stored(with state: CallState) -> SentMessage {
        guard case .inDoubt(let reason) = state else { return self }
        var marked: SentMessage = self
        marked.request = Request(
            name: Self.doubtMarker + (request?.name ?? "") + "\n" + reason,
            argument: request?.argument ?? Array("null".utf8))
        return marked
    }

    /// Returns the operation for a stored call that has this message and no response.
    func unansweredCall(until deadline: UInt64?) -> HistoryOperation {
        guard let request, request.name.utf8.starts(with: Self.doubtMarker.utf8),
            let separator = request.name.utf8.firstIndex(of: UInt8(ascii: "\n"))
        else { return .call(self, deadline: deadline, .waiting) }
        let text: String.UTF8View = request.name.utf8
        let name = String(decoding: text[..<separator].dropFirst(Self.doubtMarker.utf8.count), as: UTF8.self)
        let reason = String(decoding: text[separator...].dropFirst(), as: UTF8.self)
        var original: SentMessage = self
        original.request = name.isEmpty ? nil : Request(name: name, argument: request.argument)
        return .call(original, deadline: deadline, .inDoubt(reason: reason))
    }
}
