import ApusBase

/// The origin of a message or a forwarded request. It contains a `RequestContext` if a client sent the
/// request, and only a trace if an actor sent it.
///
/// An actor's trace is not wrapped in a `RequestContext`, because user code assumes that any request with a
/// context came from a client.
package struct RequestOrigin: Hashable, Sendable {
    /// The marker byte that starts the encoding of an origin that has only a trace. An encoded
    /// `RequestContext` never starts with this byte.
    private static let traceOnlyMarker: UInt8 = 0x80

    package private(set) var client: RequestContext?
    private var actorTrace: TraceContext?

    package init(client: RequestContext? = nil, trace: TraceContext? = nil) {
        self.client = client
        if let trace { self.trace = trace }
    }

    package var trace: TraceContext? {
        get { client?.trace ?? actorTrace }
        set {
            if client == nil {
                actorTrace = newValue
            } else {
                client?.trace = newValue
            }
        }
    }

    /// Encodes the origin. Returns `nil` if it has neither a client nor a trace.
    package func encoded() -> [UInt8]? {
        client?.encoded() ?? actorTrace?.encoded(after: Self.traceOnlyMarker)
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> RequestOrigin {
        guard bytes.first == traceOnlyMarker else {
            return RequestOrigin(client: try RequestContext.decode(bytes))
        }
        return RequestOrigin(trace: try TraceContext(afterFirstOf: bytes))
    }
}

extension TraceContext {
    private static let itemVersion: UInt8 = 1

    /// Encodes the trace context for storage with a newly created actor or with an outgoing message.
    package func encodedItem() -> [UInt8] { encoded(after: Self.itemVersion) }

    package static func decodeItem(_ bytes: [UInt8]) throws(WireError) -> TraceContext {
        if let version = bytes.first, version != itemVersion {
            throw .version(what: "trace context", found: UInt64(version), newest: UInt64(itemVersion))
        }
        return try TraceContext(afterFirstOf: bytes)
    }

    fileprivate func encoded(after first: UInt8) -> [UInt8] {
        var writer = ByteWriter(capacity: 32)
        writer.byte(first)
        encode(into: &writer)
        return writer.bytes
    }

    fileprivate init(afterFirstOf bytes: [UInt8]) throws(WireError) {
        var reader = ByteReader(bytes)
        _ = try reader.byte()
        try self.init(from: &reader)
        try reader.finish()
    }
}
