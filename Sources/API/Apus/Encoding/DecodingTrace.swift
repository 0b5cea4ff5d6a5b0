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
    /// Whether the type requested a member that this object does not have.
    var lacksMember: Bool = false

    var lacksMemberAtAnyDepth: Bool {
        lacksMember || children.values.contains(where: \.lacksMemberAtAnyDepth)
    }

    @discardableResult
    func recordRead(_ key: String) -> DecodingTrace {
        let child = children[key] ?? DecodingTrace()
        children[key] = child
        return child
    }
}
