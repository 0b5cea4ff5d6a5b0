import Apus
import ApusBase
import ApusHTTP
import ApusModels

/// The streamable HTTP transport, whose endpoint responds with JSON or with an event stream.
struct MCPHTTPTransport: MCPTransport {
    private static let bytesMax: Int = 16 << 20
    private static let resumptionsMax: Int = 1_000
    /// The maximum number of consecutive reconnections that may fail.
    private static let failuresMax: Int = 5

    let url: String

    func exchange(
        _ message: RawJSON, headers: [String: String]
    ) async throws -> (reply: [String: RawJSON], sessionID: String?) {
        let response = try await open(message, headers)
        let sessionID = response.header("Mcp-Session-Id")
        guard response.header("Content-Type")?.lowercased().hasPrefix("text/event-stream") == true else {
            let body = try await response.collect().body
            guard let json = RawJSON(bytes: body) else { throw MCPError("the response is not valid JSON") }
            return (json.fields, sessionID)
        }
        var headers = headers
        if let sessionID { headers["Mcp-Session-Id"] = sessionID }
        return (try await follow(response, to: message["id"], headers), sessionID)
    }

    func post(_ message: RawJSON, headers: [String: String]) async throws {
        try await open(message, headers).discardRemainder()
    }

    /// Reads an event stream until the response to request `id` arrives. If the stream ends early, reconnects
    /// from the last event ID.
    private func follow(
        _ first: HTTPStream, to id: RawJSON?, _ headers: [String: String]
    ) async throws -> [String: RawJSON] {
        var resuming = headers
        var delayMillis = UInt32(1_000)
        var failures = 0
        var failure: any Error = HTTPCallError.brokenOff("the event stream ended without a result")
        for round in 0..<Self.resumptionsMax where failures < Self.failuresMax {
            var parser = EventStreamParser(eventBytesMax: Self.bytesMax)
            do {
                if round > 0 { try await Task.sleep(for: .milliseconds(delayMillis)) }
                let stream = round == 0 ? first : try await open(nil, resuming)
                failures = 0
                if let reply = try await read(stream, to: id, &parser, headers) { return reply }
            } catch {
                try Task.checkCancellation()
                failure = error
                failures = error is MCPError ? .max : failures + 1
            }
            guard let last = parser.lastEventID ?? resuming["Last-Event-ID"] else { throw failure }
            resuming["Last-Event-ID"] = last
            delayMillis = parser.retryMillis.map { max($0, 20) } ?? delayMillis
        }
        // Throw a non-retryable error, because the server has accepted the request and may have run the tool.
        throw MCPError("the call may have had an effect, but its stream cannot be resumed: \(failure)")
    }

    private func read(
        _ stream: HTTPStream, to id: RawJSON?, _ parser: inout EventStreamParser, _ headers: [String: String]
    ) async throws -> [String: RawJSON]? {
        for try await chunk in stream.body {
            guard let events = try? parser.parse(chunk) else {
                throw MCPError("a message exceeds \(Self.bytesMax) bytes")
            }
            for message in events.compactMap({ RawJSON(parsing: $0.data)?.fields }) {
                let isErrorWithoutID = message["id"] == nil && message["error"] != nil
                if let response = Self.response(to: message) {
                    try? await post(response, headers: headers)
                } else if message["id"] == id || isErrorWithoutID {
                    stream.discardRemainder()
                    return message
                }
            }
        }
        return nil
    }

    /// Sends `message` in a POST request. If `message` is `nil`, sends a GET request that resumes an event
    /// stream.
    private func open(_ message: RawJSON?, _ headers: [String: String]) async throws -> HTTPStream {
        var call = HTTPCall(
            message == nil ? "GET" : "POST", url, headers: headers, body: message?.bytes ?? [])
        if message != nil { call.headers["Content-Type"] = "application/json" }
        call.headers["Accept"] = "application/json, text/event-stream"
        call.answerBytesMax = Self.bytesMax
        call.followsRedirects = true
        // A step can send several requests but has one idempotency key, so only the tool call carries it.
        call.sendsIdempotencyKey = message?["method"] == "tools/call"
        call.mayShareIdempotencyKey = true
        // Never resend automatically, because most MCP servers ignore the idempotency key.
        call.allowsResending = false
        // Inside a step, disable the HTTP timeout and rely on the step's timeout.
        if StepAttempt.current != nil { call.timeout = nil }
        do {
            return try await HTTP.stream(call)
        } catch let error as HTTPStatusError
            where [400, 404, 405, 406].contains(error.status)
        {
            let details = RawJSON(bytes: error.answer.body)?["error"]
            throw MCPError(
                details?["message"]?.string ?? error.summary, code: details?["code"]?.integer,
                status: error.status)
        }
    }
}
