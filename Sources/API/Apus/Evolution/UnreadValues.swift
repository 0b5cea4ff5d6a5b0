/// The members of stored JSON, at any depth, that the current Swift type does not decode. They are written
/// back with each new value, so that another release can still read them.
///
/// A member stays with its object, is deleted with it, or is set aside. It never moves to another (W82).
struct UnreadValues: Sendable {
    /// The current value, or nil if it is a scalar.
    private(set) var tree: ValueTree?
    private var setAside: SetAsideValues

    init(in json: [UInt8], _ trace: DecodingTrace, removed: [PropertyChange]) throws {
        tree = try ValueTree(json, trace, removed: removed)
        setAside = SetAsideValues(tree?.all.compactMap(\.setAsideMember) ?? [], removed: removed)
    }

    var isEmpty: Bool { paths.isEmpty && setAside.isEmpty }
    var paths: [String] { Set(tree?.unreadPaths ?? []).map(\.dotted).sorted() }

    /// Transfers the unread members to the same objects in `new`, the JSON of the changed value.
    /// - Parameter isTurn: Whether a turn made the change. Decoding and migrating never delete a member.
    /// - Returns: The paths of the members that were set aside.
    @discardableResult
    mutating func reattach<Value: Decodable>(
        to new: [UInt8], of type: Value.Type, isTurn: Bool = true
    ) throws -> [String] {
        // Tracing is slow, and only nested members need it.
        if isTurn, let old = tree, old.children.values.allSatisfy(\.unreadPaths.isEmpty),
            old.ignoresUnknownMembers || setAside.isEmpty, tree?.replace(by: new) == true
        {
            return []
        }
        let old = exchange(&tree, with: try ValueTree(encoded: new, by: type))
        guard let old else { return [] }
        let (lost, added) = tree?.adopt(old) ?? ([old], [])
        // An object was certainly deleted if the turn added no object that it could have become.
        let ids = Dictionary(grouping: added.flatMap(\.all), by: \.type).mapValues { Set($0.map(\.id)) }
        func maySurvive(_ object: ValueTree) -> Bool {
            !isTurn || ids[object.type].map { object.id == nil || $0.contains(object.id) } == true
        }
        let uncertain = lost.filter { $0.all.contains { !$0.unread.isEmpty && maySurvive($0) } }
        for value in uncertain { setAside.add(value) }
        return uncertain.flatMap(\.unreadPaths).map(\.dotted)
    }

    /// Returns `plain`, the value's JSON, in its stored form with the unread and set-aside members.
    mutating func storedForm(of plain: [UInt8], _ coding: StateCoding, limit: Int) throws -> [UInt8] {
        let stored = try coding.storedForm(tree?.mergedJSON ?? plain)
        if var tree, let member = setAside.member(within: limit - stored.count), tree.attach(member) {
            return try coding.storedForm(tree.mergedJSON)
        }
        // If a collection has no object left, the owners of its set-aside values were deleted too.
        setAside = SetAsideValues()
        return stored
    }
}

extension [String] {
    var dotted: String { joined(separator: ".") }
}
