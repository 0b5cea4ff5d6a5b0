/// The members of stored JSON, at any depth, that the current Swift type does not decode. They are written
/// back with each new value, so that another release can still read them.
///
/// A member stays with its object, is deleted with it, or is set aside. It never moves to another (W82).
struct UnreadValues: Sendable {
    /// The reason why a value's JSON has changed.
    enum Change {
        /// User code has changed the value, and may have deleted objects on purpose.
        case turn
        /// The value was decoded or migrated, and encoded again. A missing object is never taken as deleted.
        case conversion
    }

    /// The current value, or nil if it is a scalar.
    private(set) var tree: ValueTree?
    private var setAside: SetAsideValues
    /// Whether another `id` makes the whole value another object. The state of an actor is identified by the
    /// actor's address instead.
    var comparesRootID: Bool = false

    /// Collects the members of stored JSON that `trace` did not access, except the `removed` properties.
    init(in json: [UInt8], trace: DecodingTrace, removed: [PropertyChange]) throws {
        tree = try ValueTree(json, trace: trace, origin: .stored(removed: removed))
        setAside = SetAsideValues(tree?.all.compactMap(\.setAsideMember) ?? [], removed: removed)
    }

    var isEmpty: Bool { paths.isEmpty && setAside.isEmpty }
    var paths: [String] { Set(tree?.unreadPaths ?? []).map(\.dotted).sorted() }

    /// Transfers the unread members to the same objects in `new`, the JSON of the changed value.
    /// Members without a certain match are set aside, or dropped if a turn has deleted their object.
    /// - Returns: The paths of the members that were set aside.
    @discardableResult
    mutating func reattach<Value: Decodable>(
        to new: [UInt8], of type: Value.Type, after change: Change = .turn
    ) throws -> [String] {
        // Tracing is slow, and only nested members need it.
        if change == .turn, concernsOnlyRoot, !comparesRootID || JSONContainer(new)?["id"] == tree?.id {
            let isReplaced = tree?.replace(by: new) ?? false
            if isReplaced { return [] }
        }
        let old = exchange(&tree, with: try ValueTree(encoded: new, by: type))
        // A scalar has no tree. An old scalar has no members to transfer, and a new one can adopt none.
        guard let old else { return [] }
        let unmatched: ValueTree.Unmatched
        if comparesRootID, let tree, tree.id != old.id {
            unmatched = ValueTree.Unmatched(lost: [old], added: [tree])
        } else {
            unmatched = tree?.adopt(old) ?? ValueTree.Unmatched(lost: [old])
        }
        let uncertain = Self.valuesToSetAside(among: unmatched, after: change)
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
    private static func valuesToSetAside(
        among unmatched: ValueTree.Unmatched, after change: Change
    ) -> [ValueTree] {
        let addedByType = Dictionary(grouping: unmatched.added.flatMap(\.all), by: \.type)
        let addedIDsByType = addedByType.mapValues { Set($0.map(\.id)) }
        func maySurvive(_ object: ValueTree) -> Bool {
            guard change == .turn else { return true }
            guard let addedIDs = addedIDsByType[object.type] else { return false }
            // Without an `id`, any added object of the same type could be this one.
            return object.id == nil || addedIDs.contains(object.id)
        }
        return unmatched.lost.filter { value in
            value.all.contains { !$0.unread.isEmpty && maySurvive($0) }
        }
    }

    /// Returns `plain`, the value's JSON, in its stored form with the unread and set-aside members.
    /// Permanently drops the set-aside values that do not fit in `limit` bytes, or that no object can hold.
    /// - Precondition: The last call of `reattach` received `plain`. Except for a scalar, the result is built
    ///   from `tree`, which would otherwise contain an earlier value.
    mutating func storedForm(of plain: [UInt8], coding: StateCoding, limit: Int) throws -> [UInt8] {
        let stored = try coding.storedForm(tree?.mergedJSON ?? plain)
        let hasRoom = setAside.trim(toFit: limit - stored.count)
        if hasRoom, !setAside.isEmpty, var withSetAside = tree {
            let isAttached = withSetAside.attach(setAside.json)
            if isAttached { return try coding.storedForm(withSetAside.mergedJSON) }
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
