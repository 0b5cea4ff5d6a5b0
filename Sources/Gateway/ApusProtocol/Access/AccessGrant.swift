import ApusBase

/// The permissions of an access token. The token itself is not stored.
package struct AccessGrant: Hashable, Sendable {
    package static let nameBytesMax = 128
    /// The maximum number of entries in each of `kinds`, `keys` and `tasks`.
    package static let restrictionsMax = 32
    /// The length of a SHA-256 digest.
    package static let digestBytes = 32
    package static let rateMax = 1_000_000

    /// The token's SHA-256 digest, which is the lookup key.
    package var digest: [UInt8]
    /// The name of the token's holder. It is shown to operators and passed to `authorize`.
    package var name: String
    package var scopes: AccessScopes
    /// The actor kinds that the token can access. An empty list allows all kinds.
    package var kinds: [String]
    /// The actor keys that the token can access. An empty list allows all keys.
    package var keys: [KeyPattern]
    /// The remote tasks to which the `work` scope applies. `*` matches all tasks.
    package var tasks: [String] = []
    package var createdAt: Timestamp
    /// The expiry time, or `nil` if the token is valid until it is revoked.
    package var expiresAt: Timestamp?
    /// The rate limit in requests per second on each node, or `nil` for the node's default.
    package var rate: Int?

    package init(
        digest: [UInt8], name: String, scopes: AccessScopes, kinds: [String] = [], keys: [KeyPattern] = [],
        createdAt: Timestamp, expiresAt: Timestamp? = nil, rate: Int? = nil
    ) {
        self.digest = digest
        self.name = name
        self.scopes = scopes
        self.kinds = kinds
        self.keys = keys
        self.createdAt = createdAt
        self.expiresAt = expiresAt
        self.rate = rate
    }

    /// A short identifier for display. It does not reveal the token.
    package var id: String {
        digest.prefix(6).hex
    }

    /// Whether all fields are within their limits.
    package var isValid: Bool {
        digest.count == Self.digestBytes && name.utf8.count <= Self.nameBytesMax
            && max(kinds.count, keys.count, tasks.count) <= Self.restrictionsMax
            && tasks.allSatisfy { $0 == "*" || Lease.isValid(name: $0) }
            && (rate.map { 1...Self.rateMax ~= $0 } ?? true)
            && kinds.allSatisfy { $0.utf8.count <= ActorKind.bytesMax }
    }

    package func isUnexpired(at now: Timestamp) -> Bool { expiresAt.map { now < $0 } ?? true }

    /// Whether the grant's kinds and keys include the actor.
    func covers(_ actor: ActorAddress) -> Bool {
        (kinds.isEmpty || kinds.contains(actor.kind.name))
            && (keys.isEmpty || keys.contains { $0.matches(actor.key) })
    }
}

extension AccessGrant {
    package init(from reader: inout ByteReader) throws(WireError) {
        digest = try reader.blob()
        name = try reader.string()
        scopes = AccessScopes(rawValue: try reader.byte())
        kinds = []
        for _ in 0..<(try reader.count("kinds", limit: Self.restrictionsMax)) {
            kinds.append(try reader.string())
        }
        keys = []
        for _ in 0..<(try reader.count("keys", limit: Self.restrictionsMax)) {
            guard let pattern = KeyPattern(try reader.string()) else { throw .invalid("invalid key pattern") }
            keys.append(pattern)
        }
        createdAt = Timestamp(rawValue: try reader.varint())
        expiresAt = try reader.optional { reader throws(WireError) in
            Timestamp(rawValue: try reader.varint())
        }
        rate = try reader.optional { reader throws(WireError) in
            try reader.count("requests per second", limit: Self.rateMax)
        }
        for _ in 0..<(scopes.contains(.work) ? try reader.count("tasks", limit: Self.restrictionsMax) : 0) {
            tasks.append(try reader.string())
        }
        guard isValid else { throw .invalid("a token's permissions exceed a limit") }
    }

    package func encode(into writer: inout ByteWriter) {
        writer.blob(digest)
        writer.string(name)
        writer.byte(scopes.rawValue)
        writer.varint(kinds.count)
        for kind in kinds { writer.string(kind) }
        writer.varint(keys.count)
        for key in keys { writer.string(key.description) }
        writer.varint(createdAt.rawValue)
        writer.optional(expiresAt) { $0.varint($1.rawValue) }
        writer.optional(rate) { $0.varint($1) }
        guard scopes.contains(.work) else { return }
        writer.varint(tasks.count)
        for task in tasks { writer.string(task) }
    }
}
