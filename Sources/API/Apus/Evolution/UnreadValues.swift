/// The members of stored JSON, at any depth, that the current Swift type does not decode. They are written
/// back with each new value, so that another release can still read them.
///
/// A member stays with its object, is deleted with it, or is set aside. It never moves to another (W82).
struct UnreadValues: Sendable {
    /// The current value, or nil if it is a scalar.
    private(set) var tree: ValueTree?
    private var setAside: SetAsideValues

    /// Collects the members of stored JSON that `trace` did not access, except the `removed` properties.
    init(in json: [UInt8], _ trace: DecodingTrace, removed: [PropertyChange]) throws {
        tree = try ValueTree(json, trace, origin: .stored(removed: removed))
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
        if isTurn, concernsOnlyRoot {
            let isReplaced = tree?.replace(by: new) ?? false
            if isReplaced { return [] }
        }
        let old = exchange(&tree, with: try ValueTree(encoded: new, by: type))
        // A scalar has no tree. An old scalar has no members to transfer, and a new one can adopt none.
        guard let old else { return [] }
        let unmatched = tree?.adopt(old) ?? ValueTree.Unmatched(lost: [old])
        let uncertain = Self.valuesToSetAside(among: unmatched, isTurn: isTurn)
        for value in uncertain {
            setAside.add(value)
        }
        return uncertain.flatMap(\.unreadPaths).map(\.dotted)
    }

    /// Whether no nested object has unread members or is needed to store the set-aside values.
    private var concernsOnlyRoot: Bool {
        guard let tree, tree.children.values.allSatisfy(\.unreadPaths.isEmpty) else { return false }
        return tree.ignoresUnknownMembers || setAside.isEmpty
    }

    /// Returns the lost values in which an object with unread members may have been edited or moved. An
    /// object was certainly deleted only if a turn added no object that it could have become.
    private static func valuesToSetAside(among unmatched: ValueTree.Unmatched, isTurn: Bool) -> [ValueTree] {
        let addedByType = Dictionary(grouping: unmatched.added.flatMap(\.all), by: \.type)
        let addedIDsByType = addedByType.mapValues { Set($0.map(\.id)) }
        func maySurvive(_ object: ValueTree) -> Bool {
            guard isTurn else { return true }
            guard let addedIDs = addedIDsByType[object.type] else { return false }
            return object.id == nil || addedIDs.contains(object.id)
        }
        return unmatched.lost.filter { value in
            value.all.contains { !$0.unread.isEmpty && maySurvive($0) }
        }
    }

    /// Returns `plain`, the value's JSON, in its stored form with the unread and set-aside members.
    /// Permanently drops the set-aside values that do not fit in `limit` bytes.
    mutating func storedForm(of plain: [UInt8], _ coding: StateCoding, limit: Int) throws -> [UInt8] {
        let stored = try coding.storedForm(tree?.mergedJSON ?? plain)
        let setAsideMember = setAside.trimAndEncode(within: limit - stored.count)
        if var tree, let setAsideMember {
            let isAttached = tree.attach(setAsideMember)
            if isAttached { return try coding.storedForm(tree.mergedJSON) }
        }
        // There is no room for the set-aside values, or no object to store them in. If a collection has no
        // object left, the owners of its set-aside values were deleted too.
        setAside = SetAsideValues()
        return stored
    }
}

extension [String] {
    var dotted: String { joined(separator: ".") }
}
