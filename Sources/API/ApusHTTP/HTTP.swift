/// An HTTP client for steps, whose requests can be cancelled at any moment.
///
/// ```swift
/// let receipt: Receipt = try await workflow.step("charge") {
///     try await HTTP.post("https://payments.example/charges", json: order).json()
/// }
/// ```
///
/// `POST` and `PATCH` requests carry the step's key in the `Idempotency-Key` header. The client is built
/// on async-http-client, and supports HTTP/2, compression, redirects and proxies.
public enum HTTP {
    /// Sends a `GET` request.
    ///
    /// `timeout` covers the whole request, in addition to the step's own timeout.
    /// - Throws: ``HTTPStatusError`` for a status outside 2xx, and ``HTTPCallError`` if there is no response.
    public static func get(
        _ url: String, headers: [String: String] = [:], timeout: Duration? = defaultTimeout
    ) async throws -> HTTPAnswer {
        try await sendExpectingSuccess(HTTPCall("GET", url, headers: headers, timeout: timeout))
    }

    /// Sends a `POST` request with a JSON body.
    /// - Throws: ``HTTPStatusError`` or ``HTTPCallError``.
    @discardableResult
    public static func post(
        _ url: String, json: some Encodable & Sendable, headers: [String: String] = [:],
        timeout: Duration? = defaultTimeout
    ) async throws -> HTTPAnswer {
        try await sendExpectingSuccess(HTTPCall("POST", url, json: json, headers: headers, timeout: timeout))
    }

    /// Sends a `POST` request without a body.
    /// - Throws: ``HTTPStatusError`` or ``HTTPCallError``.
    @discardableResult
    public static func post(
        _ url: String, headers: [String: String] = [:], timeout: Duration? = defaultTimeout
    ) async throws -> HTTPAnswer {
        try await sendExpectingSuccess(HTTPCall("POST", url, headers: headers, timeout: timeout))
    }

    /// Sends a `PUT` request with a JSON body.
    /// - Throws: ``HTTPStatusError`` or ``HTTPCallError``.
    @discardableResult
    public static func put(
        _ url: String, json: some Encodable & Sendable, headers: [String: String] = [:],
        timeout: Duration? = defaultTimeout
    ) async throws -> HTTPAnswer {
        try await sendExpectingSuccess(HTTPCall("PUT", url, json: json, headers: headers, timeout: timeout))
    }

    /// Sends a `PATCH` request with a JSON body.
    /// - Throws: ``HTTPStatusError`` or ``HTTPCallError``.
    @discardableResult
    public static func patch(
        _ url: String, json: some Encodable & Sendable, headers: [String: String] = [:],
        timeout: Duration? = defaultTimeout
    ) async throws -> HTTPAnswer {
        try await sendExpectingSuccess(HTTPCall("PATCH", url, json: json, headers: headers, timeout: timeout))
    }

    /// Sends a `DELETE` request.
    /// - Throws: ``HTTPStatusError`` or ``HTTPCallError``.
    @discardableResult
    public static func delete(
        _ url: String, headers: [String: String] = [:], timeout: Duration? = defaultTimeout
    ) async throws -> HTTPAnswer {
        try await sendExpectingSuccess(HTTPCall("DELETE", url, headers: headers, timeout: timeout))
    }

    /// Sends any request, and returns the response regardless of its status.
    /// - Throws: ``HTTPCallError`` if there is no response, and `CancellationError` if the task is cancelled.
    public static func send(_ call: HTTPCall) async throws -> HTTPAnswer {
        try await HTTPTransport.shared.perform(call)
    }

    /// Sends any request, and returns as soon as the headers of a successful response have arrived.
    ///
    /// The call's `timeout` includes reading the body. For a long stream, use `idleTimeout` instead.
    /// - Throws: ``HTTPStatusError`` or ``HTTPCallError``.
    public static func stream(_ call: HTTPCall) async throws -> HTTPStream {
        let response = try await HTTPTransport.shared.open(call)
        guard 200..<300 ~= response.status else { throw HTTPStatusError(call, try await response.collect()) }
        return response
    }

    /// The default request timeout: five minutes.
    public static let defaultTimeout = Duration.seconds(300)

    /// Sends any request, follows redirects, and returns the response if it is successful.
    /// - Throws: ``HTTPStatusError`` or ``HTTPCallError``.
    @discardableResult
    public static func sendExpectingSuccess(_ call: HTTPCall) async throws -> HTTPAnswer {
        var call = call
        call.followsRedirects = true
        let answer = try await send(call)
        guard 200..<300 ~= answer.status else { throw HTTPStatusError(call, answer) }
        return answer
    }
}
