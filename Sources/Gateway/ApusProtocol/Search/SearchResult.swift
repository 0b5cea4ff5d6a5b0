import ApusBase

/// The result of running an `ActorSearch` on a subset of the partitions. Results from different nodes are
/// merged to form the response.
package struct SearchResult: Hashable, Sendable {
    package struct Hit: Hashable, Sendable {
        package var position: SearchPosition
        package var description: Payload

        package init(position: SearchPosition, description: Payload) {
            self.position = position
            self.description = description
        }
    }

    /// The run in a group that has been in its current status the longest, or the sender of the oldest
    /// undelivered message.
    package struct Example: Hashable, Sendable {
        package var statusChangedAt: UInt64
        package var address: ActorAddress
        package var message: String?

        package init(since: UInt64, address: ActorAddress, message: String?) {
            self.statusChangedAt = since
            self.address = address
            self.message = message
        }
    }

    package struct Group: Hashable, Sendable {
        package var count: Int
        package var oldest: Example?
        /// The number of undelivered messages in a group by target, and otherwise 0.
        package var messageCount: Int = 0

        package init(count: Int = 0, oldest: Example? = nil) {
            self.count = count
            self.oldest = oldest
        }

        package mutating func add(_ other: Group) {
            count += other.count
            messageCount += other.messageCount
            guard let new = other.oldest else { return }
            if oldest.map({ (new.statusChangedAt, new.address) < ($0.statusChangedAt, $0.address) }) ?? true {
                oldest = new
            }
        }
    }

    /// The newest encoding version. Version 2 adds `Group.messageCount`, and is written only if it is used.
    private static let version: UInt8 = 2
    /// The largest count that decoding accepts. It exceeds any real count, and is small enough that summing
    /// counts cannot overflow.
    private static let countMax = 1 << 48

    package var hits: [Hit] = []
    /// The position after which the next page begins; nil on the last page.
    package var nextPosition: SearchPosition?
    package var count = 0
    /// The groups of a count. Each key has one value for each element of `ActorSearch.groupings`.
    package var groups: [[AttributeValue?]: Group] = [:]
    /// The number of actors whose attributes are not backfilled yet, if the search uses attributes.
    package var unindexedCount = 0
    /// The number of partitions that were searched. `partitionCount` is the total in the cluster.
    package var searchedPartitions = 0
    package var partitionCount = 0

    package init() {}

    package var isComplete: Bool { searchedPartitions == partitionCount }

    package init(merging results: [SearchResult], for search: ActorSearch) {
        for result in results {
            hits += result.hits
            groups.merge(result.groups) { first, second in
                var sum = first
                sum.add(second)
                return sum
            }
            count += result.count
            unindexedCount += result.unindexedCount
            searchedPartitions += result.searchedPartitions
            partitionCount = result.partitionCount
        }
        // Each node's hits are complete only up to its cursor. Cut the merged list at the earliest cursor, so
        // that the next page does not skip any hits.
        nextPosition = results.compactMap(\.nextPosition).min(by: search.sort.precedes)
        if let nextPosition { hits.removeAll { search.sort.precedes(nextPosition, $0.position) } }
        hits.sort { search.sort.precedes($0.position, $1.position) }
        guard hits.count > search.limit else { return }
        hits.removeLast(hits.count - search.limit)
        nextPosition = hits.last?.position
    }

    // MARK: Responses

    /// Converts the result into a page for the `GET /actors` response.
    package func page(for search: ActorSearch) -> ActorPage {
        var page = ActorPage()
        page.actors = hits.map { ($0.position.address, $0.description) }
        page.hasMore = nextPosition != nil
        page.nextCursor = nextPosition
        page.olderSeconds = search.filter.olderSeconds
        page.isIndexed = !search.isPlainListing
        page.unindexedCount = unindexedCount
        return page
    }

    /// The groups, largest first.
    package var sortedGroups: [(key: [AttributeValue?], value: Group)] {
        groups.sorted { first, second in
            guard first.value.count == second.value.count else {
                return first.value.count > second.value.count
            }
            return first.key.lexicographicallyPrecedes(second.key) {
                ($0?.bytes ?? []).lexicographicallyPrecedes($1?.bytes ?? [])
            }
        }
    }

    /// Returns a group's value if it is a string.
    package static func text(of value: AttributeValue) -> String? { Payload(encoding: value.json).string }

    /// Builds the `GET /actors/count` response.
    package func counts(for search: ActorSearch, omitting omittedKinds: [String] = []) -> Payload {
        let sorted = sortedGroups
        var document = CountsDocument()
        document.count = count
        document.more = sorted.count > search.limit
        document.unindexed = unindexedCount > 0 ? unindexedCount : nil
        document.omittedKinds = omittedKinds.nonEmpty
        document.groups = sorted.prefix(search.limit).map { values, group in
            let members = JSONMembers(
                pairs: zip(search.groupings ?? [], values).map { ("\($0)", $1?.json ?? JSONValue.null) })
            return CountsDocument.Group {
                $0.values = .ordered(members)
                $0.count = group.count
                $0.messages = group.messageCount > 0 ? group.messageCount : nil
                $0.oldest = group.oldest?.statusChangedAt.instant
                $0.example = group.oldest?.address.description
                $0.message = group.oldest?.message
            }
        }
        return Payload(encoding: document)
    }

    // MARK: Encoding for other nodes

    package func encoded() -> [UInt8] {
        let countsMessages = groups.values.contains { $0.messageCount > 0 }
        var writer = ByteWriter(version: countsMessages ? 2 : 1, capacity: 256)
        for number in [count, unindexedCount, searchedPartitions, partitionCount] { writer.varint(number) }
        writer.optional(nextPosition) { $0.position($1) }
        writer.varint(hits.count)
        for hit in hits {
            writer.position(hit.position)
            writer.blob(hit.description.bytes)
        }
        writer.varint(groups.count)
        for (values, group) in groups {
            writer.varint(values.count)
            for value in values { writer.optional(value) { $0.blob($1.bytes) } }
            writer.varint(group.count)
            if countsMessages { writer.varint(group.messageCount) }
            writer.optional(group.oldest) { writer, oldest in
                writer.varint(oldest.statusChangedAt)
                writer.address(oldest.address)
                writer.optional(oldest.message) { $0.string($1) }
            }
        }
        return writer.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> SearchResult {
        var reader = ByteReader(bytes)
        let found = try reader.byte()
        guard 1...version ~= found else {
            throw .version(what: "search result", found: UInt64(found), newest: UInt64(version))
        }
        var result = SearchResult()
        for number in [\Self.count, \.unindexedCount, \.searchedPartitions, \.partitionCount] {
            result[keyPath: number] = try reader.count("actors", limit: countMax)
        }
        result.nextPosition = try reader.optional { reader throws(WireError) in try reader.position() }
        for _ in 0..<(try reader.count("actors", limit: ActorSearch.limitMax)) {
            result.hits.append(Hit(position: try reader.position(), description: Payload(try reader.blob())))
        }
        for _ in 0..<(try reader.count("groups", limit: ActorSearch.groupsMax)) {
            var values: [AttributeValue?] = []
            for _ in 0..<(try reader.count("groupings", limit: ActorSearch.groupingsMax)) {
                values.append(
                    try reader.optional { reader throws(WireError) in
                        try AttributeValue(stored: reader.blob())
                    })
            }
            var group = Group(count: try reader.count("actors", limit: countMax))
            if found > 1 { group.messageCount = try reader.count("messages", limit: countMax) }
            group.oldest = try reader.optional { reader throws(WireError) in try reader.example() }
            result.groups[values] = group
        }
        try reader.finish()
        return result
    }
}

extension ByteWriter {
    fileprivate mutating func position(_ position: SearchPosition) {
        blob(position.value)
        address(position.address)
    }
}

extension ByteReader {
    fileprivate mutating func position() throws(WireError) -> SearchPosition {
        SearchPosition(value: try blob(), address: try address())
    }

    fileprivate mutating func example() throws(WireError) -> SearchResult.Example {
        SearchResult.Example(
            since: try varint(), address: try address(),
            message: try optional { reader throws(WireError) in try reader.string() })
    }
}
