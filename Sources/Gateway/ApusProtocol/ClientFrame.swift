import ApusBase

/// The wire protocol between clients and nodes: names and limits that both sides share.
package enum ClientWire {
    /// The newest supported protocol version. Version 2 adds the `map` frame.
    package static let version: UInt64 = 2
    /// The first version in which nodes provide the routing map.
    package static let firstVersionWithMaps: UInt64 = 2
    /// The built-in event that reports changes to an actor's state and run.
    package static let changesEvent = "@changes"
    /// The maximum time for which a node holds a `map` long poll.
    package static let mapWaitMillisMax: UInt64 = 30_000
    /// The WebSocket subprotocol of version 1 in JSON.
    package static let subprotocol = "apus.v1.json"
    /// The WebSocket subprotocol that carries the same frames as CBOR, in binary messages.
    package static let subprotocolCBOR = "apus.v1.cbor"
    /// The WebSocket endpoint.
    package static let path = "/connect"
    /// The maximum size of a reassembled client message, in bytes.
    package static let messageBytesMax = 1 << 20
}

/// A client's WebSocket frame: one JSON object in one text message; see `reference/protocol.md`.
package enum ClientFrame: Hashable, Sendable {
    /// The first frame of a connection, sent exactly once. `token` authenticates the client.
    case hello(version: UInt64, session: SessionID, token: String? = nil)
    /// A request to an actor. The client chooses `id`, which is unique within the connection.
    case request(id: UInt64, RequestFrame)
    /// Subscribes to an event. `id` identifies the subscription, and `after` is the position of the last
    /// event that the client received.
    case subscribe(id: UInt64, ActorAddress, event: String, after: String? = nil)
    /// Ends the subscription `id`.
    case unsubscribe(id: UInt64)
    /// Cancels the client's wait for the reply to request `id`.
    case cancel(id: UInt64)
    /// Grants the node credit to send this number of additional values on stream `id`.
    case credit(id: UInt64, UInt64)
    /// Requests the routing map's changes since version `after`. If `after` is `nil`, requests the whole map.
    /// The node waits up to `waitMillis` for a change. Requires protocol version 2.
    case map(id: UInt64, after: UInt64?, waitMillis: UInt64)
    case ping(id: UInt64)
    /// Replaces the connection's token. It is sent as a `ping` with a `token`, which older nodes ignore.
    case renewToken(id: UInt64, token: String)
}

/// The contents of a request frame, without its ID.
public struct RequestFrame: Hashable, Sendable {
    /// An operation that a client can request from an actor.
    public enum Operation: Hashable, Sendable {
        case call(action: String, input: Payload)
        case send(queue: String, body: Payload, options: MessageOptions = MessageOptions())
        /// Sends a message and waits for its reply. Without a timeout, it waits until the reply arrives or
        /// the connection closes.
        case request(
            queue: String, body: Payload, timeoutMillis: UInt64?, options: MessageOptions = MessageOptions())
        /// Creates the actor. If `ifAbsent` is `true`, an existing actor is returned instead of an error.
        case create(input: Payload?, ifAbsent: Bool)
        case get
        case history
        case destroy
    }

    /// The actor that receives the request.
    public var target: ActorAddress
    /// The requested operation.
    public var operation: Operation
    /// The sequence number within the session, starting at 1, or `nil` to disable deduplication.
    public var sequence: UInt64?
    /// The sequence number up to which the client has received all replies in its session.
    public var acknowledged: UInt64
    /// The client's remaining timeout when it sent the frame, if any.
    public var timeLeftMillis: UInt64?
    /// The partition's epoch in the client's routing map. If it is set, a node that does not own the
    /// partition can redirect the client. If it is `nil`, the node forwards the request to the owner.
    public var epoch: Epoch?
    /// The initial number of stream values that the node may send, or `nil` if the client does not accept a
    /// streamed reply.
    public var credit: UInt64?
    /// The position after which a streamed reply resumes.
    public var after: String?
    /// The caller's trace context, if any.
    public var trace: TraceContext?

    /// Creates a request. Each parameter sets the property of the same name.
    public init(
        target: ActorAddress, operation: Operation, sequence: UInt64? = nil, acknowledged: UInt64 = 0,
        timeLeftMillis: UInt64? = nil, epoch: Epoch? = nil
    ) {
        self.target = target
        self.operation = operation
        self.sequence = sequence
        self.acknowledged = acknowledged
        self.timeLeftMillis = timeLeftMillis
        self.epoch = epoch
    }
}

extension ClientFrame {
    /// Decodes one message. Never traps on malformed input.
    package static func decode(_ bytes: borrowing Span<UInt8>) throws(FrameError) -> ClientFrame {
        let envelope = try Envelope(bytes)
        guard let type = envelope[.type]?.string(in: bytes) else { throw .unknownType(nil) }
        switch type {
        case "call", "send", "request", "create", "get", "history", "destroy":
            let id = try envelope.integer(.id, bytes)
            if let value = envelope[.input] ?? envelope[.body],
                var duplicate = DuplicateMembers.first(in: bytes.extracting(value.range))
            {
                duplicate.offset += value.range.lowerBound
                throw .malformed(duplicate)
            }
            return .request(id: id, try RequestFrame(type: type, envelope, bytes))
        case "hello":
            return .hello(
                version: try envelope.integer(.version, bytes), session: try envelope.session(bytes),
                token: try envelope.optionalString(.token, bytes))
        case "subscribe":
            let id = try envelope.integer(.id, bytes)
            let event = try envelope.string(.event, bytes)
            return .subscribe(
                id: id, try envelope.address(bytes), event: event,
                after: try envelope.optionalString(.after, bytes))
        case "unsubscribe": return .unsubscribe(id: try envelope.integer(.id, bytes))
        case "cancel": return .cancel(id: try envelope.integer(.id, bytes))
        case "credit":
            return .credit(id: try envelope.integer(.id, bytes), try envelope.integer(.credit, bytes))
        case "map":
            return .map(
                id: try envelope.integer(.id, bytes), after: try envelope.optionalInteger(.after, bytes),
                waitMillis: try envelope.optionalInteger(.waitMs, bytes) ?? 0)
        case "ping":
            let id = try envelope.integer(.id, bytes)
            return try envelope.optionalString(.token, bytes).map { .renewToken(id: id, token: $0) }
                ?? .ping(id: id)
        default: throw .unknownType(type)
        }
    }

    package static func decode(_ bytes: [UInt8]) throws(FrameError) -> ClientFrame { try decode(bytes.span) }

    /// Appends the frame as JSON text.
    package func encode(into bytes: inout [UInt8]) {
        switch self {
        case .hello(let version, let session, let token):
            JSONWriter.append(raw: "{\"type\":\"hello\",\"version\":", to: &bytes)
            JSONWriter.append(integer: version, to: &bytes)
            JSONWriter.append(raw: ",\"session\":\"\(session)\"", to: &bytes)
            if let token {
                JSONWriter.append(raw: ",\"token\":", to: &bytes)
                JSONWriter.append(string: token, to: &bytes)
            }
            JSONWriter.append(raw: "}", to: &bytes)
        case .request(let id, let frame): frame.encode(id: id, into: &bytes)
        case .subscribe(let id, let address, let event, let position):
            JSONWriter.appendHead(type: "subscribe", id: id, to: &bytes)
            JSONWriter.append(address: address, to: &bytes)
            JSONWriter.append(raw: ",\"event\":", to: &bytes)
            JSONWriter.append(string: event, to: &bytes)
            if let position {
                JSONWriter.append(raw: ",\"after\":", to: &bytes)
                JSONWriter.append(string: position, to: &bytes)
            }
            JSONWriter.append(raw: "}", to: &bytes)
        case .unsubscribe(let id): Self.append(type: "unsubscribe", id: id, to: &bytes)
        case .cancel(let id): Self.append(type: "cancel", id: id, to: &bytes)
        case .credit(let id, let credit):
            JSONWriter.appendHead(type: "credit", id: id, to: &bytes)
            RequestFrame.append("credit", credit, to: &bytes)
            JSONWriter.append(raw: "}", to: &bytes)
        case .map(let id, let after, let waitMillis):
            JSONWriter.appendHead(type: "map", id: id, to: &bytes)
            if let after { RequestFrame.append("after", after, to: &bytes) }
            if waitMillis > 0 { RequestFrame.append("waitMs", waitMillis, to: &bytes) }
            JSONWriter.append(raw: "}", to: &bytes)
        case .ping(let id): Self.append(type: "ping", id: id, to: &bytes)
        case .renewToken(let id, let token):
            JSONWriter.appendHead(type: "ping", id: id, to: &bytes)
            JSONWriter.append(raw: ",\"token\":", to: &bytes)
            JSONWriter.append(string: token, to: &bytes)
            JSONWriter.append(raw: "}", to: &bytes)
        }
    }

    private static func append(type: String, id: UInt64, to bytes: inout [UInt8]) {
        JSONWriter.appendHead(type: type, id: id, to: &bytes)
        JSONWriter.append(raw: "}", to: &bytes)
    }
}

extension RequestFrame {
    init(type: String, _ envelope: Envelope, _ bytes: borrowing Span<UInt8>) throws(FrameError) {
        target = try envelope.address(bytes)
        sequence = try envelope.optionalInteger(.seq, bytes)
        // Ignore `acked` if the request has no sequence number.
        let acked = try envelope.optionalInteger(.acked, bytes) ?? 0
        acknowledged = sequence == nil ? 0 : acked
        timeLeftMillis = try envelope.optionalInteger(.timeLeftMs, bytes)
        epoch = try envelope.optionalInteger(.epoch, bytes).map { Epoch(rawValue: $0) }
        credit = try envelope.optionalInteger(.credit, bytes)
        after = credit == nil ? nil : try envelope.optionalString(.after, bytes)
        if let parent = envelope[.traceparent]?.string(in: bytes) {
            trace = TraceContext(traceparent: parent, tracestate: envelope[.tracestate]?.string(in: bytes))
        }
        switch type {
        case "call":
            operation = .call(
                action: try envelope.string(.action, bytes),
                input: envelope[.input]?.payload(in: bytes) ?? .null)
        case "send":
            operation = .send(
                queue: try envelope.string(.queue, bytes), body: try envelope.payload(.body, bytes),
                options: try envelope.messageOptions(bytes))
        case "request":
            operation = .request(
                queue: try envelope.string(.queue, bytes), body: try envelope.payload(.body, bytes),
                timeoutMillis: try envelope.optionalInteger(.timeoutMs, bytes),
                options: try envelope.messageOptions(bytes))
        case "create":
            operation = .create(
                input: envelope[.input]?.payload(in: bytes),
                ifAbsent: try envelope.boolean(.ifAbsent, default: false, bytes))
        case "get": operation = .get
        case "history": operation = .history
        default: operation = .destroy
        }
    }

    func encode(id: UInt64, into bytes: inout [UInt8]) {
        let type =
            switch operation {
            case .call: "call"
            case .send: "send"
            case .request: "request"
            case .create: "create"
            case .get: "get"
            case .history: "history"
            case .destroy: "destroy"
            }
        JSONWriter.appendHead(type: type, id: id, to: &bytes)
        JSONWriter.append(address: target, to: &bytes)
        switch operation {
        case .call(let action, let input):
            Self.append("action", text: action, "input", payload: input, to: &bytes)
        case .send(let queue, let body, let options):
            Self.append("queue", text: queue, "body", payload: body, to: &bytes)
            Self.append(options, to: &bytes)
        case .request(let queue, let body, let timeoutMillis, let options):
            Self.append("queue", text: queue, "body", payload: body, to: &bytes)
            if let timeoutMillis { Self.append("timeoutMs", timeoutMillis, to: &bytes) }
            Self.append(options, to: &bytes)
        case .create(let input, let ifAbsent):
            if let input {
                JSONWriter.append(raw: ",\"input\":", to: &bytes)
                bytes.append(contentsOf: input.bytes)
            }
            if ifAbsent { JSONWriter.append(raw: ",\"ifAbsent\":true", to: &bytes) }
        case .get, .history, .destroy: break
        }
        if let sequence {
            JSONWriter.append(raw: ",\"seq\":", to: &bytes)
            JSONWriter.append(integer: sequence, to: &bytes)
            JSONWriter.append(raw: ",\"acked\":", to: &bytes)
            JSONWriter.append(integer: acknowledged, to: &bytes)
        }
        if let timeLeftMillis { Self.append("timeLeftMs", timeLeftMillis, to: &bytes) }
        if let epoch { Self.append("epoch", epoch.rawValue, to: &bytes) }
        if let credit { Self.append("credit", credit, to: &bytes) }
        Self.append("after", text: after, to: &bytes)
        Self.append("traceparent", text: trace?.traceparent, to: &bytes)
        Self.append("tracestate", text: trace?.tracestate, to: &bytes)
        JSONWriter.append(raw: "}", to: &bytes)
    }

    private static func append(_ options: MessageOptions, to bytes: inout [UInt8]) {
        if options.delayMillis > 0 { append("delayMs", options.delayMillis, to: &bytes) }
        if options.priority > 0 { append("priority", UInt64(options.priority), to: &bytes) }
        append("dedupKey", text: options.deduplicationKey, to: &bytes)
    }

    private static func append(_ name: String, text: String?, to bytes: inout [UInt8]) {
        guard let text else { return }
        JSONWriter.append(raw: ",\"\(name)\":", to: &bytes)
        JSONWriter.append(string: text, to: &bytes)
    }

    fileprivate static func append(_ name: String, _ number: UInt64, to bytes: inout [UInt8]) {
        JSONWriter.append(raw: ",\"\(name)\":", to: &bytes)
        JSONWriter.append(integer: number, to: &bytes)
    }

    private static func append(
        _ name: String, text: String, _ payloadName: String, payload: Payload, to bytes: inout [UInt8]
    ) {
        JSONWriter.append(raw: ",\"", to: &bytes)
        JSONWriter.append(raw: name, to: &bytes)
        JSONWriter.append(raw: "\":", to: &bytes)
        JSONWriter.append(string: text, to: &bytes)
        JSONWriter.append(raw: ",\"", to: &bytes)
        JSONWriter.append(raw: payloadName, to: &bytes)
        JSONWriter.append(raw: "\":", to: &bytes)
        bytes.append(contentsOf: payload.bytes)
    }

    /// Converts the frame into a request for the `ActorService`.
    package func actorRequest(session: SessionID) throws(ActorError) -> ActorRequest {
        let operation: ActorRequest.Operation =
            switch self.operation {
            case .call(let action, let input): try .init(calling: action, input: input)
            case .send(let queue, let body, let options):
                .send(queue: queue, body: body, options: options)
            case .request(let queue, let body, let timeoutMillis, let options):
                .request(queue: queue, body: body, timeoutMillis: timeoutMillis, options: options)
            case .create(let input, let ifAbsent):
                ifAbsent ? .getOrCreate(input: input) : .create(input: input)
            case .get: .describe
            case .history: .history
            case .destroy: .destroy
            }
        let identity = sequence.map {
            RequestIdentity.session(session, sequence: $0, acknowledged: acknowledged)
        }
        return ActorRequest(
            target: target, operation: operation, identity: identity, timeLeftMillis: timeLeftMillis,
            assumedEpoch: epoch)
    }
}

extension JSONWriter {
    /// Appends `{"type":"…","id":…`.
    static func appendHead(type: String, id: UInt64, to bytes: inout [UInt8]) {
        append(raw: "{\"type\":\"", to: &bytes)
        append(raw: type, to: &bytes)
        append(raw: "\",\"id\":", to: &bytes)
        append(integer: id, to: &bytes)
    }

    /// Appends `,"kind":"…","key":["…"]`.
    static func append(address: ActorAddress, to bytes: inout [UInt8]) {
        append(raw: ",\"kind\":", to: &bytes)
        append(string: address.kind.name, to: &bytes)
        append(raw: ",\"key\":[", to: &bytes)
        for (index, part) in address.key.parts.enumerated() {
            if index > 0 { bytes.append(UInt8(ascii: ",")) }
            append(string: part, to: &bytes)
        }
        bytes.append(UInt8(ascii: "]"))
    }
}
