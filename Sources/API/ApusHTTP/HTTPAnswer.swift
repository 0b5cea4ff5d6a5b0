import Apus

/// An HTTP response.
public struct HTTPAnswer: Sendable {
    public var status: Int
    /// The headers in their original order. A name can occur more than once.
    public var headers: [(name: String, value: String)]
    public var body: [UInt8]

    public init(status: Int, headers: [(name: String, value: String)] = [], body: [UInt8] = []) {
        self.status = status
        self.headers = headers
        self.body = body
    }

    /// Returns the first header with this name, ignoring case.
    public func header(_ name: String) -> String? {
        headers.first { $0.name.lowercased() == name.lowercased() }?.value
    }

    public var text: String { String(decoding: body, as: UTF8.self) }

    /// Decodes the body as JSON.
    /// - Throws: `Unretryable` if decoding fails, because a retry would receive the same response.
    public func json<Value: Decodable>(_ type: Value.Type = Value.self) throws -> Value {
        do { return try PayloadCoding.decode(type, from: body) } catch {
            throw Unretryable("cannot decode the response as \(type): \(error)")
        }
    }
}
