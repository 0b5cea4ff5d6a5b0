import ApusBase
import ApusProtocol

/// An indexed value that is derived from an actor's state. Inside an actor, write `SearchAttribute`.
///
/// ```swift
/// struct SearchAttributes: Declarations {
///     let customer = SearchAttribute { $0.customer }
///     let total = SearchAttribute { $0.items.map(\.cents).reduce(0, +) }
/// }
/// ```
///
/// The closure runs in every turn that changes the state, so it must be fast and depend only on the state.
public struct ActorSearchAttribute<Definition: DurableActor>: Sendable, NamedDeclaration {
    package let identity = Identity()
    package let explicitName: String?
    let type: AttributeType
    let isList: Bool
    let version: Int
    let isClamped: Bool
    /// Derives the attribute's values from a state. An empty array means that there is no value, and nil
    /// means that the value cannot be indexed, such as NaN.
    let values: @Sendable (Definition.State) -> [AttributeValue]?

    /// Declares an attribute with one value. An actor for which the closure returns `nil` has no value.
    /// - Parameters:
    ///   - name: The attribute's name. The default is the name of the property.
    ///   - version: Raise this number when you change the closure, to index existing actors again.
    ///   - value: Derives the value.
    public init<Value: SearchValue>(
        name: String? = nil, version: Int = 1, _ value: @escaping @Sendable (Definition.State) -> Value?
    ) {
        let encoding = Value.searchEncoding
        explicitName = name
        type = encoding.type
        isList = false
        self.version = version
        isClamped = encoding.isClamped
        values = { state in
            guard let value = value(state) else { return [] }
            return encoding.encode(value).map { [AttributeValue($0)] }
        }
    }

    /// Declares an attribute with several values, such as tags. A filter matches if any value matches.
    public init<Values: Sequence & SendableMetatype>(
        name: String? = nil, version: Int = 1, _ list: @escaping @Sendable (Definition.State) -> Values
    ) where Values.Element: SearchValue {
        let encoding = Values.Element.searchEncoding
        explicitName = name
        type = encoding.type
        isList = true
        self.version = version
        isClamped = encoding.isClamped
        values = { state in
            let all = list(state).map(encoding.encode)
            let values = Set(all.compactMap { $0.map { AttributeValue($0) } })
            return values.isEmpty && !all.isEmpty ? nil : values.sorted()
        }
    }

    /// Declares an attribute that indexes the raw value of an enumeration.
    @_disfavoredOverload
    public init<Value: RawRepresentable & SendableMetatype>(
        name: String? = nil, version: Int = 1, _ value: @escaping @Sendable (Definition.State) -> Value?
    ) where Value.RawValue: SearchValue {
        self.init(name: name, version: version) { (state) -> Value.RawValue? in value(state)?.rawValue }
    }
}

/// The search attributes of a kind, with their names.
struct AttributeTable<Definition: DurableActor>: Sendable {
    let schema: AttributeSchema
    private let members: [(name: String, attribute: ActorSearchAttribute<Definition>)]

    init() {
        members = DeclarationTable<Definition.SearchAttributes>.shared.members.compactMap { member in
            (member.declared as? ActorSearchAttribute<Definition>).map { (member.name, $0) }
        }.sorted { $0.name < $1.name }
        schema = AttributeSchema(
            members.map {
                .init(
                    name: $0, type: $1.type, isList: $1.isList, version: $1.version, isClamped: $1.isClamped)
            }, migrationCount: Definition.State.stateMigrations.count)
    }

    /// The encoded `AttributeRecord` of a state; nil if the kind has no attributes. Runs user code.
    func record(of state: Definition.State) -> [UInt8]? {
        guard !schema.isEmpty else { return nil }
        let attributes = members.compactMap { name, attribute in
            attribute.values(state).map {
                AttributeRecord.Attribute(name: name, isList: attribute.isList, values: $0)
            }
        }
        return AttributeRecord(signature: schema.signature, attributes: attributes).encoded()
    }
}

extension KindDefinition {
    var attributeSchema: AttributeSchema { attributeTable.schema }

    func attributes(ofState state: [UInt8]?) throws -> [UInt8]? {
        guard !attributeSchema.isEmpty else { return nil }
        guard let state, !TypedInstance<Definition>.isEmptyState(state) else {
            return attributeTable.record(of: Definition.State())
        }
        return attributeTable.record(of: try stateCoding.decode(Definition.State.self, from: state))
    }
}

extension ActorKindDefinition {
    /// Throws if the search attributes cannot be indexed.
    func checkSearchAttributes() throws(SetupError) {
        let names = attributeSchema.attributes.map(\.name)
        var problem: String?
        if names.count > AttributeSchema.countMax {
            problem = "\(names.count) search attributes exceed the limit of \(AttributeSchema.countMax)"
        } else if let name = names.first(where: { !AttributeCondition.isValid(name: $0) }) {
            problem = "search attribute name \"\(name)\" must have 1 to 64 ASCII letters, digits, - or _"
        } else if let name = zip(names, names.dropFirst()).first(where: { $0 == $1 })?.0 {
            problem = "two search attributes are named \"\(name)\""
        }
        if let problem { throw SetupError("\(name): \(problem)") }
    }
}
