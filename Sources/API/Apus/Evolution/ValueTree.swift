import ApusProtocol

/// A JSON object or array with its Swift structure and its unread members.
struct ValueTree: Sendable {
    /// The value without its unread members.
    private var container: JSONContainer
    /// The value's path, in the notation of `PropertyChange`.
    let path: [String]
    let form: DecodingTrace.Form
    let type: ObjectIdentifier?
    let ignoresUnknownMembers: Bool
    private(set) var unread: [String: [UInt8]] = [:]
    private(set) var setAsideMember: [UInt8]?
    /// The nested objects and arrays, keyed by their position in `container`.
    private(set) var children: [Int: ValueTree] = [:]
    private(set) var id: [UInt8]?
    /// The value's key as JSON, if it is in a dictionary.
    private(set) var key: [UInt8]?
    /// The JSON with sorted sets and dictionaries, which are encoded in hash order.
    private var content: [UInt8] = []
    /// Identifies the value among its siblings even after an edit, or nil if only `content` does.
    private var identity: [[UInt8]?]?

    var isCollection: Bool { container.names == nil || form == .dictionary }
    var all: [ValueTree] { [self] + children.values.flatMap(\.all) }
    var unreadPaths: [[String]] { unread.keys.map { path + [$0] } + children.values.flatMap(\.unreadPaths) }

    /// The paths of the members that are identified only by the unchanged content of an enclosing object.
    var unidentifiedPaths: [[String]] {
        Dictionary(grouping: children.values, by: \.identity).flatMap { identity, group in
            group.flatMap { identity != nil && group.count == 1 ? $0.unidentifiedPaths : $0.unreadPaths }
        }
    }

    var mergedJSON: [UInt8] {
        var merged = container
        for (index, child) in children { merged.values[index] = child.mergedJSON }
        for (name, member) in unread { merged[name] = member }
        return merged.json
    }

    /// Describes the JSON that a type has encoded. Returns nil for a scalar.
    init?<Value: Decodable>(encoded json: [UInt8], by type: Value.Type) throws {
        try self.init(json, PayloadCoding.trace(type, in: json), removed: nil)
    }

    /// - Parameter removed: For stored JSON, the unread members to drop. If nil, no member is unread.
    init?(
        _ json: [UInt8], _ trace: DecodingTrace?, removed: [PropertyChange]?, path: [String] = [],
        outer: ObjectIdentifier? = nil
    ) throws {
        guard let parsed = JSONContainer(json) else { return nil }
        container = parsed
        self.path = path
        form = trace?.form ?? .plain
        type = trace?.type ?? outer
        ignoresUnknownMembers = parsed.names != nil && trace?.listsKeys == false
        if parsed.names == nil, trace?.entryCount ?? .max < parsed.values.count / 2 {
            throw EvolutionError("this code decodes several keys of \"\(path.dotted)\" as the same key")
        }
        for (name, value) in zip(parsed.names ?? [], parsed.values) {
            guard let removed, let trace, trace.children[name] == nil else { continue }
            container[name] = nil
            let isErased = value == Payload.null.bytes || removed.contains { $0.matches(path + [name]) }
            if !isErased { unread[name] = value }
        }
        setAsideMember = unread.removeValue(forKey: SetAsideValues.name)
        var sorted = container
        for (index, value) in container.values.enumerated() {
            let name = container.names?[index]
            let inner = trace?.children[name ?? "\(index)"]
            let place = form == .plain ? name ?? "*" : "*"
            guard var child = try Self(value, inner, removed: removed, path: path + [place], outer: type)
            else { continue }
            if removed != nil, let decoded = inner?.value as? any Codable { child.identify(by: decoded) }
            container.values[index] = child.container.json
            sorted.values[index] = child.content
            if form == .dictionary {
                child.key = try name.map(PayloadCoding.encode) ?? sorted.values[index - index % 2]
                child.identity = [child.key, child.id, name == nil ? [UInt8(index % 2)] : nil]
            } else if child.id != nil || name != nil && child.isCollection {
                child.identity = [name.map { Array($0.utf8) }, child.id]
            }
            children[index] = child
        }
        if form != .plain, container.names == nil { sorted.sort(groupsOf: form == .set ? 1 : 2) }
        content = sorted.json
        id = isCollection || sorted["id"] == Payload.null.bytes ? nil : sorted["id"]
    }

    /// Identifies a stored value by its new encoding, which includes the defaults of added properties.
    private mutating func identify<Value: Codable>(by decoded: Value) {
        guard let json = try? PayloadCoding.encode(decoded), json != container.json,
            let tree = try? ValueTree(encoded: json, by: Value.self)
        else { return }
        content = tree.content
        id = tree.id
    }

    /// Adds the set-aside values to the first object that ignores them. Returns false if there is none.
    mutating func attach(_ member: [UInt8]) -> Bool {
        if ignoresUnknownMembers { unread[SetAsideValues.name] = member }
        return ignoresUnknownMembers
            || children.keys.sorted().contains { children[$0]?.attach(member) == true }
    }

    /// Replaces a value whose children have no unread members. Returns false if `json` has another form.
    mutating func replace(by json: [UInt8]) -> Bool {
        guard let new = JSONContainer(json), (new.names == nil) == (container.names == nil) else {
            return false
        }
        (container, children, unread) = (new, [:], unread.filter { new[$0.key] == nil })
        return true
    }

    /// Takes over the unread members of `old`, which is certainly the same value, at every depth.
    /// - Returns: The unmatched values of both versions.
    mutating func adopt(_ old: ValueTree) -> (lost: [ValueTree], added: [ValueTree]) {
        guard form == old.form, isCollection == old.isCollection else { return ([old], [self]) }
        unread = old.unread.filter { container[$0.key] == nil }
        var (remaining, lost, added): ([Int: ValueTree], [ValueTree], [ValueTree]) = (old.children, [], [])
        let sources = matches(in: old)
        for (index, var child) in children.sorted(by: { $0.key < $1.key }) {
            let found = sources[index].flatMap { remaining.removeValue(forKey: $0) }.map { child.adopt($0) }
            children[index] = child
            lost += found?.lost ?? []
            added += found?.added ?? [child]
        }
        return (lost + remaining.sorted { $0.key < $1.key }.map(\.value), added)
    }

    /// Maps each child to the position in `old` that certainly holds the same value (W82): the only one with
    /// its identity, or else the only one with its content. An unchanged array keeps its positions.
    private func matches(in old: ValueTree) -> [Int: Int] {
        if form == .plain, container.names == nil,
            children.mapValues(\.content) == old.children.mapValues(\.content)
        {
            return Dictionary(uniqueKeysWithValues: zip(children.keys, children.keys))
        }
        func labels(of tree: ValueTree) -> [[[UInt8]?]: [Int]] {
            tree.children.reduce(into: [:]) { labels, child in
                let name = tree.container.names.map { Array($0[child.key].utf8) }
                if let identity = child.value.identity { labels[identity, default: []].append(child.key) }
                if form != .dictionary {
                    labels[[nil, name, child.value.content], default: []].append(child.key)
                }
            }
        }
        let candidates = labels(of: old)
        return labels(of: self).reduce(into: [:]) { sources, label in
            if label.value.count == 1, let found = candidates[label.key], found.count == 1 {
                sources[label.value[0]] = found[0]
            }
        }
    }
}
