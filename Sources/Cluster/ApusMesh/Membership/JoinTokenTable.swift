import ApusBase

/// The join tokens that a cluster has issued. It stores verification keys, not the tokens' secrets.
package struct JoinTokenTable: Hashable, Sendable {
    package static let tokensMax = 32
    package static let usesMax = 64

    /// A token, which is valid until it expires, runs out of uses or is revoked.
    package struct Entry: Hashable, Sendable {
        package var id: [UInt8]
        package var memberKey: [UInt8]
        package var expiresAt: Timestamp
        package var usesMax: Int
        /// The store IDs of the nodes admitted with this token. These nodes can repeat their join without
        /// consuming another use.
        package var stores: [StoreID] = []
    }

    /// The reason why a token cannot be used or added.
    package enum Rejection: Error, Hashable, Sendable, CustomStringConvertible {
        case unknown, expired, usedUp, full

        package var description: String {
            switch self {
            case .unknown:
                """
                unknown join token: it was revoked, has expired, or belongs to another cluster; create a \
                new one with `apus cluster token` on the seed node
                """
            case .expired:
                """
                the join token has expired; create a new one with `apus cluster token`, and check the \
                nodes' clocks
                """
            case .usedUp:
                "the join token has no uses left; create a new one with `apus cluster token`"
            case .full:
                """
                the limit of \(JoinTokenTable.tokensMax) join tokens is reached; \
                revoke one with `apus cluster \
                token revoke`, or wait for one to expire
                """
            }
        }
    }

    package internal(set) var entries: [Entry] = []

    package init() {}

    package mutating func add(_ entry: Entry, at now: Timestamp) throws(Rejection) {
        removeExpired(at: now)
        guard entries.count < Self.tokensMax else { throw .full }
        entries.append(entry)
    }

    /// Removes a token, and returns whether it existed.
    package mutating func revoke(_ id: [UInt8]) -> Bool {
        let count = entries.count
        entries.removeAll { $0.id == id }
        return entries.count < count
    }

    /// Returns the key with which to verify that a join request was created with this token.
    package func memberKey(of id: [UInt8]) throws(Rejection) -> [UInt8] {
        guard let entry = entries.first(where: { $0.id == id }) else { throw .unknown }
        return entry.memberKey
    }

    /// Records that the node with the disk `store` has used the token. A repeated join from the same disk
    /// does not count toward the token's use limit.
    ///
    /// - Returns: Whether this is the disk's first use.
    /// - Throws: A `Rejection` if the token is unknown, has expired or has no uses left.
    package mutating func use(
        _ id: [UInt8], by store: StoreID, at now: Timestamp
    ) throws(Rejection) -> Bool {
        guard let place = entries.firstIndex(where: { $0.id == id }) else { throw .unknown }
        guard now < entries[place].expiresAt else { throw .expired }
        guard !entries[place].stores.contains(store) else { return false }
        guard entries[place].stores.count < entries[place].usesMax else { throw .usedUp }
        entries[place].stores.append(store)
        return true
    }

    /// Removes tokens one day after they expire. Until then, they are reported as expired instead of unknown.
    private mutating func removeExpired(at now: Timestamp) {
        entries.removeAll { $0.expiresAt + .seconds(86_400) <= now }
    }
}
