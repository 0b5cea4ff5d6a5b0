import Apus

/// What a service answered.
public struct HTTPAnswer: Sendable {
    public var status: Int
    /// In their order; a name may come more than once.
    public var headers: [(name: String, value: String)]
    public var body: [UInt8]

    public init(status: Int, headers: [(name: String, value: String)] = [], body: [UInt8] = []) {
        self.status = status
        self.headers = headers
        self.body = body
    }

    /// The first header of that name, in any case.
    public func header(_ name: String) -> String? {
        headers.first { $0.name.lowercased() == name.lowercased() }?.value
    }

    public var text: String { String(decoding: body, as: UTF8.self) }

    /// The body as a value.
    /// - Throws: `Unretryable` if it is none: the call has happened, and the same answer would come again.
    public func json<Value: Decodable>(_ type: Value.Type = Value.self) throws -> Value {
        do { return try PayloadCoding.decode(type, from: body) } catch {
            throw Unretryable("cannot decode the response as \(type): \(error)")
        }
    }
}
