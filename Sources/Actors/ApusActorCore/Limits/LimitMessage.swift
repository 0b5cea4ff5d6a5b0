import ApusBase
import ApusProtocol

/// A message from a step's partition to the partition of its limit.
///
/// It travels as the input of a call. The response to `acquire` is the grant; `release` has no response.
package enum LimitMessage: Hashable, Sendable {
    case acquire(step: String, rule: LimitRule, cost: UInt64)
    /// Releases the slot or queue position that the `acquire` with this message number requested.
    case release(number: UInt64, pauseMicros: UInt64)
    /// Queries the status of the `acquire` with this message number. The response is a repeated grant, or
    /// `unknownStepReply` if the step is unknown. There is no response while the step is queued.
    case check(number: UInt64)
    /// Replaces `acquire` in format version 4 and later.
    case demand(step: String, LimitDemand)
    /// Repeats the demand of a waiting step after a restart, which may have changed the step's code.
    case redeclare(number: UInt64, LimitDemand)
    /// Reports that a holder with reserved costs has started. Requires format version 4.
    case start(number: UInt64)

    /// The reply for a step that the limit does not know. A grant's reply is empty.
    package static let unknownStepReply: [UInt8] = [1]
    package static let action = "apus:limit"
    /// The action of the messages that travel in `MessageFlow.limit`.
    package static let flowAction: String = "apus:limit-flow"
    /// The offset added to message numbers in `MessageFlow.limit`, so that they cannot collide with those in
    /// the request flow.
    package static let flowOffset: UInt64 = 1 << 48
    private static let version: UInt8 = 1

    package func encoded() -> [UInt8] {
        var writer = ByteWriter(capacity: 48)
        writer.byte(Self.version)
        switch self {
        case .acquire(let step, let rule, let cost):
            writer.byte(1)
            writer.string(step)
            rule.write(to: &writer)
            writer.varint(cost)
        case .release(let number, let pauseMicros):
            writer.byte(2)
            writer.varint(number)
            writer.varint(pauseMicros)
        case .demand(let step, let demand):
            writer.byte(4)
            writer.string(step)
            demand.write(to: &writer)
        case .redeclare(let number, let demand):
            writer.byte(5)
            writer.varint(number)
            demand.write(to: &writer)
        case .start(let number):
            writer.byte(6)
            writer.varint(number)
        case .check(let number):
            writer.byte(3)
            writer.varint(number)
        }
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> LimitMessage {
        var reader = ByteReader(bytes)
        try reader.expect(version: version, of: "limit message")
        let message: LimitMessage
        switch try reader.byte() {
        case 1:
            message = .acquire(
                step: try reader.string(), rule: try LimitRule(from: &reader),
                cost: try LimitRule.readCount(&reader))
        case 2: message = .release(number: try reader.varint(), pauseMicros: try reader.varint())
        case 3: message = .check(number: try reader.varint())
        case 4: message = .demand(step: try reader.string(), try LimitDemand(from: &reader))
        case 5: message = .redeclare(number: try reader.varint(), try LimitDemand(from: &reader))
        case 6: message = .start(number: try reader.varint())
        case let tag: throw .unknown(what: "limit message", value: UInt64(tag))
        }
        try reader.finish()
        return message
    }
}

extension ByteReader {
    /// Reads an encoding version from 1 to `version`.
    @discardableResult
    mutating func expect(version: UInt8, of format: String) throws(WireError) -> UInt8 {
        let found = try byte()
        guard 1...version ~= found else {
            throw .version(what: format, found: UInt64(found), newest: UInt64(version))
        }
        return found
    }
}
