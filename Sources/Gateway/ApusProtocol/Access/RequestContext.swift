import ApusBase

/// The origin of a client's request: the caller, the connection and the trace.
///
/// ```swift
/// let post = Action<String, NoOutput> { turn, text in
///     guard let author = turn.caller?.name else { throw ActorError("anonymous", "sign in to post") }
///     turn.state.posts.append("\(author): \(text)")
/// }
/// ```
public struct RequestContext: Hashable, Sendable {
    /// The name of the caller's token, `jwt:SUBJECT` for a JWT, or `nil` if the node does not require tokens.
    public var name: String?
    /// The claims of the caller's JWT, or `nil` for any other caller.
    public var claims: Claims?
    /// The user ID from the JWT's `sub` claim, or `nil` if the caller did not authenticate with a JWT.
    public var subject: String? { claims?.subject }
    /// The scopes that the caller had when the node accepted the request.
    public var scopes: AccessScopes
    /// The client's WebSocket session, or `nil` for an HTTP request.
    public var connection: ConnectionID?
    /// The time at which the client stops waiting, or `nil` if it did not send a timeout.
    ///
    /// A queued message has no deadline, because it outlives its request.
    public var deadline: Timestamp?
    /// The W3C trace context that the client sent.
    public var trace: TraceContext?

    /// Creates a context, for example to test an authorization hook.
    public init(
        name: String? = nil, scopes: AccessScopes = .call, connection: ConnectionID? = nil,
        deadline: Timestamp? = nil, trace: TraceContext? = nil
    ) {
        self.name = name
        self.scopes = scopes
        self.connection = connection
        self.deadline = deadline
        self.trace = trace
    }
}

/// Identifies a client's WebSocket session. It stays the same when the client reconnects to any node.
///
/// It is derived from the session ID by a one-way hash, so you can show it to other clients.
public struct ConnectionID: RawRepresentable, Hashable, Sendable, CustomStringConvertible {
    public var rawValue: UInt64

    public init(rawValue: UInt64) { self.rawValue = rawValue }

    /// The ID as 16 hexadecimal digits.
    public var description: String { rawValue.hexadecimal(digits: 16) }
}

extension RequestContext {
    /// Flags in the first byte of the encoding that indicate which optional fields are present.
    private enum Field {
        static let name: UInt8 = 1
        static let connection: UInt8 = 2
        static let trace: UInt8 = 4
        static let claims: UInt8 = 8
        static let all = name | connection | trace | claims
    }

    /// Encodes the context for other nodes and for storage with messages. The deadline is omitted: node
    /// clocks differ, so nodes send the remaining time separately.
    ///
    /// Layout: `fields u8 | scopes u8 | [name] | [connection u64] | [trace] | [subject, claims JSON]`
    package func encoded() -> [UInt8] {
        var writer = ByteWriter(capacity: 32)
        var fields: UInt8 = 0
        if name != nil { fields |= Field.name }
        if connection != nil { fields |= Field.connection }
        if trace != nil { fields |= Field.trace }
        if claims != nil { fields |= Field.claims }
        writer.byte(fields)
        writer.byte(scopes.rawValue)
        if let name { writer.string(name) }
        if let connection { writer.fixed(connection.rawValue) }
        trace?.encode(into: &writer)
        if let claims {
            writer.string(claims.subject)
            writer.blob(claims.json)
        }
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> RequestContext {
        var reader = ByteReader(bytes)
        let fields = try reader.byte()
        guard fields & ~Field.all == 0 else {
            throw .unknown(what: "request context fields", value: UInt64(fields))
        }
        var context = RequestContext(scopes: AccessScopes(rawValue: try reader.byte()))
        if fields & Field.name != 0 { context.name = try reader.string() }
        if fields & Field.connection != 0 { context.connection = ConnectionID(rawValue: try reader.fixed()) }
        if fields & Field.trace != 0 { context.trace = try TraceContext(from: &reader) }
        if fields & Field.claims != 0 {
            context.claims = Claims(subject: try reader.string(), bytes: try reader.blob())
        }
        try reader.finish()
        return context
    }
}
