import ApusBase
import ApusProtocol

/// A request for a page of an actor's open connections, oldest first.
package struct ConnectionPage: Sendable {
    private static let bytesMax = 1 << 20

    private var afterOrdinal: UInt64 = 0
    private var limit: UInt64 = 100

    /// Parses `{"after": …, "limit": …}`. The values are numbers, or strings if they come from a query
    /// string.
    package init(_ document: Payload) throws(ActorError) {
        let arguments = OperationArguments(document, acceptsQuotedValues: true)
        afterOrdinal = try arguments.integer("after") ?? afterOrdinal
        limit = try arguments.integer("limit", in: 1...1_000) ?? limit
    }

    package func document(of table: ConnectionTable, isOnline: (ConnectionRecord) -> Bool) -> Payload {
        let records = table.openRecords.values.filter { $0.ordinal > afterOrdinal }.sorted {
            $0.ordinal < $1.ordinal
        }
        let page = records.prefix(Int(limit)).map { record -> JSONMembers in
            [
                "id": record.id.description, "user": record.user,
                "since": record.connectedAt.rawValue.instant,
                "online": isOnline(record), "tags": record.tags.sorted(),
                "state": JSONValue.encoded(record.state.nonEmpty ?? Payload.null.bytes),
                "presence": JSONValue.encoded(record.presence ?? Payload.null.bytes),
            ]
        }.prefix(encodedWithin: Self.bytesMax)
        let next = page.count < records.count ? String(records[page.count - 1].ordinal) : nil
        return .object([
            "count": table.openRecords.count, "users": table.idsByUser.count, "connections": page,
            "next": next,
        ])
    }
}
