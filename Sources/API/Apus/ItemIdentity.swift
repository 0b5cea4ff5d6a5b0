import ApusWorkflowCore

/// Derives the JSON that identifies each item of a `forEach`.
enum ItemIdentity {
    /// Returns the JSON to use for an item, or for an encodable part of an item, given its new encoding.
    typealias Choice = (any Encodable, [UInt8]) -> [UInt8]

    private static let depthMax: Int = 16

    /// Returns the identities to record for the items: their IDs if those are unique, and otherwise their
    /// values.
    /// - Returns: nil if `items` is empty or has more than `BranchRecord.countMax` elements.
    static func identities<Item>(_ items: [Item]) -> FanOutItems? {
        guard 1...BranchRecord.countMax ~= items.count else { return nil }
        var encodings: [[UInt8]] = []
        func keepIfRandom(_ value: any Encodable, _ json: [UInt8]) -> [UInt8] {
            if RandomEncodings.isRandom(json, of: value) { encodings.append(json) }
            return json
        }
        let hasIDs: Bool = Item.self is any Identifiable.Type
        let ids: [[UInt8]] = hasIDs ? json(of: items, usesIDs: true, choosing: keepIfRandom) : []
        var identities: FanOutItems
        if Set(ids).count == items.count {
            identities = FanOutItems(ids, areIDs: true)
        } else {
            encodings = []
            identities = FanOutItems(json(of: items, usesIDs: false, choosing: keepIfRandom))
        }
        identities.randomEncodings = encodings
        return identities
    }

    /// Returns the JSON that identifies each item in a replay. A value with a random encoding takes the JSON
    /// of an equal recorded value.
    static func json<Item>(of items: [Item], matching recorded: FanOutItems) -> [[UInt8]] {
        guard !recorded.randomEncodings.isEmpty else { return json(of: items, usesIDs: recorded.usesIDs) }
        var encodings = RandomEncodings(recorded.randomEncodings)
        return json(of: items, usesIDs: recorded.usesIDs) { value, json in
            encodings.take(matching: json, of: value) ?? json
        }
    }

    private static func json<Item>(
        of items: [Item], usesIDs: Bool, choosing choose: Choice = { $1 }
    ) -> [[UInt8]] {
        items.map { item in
            guard usesIDs, let item = item as? any Identifiable else {
                return json(of: item, depth: 0, choose)
            }
            return json(of: item.id, depth: 0, choose)
        }
    }

    /// Whether a value contains a set or a dictionary, which can encode as an array in any order.
    static func containsSet(_ value: Any, depth: Int = 0) -> Bool {
        let mirror = Mirror(reflecting: value)
        if mirror.displayStyle == .set || mirror.displayStyle == .dictionary { return true }
        // A class can refer to itself, so assume that it has one.
        if mirror.displayStyle == .class || depth == depthMax { return true }
        return mirror.children.contains { containsSet($0.value, depth: depth + 1) }
    }

    /// Encodes a value, using reflection if it is not `Encodable`. Closures, pointers and class instances are
    /// encoded as `null`, because they differ between processes.
    private static func json(of value: Any, depth: Int, _ choose: Choice) -> [UInt8] {
        if let value = value as? any Encodable, let json = try? PayloadCoding.encode(value) {
            return choose(value, json)
        }
        if let text = value as? any LosslessStringConvertible {
            return json(of: text.description, depth: 0, choose)
        }
        let mirror = Mirror(reflecting: value)
        guard depth < depthMax, let style = mirror.displayStyle, style != .class,
            !(value is ObjectIdentifier || value is any CVarArg)
        else { return Array("null".utf8) }
        if style == .enum, mirror.children.isEmpty { return json(of: "\(value)", depth: 0, choose) }
        let isObject = mirror.children.allSatisfy { $0.label != nil }
        let parts: [[UInt8]] = mirror.children.map { child in
            let name: [UInt8] = isObject ? json(of: child.label ?? "", depth: 0, choose) + ":".utf8 : []
            return name + json(of: child.value, depth: depth + 1, choose)
        }
        let brackets = Array((isObject ? "{}" : "[]").utf8)
        return [brackets[0]] + Array(parts.joined(separator: ",".utf8)) + [brackets[1]]
    }
}
