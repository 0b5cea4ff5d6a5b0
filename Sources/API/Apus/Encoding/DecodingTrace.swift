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

    @discardableResult
    func recordRead(_ key: String) -> DecodingTrace {
        let child = children[key] ?? DecodingTrace()
        children[key] = child
        return child
    }

    /// Returns the paths of the values in `stored` that encode differently after decoding, such as a rounded
    /// number or the fallback for an unknown enum case.
    /// - Parameter encoded: The value in the new encoding of its enclosing object, if there is one.
    func changedPaths(in stored: [UInt8], encoded: [UInt8]? = nil, at path: [String] = []) -> [[String]] {
        guard let new = encoded ?? (value as? any Encodable).flatMap({ try? PayloadCoding.encode($0) }),
            new != stored, stored != Payload.null.bytes
        else { return [] }
        guard let old = JSONContainer(stored), let now = JSONContainer(new),
            old.names == nil ? now.names == nil && now.values.count == old.values.count : now.names != nil
        else { return PayloadCoding.isSameScalar(stored, new) ? [] : [path] }
        return old.values.enumerated().flatMap { index, value -> [[String]] in
            guard let name = old.names?[index] else {
                return children["\(index)"]?.changedPaths(in: value, at: path + ["*"]) ?? []
            }
            guard children[name] != nil || now[name] != nil else { return [] }
            return (children[name] ?? DecodingTrace()).changedPaths(
                in: value, encoded: now[name] ?? Payload.null.bytes, at: path + [form == .plain ? name : "*"])
        }
    }
}
