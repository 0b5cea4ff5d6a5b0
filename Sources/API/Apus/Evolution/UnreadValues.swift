import ApusProtocol

/// The members and elements that a type has requested from its decoder.
final class DecodingTrace {
    /// The traces of the nested values, keyed by member name or element index.
    private(set) var children: [String: DecodingTrace] = [:]
    var isDictionary: Bool = false
    /// Whether the decoded `Set` has fewer elements than the stored array, because some elements decoded as
    /// equal.
    var hasMergedElements: Bool = false

    @discardableResult
    func recordRead(_ key: String) -> DecodingTrace {
        let child = children[key] ?? DecodingTrace()
        children[key] = child
        return child
    }
}

/// The members of stored JSON, at any depth, that the current Swift type does not decode. They are written
/// back with each new value, so that another release can still read them.
///
/// An unread member stays attached to its enclosing object when a turn edits or moves that object, and is
/// deleted together with the object.
struct UnreadValues: Sendable {
    /// The value without its unread members.
    private var json: [UInt8]
    private var members: [String: (path: [String], json: [UInt8])] = [:]
    /// The unread members of each nested value, keyed by that value's position in `json`.
    private var children: [Int: UnreadValues] = [:]

    var isEmpty: Bool { members.isEmpty && children.isEmpty }

    /// The path of each unread member, in the notation of `PropertyChange`.
    var paths: [String] {
        members.values.map { $0.path.joined(separator: ".") } + children.values.flatMap(\.paths)
    }

    private init(json: [UInt8]) { self.json = json }

    /// Collects the members of `stored` that the decoder did not read, according to `trace`. Drops null
    /// members and members that are listed in `removed`.
    init(in stored: [UInt8], _ trace: DecodingTrace, removed: [PropertyChange], path: [String] = []) throws {
        json = stored
        guard var container = JSONContainer(stored) else { return }
        for (name, value) in zip(container.names ?? [], container.values) where trace.children[name] == nil {
            container[name] = nil
            guard value != Payload.null.bytes, !removed.contains(where: { $0.matches(path + [name]) }) else {
                continue
            }
            members[name] = (path + [name], value)
        }
        for (index, value) in container.values.enumerated() {
            let name = container.names?[index]
            guard let inner = trace.children[name ?? String(index)] else { continue }
            let child = try UnreadValues(
                in: value, inner, removed: removed, path: path + [trace.isDictionary ? "*" : name ?? "*"])
            container.values[index] = child.json
            if !child.isEmpty { children[index] = child }
        }
        if trace.hasMergedElements, let lost = paths.min() {
            throw EvolutionError(
                "elements of a set differ only in \"\(lost)\"; declare that property as renamed or removed")
        }
        json = container.json
    }

    /// `json` with the unread members inserted again.
    var mergedJSON: [UInt8] {
        guard !isEmpty, var container = JSONContainer(json) else { return json }
        for (index, child) in children { container.values[index] = child.mergedJSON }
        for (name, member) in members { container[name] = member.json }
        return container.json
    }

    // MARK: Following changes

    /// Objects that are no longer at their old position and may have moved elsewhere. Each is keyed by its
    /// JSON and by `identity(of:)`.
    private struct MovedObjects {
        var objects: [[UInt8]: UnreadValues] = [:]
        /// False in the first pass, which collects the moved objects. True in the second pass, which finds
        /// their new positions.
        var isPlacing: Bool = false

        mutating func add(_ value: UnreadValues) {
            guard !isPlacing, !value.isEmpty else { return }
            objects[value.json] = value
            if let identity = identity(of: JSONContainer(value.json)) { objects[identity] = value }
            for (_, child) in value.children.sorted(by: { $0.key < $1.key }) { add(child) }
        }
    }

    /// Returns a key made of an object's `id` and its member names. The names distinguish objects of
    /// different types that have the same `id`.
    private static func identity(of object: JSONContainer?) -> [UInt8]? {
        object?["id"].map { $0 + [0] + (object?.names ?? []).joined(separator: ",").utf8 }
    }

    /// Transfers the unread members to the corresponding objects in `new`, the JSON of the modified value.
    func reattached(_ new: [UInt8]) -> UnreadValues {
        var moves = MovedObjects()
        let result = reattached(new, &moves)
        guard !moves.objects.isEmpty else { return result }
        moves.isPlacing = true
        return reattached(new, &moves)
    }

    private func reattached(_ new: [UInt8], _ moves: inout MovedObjects) -> UnreadValues {
        guard new != json else { return self }
        var result = UnreadValues(json: new)
        guard !isEmpty || moves.isPlacing else { return result }
        guard let after = JSONContainer(new) else {
            moves.add(self)
            return result
        }
        let before = JSONContainer(json)
        if after.names != nil { result.members = members.filter { after[$0.key] == nil } }
        var remaining = children
        for (index, source) in Self.oldIndices(of: after, in: before).enumerated() {
            let value = after.values[index]
            var old = source.map {
                remaining.removeValue(forKey: $0) ?? UnreadValues(json: before?.values[$0] ?? [])
            }
            if old?.json != value, moves.isPlacing || old?.isEmpty == false {
                let object = JSONContainer(value)
                // If the `id` changed, this is a different object. Remember the old object in case it moved.
                if let replaced = old, let id = JSONContainer(replaced.json)?["id"], id != object?["id"] {
                    moves.add(replaced)
                    old = nil
                }
                if old == nil, moves.isPlacing {
                    old = moves.objects[value] ?? Self.identity(of: object).flatMap { moves.objects[$0] }
                }
            }
            let child = (old ?? UnreadValues(json: [])).reattached(value, &moves)
            if !child.isEmpty { result.children[index] = child }
        }
        for (_, child) in remaining.sorted(by: { $0.key < $1.key }) { moves.add(child) }
        return result
    }

    /// Returns the index in `before` of each value in `after`, or nil for a new value.
    private static func oldIndices(of after: JSONContainer, in before: JSONContainer?) -> [Int?] {
        guard let names = after.names else {
            return ElementMatching(from: before?.values ?? [], to: after.values).oldIndices
        }
        let positions = Dictionary(zip(before?.names ?? [], 0...)) { first, _ in first }
        return names.map { positions[$0] }
    }
}
