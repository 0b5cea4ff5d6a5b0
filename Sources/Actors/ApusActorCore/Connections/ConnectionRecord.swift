import ApusBase
import ApusProtocol

/// Identifies the connection that a request refers to.
package struct ConnectionKey: Hashable, Sendable {
    /// The ID of the client's session, which also identifies the connection.
    package var id: ConnectionID
    /// A sequence number that the client increments for each new connection. It prevents a delayed request
    /// from affecting a newer connection.
    package var number: UInt64
    /// The authenticated subject. A session that signs in as another subject cannot use the connection.
    package var subject: String?

    package init(id: ConnectionID, number: UInt64, subject: String? = nil) {
        self.id = id
        self.number = number
        self.subject = subject
    }

    package static func == (left: Self, right: Self) -> Bool {
        left.id == right.id && left.number == right.number && left.subject?.exact == right.subject?.exact
    }
}

/// The stored form of a connection.
package struct ConnectionRecord: Hashable, Sendable {
    package var key: ConnectionKey
    /// A sequence number that the actor assigns when it accepts the connection. `Recipients` uses it to
    /// identify the connection.
    package var ordinal: UInt64 = 0
    /// The number of the last event before the connection was accepted.
    package var startEventNumber: UInt64 = 0
    /// The `Claims.digest` that `onConnect` received, or nil if the caller had no JWT or the format version
    /// was older than `connectionClaims`.
    package var claimsDigest: [UInt8]?
    package var connectedAt: Timestamp
    package var user: String
    package var tags: Set<String> = []
    /// The connection's state as JSON, or empty if it has the default value.
    package var state: [UInt8] = []
    /// The connection's presence as JSON, or nil if it has none.
    package var presence: [UInt8]?
    /// Orders presence updates. If a user has several connections, the presence with the highest revision is
    /// used.
    package var presenceRevision: UInt64 = 0
    /// The reason that the connection ended, or nil while it is open. The record is kept until `onDisconnect`
    /// has run.
    package var disconnectReason: DisconnectReason?

    package init(_ key: ConnectionKey, user: String, since: Timestamp) {
        self.key = key
        self.user = user
        self.connectedAt = since
    }

    package var id: ConnectionID { key.id }

    /// The size of the state, the presence and the tags.
    var valueBytes: Int { tags.reduce(state.count + (presence?.count ?? 0)) { $0 + $1.utf8.count } }

    /// Throws if the state, presence, user or tags exceed `ConnectionLimits`.
    func checkLimits() throws(ActorError) {
        func check(_ count: Int, _ limit: Int, _ what: String) throws(ActorError) {
            if count > limit { throw .tooLarge(what, limit: limit) }
        }
        try check(state.count, ConnectionLimits.stateBytesMax, "the state of a connection")
        try check(presence?.count ?? 0, ConnectionLimits.presenceBytesMax, "the presence of a connection")
        try check(user.utf8.count, ConnectionLimits.userBytesMax, "the user of a connection")
        for tag in tags { try check(tag.utf8.count, ConnectionLimits.tagBytesMax, "a tag of a connection") }
        guard tags.count > ConnectionLimits.tagsMax else { return }
        throw ActorError(
            .tooLarge, "a connection can have at most \(ConnectionLimits.tagsMax) tags, not \(tags.count)",
            metadata: ["limit": String(ConnectionLimits.tagsMax)])
    }

    // MARK: Coding

    /// Encodes the record as `1 | id u64 | number | subject? | ordinal | start event | connection time | user
    /// | tags | state | presence? | presence revision | disconnect reason?`. Version 2 appends the digest of
    /// the claims.
    package func encoded() -> [UInt8] {
        let version: UInt8 = claimsDigest == nil ? 1 : 2
        var writer = ByteWriter(version: version, capacity: 64 + state.count + (presence?.count ?? 0))
        writer.fixed(id.rawValue)
        writer.varint(key.number)
        writer.optional(key.subject) { $0.string($1) }
        writer.varint(ordinal)
        writer.varint(startEventNumber)
        writer.varint(connectedAt.rawValue)
        writer.string(user)
        writer.varint(tags.count)
        for tag in tags.sorted() { writer.string(tag) }
        writer.blob(state)
        writer.optional(presence) { $0.blob($1) }
        writer.varint(presenceRevision)
        writer.optional(disconnectReason) { $1.encode(into: &$0) }
        if let claimsDigest { writer.blob(claimsDigest) }
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> ConnectionRecord {
        var reader = ByteReader(bytes)
        let version = try reader.byte()
        guard 1...2 ~= version else { throw .unknown(what: "connection version", value: UInt64(version)) }
        let key = ConnectionKey(
            id: ConnectionID(rawValue: try reader.fixed()), number: try reader.varint(),
            subject: try reader.optional { reader throws(WireError) in try reader.string() })
        let ordinal = try reader.varint().validatedCounter("a connection's ordinal")
        let start = try reader.varint().validatedCounter("an event's number")
        let since = Timestamp(rawValue: try reader.varint())
        var record = ConnectionRecord(key, user: try reader.string(), since: since)
        record.ordinal = ordinal
        record.startEventNumber = start
        for _ in 0..<(try reader.count("tags", limit: ConnectionLimits.tagsMax)) {
            record.tags.insert(try reader.string())
        }
        record.state = try reader.blob()
        record.presence = try reader.optional { reader throws(WireError) in try reader.blob() }
        record.presenceRevision = try reader.varint().validatedCounter("a presence revision")
        record.disconnectReason = try reader.optional { reader throws(WireError) in
            try DisconnectReason(from: &reader)
        }
        if version == 2 { record.claimsDigest = try reader.blob() }
        try reader.finish()
        return record
    }
}
