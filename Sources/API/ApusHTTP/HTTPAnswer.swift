import Apus
import Foundation

/// An HTTP response.
public struct HTTPAnswer: Sendable {
    /// The HTTP status code.
    public var status: Int
    /// The headers in their original order. A name can occur more than once.
    public var headers: [(name: String, value: String)]
    /// The response body.
    public var body: [UInt8]
    /// Nil if the program has created the response.
    var progress: CallProgress?

    /// Creates a response.
    public init(status: Int, headers: [(name: String, value: String)] = [], body: [UInt8] = []) {
        self.status = status
        self.headers = headers
        self.body = body
    }

    /// Returns the first header with this name, ignoring case.
    public func header(_ name: String) -> String? {
        headers.first { $0.name.lowercased() == name.lowercased() }?.value
    }

    /// The body decoded as UTF-8, with invalid bytes replaced.
    public var text: String { String(decoding: body, as: UTF8.self) }

    /// The delay that the `Retry-After` header requests, in seconds or as a date, limited to one hour.
    public var retryAfter: Duration? {
        guard let value = header("Retry-After") else { return nil }
        // Measure from the response's `Date` header, so that clock skew does not change the delay.
        let now = header("Date").flatMap(HTTPDate.parse(header:)) ?? Date()
        let untilDate = HTTPDate.parse(header: value).map { max(0, $0.timeIntervalSince(now)) }
        guard let seconds = Double(value) ?? untilDate, seconds >= 0 else { return nil }
        return .seconds(min(seconds, 3_600))
    }

    /// Decodes the body as JSON. A `Date` can be RFC 3339 text, or a Unix time in seconds or milliseconds.
    /// - Throws: `Unretryable` if decoding fails, because a retry would receive the same response. If the
    ///   service has executed a request with an idempotency key, this error leaves a plain step in doubt.
    public func json<Value: Decodable>(_ type: Value.Type = Value.self) throws -> Value {
        do { return try PayloadCoding.decode(type, from: body, using: ForeignJSON.decoder) } catch {
            throw Unretryable(
                "cannot decode the response as \(type): \(error)",
                isInDoubt: progress?.isBeyondFailure == true)
        }
    }
}
