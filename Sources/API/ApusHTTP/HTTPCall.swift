import Apus

/// One request to a service.
public struct HTTPCall: Sendable {
    public var method: String
    /// Begins with `http://` or `https://`.
    public var url: String
    /// Headers to send in addition to the standard ones.
    public var headers: [String: String]
    public var body: [UInt8]
    /// The timeout of the whole request, or `nil` for no limit.
    public var timeout: Duration?
    /// The maximum size of the response.
    public var answerBytesMax = 64 << 20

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

    /// - Throws: `Unretryable` for a value that JSON cannot hold.
    public init(
        _ method: String, _ url: String, json: some Encodable, headers: [String: String] = [:],
        timeout: Duration? = HTTP.defaultTimeout
    ) throws {
        do { body = try PayloadCoding.encode(json) } catch {
            throw Unretryable("cannot encode the body of \(method) \(url): \(error)")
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

    /// Under which the service recognises a repetition: that of the step around it, for a method that is not
    /// repeatable by itself.
    var idempotencyKey: String? {
        if let own = self[header: "Idempotency-Key"] { return own }
        return ["POST", "PATCH"].contains(method) ? StepAttempt.current?.idempotencyKey : nil
    }
}
