import ApusBase

/// Identifies a request within one actor.
package enum RequestIdentityID: Hashable, Sendable {
    case session(SessionID, sequence: UInt64)
    case key(String)
    /// A message's deduplication key. `isAwaited` is true if the sender waits for its completion.
    case message(queue: String, key: String, isAwaited: Bool)

    /// Compares keys as bytes, as storage does. `String` would equate different Unicode normalizations.
    package static func == (left: Self, right: Self) -> Bool {
        switch (left, right) {
        case (.session(let id, let sequence), .session(let otherID, let otherSequence)):
            id == otherID && sequence == otherSequence
        case (.key(let key), .key(let other)): key.utf8.elementsEqual(other.utf8)
        case (.message, .message): left.encoded == right.encoded
        default: false
        }
    }

    package func hash(into hasher: inout Hasher) {
        switch self {
        case .session(let id, let sequence):
            hasher.combine(id)
            hasher.combine(sequence)
        case .key(var key), .message(_, var key, _):
            key.withUTF8 { hasher.combine(bytes: UnsafeRawBufferPointer($0)) }
        }
    }

    /// The storage ID. The IDs of one session's requests sort together, by sequence number.
    package var encoded: [UInt8] {
        var writer = ByteWriter(capacity: 25)
        switch self {
        case .session(let id, let sequence):
            writer.byte(1)
            writer.fixed(id.high)
            writer.fixed(id.low)
            writer.raw(TurnOperation.itemID(sequence))
        case .key(let key):
            writer.byte(2)
            writer.raw(Array(key.utf8))
        case .message(let queue, let key, let isAwaited):
            writer.byte(isAwaited ? 4 : 3)
            writer.string(queue)
            writer.raw(Array(key.utf8))
        }
        return writer.bytes
    }

    package static func decode(_ id: [UInt8]) throws(WireError) -> RequestIdentityID {
        var reader = ByteReader(id)
        switch try reader.byte() {
        case 1:
            let session = SessionID(high: try reader.fixed(UInt64.self), low: try reader.fixed(UInt64.self))
            // Swap the bytes, because the sequence number is stored big-endian and `ByteReader` reads
            // little-endian.
            let sequence = (try reader.fixed(UInt64.self)).byteSwapped
            try reader.finish()
            return .session(session, sequence: sequence)
        case 2:
            guard let key = String(validating: id[1...], as: UTF8.self) else { throw .notUTF8 }
            return .key(key)
        case let tag where tag == 3 || tag == 4:
            let queue = try reader.string()
            guard let key = String(validating: id[reader.offset...], as: UTF8.self) else { throw .notUTF8 }
            let message = Self.message(queue: queue, key: key, isAwaited: tag == 4)
            // This is the storage key, so each identity must have exactly one encoding.
            guard message.encoded == id else { throw .invalid("a message key is not in canonical form") }
            return message
        case let tag:
            throw .unknown(what: "request identity", value: UInt64(tag))
        }
    }
}

extension RequestIdentityID {
    /// The reserved prefix of the idempotency keys that deduplicate calls from other actors. Clients cannot
    /// send keys with this prefix.
    package static let callKeyPrefix = "\0call "
    /// The reserved key prefix for scheduled asynchronous actions.
    package static let firingKeyPrefix = "\0firing "
    /// The reserved key prefix for the calls of asynchronous actions. It is followed by the start time of the
    /// outermost action and by a random number.
    package static let nestedCallKeyPrefix: String = "\0nested "
}
