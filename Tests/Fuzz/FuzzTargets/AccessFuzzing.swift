import ApusBase
import ApusProtocol

extension FuzzTarget {
    /// Checks that a decoded token table round-trips, and that each of its tokens can be found and revoked.
    /// The input is also tried with a corrected checksum, so that mutations pass checksum validation.
    package static let accessTable = FuzzTarget("AccessBook", corpus: [sampleAccessTable.encoded()]) {
        bytes in
        var sealed = Array(bytes.dropLast(4))
        var end = ByteWriter()
        end.fixed(CRC32C.checksum(sealed))
        sealed += end.bytes
        for bytes in [bytes, sealed] {
            guard var table = try? AccessTable.decode(bytes) else { continue }
            guard (try? AccessTable.decode(table.encoded())) == table else {
                return "it reads back another one"
            }
            for grant in table.grants {
                guard table[grant.digest] == grant else { return "a token is not found" }
                _ = Caller(grant).may(.call, at: ActorAddress(path: "order/o-1"))
                guard table.remove(grant.digest) else { return "a token cannot be revoked" }
            }
        }
        return nil
    }

    package static let requestContext = FuzzTarget(
        "RequestContext", corpus: [context.encoded(), [0, 2]] + traces
    ) {
        bytes in
        _ = TraceContext(traceparent: String(decoding: bytes, as: UTF8.self))
        if let trace = try? TraceContext.decodeItem(bytes) {
            guard (try? TraceContext.decodeItem(trace.encodedItem())) == trace else {
                return "a trace changed"
            }
        }
        guard let origin = try? RequestOrigin.decode(bytes) else { return nil }
        return (try? RequestOrigin.decode(origin.encoded() ?? [])) == origin ? nil : "a context changed"
    }

    private static let traces = [RequestOrigin(trace: context.trace).encoded(), context.trace?.encodedItem()]
        .compactMap { $0 }

    private static let context = RequestContext(
        name: "ann", connection: ConnectionID(rawValue: 9),
        trace: TraceContext(
            traceparent: "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01", tracestate: "a=1"))

    private static let sampleAccessTable: AccessTable = {
        var table = AccessTable()
        for byte in [9, 4] as [UInt8] {
            table.add(
                AccessGrant(
                    digest: [UInt8](repeating: byte, count: 32), name: "shop", scopes: [.read, .call],
                    kinds: ["order"], keys: ["org-1/*", "a*b"].compactMap { KeyPattern($0) },
                    createdAt: Timestamp(rawValue: 1 << 50), expiresAt: Timestamp(rawValue: 1 << 51), rate: 9)
            )
        }
        return table
    }()
}
