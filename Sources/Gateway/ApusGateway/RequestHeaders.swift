import NIOHTTP1

/// The request headers that the gateway interprets, collected in one pass. If a header occurs more than once,
/// its first value is used.
struct RequestHeaders {
    private(set) var accept: String?
    private(set) var authorization: String?
    private(set) var connection: String?
    private(set) var contentLength: String?
    private(set) var contentType: String?
    private(set) var expect: String?
    private(set) var host: String?
    private(set) var idempotencyKey: String?
    private(set) var keepAliveInterval: String?
    private(set) var lastEventID: String?
    private(set) var origin: String?
    private(set) var requestID: String?
    private(set) var timeLeft: String?
    /// Whether a header may change the meaning of the body or the method. See `modifierRejection`.
    private(set) var hasModifier: Bool = false
    private(set) var byteCount: Int = 0
    private(set) var hasTrace: Bool = false

    init(_ headers: HTTPHeaders) {
        for (name, value) in headers {
            byteCount += name.utf8.count + value.utf8.count
            switch Name(text: name) {
            case "accept": accept = accept ?? value
            case "authorization": authorization = authorization ?? value
            case "connection": connection = connection ?? value
            case "content-length": contentLength = contentLength ?? value
            case "content-type": contentType = contentType ?? value
            case "expect": expect = expect ?? value
            case "host": host = host ?? value
            case "idempotency-key": idempotencyKey = idempotencyKey ?? value
            case "last-event-id": lastEventID = lastEventID ?? value
            case "origin": origin = origin ?? value
            case "traceparent": hasTrace = true
            case "x-keep-alive-ms": keepAliveInterval = keepAliveInterval ?? value
            case "x-request-id": requestID = requestID ?? value
            case "x-time-left-ms": timeLeft = timeLeft ?? value
            case "content-encoding", "transfer-encoding", "content-transfer-encoding", "content-range",
                "content-md5", "content-digest", "repr-digest", "digest", "upload-offset", "upload-complete",
                "if-match", "if-none-match", "if-unmodified-since", "x-http-method-override":
                hasModifier = true
            default: break
            }
        }
    }

    /// Wraps a header name so that `switch` matches it case-insensitively against lowercase patterns.
    private struct Name {
        let text: String

        @inline(__always)
        static func ~= (pattern: String, name: Name) -> Bool {
            pattern.utf8.count == name.text.utf8.count && name.text.starts(withLowercase: pattern)
        }
    }
}

extension String {
    /// Tests for a prefix, ignoring ASCII case. `prefix` must be lowercase.
    func starts(withLowercase prefix: String) -> Bool {
        var text = self
        var prefix = prefix
        return text.withUTF8 { bytes in
            prefix.withUTF8 { wanted in
                bytes.starts(with: wanted) { (byte: UInt8, lowercase: UInt8) in
                    (0x41...0x5A ~= byte ? byte | 0x20 : byte) == lowercase
                }
            }
        }
    }
}
