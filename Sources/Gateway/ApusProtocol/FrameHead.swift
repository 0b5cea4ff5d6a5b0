/// The `type` and `id` members recovered from a malformed message. With them, the receiver can fail just that
/// request and keep the connection open.
struct FrameHead {
    var type: String?
    var id: UInt64?

    init(_ bytes: borrowing Span<UInt8>) {
        var type: String?
        var id: UInt64?
        // Ignore the parse error, and use the members that the scanner visited before it.
        try? JSONScanner.forEachMember(bytes) { (name, value) throws(JSONError) in
            switch JSONSlice.text(of: name, in: bytes) {
            case "type": type = JSONSlice(place: value).string(in: bytes)
            case "id": id = JSONSlice(place: value).integer(in: bytes)
            default: break
            }
        }
        (self.type, self.id) = (type, id)
    }
}

extension ClientFrame {
    /// Returns an error frame for a request whose payload is nested too deeply or has a duplicate member.
    /// Returns `nil` for other errors, or if the request cannot be identified.
    package static func rejectionFrame(for bytes: [UInt8], _ error: FrameError) -> ServerFrame? {
        guard case .malformed(let fault) = error else { return nil }
        let isInValue = fault.reason == .duplicateMember && (try? Envelope(bytes.span)) != nil
        guard fault.reason == .tooDeep || isInValue else { return nil }
        let head = FrameHead(bytes.span)
        guard let id = head.id, let type = head.type,
            ["call", "send", "request", "create"].contains(type)
        else { return nil }
        return .error(
            id: id, .validation("the message is \(fault)", field: type == "call" ? "input" : "body"))
    }
}

extension ServerFrame {
    /// Returns an error frame for the request or subscription that an undecodable message belongs to, or
    /// `nil` if it cannot be identified.
    package static func errorFrame(for bytes: [UInt8], _ error: FrameError) -> ServerFrame? {
        let head = FrameHead(bytes.span)
        guard let id = head.id, ["reply", "event", "value"].contains(head.type) else { return nil }
        return .error(id: id, .undecodableReply("\(error)"))
    }

    /// The frame with any undecodable payload replaced: a reply becomes an error, and an event's payload
    /// becomes a string. This is needed because earlier releases could store invalid or too deeply nested
    /// JSON.
    package var sanitized: ServerFrame {
        switch self {
        case .reply(let id, let reply):
            switch reply.readable {
            case .success: self
            case .failure(let error): .error(id: id, error)
            }
        case .event(let id, let name, let payload, let position):
            payload.validationError(atDepth: 1) == nil
                ? self : .event(id: id, name: name, payload: Payload(textOf: payload), at: position)
        default: self
        }
    }
}

extension ActorReply {
    /// The reply, or an error if its JSON is invalid or nested too deeply for clients to decode.
    package var readable: Result<ActorReply, ActorError> {
        let payload: Payload
        switch self {
        case .created(_, let document), .document(let document): payload = document
        case .output(let output): payload = output
        case .completed(let response): payload = response
        case .accepted, .timedOut, .destroyed: return .success(self)
        }
        guard let fault = payload.validationError(atDepth: 1) else { return .success(self) }
        return .failure(.undecodableReply("the value is \(fault)"))
    }
}

extension Payload {
    /// Returns an error if the value contains `NaN`, or would exceed the nesting limit inside `levels`
    /// enclosing containers.
    func validationError(atDepth levels: Int) -> JSONError? {
        do throws(JSONError) {
            try JSONScanner.check(written: bytes.span, levels: JSONScanner.depthMax - levels)
            return nil
        } catch { return error }
    }

    /// Wraps the text of an invalid JSON value in a JSON string.
    init(textOf value: Payload) {
        var json: [UInt8] = []
        JSONWriter.append(string: value.text, to: &json)
        self.init(json)
    }
}

extension ActorError {
    /// The request was executed, but clients could not decode its reply.
    static func undecodableReply(_ why: String) -> ActorError {
        ActorError(
            .unreadableReply, "the request was executed, but its response cannot be decoded: \(why)")
    }

    /// A value from an actor's code exceeds the nesting limit.
    public static func tooDeep(_ what: String) -> ActorError {
        ActorError(
            .tooDeep,
            "\(what) has more than \(JSONScanner.valueDepthMax) levels of nested arrays and objects",
            metadata: ["limit": String(JSONScanner.valueDepthMax)])
    }
}
