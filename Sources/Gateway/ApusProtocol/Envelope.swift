import ApusBase

/// The reason why a WebSocket message is not a valid protocol frame.
package enum FrameError: Error, Hashable, Sendable, CustomStringConvertible {
    /// The message is not a single well-formed JSON object.
    case malformed(JSONError)
    /// The frame's `type` is unknown to this release, or is missing (`nil`).
    case unknownType(String?)
    /// A required member is missing or has the wrong type.
    case field(String)
    /// The kind or the key is invalid.
    case address(AddressError)

    package var description: String {
        switch self {
        case .malformed(let error): "the message is \(error)"
        case .unknownType(let name?): "unknown frame type \"\(name.prefix(40))\""
        case .unknownType(nil): "the frame has no type"
        case .field(let name): "member \"\(name)\" is missing or malformed"
        case .address(let error): error.description
        }
    }
}

/// The byte ranges of a frame's members, found in one pass without decoding their values.
struct Envelope {
    /// The members of all frames. A raw value is the JSON member name.
    enum Field: String {
        case type, id, version, session, node, kind, key, action, queue, event, input, body, payload
        case seq, acked, timeoutMs, ifAbsent, output, document, accepted, completed, timedOut, created
        case destroyed, subscribed, error, delayMs, priority, dedupKey
        case timeLeftMs, epoch, after, waitMs, at, token, credit, value, traceparent, tracestate
    }

    private struct Entry {
        var name: Range<Int>
        var field: Field?
        var value: Range<Int>
    }

    /// The maximum number of members in a frame. It bounds the quadratic duplicate check, and no valid frame
    /// reaches it.
    static let membersMax = 24
    private var entries: [Entry] = []

    init(_ bytes: borrowing Span<UInt8>) throws(FrameError) {
        var found: [Entry] = []
        found.reserveCapacity(12)
        try JSONScanner.forEachMember(bytes, wrap: FrameError.malformed) { (name, value) throws(FrameError) in
            let field = Self.field(name, bytes)
            for entry in found {
                let isSame =
                    field == nil ? JSONScanner.areEqual(entry.name, name, bytes) : entry.field == field
                guard !isSame else {
                    throw .malformed(JSONError(reason: .duplicateMember, offset: name.lowerBound))
                }
            }
            guard found.count < Self.membersMax else {
                throw .field("(more than \(Self.membersMax) members)")
            }
            found.append(Entry(name: name, field: field, value: value))
        }
        entries = found
    }

    subscript(field: Field) -> JSONSlice? {
        for entry in entries where entry.field == field { return JSONSlice(place: entry.value) }
        return nil
    }

    /// Returns the field for the member name in the byte range `name`, or `nil` if the name is unknown.
    private static func field(_ name: Range<Int>, _ bytes: borrowing Span<UInt8>) -> Field? {
        guard !name.isEmpty else { return nil }
        for index in name where bytes[index] == UInt8(ascii: "\\") {
            return JSONSlice.text(of: name, in: bytes).flatMap(Field.init)
        }
        guard let candidate = candidate(count: name.count, first: bytes[name.lowerBound], name, bytes) else {
            return nil
        }
        var index = name.lowerBound
        for byte in candidate.rawValue.utf8 {
            guard bytes[index] == byte else { return nil }
            index += 1
        }
        return candidate
    }

    /// Picks the only field that a name could match, from its length and first bytes. The caller must still
    /// compare the full name.
    private static func candidate(
        count: Int, first: UInt8, _ name: Range<Int>, _ bytes: borrowing Span<UInt8>
    ) -> Field? {
        switch (count, first) {
        case (2, UInt8(ascii: "a")): .at
        case (2, _): .id
        case (3, UInt8(ascii: "s")): .seq
        case (3, _): .key
        case (4, UInt8(ascii: "t")): .type
        case (4, UInt8(ascii: "k")): .kind
        case (4, UInt8(ascii: "b")): .body
        case (4, _): .node
        case (5, UInt8(ascii: "i")): .input
        case (5, UInt8(ascii: "a")): bytes[name.lowerBound + 1] == UInt8(ascii: "c") ? .acked : .after
        case (5, UInt8(ascii: "q")): .queue
        case (5, UInt8(ascii: "t")): .token
        case (5, UInt8(ascii: "v")): .value
        case (5, _): fiveLetterField(second: bytes[name.lowerBound + 1])
        case (6, UInt8(ascii: "a")): .action
        case (6, UInt8(ascii: "w")): .waitMs
        case (6, UInt8(ascii: "c")): .credit
        case (6, _): .output
        case (7, UInt8(ascii: "s")): .session
        case (7, UInt8(ascii: "v")): .version
        case (7, UInt8(ascii: "p")): .payload
        case (7, UInt8(ascii: "d")): .delayMs
        case (7, _): .created
        case (8, UInt8(ascii: "d")): bytes[name.lowerBound + 1] == UInt8(ascii: "o") ? .document : .dedupKey
        case (8, UInt8(ascii: "p")): .priority
        case (8, UInt8(ascii: "a")): .accepted
        case (8, UInt8(ascii: "t")): .timedOut
        case (8, _): .ifAbsent
        case (9, UInt8(ascii: "t")): .timeoutMs
        case (9, UInt8(ascii: "c")): .completed
        case (9, _): .destroyed
        case (10, UInt8(ascii: "t")):
            bytes[name.lowerBound + 1] == UInt8(ascii: "i") ? .timeLeftMs : .tracestate
        case (10, _): .subscribed
        case (11, _): .traceparent
        default: nil
        }
    }

    private static func fiveLetterField(second: UInt8) -> Field {
        switch second {
        case UInt8(ascii: "v"): .event
        case UInt8(ascii: "p"): .epoch
        default: .error
        }
    }

    func integer(_ field: Field, _ bytes: borrowing Span<UInt8>) throws(FrameError) -> UInt64 {
        guard let value = self[field]?.integer(in: bytes) else { throw .field(field.rawValue) }
        return value
    }

    /// Returns `nil` if the member is absent or null, and throws if it is not a valid integer.
    func optionalInteger(_ field: Field, _ bytes: borrowing Span<UInt8>) throws(FrameError) -> UInt64? {
        guard let slice = self[field], !slice.isNull(in: bytes) else { return nil }
        guard let value = slice.integer(in: bytes) else { throw .field(field.rawValue) }
        return value
    }

    func messageOptions(_ bytes: borrowing Span<UInt8>) throws(FrameError) -> MessageOptions {
        var options = MessageOptions()
        if let delay = try optionalInteger(.delayMs, bytes) { options.delayMillis = delay }
        if let priority = try optionalInteger(.priority, bytes) {
            options.priority = UInt8(clamping: priority)
        }
        if self[.dedupKey] != nil { options.deduplicationKey = try string(.dedupKey, bytes) }
        return options
    }

    func boolean(
        _ field: Field, default value: Bool, _ bytes: borrowing Span<UInt8>
    ) throws(FrameError) -> Bool {
        guard let slice = self[field] else { return value }
        guard let found = slice.boolean(in: bytes) else { throw .field(field.rawValue) }
        return found
    }

    func string(_ field: Field, _ bytes: borrowing Span<UInt8>) throws(FrameError) -> String {
        guard let text = self[field]?.string(in: bytes) else { throw .field(field.rawValue) }
        return text
    }

    /// Returns `nil` if the member is absent or null, and throws if it is not a valid string.
    func optionalString(_ field: Field, _ bytes: borrowing Span<UInt8>) throws(FrameError) -> String? {
        guard let slice = self[field], !slice.isNull(in: bytes) else { return nil }
        return try string(field, bytes)
    }

    func payload(_ field: Field, _ bytes: borrowing Span<UInt8>) throws(FrameError) -> Payload {
        guard let slice = self[field] else { throw .field(field.rawValue) }
        return slice.payload(in: bytes)
    }

    func session(_ bytes: borrowing Span<UInt8>) throws(FrameError) -> SessionID {
        guard let session = SessionID(try string(.session, bytes)) else { throw .field("session") }
        return session
    }

    func address(_ bytes: borrowing Span<UInt8>) throws(FrameError) -> ActorAddress {
        let name = try string(.kind, bytes)
        guard let parts = self[.key]?.strings(in: bytes) else { throw .field("key") }
        do throws(AddressError) {
            return ActorAddress(kind: try ActorKind(name), key: try ActorKey(parts))
        } catch { throw .address(error) }
    }
}
