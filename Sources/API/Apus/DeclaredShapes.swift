import ApusBase

/// Exposes a declaration's input and output types for schema generation.
private protocol TypedDeclaration {
    associatedtype Input: Codable & Sendable = NoInput
    associatedtype Output: Codable & Sendable
}

extension ActorAction: TypedDeclaration {}
extension ActorAsyncAction: TypedDeclaration {}
extension ActorQuery: TypedDeclaration {}
extension ActorQueryWithInput: TypedDeclaration {}
extension ActorStreamAction: TypedDeclaration { fileprivate typealias Output = Value }
extension QueueOf: TypedDeclaration {
    fileprivate typealias Input = Body
    fileprivate typealias Output = Reply
}
extension Event: TypedDeclaration { fileprivate typealias Output = Payload }
extension Signal: TypedDeclaration { fileprivate typealias Output = Payload }

/// A declaration that contains its own name, and is a property of the kind instead of a group's member.
private protocol TypedProperty: TypedDeclaration { var name: String { get } }
private protocol TaskProperty: TypedProperty {}

extension RemoteTask: TaskProperty {}
extension DurableStream: TypedProperty { fileprivate typealias Output = Value }

/// Marks a message type that a library uses internally. Queues of this type are omitted from the kind's
/// schema and MCP tools.
package protocol InternalMessage {}

extension KindDefinition {
    var runOutputType: Any.Type { Definition.RunOutput.self }

    var otherStoredTypes: [String: any (Codable & Sendable).Type] {
        var types: [String: any (Codable & Sendable).Type] = [:]
        if Definition.RunOutput.self != NoOutput.self, Definition.RunOutput.self != Never.self {
            types["run output"] = Definition.RunOutput.self as? any (Codable & Sendable).Type
        }
        guard connectionRules != nil else { return types }
        types["connection state"] = Definition.PerConnectionState.self
        types["connection presence"] = Definition.ConnectionPresence.self
        return types
    }

    func inputType(of action: String?) -> (any Codable.Type)? {
        func input<Declaration: TypedDeclaration>(of _: Declaration) -> any Codable.Type {
            Declaration.Input.self
        }
        guard let action else { return Definition.Input.self }
        let member = DeclarationTable<Definition.Actions>.shared.members.first { $0.name == action }
        return (member?.declared as? any TypedDeclaration).map { input(of: $0) }
    }

    var actionsWithoutLateOutput: Set<String> {
        func hasOutput<Declaration: TypedDeclaration>(_: Declaration) -> Bool {
            Declaration.Output.self != NoOutput.self
        }
        var names: Set<String> = Set(performers.keys)
        for member in DeclarationTable<Definition.Actions>.shared.members {
            guard let action = member.declared as? any TypedDeclaration, !hasOutput(action) else { continue }
            names.insert(member.name)
        }
        return names.union(names.map(storedNames.actions.currentName))
    }

    func payloadType(of event: String) -> (any Codable.Type)? {
        func output<Declaration: TypedDeclaration>(of _: Declaration) -> any Codable.Type {
            Declaration.Output.self
        }
        let member = DeclarationTable<Definition.Events>.shared.members.first { $0.name == event }
        return (member?.declared as? any TypedDeclaration).map { output(of: $0) }
    }

    func declaration(_ inferShape: (any (Codable & Sendable).Type) -> TypeShape) -> DeclaredKind {
        func shape(_ type: any (Codable & Sendable).Type) -> TypeShape? {
            let none: [any Any.Type] = [NoInput.self, NoOutput.self, Never.self]
            return none.contains { $0 == type } ? nil : inferShape(type)
        }
        func member<Declaration: TypedDeclaration>(
            _ name: String, _ declared: Declaration
        ) -> DeclaredKind.Member? {
            if Declaration.Input.self is any InternalMessage.Type { return nil }
            return DeclaredKind.Member(
                name: name, input: shape(Declaration.Input.self), output: shape(Declaration.Output.self),
                isStream: (declared as? any ErasedAsyncAction)?.isStream ?? false)
        }
        func members<Group: Declarations>(_ group: Group.Type) -> [DeclaredKind.Member] {
            let table = DeclarationTable<Group>.shared
            return table.members.compactMap { name, declared in
                (declared as? any TypedDeclaration).flatMap {
                    member(table.formerNames.currentName(of: name), $0)
                }
            }
        }
        let notifications = members(Definition.Events.self)
        var kind = DeclaredKind(
            name: name, state: stateCoding.storedShape(inferShape(Definition.State.self)),
            input: shape(Definition.Input.self),
            actions: members(Definition.Actions.self), queues: members(Definition.Queues.self),
            events: notifications.filter { events.contains($0.name) })
        kind.output = (Definition.RunOutput.self as? any (Codable & Sendable).Type).flatMap(shape)
        for case let property as any TypedProperty in Mirror(reflecting: definition).children.map(\.value) {
            let list: WritableKeyPath<DeclaredKind, _> = property is any TaskProperty ? \.tasks : \.streams
            // Several properties can contain one task, for example with different priorities.
            guard !kind[keyPath: list].contains(where: { $0.name == property.name }) else { continue }
            if let declared = member(property.name, property) { kind[keyPath: list].append(declared) }
        }
        if connectionRules != nil {
            kind.connections = DeclaredKind.Connections(
                parameters: shape(Definition.OnConnectParameters.self),
                presence: inferShape(Definition.ConnectionPresence.self),
                signals: notifications.filter { !events.contains($0.name) })
        }
        return kind
    }
}

extension StateCoding {
    /// Returns `shape` with each renamed property under its former name, to match the stored JSON that
    /// clients receive.
    fileprivate func storedShape(_ shape: TypeShape, at path: [String] = []) -> TypeShape {
        func stored(_ field: TypeShape.Field) -> TypeShape.Field {
            let inner = path + [field.name]
            return TypeShape.Field(
                name: renames.first { $0.matches(inner) }?.formerName ?? field.name,
                shape: storedShape(field.shape, at: inner), isOptional: field.isOptional)
        }
        return switch shape {
        case .named(let shape, let name): .named(storedShape(shape, at: path), name)
        case .optional(let wrapped): .optional(storedShape(wrapped, at: path))
        case .array(let element): .array(storedShape(element, at: path + ["*"]))
        case .map(let element): .map(storedShape(element, at: path + ["*"]))
        case .pairs(let key, let value):
            .pairs(key: storedShape(key, at: path + ["*"]), value: storedShape(value, at: path + ["*"]))
        case .cases(let cases): .cases(cases.map(stored))
        case .object(let fields, let isWhole):
            .object(fields.map(stored), isWhole: isWhole)
        default: shape
        }
    }
}
