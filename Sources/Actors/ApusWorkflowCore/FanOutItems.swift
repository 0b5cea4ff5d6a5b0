import ApusBase

/// The identities of the items of a `forEach`, in the order of its branches.
///
/// An identity is a hash of the item's JSON. It covers only the object members that the items had when they
/// were recorded, so later code can add properties.
package struct FanOutItems: Hashable, Sendable {
    fileprivate struct Identity: Hashable, Sendable {
        var exact: UInt64
        /// Ignores the order of array elements, because a set encodes as an array in any order.
        var unordered: UInt64
    }

    private static let membersMax: Int = 1_024

    /// Whether the JSON is that of the items' IDs instead of the whole items.
    package let usesIDs: Bool
    /// Hashes of the paths of the covered members; nil covers all members.
    private let members: Set<UInt64>?
    private let identities: [Identity]

    /// - Parameter items: the compact JSON of each item.
    package init(_ items: [[UInt8]], usesIDs: Bool) {
        var hasher = JSONHasher(covered: nil)
        self.usesIDs = usesIDs
        identities = items.map { hasher.identity(of: $0) }
        members = hasher.seen.count <= Self.membersMax ? hasher.seen : nil
    }

    /// Returns the index in `items` of each branch's item, or nil if these are not the recorded items.
    package func order(of items: [[UInt8]]) -> [Int]? {
        guard items.count == identities.count else { return nil }
        var hasher = JSONHasher(covered: members)
        let found: [Identity] = items.map { hasher.identity(of: $0) }
        var order = [Int?](repeating: nil, count: items.count)
        var unmatched = Array(items.indices)
        for hash in [\Identity.exact, \Identity.unordered] where !unmatched.isEmpty {
            var candidates = Dictionary(grouping: unmatched.sorted(by: >)) { found[$0][keyPath: hash] }
            for branch in order.indices where order[branch] == nil {
                order[branch] = candidates[identities[branch][keyPath: hash]]?.popLast()
            }
            unmatched = candidates.values.flatMap { $0 }
        }
        return unmatched.isEmpty ? order.compactMap { $0 } : nil
    }

    func write(to writer: inout ByteWriter) {
        writer.bool(usesIDs)
        writer.optional(members) { writer, members in
            writer.varint(members.count)
            for member in members.sorted() { writer.fixed(member) }
        }
        writer.varint(identities.count)
        for identity in identities {
            writer.fixed(identity.exact)
            writer.fixed(identity.unordered)
        }
    }

    init(from reader: inout ByteReader) throws(WireError) {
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
            identities.append(Identity(exact: try reader.fixed(), unordered: try reader.fixed()))
        }
        self.identities = identities
    }
}

/// Hashes compact JSON independently of the order of object members. Histories store its results.
private struct JSONHasher {
    let covered: Set<UInt64>?
    /// Hashes of the paths of all members so far.
    var seen: Set<UInt64> = []

    mutating func identity(of json: [UInt8]) -> FanOutItems.Identity {
        var rest = json[...]
        return value(&rest, at: 0)
    }

    private mutating func value(_ json: inout ArraySlice<UInt8>, at path: UInt64) -> FanOutItems.Identity {
        let isObject = json.first == UInt8(ascii: "{")
        guard isObject || json.first == UInt8(ascii: "[") else {
            let hash = XXH64.hash(Self.scalar(&json))
            return .init(exact: hash, unordered: hash)
        }
        var (sum, count) = (FanOutItems.Identity(exact: 0, unordered: 0), UInt64(0))
        // Each round consumes the opening bracket, a comma or the closing bracket.
        while let separator = json.popFirst(), !Self.closes(separator) {
            if json.first.map(Self.closes) == true { continue }
            var inner = path
            if isObject {
                inner = XXH64.hash(Self.scalar(&json), seed: path)
                json = json.dropFirst()
                seen.insert(inner)
            }
            let part = value(&json, at: inner)
            if isObject, covered?.contains(inner) == false { continue }
            count += 1
            sum.exact &+= XXH64.hash(InputDigest(rawValue: part.exact).bytes, seed: isObject ? inner : count)
            sum.unordered &+= XXH64.hash(InputDigest(rawValue: part.unordered).bytes, seed: inner)
        }
        return sum
    }

    private static func closes(_ byte: UInt8) -> Bool {
        byte == UInt8(ascii: "}") || byte == UInt8(ascii: "]")
    }

    /// Consumes a string, a number or a literal.
    private static func scalar(_ json: inout ArraySlice<UInt8>) -> [UInt8] {
        var (isQuoted, isEscaped) = (false, false)
        let text = json.prefix { byte in
            if byte == UInt8(ascii: "\""), !isEscaped { isQuoted.toggle() }
            isEscaped = byte == UInt8(ascii: "\\") && !isEscaped
            return isQuoted || !(closes(byte) || byte == UInt8(ascii: ",") || byte == UInt8(ascii: ":"))
        }
        json = json.dropFirst(text.count)
        return Array(text)
    }
}

extension WorkflowCore {
    /// Names the entry with the items of a fork. No branch can have an empty name.
    static let itemsComponent: PathComponent = .name("")

    /// Returns the recorded items of a `forEach` that the code is about to visit.
    package func recordedItems(of name: String, in scope: Node) -> FanOutItems? {
        guard let fork = node(named: name, in: scope), !items[Int(fork.index)].visited,
            let index = items[Int(fork.index)].children[Self.itemsComponent],
            case .items(let recorded)? = items[Int(index)].entry?.operation
        else { return nil }
        return recorded
    }

    /// Records the items of a fork, without changing the time or the crash count that its branches inherit.
    /// - Returns: the entry to store; nil if the fork has a history already.
    package mutating func record(_ fanOut: FanOutItems, of fork: Node) -> HistoryEntry? {
        guard items[Int(fork.index)].children.isEmpty else { return nil }
        let entry = HistoryEntry(
            sequence: nextSequence, path: HistoryPath(path(of: fork).components + [Self.itemsComponent]),
            recordedAt: passedAt(in: branch(of: fork)), operation: .items(fanOut))
        restore(entry)
        return entry
    }
}
