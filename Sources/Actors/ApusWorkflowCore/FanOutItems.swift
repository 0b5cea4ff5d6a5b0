import ApusBase

/// The identities of the items of a `forEach`, in the order of its branches.
///
/// An identity is a hash of the item's JSON. It covers only the object members that the items had when they
/// were recorded, so later code can add properties.
package struct FanOutItems: Hashable, Sendable {
    fileprivate struct Identity: Hashable, Sendable {
        var exactHash: UInt64
        /// A hash that ignores the order of array elements, because a set encodes as an array in arbitrary
        /// order.
        var unorderedHash: UInt64
    }

    /// Whether items whose contents have changed are still in their recorded positions.
    enum Placement {
        /// The items are in their recorded order, as shown by unchanged members that tell them apart.
        case unchanged
        /// The items have moved: a member that is unique to each item has the same values in a different
        /// order.
        case reordered
        case unknown
    }

    /// The hashes of an item's scalar values, by member path.
    private typealias Row = [UInt64: UInt64]

    package static let randomEncodingsMax: Int = 100_000
    private static let membersMax: Int = 1_024
    /// The path hash of the `offset` member that `enumerated()` adds. It is ignored, because it reflects an
    /// item's position rather than its identity.
    private static let offsetPath: UInt64 = XXH64.hash(Array(#""offset""#.utf8), seed: 0)

    /// Whether the items' IDs were hashed instead of the complete items.
    package let usesIDs: Bool
    /// The path hashes of the JSON members that count toward an item's identity. If nil, all members count.
    private let members: Set<UInt64>?
    private let identities: [Identity]
    /// For each member path, a combined hash of that member's values across all items. Used to find which
    /// members have changed.
    private var columns: [UInt64: Identity] = [:]
    /// The JSON of the hashed values whose encoding is random, such as encrypted ones. A replay cannot
    /// compute their hashes, so it compares these values instead.
    package var randomEncodings: [[UInt8]] = []

    /// - Parameters:
    ///   - values: the compact JSON of each item.
    ///   - ids: the compact JSON of each item's ID, if the items have unique IDs.
    package init(_ values: [[UInt8]], ids: [[UInt8]]? = nil) {
        var hasher = JSONHasher(coveredPaths: nil)
        usesIDs = ids != nil
        identities = (ids ?? values).map { hasher.identity(of: $0) }
        members = hasher.seenPaths.count <= Self.membersMax ? hasher.seenPaths : nil
        let all = Self.columns(of: values.lazy.map(Self.row))
        for path in all.keys.sorted().prefix(Self.membersMax) { columns[path] = all[path] }
    }

    package var count: Int { identities.count }

    /// Returns, for each recorded branch, the index of its item in `items`. Returns nil unless `items` is a
    /// permutation of the recorded items.
    package func order(of items: [[UInt8]]) -> [Int]? {
        let matches = matches(in: items)
        return items.count == count && matches.count == count ? items.indices.compactMap { matches[$0] } : nil
    }

    /// Maps each branch index to the index of its item in `items`. Omits branches whose item is missing.
    package func matches(in items: [[UInt8]]) -> [Int: Int] {
        var hasher = JSONHasher(coveredPaths: members)
        let found: [Identity] = items.map { hasher.identity(of: $0) }
        var order: [Int: Int] = [:]
        var unmatched = Array(items.indices)
        for hash in [\Identity.exactHash, \Identity.unorderedHash] where !unmatched.isEmpty {
            var candidates = Dictionary(grouping: unmatched.sorted(by: >)) { found[$0][keyPath: hash] }
            for branch in identities.indices where order[branch] == nil {
                order[branch] = candidates[identities[branch][keyPath: hash]]?.popLast()
            }
            unmatched = candidates.values.flatMap { $0 }
        }
        return order
    }

    /// Determines whether the items were reordered since they were recorded, by comparing their JSON members.
    /// Items beyond the recorded count are ignored.
    func placement(of items: [[UInt8]], values: [[UInt8]]) -> Placement {
        guard values.count >= count else { return .unknown }
        let rows = values.prefix(count).map(Self.row)
        var stablePaths: Set<UInt64> = []
        for (path, column) in Self.columns(of: rows)
        where column.unorderedHash == columns[path]?.unorderedHash {
            if column == columns[path] {
                stablePaths.insert(path)
            } else if Set(rows.map { $0[path] }).count == count {
                return .reordered
            }
        }
        // Check whether any item now matches a different recorded position. This proves a reordering only if
        // items have IDs, because a changed value can equal another item's old value.
        if matches(in: items).contains(where: { $0.key != $0.value }) {
            return usesIDs ? .reordered : .unknown
        }
        let stableRows = Set(rows.map { row in row.filter { stablePaths.contains($0.key) } })
        return !stablePaths.isEmpty && stableRows.count >= Set(identities).count ? .unchanged : .unknown
    }

    private static func row(of json: [UInt8]) -> Row {
        var hasher = JSONHasher(coveredPaths: nil, scalars: [:])
        _ = hasher.identity(of: json)
        hasher.scalars?[offsetPath] = nil
        return hasher.scalars ?? [:]
    }

    private static func columns(of rows: some Sequence<Row>) -> [UInt64: Identity] {
        var columns: [UInt64: Identity] = [:]
        for (index, row) in rows.enumerated() {
            for (path, hash) in row {
                var column = columns[path] ?? Identity(exactHash: 0, unorderedHash: 0)
                column.exactHash &+= XXH64.hash(InputDigest(rawValue: hash).bytes, seed: UInt64(index))
                column.unorderedHash &+= hash
                columns[path] = column
            }
        }
        return columns
    }

    func write(to writer: inout ByteWriter, _ version: UInt8) {
        writer.bool(usesIDs)
        writer.optional(members) { writer, members in
            writer.varint(members.count)
            for member in members.sorted() { writer.fixed(member) }
        }
        writer.varint(identities.count)
        for identity in identities {
            writer.fixed(identity.exactHash)
            writer.fixed(identity.unorderedHash)
        }
        writer.varint(columns.count)
        for (path, column) in columns.sorted(by: { $0.key < $1.key }) {
            for word in [path, column.exactHash, column.unorderedHash] { writer.fixed(word) }
        }
        guard version > 19 else { return }
        writer.varint(randomEncodings.count)
        for json in randomEncodings { writer.blob(json) }
    }

    init(from reader: inout ByteReader, _ version: UInt8) throws(WireError) {
        usesIDs = try reader.bool()
        members = try reader.optional { reader throws(WireError) in
            var members: Set<UInt64> = []
            for _ in 0..<(try reader.count("item members", limit: Self.membersMax)) {
                members.insert(try reader.fixed())
            }
            return members
        }
        var identities: [Identity] = []
        for _ in 0..<(try reader.count("items", limit: BranchRecord.countMax)) {
            identities.append(Identity(exactHash: try reader.fixed(), unorderedHash: try reader.fixed()))
        }
        self.identities = identities
        for _ in 0..<(try reader.count("item members", limit: Self.membersMax)) {
            let path: UInt64 = try reader.fixed()
            columns[path] = Identity(exactHash: try reader.fixed(), unorderedHash: try reader.fixed())
        }
        guard version > 19 else { return }
        for _ in 0..<(try reader.count("encoded items", limit: Self.randomEncodingsMax)) {
            randomEncodings.append(try reader.blob())
        }
    }
}

/// Hashes compact JSON, ignoring the order of object members. The hashes are stored in histories, so the
/// algorithm must not change.
private struct JSONHasher {
    let coveredPaths: Set<UInt64>?
    /// The path hashes of all object members encountered so far.
    var seenPaths: Set<UInt64> = []
    /// The sum of the hashes of the scalar values at each path; nil to skip collecting them.
    var scalars: [UInt64: UInt64]?

    mutating func identity(of json: [UInt8]) -> FanOutItems.Identity {
        var rest = json[...]
        return consumeValue(&rest, at: 0)
    }

    private mutating func consumeValue(
        _ json: inout ArraySlice<UInt8>, at path: UInt64
    ) -> FanOutItems.Identity {
        let isObject = json.first == UInt8(ascii: "{")
        guard isObject || json.first == UInt8(ascii: "[") else {
            let hash = XXH64.hash(Self.consumeScalar(&json))
            scalars?[path, default: 0] &+= hash
            return .init(exactHash: hash, unorderedHash: hash)
        }
        var sum = FanOutItems.Identity(exactHash: 0, unorderedHash: 0)
        var count = UInt64(0)
        // Each iteration starts by consuming the opening bracket, a comma or the closing bracket.
        while let separator = json.popFirst(), !Self.isClosingBracket(separator) {
            if json.first.map(Self.isClosingBracket) == true { continue }
            var inner = path
            if isObject {
                inner = XXH64.hash(Self.consumeScalar(&json), seed: path)
                json = json.dropFirst()
                seenPaths.insert(inner)
            }
            let part = consumeValue(&json, at: inner)
            if isObject, coveredPaths?.contains(inner) == false { continue }
            count += 1
            sum.exactHash &+= XXH64.hash(
                InputDigest(rawValue: part.exactHash).bytes, seed: isObject ? inner : count)
            sum.unorderedHash &+= XXH64.hash(InputDigest(rawValue: part.unorderedHash).bytes, seed: inner)
        }
        return sum
    }

    private static func isClosingBracket(_ byte: UInt8) -> Bool {
        byte == UInt8(ascii: "}") || byte == UInt8(ascii: "]")
    }

    /// Consumes a string, a number or a literal.
    private static func consumeScalar(_ json: inout ArraySlice<UInt8>) -> [UInt8] {
        var isQuoted = false
        var isEscaped = false
        let text = json.prefix { byte in
            if byte == UInt8(ascii: "\""), !isEscaped { isQuoted.toggle() }
            isEscaped = byte == UInt8(ascii: "\\") && !isEscaped
            return isQuoted
                || !(isClosingBracket(byte) || byte == UInt8(ascii: ",") || byte == UInt8(ascii: ":"))
        }
        json = json.dropFirst(text.count)
        return Array(text)
    }
}
