import ApusBase

/// One page of an actor list, sorted by address. Its JSON form is `{"actors": [...], "more": ...}`.
package struct ActorPage: Sendable {
    /// The number of partitions that were read, and their total in the cluster.
    package struct Coverage: Encodable, Sendable {
        let listed: UInt32
        let total: UInt32

        package init(listed: some BinaryInteger, total: some BinaryInteger) {
            self.listed = UInt32(clamping: listed)
            self.total = UInt32(clamping: total)
        }
    }

    /// It is nil in a response to a client.
    package var coverage: Coverage?
    package var actors: [(address: ActorAddress, description: Payload)] = []
    package var hasMore = false
    /// The cursor for the next page. It can point past the last returned actor if a filter excluded the
    /// actors that followed.
    package var nextCursor: SearchPosition?
    /// The minimum age by which the page was filtered. Clients of release 0.11 require it in the response.
    package var olderSeconds: UInt64?

    /// Whether the search used the index. Clients of release 0.11 require this member in the response.
    package var isIndexed = false
    /// The number of actors whose search attributes are not backfilled yet.
    package var unindexedCount = 0
    /// The kinds that the result lacks, because the caller may not list them.
    package var omittedKinds: [String] = []
    /// Whether the filter reaches beyond the kinds or keys to which the caller's token is restricted.
    package var isRestricted: Bool = false

    package init() {}

    /// Parses a page that `ActorService.list` returned.
    /// - Throws: `internalError` if the page is malformed.
    package init(_ document: Payload) throws(ActorError) {
        let page = document.members
        guard let descriptions = page?["actors"]?.elements, let more = page?["more"]?.boolean else {
            throw .internalError
        }
        hasMore = more
        let counts: Payload? = page?["coverage"]
        if let listed = counts?["listed"]?.integer, let total = counts?["total"]?.integer {
            coverage = Coverage(listed: listed, total: total)
        }
        for description in descriptions {
            guard let members = description.members, let kind = members["kind"]?.string,
                let key = members["key"]?.strings,
                let address = try? ActorAddress(kind: ActorKind(kind), key: ActorKey(key))
            else { throw .internalError }
            actors.append((address, description))
        }
    }

    /// Merges disjoint pages and keeps the first `limit` actors.
    package init(merging pages: [ActorPage], limit: Int) {
        var all = pages.flatMap(\.actors).sorted { $0.address < $1.address }
        // A page with `hasMore` is complete only up to its last address. Cut the merged list at the smallest
        // such address, so that the next page does not skip any actors.
        let horizon = pages.filter(\.hasMore).compactMap(\.actors.last?.address).min()
        if let horizon { all.removeAll { $0.address > horizon } }
        actors = Array(all.prefix(limit))
        hasMore = all.count > limit || pages.contains { $0.hasMore }
        let parts: [Coverage] = pages.compactMap(\.coverage)
        if parts.count == pages.count, let total = parts.first?.total {
            coverage = Coverage(listed: parts.reduce(0) { $0 + Int($1.listed) }, total: total)
        }
    }

    package var document: Payload {
        .object([
            "actors": actors.map(\.description.verbatim), "more": hasMore, "next": nextCursor?.description,
            "olderSeconds": olderSeconds, "indexed": isIndexed.nilIfFalse,
            "unindexed": unindexedCount > 0 ? unindexedCount : nil, "coverage": coverage,
            "omittedKinds": omittedKinds.nonEmpty, "restricted": isRestricted.nilIfFalse,
        ])
    }
}
