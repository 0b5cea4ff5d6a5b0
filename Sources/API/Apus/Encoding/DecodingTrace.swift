import ApusProtocol

/// The members and elements that a type has requested from its decoder.
final class DecodingTrace {
    /// The Swift container that a JSON object or array represents.
    enum Form {
        /// A struct, a class, an enum or an `Array`.
        case plain
        case set
        /// A dictionary. Unless its keys are strings or integers, it is an array of alternating keys and
        /// values.
        case dictionary
    }

    /// A value that encodes differently after decoding.
    struct ChangedValue {
        let path: [String]
        let stored: [UInt8]
        let encoded: [UInt8]
    }

    /// The traces of the nested values, keyed by member name or element index.
    private(set) var children: [String: DecodingTrace] = [:]
    var form: Form = .plain
    /// The decoded type, without any optional or wrapper around it.
    var type: ObjectIdentifier?
    var value: Any?
    /// The number of entries in the decoded dictionary.
    var entryCount: Int = .max
    /// Whether the type requested the names of all members, as a dictionary does.
    var listsKeys: Bool = false
    /// The members that the type requested but this object does not have.
    var missingNames: Set<String> = []

    var all: [DecodingTrace] { [self] + children.values.flatMap(\.all) }

    /// Returns the paths of the objects that lack the requested member `name`.
    func paths(lacking name: String) -> Set<String> {
        var paths: Set<String> = missingNames.contains(name) ? [""] : []
        for (key, child) in children {
            let component: String = form == .plain && Int(key) == nil ? key : "*"
            paths.formUnion(child.paths(lacking: name).map { "\(component).\($0)" })
        }
        return paths
    }

    @discardableResult
    func recordRead(_ key: String) -> DecodingTrace {
        let child = children[key] ?? DecodingTrace()
        children[key] = child
        return child
    }

    /// Returns the values in `stored` that encode differently after decoding, such as a rounded
    /// number or the fallback for an unknown enum case.
    /// - Parameter encoded: The value in the new encoding of its enclosing object, if there is one.
    func changedValues(in stored: [UInt8], encoded: [UInt8]? = nil, at path: [String] = []) -> [ChangedValue]
    {
        guard let new = encoded ?? encodedValue, new != stored, stored != Payload.null.bytes else {
            return []
        }
        if isSourceOfRandomEncoding, survivesEncoding { return [] }
        guard let before = JSONContainer(stored), let after = JSONContainer(new),
            Self.canCompareByParts(before, after)
        else {
            return PayloadCoding.isSameScalar(stored, new)
                ? [] : [ChangedValue(path: path, stored: stored, encoded: new)]
        }
        guard let names = before.names else {
            // The elements of a set may have a new order, so each element is encoded separately.
            return before.values.enumerated().flatMap { index, element -> [ChangedValue] in
                children["\(index)"]?.changedValues(in: element, at: path + ["*"]) ?? []
            }
        }
        return zip(names, before.values).flatMap { name, member -> [ChangedValue] in
            // A member that is neither decoded nor encoded is unread, not changed.
            guard children[name] != nil || after[name] != nil else { return [] }
            let child = children[name] ?? DecodingTrace()
            let memberPath = path + [form == .plain ? name : "*"]
            return child.changedValues(in: member, encoded: after[name] ?? Payload.null.bytes, at: memberPath)
        }
    }

    /// The JSON of the decoded value, or nil if it cannot be encoded.
    private var encodedValue: [UInt8]? {
        guard let value = value as? any Encodable else { return nil }
        return try? PayloadCoding.encode(value)
    }

    private var hasRandomEncoding: Bool {
        guard let value = value as? any Encodable, let json = encodedValue else { return false }
        return RandomEncodings.isRandom(json, of: value)
    }

    /// Whether the value encrypts itself, or is random in another way, so that its JSON cannot be compared.
    private var isSourceOfRandomEncoding: Bool {
        hasRandomEncoding && !children.values.contains(where: \.hasRandomEncoding)
    }

    /// Whether a new encoding of the value decodes as an equal value.
    private var survivesEncoding: Bool {
        guard let value, let type = Swift.type(of: value) as? any Decodable.Type, let json = encodedValue,
            let decoded = try? RecordedInput.decode(type, from: json, addingFieldsOf: nil)
        else { return false }
        return ValueEquality.areEqual(value, decoded)
    }

    /// Whether both values are objects, or arrays of the same length.
    private static func canCompareByParts(_ before: JSONContainer, _ after: JSONContainer) -> Bool {
        guard before.isArray else { return !after.isArray }
        return after.isArray && after.values.count == before.values.count
    }
}
