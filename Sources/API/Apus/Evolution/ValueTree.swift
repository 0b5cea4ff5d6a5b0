import ApusProtocol

/// A JSON object or array with its Swift structure and its unread members.
struct ValueTree: Sendable {
    /// The values that have no certain counterpart in the other version of a tree.
    struct Unmatched {
        /// The values of the old version.
        var lost: [ValueTree] = []
        /// The values of the new version.
        var added: [ValueTree] = []
    }

    /// The source of a tree's JSON.
    enum Origin {
        /// The current type has encoded the JSON, so no member is unread.
        case encoded
        /// Any release may have stored the JSON. Its unread members are kept unless they are `removed`.
        case stored(removed: [PropertyChange])
    }

    /// Distinguishes a value from its siblings.
    private enum Label: Hashable {
        /// A part of a dictionary entry. `isKey` marks a key that is itself an object or an array.
        case entry(key: [UInt8], id: [UInt8]?, isKey: Bool)
        /// An object with an `id`, or a collection in a named property.
        case member(name: [UInt8]?, id: [UInt8]?)
        /// The whole value, which any edit changes.
        case content(name: [UInt8]?, json: [UInt8])
    }

    /// A dictionary can be encoded as an array of alternating keys and values.
    private static let elementsPerEntry: Int = 2

    /// The value without its unread members.
    private var container: JSONContainer
    /// The value's path, in the notation of `PropertyChange`.
    let path: [String]
    let form: DecodingTrace.Form
    /// The Swift type that decoded this value, or else the nearest enclosing value.
    let type: ObjectIdentifier?
    /// Whether this is an object whose decoder never lists its keys, so that an extra member is harmless.
    let ignoresUnknownMembers: Bool
    /// The JSON of the members that the type does not decode, by name.
    private(set) var unread: [String: [UInt8]] = [:]
    /// The stored form of the `SetAsideValues`, if this object contained it.
    private(set) var setAsideMember: [UInt8]?
    /// The nested objects and arrays, keyed by their position in `container`.
    private(set) var children: [Int: ValueTree] = [:]
    /// The JSON of the object's `id` member, unless that is missing or null.
    private(set) var id: [UInt8]?
    /// The value's key as JSON, if it is in a dictionary.
    private(set) var key: [UInt8]?
    /// The JSON with sorted sets and dictionaries, which are encoded in hash order.
    private(set) var content: [UInt8] = []
    /// Identifies the value among its siblings even after an edit, or nil if only `content` does.
    private var identity: Label?

    var isCollection: Bool { container.isArray || form == .dictionary }
    /// This value and all its descendants.
    var all: [ValueTree] { [self] + children.values.flatMap(\.all) }
    /// The paths of the unread members at every depth.
    var unreadPaths: [[String]] { unread.keys.map { path + [$0] } + children.values.flatMap(\.unreadPaths) }

    /// The paths of the members that are identified only by the unchanged content of an enclosing object.
    var unidentifiedPaths: [[String]] {
        var paths: [[String]] = []
        for (identity, siblings) in Dictionary(grouping: children.values, by: \.identity) {
            let isIdentified = identity != nil && siblings.count == 1
            paths += siblings.flatMap { isIdentified ? $0.unidentifiedPaths : $0.unreadPaths }
        }
        return paths
    }

    /// The value's JSON, including the unread members at every depth.
    var mergedJSON: [UInt8] {
        var merged = container
        for (index, child) in children {
            merged.values[index] = child.mergedJSON
        }
        for (name, member) in unread {
            merged[name] = member
        }
        return merged.json
    }

    /// Describes the JSON that a type has encoded. Returns nil for a scalar.
    init?<Value: Decodable>(encoded json: [UInt8], by type: Value.Type) throws {
        try self.init(json, trace: PayloadCoding.trace(type, in: json), origin: .encoded)
    }

    /// Builds the tree of a JSON object or array. Returns nil for a scalar.
    /// - Parameters:
    ///   - json: The value.
    ///   - trace: The record of how a type decoded `json`, or nil if the decoder did not descend into it.
    ///   - origin: The source of `json`.
    ///   - path: The value's path from the root.
    ///   - outerType: The type of the enclosing value.
    init?(
        _ json: [UInt8], trace: DecodingTrace?, origin: Origin, path: [String] = [],
        outerType: ObjectIdentifier? = nil
    ) throws {
        guard let parsed = JSONContainer(json) else { return nil }
        container = parsed
        self.path = path
        form = trace?.form ?? .plain
        type = trace?.type ?? outerType
        ignoresUnknownMembers = !parsed.isArray && trace?.listsKeys == false
        if let entryCount = trace?.entryCount { try requireDistinctKeys(decodedCount: entryCount) }
        if case .stored(let removed) = origin, let trace { extractUnreadMembers(trace, removed: removed) }
        let canonical = try addChildren(trace, origin: origin)
        content = sortingHashOrder(of: canonical).json
        if !isCollection, canonical["id"] != Payload.null.bytes { id = canonical["id"] }
    }

    /// Throws if a dictionary that is encoded as an array has more entries than were decoded, because storing
    /// it again would lose the others.
    private func requireDistinctKeys(decodedCount: Int) throws {
        let storedCount = container.values.count / Self.elementsPerEntry
        guard container.isArray, decodedCount < storedCount else { return }
        throw EvolutionError("this code decodes several keys of \"\(path.dotted)\" as the same key")
    }

    /// Sorts the elements if they encode a set or a dictionary as an array, whose order is arbitrary.
    private func sortingHashOrder(of elements: JSONContainer) -> JSONContainer {
        guard elements.isArray else { return elements }
        var sorted = elements
        switch form {
        case .plain: break
        case .set: sorted.sort(groupsOf: 1)
        case .dictionary: sorted.sort(groupsOf: Self.elementsPerEntry)
        }
        return sorted
    }

    /// Moves the members that the decoder never accessed to `unread`. Drops nulls and `removed` properties.
    /// The member with the set-aside values moves to `setAsideMember` instead.
    private mutating func extractUnreadMembers(_ trace: DecodingTrace, removed: [PropertyChange]) {
        for (name, value) in zip(container.names ?? [], container.values) where trace.children[name] == nil {
            container[name] = nil
            let memberPath = path + [name]
            let isErased = value == Payload.null.bytes || removed.contains { $0.matches(memberPath) }
            if !isErased { unread[name] = value }
        }
        setAsideMember = unread.removeValue(forKey: SetAsideValues.name)
    }

    /// Builds the tree of each nested object or array, and removes its unread members from `container`.
    /// - Returns: A copy of `container` in which each child is replaced by its `content`.
    private mutating func addChildren(
        _ trace: DecodingTrace?, origin: Origin
    ) throws -> JSONContainer {
        var canonical = container
        for index in container.values.indices {
            guard var child = try makeChild(at: index, trace: trace, origin: origin) else { continue }
            container.values[index] = child.container.json
            canonical.values[index] = child.content
            if form == .dictionary {
                try child.identifyAsEntry(at: index, of: canonical)
            } else {
                child.identifyAsMember(named: container.names?[index])
            }
            children[index] = child
        }
        return canonical
    }

    /// Builds the tree of the member or element at `index`. Returns nil for a scalar.
    private func makeChild(at index: Int, trace: DecodingTrace?, origin: Origin) throws -> ValueTree? {
        let name = container.names?[index]
        // A trace lists array elements by index.
        let childTrace = trace?.children[name ?? "\(index)"]
        // The elements of an array, a set or a dictionary all have the same path.
        let propertyName = form == .plain ? name : nil
        let childPath = path + [propertyName ?? PropertyChange.wildcard]
        var child = try ValueTree(
            container.values[index], trace: childTrace, origin: origin, path: childPath, outerType: type)
        if case .stored = origin, let decoded = childTrace?.value as? any Codable {
            child?.identify(by: decoded)
        }
        return child
    }

    /// Identifies this value by its key. `dictionary` is an object, or an array of alternating keys and
    /// values.
    private mutating func identifyAsEntry(at index: Int, of dictionary: JSONContainer) throws {
        let isKey = dictionary.isArray && index.isMultiple(of: Self.elementsPerEntry)
        let entryKey: [UInt8]
        if let name = dictionary.names?[index] {
            entryKey = try PayloadCoding.encode(name)
        } else {
            entryKey = dictionary.values[isKey ? index : index - 1]
        }
        key = entryKey
        identity = .entry(key: entryKey, id: id, isKey: isKey)
    }

    /// Identifies this value by its property name and `id`. A name alone does not identify an object, because
    /// a turn may have assigned a different object to the property.
    private mutating func identifyAsMember(named name: String?) {
        let isNamedCollection = name != nil && isCollection
        guard id != nil || isNamedCollection else { return }
        identity = .member(name: name.map { Array($0.utf8) }, id: id)
    }

    /// Identifies a stored value by its new encoding, which includes the defaults of added properties.
    /// If the value cannot be encoded and traced, its stored JSON continues to identify it.
    private mutating func identify<Value: Codable>(by decoded: Value) {
        guard let json = try? PayloadCoding.encode(decoded), json != container.json,
            let tree = try? ValueTree(encoded: json, by: Value.self)
        else { return }
        content = tree.content
        id = tree.id
    }

    /// Adds the set-aside values to the first object that ignores them. Returns false if there is none.
    mutating func attach(_ setAsideJSON: [UInt8]) -> Bool {
        if ignoresUnknownMembers {
            unread[SetAsideValues.name] = setAsideJSON
            return true
        }
        for index in children.keys.sorted() {
            let isAttached = children[index]?.attach(setAsideJSON) ?? false
            if isAttached { return true }
        }
        return false
    }

    /// Replaces a value whose children have no unread members. Returns false if `json` has another form.
    mutating func replace(by json: [UInt8]) -> Bool {
        guard let new = JSONContainer(json), new.isArray == container.isArray else { return false }
        container = new
        children = [:]
        // A member that the type now encodes replaces the unread member of that name.
        unread = unread.filter { new[$0.key] == nil }
        return true
    }

    /// Takes over the unread members of `old`, which is certainly the same value, at every depth.
    /// Takes over nothing if the form has changed, such as from an object to an array.
    /// - Returns: The unmatched values of both versions.
    mutating func adopt(_ old: ValueTree) -> Unmatched {
        guard form == old.form, isCollection == old.isCollection else {
            return Unmatched(lost: [old], added: [self])
        }
        // A member that the type now encodes replaces the unread member of that name.
        unread = old.unread.filter { container[$0.key] == nil }
        let oldPositions = matches(in: old)
        var unclaimed = old.children
        var unmatched = Unmatched()
        for (index, var child) in children.sorted(by: { $0.key < $1.key }) {
            guard let oldPosition = oldPositions[index], let oldChild = unclaimed[oldPosition] else {
                unmatched.added.append(child)
                continue
            }
            unclaimed[oldPosition] = nil
            let nested = child.adopt(oldChild)
            children[index] = child
            unmatched.lost += nested.lost
            unmatched.added += nested.added
        }
        unmatched.lost += unclaimed.sorted { $0.key < $1.key }.map(\.value)
        return unmatched
    }

    /// Maps each child to the position in `old` that certainly holds the same value (W82): the only one with
    /// its identity, or else the only one with its content. An unchanged array keeps its positions.
    /// Children without a certain match are omitted.
    private func matches(in old: ValueTree) -> [Int: Int] {
        let isOrderedArray = form == .plain && container.isArray
        if isOrderedArray, children.mapValues(\.content) == old.children.mapValues(\.content) {
            return Dictionary(uniqueKeysWithValues: zip(children.keys, children.keys))
        }
        let candidates = old.positionsByLabel()
        var matches: [Int: Int] = [:]
        for (label, positions) in positionsByLabel() {
            guard positions.count == 1, let oldPositions = candidates[label], oldPositions.count == 1 else {
                continue
            }
            matches[positions[0]] = oldPositions[0]
        }
        return matches
    }

    /// Lists each child's position under its identity, if any, and except in a dictionary under its content.
    private func positionsByLabel() -> [Label: [Int]] {
        var positions: [Label: [Int]] = [:]
        for (index, child) in children {
            if let identity = child.identity {
                positions[identity, default: []].append(index)
            }
            // In a dictionary, equal content under another key is a different entry.
            if form != .dictionary {
                let name = container.names.map { Array($0[index].utf8) }
                positions[.content(name: name, json: child.content), default: []].append(index)
            }
        }
        return positions
    }
}
