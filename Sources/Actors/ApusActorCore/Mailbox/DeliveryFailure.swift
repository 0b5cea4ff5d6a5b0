import ApusBase

/// Why a message became a dead letter.
package struct DeliveryFailure: Hashable, Sendable {
    package struct Step: Hashable, Sendable {
        package let path: String
        package let attempts: UInt64

        package init(path: String, attempts: UInt64) {
            self.path = path.prefix(bytes: DeliveryFailure.textBytesMax)
            self.attempts = attempts
        }
    }

    /// Limits each text, because every message of a failed batch stores its own copy.
    package static let textBytesMax: Int = 1_024

    package let type: String
    package let message: String
    package let errorDescription: String?
    /// The step that threw the error.
    package let step: Step?
    /// The author and the reason of the command that skipped the message.
    package let decision: String?
    package var deliveryCount: UInt64 = 1
    /// Whether the message is a request whose response is this failure. `QueuedMessage` encodes it.
    package var isAnswered: Bool = false
    /// The names of the operations that a redelivery would repeat, or nil if they were not recorded.
    /// `QueuedMessage` encodes it.
    package var unreversed: [String]?

    package init(
        type: String, message: String, errorDescription: String? = nil, step: Step? = nil,
        decision: String? = nil
    ) {
        self.type = type.prefix(bytes: Self.textBytesMax)
        self.message = message.prefix(bytes: Self.textBytesMax)
        self.errorDescription = errorDescription?.prefix(bytes: Self.textBytesMax)
        self.step = step
        self.decision = decision?.prefix(bytes: Self.textBytesMax)
    }

    var byteCount: Int {
        let texts: [String?] = [type, message, errorDescription, step?.path, decision]
        let nameBytes: Int = (unreversed ?? []).reduce(0) { $0 + $1.utf8.count }
        return texts.reduce(nameBytes) { $0 + ($1?.utf8.count ?? 0) }
    }

    func write(to writer: inout ByteWriter) {
        writer.string(type)
        writer.string(message)
        writer.optional(errorDescription) { $0.string($1) }
        writer.optional(step) { writer, step in
            writer.string(step.path)
            writer.varint(step.attempts)
        }
        writer.optional(decision) { $0.string($1) }
        writer.varint(deliveryCount)
    }

    init(from reader: inout ByteReader) throws(WireError) {
        type = try reader.string()
        message = try reader.string()
        errorDescription = try reader.optional { reader throws(WireError) in try reader.string() }
        step = try reader.optional { reader throws(WireError) in
            Step(path: try reader.string(), attempts: try reader.varint())
        }
        decision = try reader.optional { reader throws(WireError) in try reader.string() }
        deliveryCount = try reader.varint()
    }
}
