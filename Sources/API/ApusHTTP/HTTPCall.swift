import Apus
import ApusBase
import ApusProtocol

/// An outgoing HTTP request and its options.
///
/// ```swift
/// var call = HTTPCall("GET", "https://parcels.example/labels/7", timeout: .seconds(10))
/// call.followsRedirects = true
/// let label: Label = try await HTTP.sendExpectingSuccess(call).json()
/// ```
public struct HTTPCall: Sendable {
    /// The HTTP method.
    public var method: String
    /// The absolute URL, which begins with `http://` or `https://`.
    public var url: String
    /// Headers to send in addition to the standard ones.
    public var headers: [String: String]
    /// The request body.
    public var body: [UInt8]
    /// The timeout of the whole request, or `nil` for no limit.
    public var timeout: Duration?
    /// The maximum time to wait for more data from the server, or `nil` for no limit.
    public var idleTimeout: Duration?
    /// The maximum size of a decompressed response body. For an event stream, the limit applies to each
    /// event.
    public var answerBytesMax = 64 << 20
    /// Whether to follow redirects. Convenience methods such as ``HTTP/get(_:headers:timeout:)`` always
    /// follow them.
    public var followsRedirects = false
    /// Whether the request carries the step's idempotency key if its method is not idempotent, such as
    /// `POST`.
    public var sendsIdempotencyKey = true
    /// Whether the request may be resent if a reused connection closes before any response.
    ///
    /// Only a request with an idempotent method, such as `GET`, `PUT` or `DELETE`, is ever resent.
    public var allowsResending = true
    /// Whether different requests may carry the step's key, because they are rounds of one operation.
    package var mayShareIdempotencyKey: Bool = false

    /// Creates a request without sending it.
    public init(
        _ method: String, _ url: String, headers: [String: String] = [:], body: [UInt8] = [],
        timeout: Duration? = HTTP.defaultTimeout
    ) {
        self.method = method
        self.url = url
        self.headers = headers
        self.body = body
        self.timeout = timeout
    }

    /// Creates a request with a JSON body, in which dates are RFC 3339 text.
    /// - Throws: `Unretryable` for a value that JSON cannot hold.
    public init(
        _ method: String, _ url: String, json: some Encodable, headers: [String: String] = [:],
        timeout: Duration? = HTTP.defaultTimeout
    ) throws {
        do { body = DateMarker.asText(try PayloadCoding.encode(json)) } catch {
            throw Unretryable("cannot encode the body of \(method) \(url.redactedAsURL): \(error)")
        }
        self.method = method
        self.url = url
        self.headers = headers
        self.timeout = timeout
        if self[header: "Content-Type"] == nil { self.headers["Content-Type"] = "application/json" }
    }

    subscript(header name: String) -> String? {
        headers.first { $0.key.lowercased() == name.lowercased() }?.value
    }

    /// The URL without its credentials and its query, which can contain secrets.
    var redactedURL: String { url.redactedAsURL }

    /// The lists are those of RFC 9110, sections 9.2.1 and 9.2.2. Methods are case-sensitive.
    var hasSafeMethod: Bool { ["GET", "HEAD", "OPTIONS", "TRACE"].contains(method) }
    private var hasIdempotentMethod: Bool { hasSafeMethod || method == "PUT" || method == "DELETE" }

    /// The `Idempotency-Key` header to send. An explicit header takes precedence over the current step's key.
    var idempotencyKey: String? {
        if let own = self[header: "Idempotency-Key"] { return own }
        guard sendsIdempotencyKey, !hasIdempotentMethod, let attempt = StepAttempt.current else { return nil }
        // The key belongs to the effect, and not to a request that looks it up.
        return attempt.requests.lookUp == nil ? attempt.idempotencyKey : nil
    }

    /// How the transport treats a connection that the server may close while it is idle.
    enum IdleConnectionPolicy {
        /// Use it, and resend the request if it closes before any response.
        case resend
        /// Use it, and fail if it closes.
        case fail
        /// Open a new connection instead.
        case avoid
    }

    var idleConnectionPolicy: IdleConnectionPolicy {
        if hasIdempotentMethod { return allowsResending ? .resend : .fail }
        // A step without retries could not make up for a connection that has just been closed.
        let isSingleAttempt: Bool = StepAttempt.current?.control?.isSingleAttempt == true
        return isSingleAttempt && idempotencyKey != nil ? .avoid : .fail
    }
}
