import ApusProtocol
import HTTPTypes

/// The response that `DurableActor.onRequest` returns, with a complete or a streamed body.
///
/// The node sets `Content-Length`, `Transfer-Encoding` and `Connection`, and ignores your values for them.
public struct ActorHTTPResponse: Sendable {
    private enum Body {
        case complete([UInt8])
        case streamed(@Sendable (ResponseWriter) async throws -> Void)
    }

    /// The maximum total size of the header names and values.
    static let headerBytesMax = 64 << 10
    private static let framingHeaders: Set = [
        "connection", "content-length", "keep-alive", "proxy-connection", "te", "trailer",
        "transfer-encoding",
        "upgrade",
    ]

    /// The status and the headers.
    public var head: HTTPResponse
    private var body: Body

    /// Creates a response with a complete body.
    public init(status: HTTPResponse.Status = .ok, headers: HTTPFields = [:], body: [UInt8] = []) {
        head = HTTPResponse(status: status, headerFields: headers)
        self.body = .complete(body)
    }

    /// Creates a plain text response.
    public static func text(
        _ text: String, status: HTTPResponse.Status = .ok, headers: HTTPFields = [:]
    ) -> Self {
        Self(status: status, headers: headers, body: Array(text.utf8)).withDefaultContentType(
            "text/plain; charset=utf-8")
    }

    /// Creates a JSON response. Dates are written as RFC 3339 text.
    public static func json(
        _ value: some Encodable, status: HTTPResponse.Status = .ok, headers: HTTPFields = [:]
    ) throws -> Self {
        let json = DateMarker.asText(try PayloadCoding.encode(value))
        return Self(status: status, headers: headers, body: json).withDefaultContentType("application/json")
    }

    /// Creates a response whose body is written after the head has been sent.
    ///
    /// The closure has no time limit, and its task is cancelled when the client disconnects. If it throws,
    /// the node closes the connection, so the client can tell that the body is incomplete.
    public static func stream(
        status: HTTPResponse.Status = .ok, headers: HTTPFields = [:],
        _ body: @escaping @Sendable (ResponseWriter) async throws -> Void
    ) -> Self {
        var response = Self(status: status, headers: headers)
        response.body = .streamed(body)
        return response
    }

    /// Creates a stream of server-sent events. The node keeps an idle stream open with comment lines.
    public static func eventStream(
        headers: HTTPFields = [:], _ body: @escaping @Sendable (ResponseWriter) async throws -> Void
    ) -> Self {
        var headers = headers
        if headers[.cacheControl] == nil { headers[.cacheControl] = "no-store" }
        // Without this header, nginx buffers the events.
        if let buffering = HTTPField.Name("x-accel-buffering") { headers[buffering] = "no" }
        return stream(headers: headers, body).withDefaultContentType("text/event-stream; charset=utf-8")
    }

    private func withDefaultContentType(_ type: String) -> Self {
        var response = self
        if head.headerFields[.contentType] == nil { response.head.headerFields[.contentType] = type }
        return response
    }

    /// Validates the response, and removes the headers that the node sets.
    private func validated() throws -> (status: Int, headers: [RawHeader], body: Body) {
        let status = head.status.code
        guard 200...599 ~= status else {
            throw InvalidResponse(description: "\(status) is not a final status")
        }
        var headers = head.headerFields.map { RawHeader($0.name.canonicalName, $0.value) }
        headers.removeAll { Self.framingHeaders.contains($0.name) }
        guard headers.reduce(0, { $0 + $1.name.utf8.count + $1.value.utf8.count }) <= Self.headerBytesMax
        else {
            throw InvalidResponse(description: "the headers exceed \(Self.headerBytesMax) bytes")
        }
        // RFC 9110 forbids content for these statuses.
        return (status, headers, [204, 205, 304].contains(status) ? .complete([]) : body)
    }

    /// Converts this response to a webhook response. Throws if it is invalid or has a streamed body.
    func webhookResponse() throws -> WebhookRoute.Response {
        guard case (let status, let headers, .complete(let bytes)) = try validated() else {
            throw InvalidResponse(description: "a webhook's response cannot be streamed")
        }
        return WebhookRoute.Response(status: status, headers: headers, body: bytes)
    }

    func send(to driver: any ActionDriver) async throws {
        let (status, ownHeaders, body) = try validated()
        var headers = ownHeaders
        var completeBody: [UInt8]?
        if case .complete(let bytes) = body {
            headers.append(RawHeader("content-length", String(bytes.count)))
            completeBody = bytes
        }
        try await driver.didRespond(status: status, headers: headers, body: completeBody)
        try await driver.yield(.head(status: status, headers: headers))
        switch body {
        case .complete(let bytes): try await ResponseWriter(driver: driver).write(bytes)
        case .streamed(let write): try await write(ResponseWriter(driver: driver))
        }
    }
}

/// Writes the body of a streamed response.
///
/// Each method suspends while the client is not reading, and throws `CancellationError` if the client has
/// disconnected.
public struct ResponseWriter: Sendable {
    private static let chunkBytesMax = 32 << 10

    let driver: any ActionDriver

    /// Writes bytes.
    public func write(_ bytes: [UInt8]) async throws {
        for start in stride(from: 0, to: bytes.count, by: Self.chunkBytesMax) {
            try await driver.yield(.bytes(Array(bytes[start...].prefix(Self.chunkBytesMax))))
        }
    }

    /// Writes text as UTF-8.
    public func write(_ text: String) async throws { try await write(Array(text.utf8)) }

    /// Writes one server-sent event. `data` may contain line breaks; `name` and `id` must not.
    public func event(_ data: String, name: String? = nil, id: String? = nil) async throws {
        var bytes: [UInt8] = []
        for case (let field, let value?) in [("event", name), ("id", id)] {
            guard !value.utf8.contains(where: { $0 == 0x0A || $0 == 0x0D || $0 == 0 }) else {
                throw InvalidResponse(
                    description: "the \(field) field contains a line break or a NUL character")
            }
            bytes += "\(field): \(value)\n".utf8
        }
        bytes += "data: ".utf8
        var previous: UInt8 = 0
        for byte in data.utf8 {
            // Start a new `data:` line at each line break (CR, LF or CRLF).
            if byte == 0x0D || (byte == 0x0A && previous != 0x0D) {
                bytes += "\ndata: ".utf8
            } else if byte != 0x0A {
                bytes.append(byte)
            }
            previous = byte
        }
        try await write(bytes + [0x0A, 0x0A])
    }
}

/// The error for a response that cannot be sent. The node logs it.
private struct InvalidResponse: Error, CustomStringConvertible {
    var description: String
}
