/// A node's WebSocket frame: one JSON object per message. See `docs/reference/protocol.md`.
package enum ServerFrame: Hashable, Sendable {
    /// The reply to `hello`. `node` is a name for display and logs.
    case welcome(version: UInt64, node: String)
    /// The reply to the request `id`.
    case reply(id: UInt64, ActorReply)
    /// Confirms the subscription `id`. All later events will be delivered.
    case subscribed(id: UInt64)
    /// The failure of the request or subscription `id`.
    case error(id: UInt64, ActorError)
    /// An event for subscription `id`. `at` is the event's position, after which a new subscription can
    /// resume.
    case event(id: UInt64, name: String, payload: Payload, at: String? = nil)
    case pong(id: UInt64)
    /// The request `id` was accepted as a stream.
    case opened(id: UInt64)
    /// A value of the streamed reply to request `id`. `at` is the value's position, after which a retry can
    /// resume.
    case value(id: UInt64, Payload, at: String? = nil)
}

extension ServerFrame {
    /// Appends the frame as JSON text.
    package func encode(into bytes: inout [UInt8]) {
        switch self {
        case .welcome(let version, let node):
            bytes.beginFrame("welcome", id: nil)
            bytes.append(.version, version)
            bytes.append(.node, node)
        case .reply(let id, let reply):
            bytes.beginFrame("reply", id: id)
            Self.append(reply, to: &bytes)
        case .subscribed(let id):
            bytes.beginFrame("reply", id: id)
            bytes.append(.subscribed, true)
        case .error(let id, let error):
            bytes.beginFrame("error", id: id)
            bytes.beginMember(.error)
            JSONWriter.append(error: error, to: &bytes)
        case .event(let id, let name, let payload, let position):
            bytes.beginFrame("event", id: id)
            bytes.append(.event, name)
            bytes.append(.at, position)
            bytes.append(.payload, payload)
        case .opened(let id): bytes.beginFrame("opened", id: id)
        case .value(let id, let value, let position):
            bytes.beginFrame("value", id: id)
            bytes.append(.at, position)
            bytes.append(.value, value)
        case .pong(let id): bytes.beginFrame("pong", id: id)
        }
        bytes.append(UInt8(ascii: "}"))
    }

    private static func append(_ reply: ActorReply, to bytes: inout [UInt8]) {
        switch reply {
        case .output(let output): bytes.append(.output, output)
        case .accepted(let message): bytes.append(.accepted, message)
        case .completed(let response): bytes.append(.completed, response)
        case .timedOut: bytes.append(.timedOut, true)
        case .created(let isNew, let document):
            bytes.append(.created, isNew)
            bytes.append(.document, document)
        case .document(let document): bytes.append(.document, document)
        case .destroyed: bytes.append(.destroyed, true)
        }
    }

    /// Decodes one message. Never traps on malformed input.
    package static func decode(_ bytes: borrowing Span<UInt8>) throws(FrameError) -> ServerFrame {
        let envelope = try Envelope(bytes)
        guard let type = envelope[.type]?.string(in: bytes) else { throw .unknownType(nil) }
        switch type {
        case "reply":
            let id = try envelope.integer(.id, bytes)
            if envelope[.subscribed] != nil { return .subscribed(id: id) }
            return .reply(id: id, try reply(envelope, bytes))
        case "event":
            return .event(
                id: try envelope.integer(.id, bytes), name: try envelope.string(.event, bytes),
                payload: try envelope.payload(.payload, bytes),
                at: try envelope.optionalString(.at, bytes))
        case "error":
            return .error(id: try envelope.integer(.id, bytes), try error(envelope, bytes))
        case "welcome":
            return .welcome(
                version: try envelope.integer(.version, bytes), node: try envelope.string(.node, bytes))
        case "opened": return .opened(id: try envelope.integer(.id, bytes))
        case "value":
            return .value(
                id: try envelope.integer(.id, bytes), try envelope.payload(.value, bytes),
                at: try envelope.optionalString(.at, bytes))
        case "pong": return .pong(id: try envelope.integer(.id, bytes))
        default: throw .unknownType(type)
        }
    }

    package static func decode(_ bytes: [UInt8]) throws(FrameError) -> ServerFrame { try decode(bytes.span) }

    private static func reply(
        _ envelope: Envelope, _ bytes: borrowing Span<UInt8>
    ) throws(FrameError) -> ActorReply {
        if let output = envelope[.output] { return .output(output.payload(in: bytes)) }
        if envelope[.accepted] != nil { return .accepted(try envelope.integer(.accepted, bytes)) }
        if let response = envelope[.completed] { return .completed(response.payload(in: bytes)) }
        if envelope[.timedOut] != nil { return .timedOut }
        if envelope[.destroyed] != nil { return .destroyed }
        if envelope[.created] != nil {
            let isNew = try envelope.boolean(.created, default: false, bytes)
            return .created(isNew, try envelope.payload(.document, bytes))
        }
        return .document(try envelope.payload(.document, bytes))
    }

    private static func error(
        _ envelope: Envelope, _ bytes: borrowing Span<UInt8>
    ) throws(FrameError) -> ActorError {
        guard let slice = envelope[.error] else { throw .field("error") }
        let inner = bytes.extracting(slice.range)
        guard let members = try? JSONSlice.members(of: inner),
            let group = members["group"]?.string(in: inner),
            let code = members["code"]?.string(in: inner), let message = members["message"]?.string(in: inner)
        else { throw .field("error") }
        let metadata = members["metadata"]?.stringMembers(in: inner) ?? [:]
        return ActorError(code, message, group: group, metadata: metadata)
    }
}
