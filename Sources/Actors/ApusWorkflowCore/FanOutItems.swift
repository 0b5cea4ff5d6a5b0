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

    package static let randomEncodingsMax: Int = 100_000
    private static let membersMax: Int = 1_024

    /// Whether the items' IDs were hashed instead of the complete items.
    package let usesIDs: Bool
    /// The path hashes of the JSON members that count toward an item's identity. If nil, all members count.
    private let members: Set<UInt64>?
    private let identities: [Identity]
    /// The JSON of the hashed values whose encoding is random, such as encrypted ones. A replay cannot
    /// compute their hashes, so it compares these values instead.
    package var randomEncodings: [[UInt8]] = []

    /// - Parameter values: The compact JSON of each item's ID if `areIDs`, and otherwise of each item.
    package init(_ values: [[UInt8]], areIDs: Bool = false) {
        var hasher = JSONHasher(coveredPaths: nil)
        usesIDs = areIDs
        identities = values.map { hasher.identity(of: $0) }
        members = hasher.seenPaths.count <= Self.membersMax ? hasher.seenPaths : nil
    }

    package var count: Int { identities.count }

    /// Returns, for each recorded branch, the index of its item in `items`. Returns nil unless `items` is a
    /// permutation of the recorded items.
    package func order(of items: [[UInt8]], hasSets: (Int) -> Bool) -> [Int]? {
        let matches = matches(in: items, hasSets: hasSets)
        return items.count == count && matches.count == count ? items.indices.compactMap { matches[$0] } : nil
    }

    /// Maps each branch index to the index of its item in `items`. Omits branches whose item is missing.
    /// - Parameter hasSets: Whether the arrays of the item at an index can be in any order.
    func matches(in items: [[UInt8]], hasSets: (Int) -> Bool) -> [Int: Int] {
        var hasher = JSONHasher(coveredPaths: members)
        let found: [Identity] = items.map { hasher.identity(of: $0) }
        var order: [Int: Int] = [:]
        var unmatched = Array(items.indices)
        for hash in [\Identity.exactHash, \Identity.unorderedHash] where !unmatched.isEmpty {
            var candidates = Dictionary(grouping: unmatched.sorted(by: >)) { found[$0][keyPath: hash] }
            for branch in identities.indices where order[branch] == nil {
                order[branch] = candidates[identities[branch][keyPath: hash]]?.popLast()
            }
            unmatched = candidates.values.flatMap { $0 }.filter(hasSets)
        }
        return order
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
        // The format has a list of hashes for each member, which no longer has a use.
        writer.varint(0)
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
            for _ in 0..<3 { let _: UInt64 = try reader.fixed() }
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
