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
package struct RequestFrame: Hashable, Sendable {
    /// An operation that a client can request from an actor.
    package enum Operation: Hashable, Sendable {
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
    package var target: ActorAddress
    /// The requested operation.
    package var operation: Operation
    /// The sequence number within the session, starting at 1, or `nil` to disable deduplication.
    package var sequence: UInt64?
    /// The sequence number up to which the client has received all replies in its session.
    package var acknowledged: UInt64
    /// The client's remaining timeout when it sent the frame, if any.
    package var timeLeftMillis: UInt64?
    /// The partition's epoch in the client's routing map. If it is set, a node that does not own the
    /// partition can redirect the client. If it is `nil`, the node forwards the request to the owner.
    package var epoch: Epoch?
    /// The initial number of stream values that the node may send, or `nil` if the client does not accept a
    /// streamed reply.
    package var credit: UInt64?
    /// The position after which a streamed reply resumes.
    package var after: String?
    /// The caller's trace context, if any.
    package var trace: TraceContext?

    /// Creates a request. Each parameter sets the property of the same name.
    package init(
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
            bytes.beginFrame("hello", id: nil)
            bytes.append(.version, version)
            bytes.append(.session, session.description)
            bytes.append(.token, token)
        case .request(let id, let frame): frame.appendMembers(id: id, to: &bytes)
        case .subscribe(let id, let address, let event, let position):
            bytes.beginFrame("subscribe", id: id)
            bytes.append(address: address)
            bytes.append(.event, event)
            bytes.append(.after, position)
        case .unsubscribe(let id): bytes.beginFrame("unsubscribe", id: id)
        case .cancel(let id): bytes.beginFrame("cancel", id: id)
        case .credit(let id, let credit):
            bytes.beginFrame("credit", id: id)
            bytes.append(.credit, credit)
        case .map(let id, let after, let waitMillis):
            bytes.beginFrame("map", id: id)
            bytes.append(.after, after)
            if waitMillis > 0 { bytes.append(.waitMs, waitMillis) }
        case .ping(let id): bytes.beginFrame("ping", id: id)
        case .renewToken(let id, let token):
            bytes.beginFrame("ping", id: id)
            bytes.append(.token, token)
        }
        bytes.append(UInt8(ascii: "}"))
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

    fileprivate func appendMembers(id: UInt64, to bytes: inout [UInt8]) {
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
        bytes.beginFrame(type, id: id)
        bytes.append(address: target)
        switch operation {
        case .call(let action, let input):
            bytes.append(.action, action)
            bytes.append(.input, input)
        case .send(let queue, let body, let options), .request(let queue, let body, _, let options):
            bytes.append(.queue, queue)
            bytes.append(.body, body)
            if case .request(_, _, let timeoutMillis, _) = operation {
                bytes.append(.timeoutMs, timeoutMillis)
            }
            if options.delayMillis > 0 { bytes.append(.delayMs, options.delayMillis) }
            if options.priority > 0 { bytes.append(.priority, UInt64(options.priority)) }
            bytes.append(.dedupKey, options.deduplicationKey)
        case .create(let input, let ifAbsent):
            bytes.append(.input, input)
            if ifAbsent { bytes.append(.ifAbsent, true) }
        case .get, .history, .destroy: break
        }
        bytes.append(.seq, sequence)
        if sequence != nil { bytes.append(.acked, acknowledged) }
        bytes.append(.timeLeftMs, timeLeftMillis)
        bytes.append(.epoch, epoch?.rawValue)
        bytes.append(.credit, credit)
        bytes.append(.after, after)
        bytes.append(.traceparent, trace?.traceparent)
        bytes.append(.tracestate, trace?.tracestate)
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
