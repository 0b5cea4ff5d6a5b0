import ApusBase
import ApusProtocol
import NIOCore
import NIOHTTP1
import Synchronization

/// The state of one HTTP request, from the arrival of its head to the end of its response. Used by
/// `HTTPConnectionHandler` on the connection's event loop.
final class HTTPExchange {
    let number: UInt64
    let method: HTTPMethod
    let uri: String
    /// The members and query parameters that a management operation does not read.
    private var ignoredNames: [String] = []
    /// The checksums that the request's headers declare for its body.
    private(set) var checksums: BodyChecksums?
    let requestID: String
    let route: Result<HTTPRoute, HTTPRoute.Rejection>
    let bodyBytesMax: Int
    let idempotencyKey: String?
    let timeLeftHeader: String?
    /// The `Last-Event-ID` header of a reconnecting client.
    let lastEventID: String?
    /// The interval that the client requested for the keep-alive comments of an event stream.
    let heartbeatMillis: Int?
    let trace: TraceContext?
    let expectsContinue: Bool
    /// Present if the client has asked for interim responses while its body arrives.
    var progress: TransferProgress?
    /// Whether the request has the method and `Accept` header of a browser's `EventSource`.
    let isEventSource: Bool
    /// The client's credentials. The token comes from the `Authorization` header or, for clients such as
    /// `EventSource` that cannot set headers, from the `access_token` query parameter.
    private(set) var credentials: ClientAuth
    /// The decision of `authorize` on a request that needs it again only if the reply is a stream.
    var permit: IssuedPermit?
    /// The `Origin` header, or `nil` if the header is missing or the origin is not allowed.
    let origin: String?
    /// Whether this is a CORS preflight request.
    let isPreflight: Bool
    let declaredBytes: Int?
    private let isMultipart: Bool
    /// Whether the `Host` header may result from DNS rebinding. Public routes treat such a request as
    /// unauthenticated, and all other routes reject it.
    let hasForeignHost: Bool
    /// Whether the token expired or was revoked during the request.
    var hasOutlivedToken = false
    /// The raw request data for `onRequest`, a webhook or a download, or `nil` for other routes.
    private(set) var raw: RawExchange?
    /// The blob upload that consumes `body` as it arrives, or `nil` for other routes.
    private(set) var upload: BlobUpload?
    /// The request headers for `/mcp` and its metadata. Empty for other routes.
    private(set) var mcpHeaders = HTTPHeaders()
    /// The MCP tool call that this request performs, if any.
    var mcpCall: MCPCall?
    var keepAlive: Bool
    var isHTTP10: Bool
    var body = ByteBuffer()
    /// Covers the head and the body until the exchange ends.
    private(set) var reservation: BufferReservation = BufferReservation()
    private let headBytes: Int
    /// Ends a wait that has a timeout.
    var timer: Scheduled<Void>?
    /// The handle of the submitted actor request, used to abandon it if the client disconnects.
    var token: RequestToken?
    /// Receives the parts of a streamed reply. `nil` if the operation does not support streaming.
    var channel: ReplyChannel?
    /// Whether the request is waiting for a queued message or a workflow run to complete.
    var awaitsCompletion = false
    /// Whether an ambiguous path that ends in `/database` is being retried as a database request. The first
    /// attempt treats that segment as part of the actor's key.
    var isDatabaseRoute = false
    /// The error from subscribing to `/events/{name}`. The whole path is then retried as an actor key, and
    /// this error is returned if that actor does not exist.
    var fallbackError: ActorError?

    init(number: UInt64, head: HTTPRequestHead, from peer: ClientAuth, gateway: GatewayContext) {
        let defaultMax = gateway.configuration.bodyBytesMax
        let inputMax = gateway.configuration.inputBytesMax
        let head = head.inOriginForm
        let headers = RequestHeaders(head.headers)
        let hostRejection = gateway.configuration.hostRejection(of: headers)
        hasForeignHost = hostRejection != nil
        self.number = number
        headBytes = head.uri.utf8.count + headers.byteCount
        method = head.method
        uri = head.uri
        requestID = Self.requestID(headers.requestID)
        let isHTTP10: Bool = head.version == .http1_0
        self.isHTTP10 = isHTTP10
        // An HTTP/1.0 proxy may disagree about where a chunked body ends (RFC 9112 section 6.1).
        keepAlive = head.isKeepAlive && !(isHTTP10 && head.headers.contains(name: "transfer-encoding"))
        idempotencyKey = headers.idempotencyKey
        timeLeftHeader = headers.timeLeft
        lastEventID = headers.lastEventID
        heartbeatMillis = headers.keepAliveInterval.flatMap { Int($0) }.map { min(max($0, 1_000), 20_000) }
        trace = headers.hasTrace ? Self.trace(head.headers) : nil
        var credentials = peer
        credentials.setToken(Self.accessToken(head, headers))
        self.credentials = credentials
        expectsContinue = !isHTTP10 && headers.expect?.lowercased() == "100-continue"
        progress = !isHTTP10 && headers.connection == TransferProgress.connectionOption ? .init() : nil
        isEventSource = head.method == .GET && headers.accept == "text/event-stream"
        declaredBytes = headers.contentLength.flatMap { Int($0) }
        isMultipart = headers.contentType?.starts(withLowercase: "multipart/") ?? false
        let isForeign = gateway.configuration.origins.rejects(headers)
        origin = isForeign ? nil : headers.origin
        isPreflight =
            origin != nil && head.method == .OPTIONS
            && head.headers.contains(name: "access-control-request-method")
        do throws(HTTPRoute.Rejection) {
            if isForeign { throw HTTPRoute.Rejection(error: .foreignOrigin) }
            let route = gateway.configuration.kindAliases.resolve(
                try HTTPRoute(method: head.method.rawValue, uri: head.uri))
            if let hostRejection, !route.isPublic { throw HTTPRoute.Rejection(error: hostRejection) }
            switch route {
            // Allow a compressed body on these routes, because they pass it to user code without parsing it.
            case .actor(_, .request, _): break
            case .webhook(let kind, let name): try gateway.configuration.requireWebhook(name, of: kind)
            default: if headers.hasModifier { checksums = try head.checkModifiers() }
            }
            if case .upload(let target) = route { upload = try BlobUpload(to: target, head.headers) }
            self.route = .success(route)
            self.credentials.isAtMCP = route.isMCP
            if route.isMCP { mcpHeaders = head.headers }
            switch route {
            case .webhook(let kind, let name):
                bodyBytesMax = gateway.configuration.webhook(name, of: kind)?.bodyBytesMax ?? defaultMax
                raw = RawExchange(head: head, hidesToken: false)
            case .actor(_, .action, _), .actor(_, .getOrCreate, _), .mcp: bodyBytesMax = inputMax
            case .actor(_, .request, _):
                bodyBytesMax = inputMax
                raw = RawExchange(head: head, hidesToken: gateway.configuration.access.requiresTokens)
            case .upload: bodyBytesMax = Blob.bytesMax
            case .download:
                (bodyBytesMax, raw) = (defaultMax, RawExchange(head: head, hidesToken: false))
            case .admin(let match): bodyBytesMax = match.bodyBytesMax(configured: defaultMax)
            default: bodyBytesMax = defaultMax
            }
        } catch {
            route = .failure(error)
            bodyBytesMax = defaultMax
        }
    }

    deinit { timer?.cancel() }

    var query: Substring { uri.drop { $0 != "?" }.dropFirst() }

    /// Whether the request is the work of a client, as opposed to a probe or the cluster's administration.
    var isTraffic: Bool {
        guard case .success(.admin(let match)) = route else { return true }
        return match.definition.options.isTraffic
    }

    /// Reserves memory for the head, and returns whether the declared body fits now. The body is reserved
    /// only as it arrives, so that a client cannot occupy the budget without sending anything.
    func reserveForHead(in budget: BufferBudget) -> Bool {
        guard upload == nil else { return reserve(bodyBytes: declaredBytes ?? 0, in: budget) }
        return budget.hasRoom(for: declaredBytes ?? 0, .input) && reserve(bodyBytes: 0, in: budget)
    }

    /// Reserves memory for the buffered body. A large upload reserves its maximum at once, so that it is
    /// never rejected halfway.
    func reserve(bodyBytes: Int, in budget: BufferBudget) -> Bool {
        let isLarge: Bool = bodyBytes > BufferBudget.smallBytesMax
        // Count a large raw body twice, because its handler copies it again to parse a form or store a blob.
        var bytes: Int = headBytes + (isLarge && raw != nil ? 2 * bodyBytes : bodyBytes)
        if isLarge, upload != nil {
            bytes = headBytes + min(declaredBytes ?? .max, BlobUpload.bufferBytesMax)
        }
        return bytes <= reservation.bytes || reservation.resize(to: bytes, .input, in: budget)
    }

    /// The position from the `Last-Event-ID` header, after which a streamed reply resumes. It is `nil` if the
    /// header is missing or empty, and for raw requests, whose handlers can read the header.
    var streamPosition: String? { raw == nil && lastEventID?.isEmpty == false ? lastEventID : nil }

    /// Notifies the service that the client is no longer waiting for the reply.
    func abandon(at service: any ActorService) {
        channel.take()?.close()
        if let token = token.take() { service.abandon(token) }
    }

    private static func trace(_ headers: HTTPHeaders) -> TraceContext? {
        let parents = headers["traceparent"]
        guard parents.count == 1 else { return nil }
        return TraceContext(traceparent: parents[0], tracestate: headers["tracestate"].joined(separator: ","))
    }

    static func accessToken(_ head: HTTPRequestHead, _ headers: RequestHeaders) -> String? {
        if let header = headers.authorization {
            // Split at bytes, because finding the characters of a token costs more than hashing it.
            let words: [String] = header.split(atByte: UInt8(ascii: " ")).filter { !$0.isEmpty }
            return words.count == 2 && words[0].lowercased() == "bearer" ? words[1] : ""
        }
        guard let query = head.uri.utf8.firstIndex(of: UInt8(ascii: "?")) else { return nil }
        return head.uri[query...].dropFirst().split(separator: "&").first { $0.hasPrefix("access_token=") }
            .flatMap { $0.dropFirst(13).percentDecoded }
    }

    /// Returns the client's request ID if it is short and printable, which prevents log injection. Otherwise,
    /// generates a new ID.
    private static func requestID(_ given: String?) -> String {
        if let given, 1...128 ~= given.utf8.count, given.utf8.allSatisfy({ 0x21...0x7E ~= $0 }) {
            return given
        }
        let number = generator.withLock { $0.next() }
        return String(unsafeUninitializedCapacity: 16) { text in
            for place in 0..<16 {
                let digit = UInt8(number >> (4 * place) & 15)
                text[place] = digit < 10 ? UInt8(ascii: "0") + digit : UInt8(ascii: "a") + digit - 10
            }
            return 16
        }
    }

    /// Generates request IDs. The IDs are not secret, so a seeded generator is used to avoid a system call
    /// per request.
    private static let generator = Mutex(SplitMix64(seed: .random(in: .min ... .max)))

    /// Returns the body without a byte-order mark. Rejects multipart forms.
    private func jsonBody() throws(ActorError) -> [UInt8] {
        guard !isMultipart else {
            throw .badRequest("the body is multipart form data (curl -F); send JSON instead (curl --json)")
        }
        return UserText.removingUTF8Mark(body.withUnsafeReadableBytes { [UInt8]($0) })
    }

    /// Returns the body as validated JSON, or `nil` if the body is empty. `field` names the body in
    /// validation errors.
    func payload(field: String) throws(ActorError) -> Payload? {
        let bytes = try jsonBody()
        guard !bytes.isEmpty else { return nil }
        do throws(JSONError) {
            let place = try JSONScanner.validate(bytes.span)
            if let duplicate = DuplicateMembers.first(in: bytes.span) { throw duplicate }
            return place.count == bytes.count
                ? Payload(bytes) : JSONSlice(place: place).payload(in: bytes.span)
        } catch { throw .validation("the body is \(UserJSON.explain(error, in: bytes))", field: field) }
    }

    /// The request's idempotency key, which is used to detect duplicates. Throws if the key is invalid.
    var identity: RequestIdentity? {
        get throws(ActorError) {
            guard let idempotencyKey else { return nil }
            guard 1...255 ~= idempotencyKey.utf8.count else {
                throw .validation("the idempotency key must be 1 to 255 bytes long", field: "Idempotency-Key")
            }
            // NIO replaces invalid UTF-8 in a header with U+FFFD, which would make different keys equal.
            guard !idempotencyKey.unicodeScalars.contains("\u{FFFD}") else {
                throw .validation(
                    "the idempotency key is not valid UTF-8; use ASCII characters, for example a UUID",
                    field: "Idempotency-Key")
            }
            return .key(idempotencyKey)
        }
    }

    /// Parses a management command, with the body as its arguments.
    func parseCommand(_ name: String) throws(ActorError) -> Steering {
        let document: Payload = try payload(field: "body") ?? .null
        guard let steering = try Steering(name: name, document: document) else {
            throw .badRequest("unknown command \(name)")
        }
        ignoredNames = try steering.definition.ignoredNames(body: document)
        return steering
    }

    /// Builds the actor request after the whole body has arrived.
    func actorRequest(
        _ address: ActorAddress, _ definition: OperationDefinition, _ values: [String: String]
    ) throws(ActorError) -> ActorRequest {
        let identity = try self.identity
        var timeLeftMillis: UInt64?
        if let timeLeftHeader {
            guard let millis = UInt64(timeLeftHeader) else {
                throw .validation("must be an integer number of milliseconds", field: "X-Time-Left-Ms")
            }
            timeLeftMillis = millis
        }
        if definition == .action, let position = streamPosition, !ReplyPart.isValid(position: position) {
            throw .invalidPosition
        }
        let field = definition == .action || definition == .getOrCreate ? "input" : "body"
        let hasInput: Bool = definition.example == nil ? definition.isManagement : method != .GET
        let input = hasInput ? try payload(field: field) : nil
        var operation = try definition.parse(OperationArguments(input ?? .null, texts: values))
        if case .http(let head) = operation, let raw {
            operation = .http(raw.request(target: head.target, body: body))
        }
        let parsed: OperationDefinition = operation.definition
        if parsed.isManagement {
            let path: [String: String] = definition == .action ? [:] : values
            ignoredNames = try parsed.ignoredNames(body: input ?? .null, path: path, query: query)
        }
        return ActorRequest(
            target: address, operation: operation,
            identity: parsed.idempotency == .readOnly ? nil : identity,
            timeLeftMillis: timeLeftMillis)
    }

    /// Returns the `timeoutMs` of a wait for a run, from the query or the body.
    func awaitTimeout(_ values: [String: String]) throws(ActorError) -> Duration? {
        let arguments: OperationArguments = OperationArguments(
            try payload(field: "body") ?? .null, texts: values)
        try arguments.rejectTypos(of: ["timeoutMs"], corrections: ["timeout": "timeoutMs"])
        return try arguments.integer("timeoutMs", in: 0...365 * 86_400_000).map { .milliseconds($0) }
    }

    /// Converts a document that the node produced into a response with the route's content type.
    func response(for document: Payload, _ configuration: GatewayConfiguration) -> GatewayResponse {
        let document: Payload = document.adding(ignoredNames, as: "ignored")
        var response: GatewayResponse = GatewayResponse(status: .ok, body: document.bytes)
        switch route {
        case .success(.document(let path)):
            response.contentType = configuration.documents[path]?.contentType ?? response.contentType
        case .success(.admin(let match)):
            response.contentType = match.definition.options.contentType ?? response.contentType
        default: break
        }
        return response
    }

    /// Converts an actor's reply into an HTTP response. If the operation declares a `verbatim` reply, its
    /// output becomes the body without the `{"output": …}` wrapper.
    func response(for reply: ActorReply) -> GatewayResponse {
        var definition = isDatabaseRoute ? DatabaseRequest(.describe).definition : nil
        if case .success(.actor(_, let routed, _)) = route { definition = routed }
        // A stream read reaches this point only if the client already has the final event. Respond with 204,
        // which stops an `EventSource` from reconnecting.
        if definition == .readStream { return GatewayResponse(status: .noContent, body: []) }
        var answer = GatewayResponse(reply)
        if definition?.reply != .verbatim {
            answer.body = DateMarker.asText(answer.body)
        } else if case .output(let output) = reply {
            answer.body = output.bytes
        }
        if !ignoredNames.isEmpty {
            answer.body = Payload(answer.body).adding(ignoredNames, as: "ignored").bytes
        }
        return answer
    }
}

extension ActorError {
    init(_ failure: HTTPParserError, _ configuration: GatewayConfiguration) {
        self =
            switch failure {
            case .headerOverflow:
                ActorError(
                    .headTooLarge,
                    """
                    the request line and headers exceed the limit of \(configuration.headBytesMax) bytes or \
                    \(configuration.headerFieldsMax) fields
                    """, metadata: ["limit": String(configuration.headBytesMax)])
            case .invalidVersion: ActorError(.versionNotSupported, "only HTTP/1.0 and HTTP/1.1 are supported")
            default: .badRequest("the request is not valid HTTP/1.1")
            }
    }

    fileprivate static let foreignOrigin = ActorError(
        .foreignOrigin,
        "requests from this origin are not allowed; start the node with --allow-origin to allow them")
}
