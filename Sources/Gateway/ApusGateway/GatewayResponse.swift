import ApusProtocol
import NIOCore
import NIOHTTP1

/// A complete HTTP response.
struct GatewayResponse {
    /// Declares the charset, because some HTTP libraries otherwise decode a `text/` type as Latin-1.
    private static let eventStreamType: String = "text/event-stream; charset=utf-8"

    var status: HTTPResponseStatus
    var body: [UInt8]
    var allowedMethods: [String] = []
    var retryAfterSeconds: Int?
    /// Replaces the standard `WWW-Authenticate` header of status 401.
    var challenge: String?
    var contentType = "application/json"
    /// Headers in addition to the standard ones.
    var headers: [(String, String)] = []

    init(_ page: InspectorPage) {
        self.init(status: .ok, body: page.bytes)
        contentType = page.contentType
        headers = InspectorPage.headers
    }

    init(status: HTTPResponseStatus, body: [UInt8]) {
        self.status = status
        self.body = body
    }

    init(_ refusal: HTTPRoute.Rejection) {
        self.init(refusal.error)
        allowedMethods = refusal.allowedMethods
    }

    init(_ error: ActorError) {
        status = HTTPResponseStatus(statusCode: error.httpStatus)
        retryAfterSeconds = error.retryAfterSeconds
        body = Array("{\"error\":".utf8)
        JSONWriter.append(error: error, to: &body)
        body.append(UInt8(ascii: "}"))
    }

    /// Has status 503, so that a load balancer tries another node.
    static func connectionLimitReached(_ limit: Int) -> GatewayResponse {
        let error = ActorError(
            .nodeOverloaded,
            "the node has reached its limit of \(limit) connections; use another node, or try again later",
            metadata: ["limit": String(limit)])
        var response = GatewayResponse(error)
        response.status = .serviceUnavailable
        return response
    }

    init(_ reply: ActorReply) {
        status = .ok
        switch reply {
        case .created(let isNew, let document):
            status = isNew ? .created : .ok
            body = document.bytes
        case .document(let document): body = document.bytes
        case .output(let output): body = Self.wrap("{\"output\":", output.bytes)
        case .accepted(let id): body = Array("{\"id\":\(id)}".utf8)
        case .completed(let response):
            body = Self.wrap("{\"status\":\"completed\",\"response\":", response.bytes)
        case .timedOut: body = Array("{\"status\":\"timedOut\"}".utf8)
        case .destroyed: body = Array("{\"destroyed\":true}".utf8)
        }
    }

    /// Adapts an error response for a browser's `EventSource`, which stops reconnecting after any status
    /// other than 200. A 429 or 503 response becomes an empty event stream that tells the browser when to
    /// reconnect.
    func adapted(to exchange: HTTPExchange?) -> GatewayResponse {
        guard let exchange, exchange.isEventSource, exchange.raw == nil,
            status == .serviceUnavailable || status == .tooManyRequests
        else { return self }
        let text = Array("retry: \((retryAfterSeconds ?? 1) * 1_000)\n: ".utf8) + body + Array("\n\n".utf8)
        var answer = GatewayResponse(status: .ok, body: text)
        answer.contentType = Self.eventStreamType
        answer.headers = [("cache-control", "no-store")]
        return answer
    }

    /// The response to a CORS preflight request.
    static let preflight = GatewayResponse(status: .noContent, body: [])

    private static func addCORSHeaders(_ exchange: HTTPExchange, to headers: inout HTTPHeaders) {
        guard let origin = exchange.origin else { return }
        headers.add(name: "access-control-allow-origin", value: origin)
        headers.add(name: "vary", value: "Origin")
        guard exchange.isPreflight else {
            return headers.add(
                name: "access-control-expose-headers", value: "X-Request-Id, Retry-After, WWW-Authenticate")
        }
        headers.add(name: "access-control-allow-methods", value: "GET, HEAD, PUT, POST, DELETE")
        headers.add(
            name: "access-control-allow-headers",
            value: "Authorization, Content-Type, Idempotency-Key, Last-Event-ID, X-Request-Id, X-Time-Left-Ms"
                + ", Traceparent, Tracestate, MCP-Protocol-Version, Mcp-Method, Mcp-Name"
                + ", Range, If-Range, If-None-Match"
        )
        headers.add(name: "access-control-allow-private-network", value: "true")
        headers.add(name: "access-control-max-age", value: "600")
        exchange.raw?.allowPreflight(in: &headers)
    }

    /// Encodes the head and the body into one buffer, so that the response can be sent with a single write.
    func encoded(for exchange: HTTPExchange?, keepAlive: Bool) -> ByteBuffer {
        var buffer = ByteBufferAllocator().buffer(capacity: 192 + body.count)
        buffer.writeString(
            status.code == 200 ? "HTTP/1.1 200 OK" : "HTTP/1.1 \(status.code) \(status.reasonPhrase)")
        buffer.writeStaticString("\r\ncontent-type: ")
        buffer.writeString(contentType)
        if status.mayHaveResponseBody {
            buffer.writeStaticString("\r\ncontent-length: ")
            buffer.writeString(String(body.count))
        }
        if let exchange {
            buffer.writeStaticString("\r\nx-request-id: ")
            buffer.writeString(exchange.requestID)
        }
        for (name, value) in optionalHeaders(for: exchange, keepAlive: keepAlive) {
            buffer.writeString("\r\n\(name): \(value)")
        }
        buffer.writeStaticString("\r\n\r\n")
        if status.mayHaveResponseBody, exchange?.method != .HEAD { buffer.writeBytes(body) }
        return buffer
    }

    private func optionalHeaders(for exchange: HTTPExchange?, keepAlive: Bool) -> HTTPHeaders {
        var all = HTTPHeaders(headers)
        if let exchange { Self.addCORSHeaders(exchange, to: &all) }
        if case .unauthorized = status { all.add(name: "www-authenticate", value: challenge ?? "Bearer") }
        if case .unsupportedMediaType = status { all.add(name: "accept-encoding", value: "identity") }
        if let retryAfterSeconds { all.add(name: "retry-after", value: String(retryAfterSeconds)) }
        if !allowedMethods.isEmpty { all.add(name: "allow", value: allowedMethods.joined(separator: ", ")) }
        if case .upgradeRequired = status {
            all.add(name: "upgrade", value: "websocket")
            all.add(name: "sec-websocket-version", value: "13")
            all.add(name: "connection", value: keepAlive ? "upgrade" : "upgrade, close")
        } else if !keepAlive {
            all.add(name: "connection", value: "close")
        } else if exchange?.isHTTP10 == true {
            all.add(name: "connection", value: "keep-alive")
        }
        return all
    }

    /// Returns the response head for server-sent events.
    static func eventStreamHead(for exchange: HTTPExchange) -> HTTPResponseHead {
        // Responses to HTTP/1.0 and to HEAD are not chunked, so closing the connection ends them.
        let hasChunks = !exchange.isHTTP10 && exchange.method != .HEAD
        var head = HTTPResponseHead(version: hasChunks ? .http1_1 : .http1_0, status: .ok)
        addCORSHeaders(exchange, to: &head.headers)
        head.headers.add(name: "content-type", value: eventStreamType)
        head.headers.add(name: "cache-control", value: "no-store")
        // Disable buffering in nginx, which would delay events until several kilobytes accumulate.
        head.headers.add(name: "x-accel-buffering", value: "no")
        head.headers.add(name: "x-request-id", value: exchange.requestID)
        if let millis = exchange.heartbeatMillis {
            head.headers.add(name: "x-keep-alive-ms", value: "\(millis)")
        }
        if !exchange.keepAlive || !hasChunks { head.headers.add(name: "connection", value: "close") }
        return head
    }

    private static func wrap(_ before: String, _ payload: [UInt8]) -> [UInt8] {
        var body: [UInt8] = []
        body.reserveCapacity(before.utf8.count + payload.count + 1)
        JSONWriter.append(raw: before, to: &body)
        body.append(contentsOf: payload)
        body.append(UInt8(ascii: "}"))
        return body
    }
}
