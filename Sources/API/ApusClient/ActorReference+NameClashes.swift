import Apus
import ApusProtocol

/// Swift prefers a built-in method, such as `destroy`, to an action of the same name. These members select
/// either one explicitly.
extension ActorReference {
    /// Selects an action whose name a built-in method has too: `try await draft[action: \.destroy]()`.
    public subscript<Input, Output>(
        action path: KeyPath<Definition.Actions, ActorAction<Definition, Input, Output>>
    ) -> BoundAction<Input, Output> { self[dynamicMember: path] }

    /// Selects an asynchronous action whose name a built-in method has too.
    public subscript<Input, Output>(
        action path: KeyPath<Definition.Actions, ActorAsyncAction<Definition, Input, Output>>
    ) -> BoundAction<Input, Output> { self[dynamicMember: path] }

    /// Selects a query whose name a built-in method has too.
    public subscript<Output>(action path: KeyPath<Definition.Actions, ActorQuery<Definition, Output>>)
        -> BoundAction<NoInput, Output>
    { self[dynamicMember: path] }

    /// Selects a query with an input whose name a built-in method has too.
    public subscript<Input, Output>(
        action path: KeyPath<Definition.Actions, ActorQueryWithInput<Definition, Input, Output>>
    ) -> BoundAction<Input, Output> { self[dynamicMember: path] }

    /// Selects a stream action whose name a built-in method has too.
    public subscript<Input, Value>(
        action path: KeyPath<Definition.Actions, ActorStreamAction<Definition, Input, Value>>
    ) -> BoundStreamAction<Input, Value> { self[dynamicMember: path] }

    /// A reference whose built-in methods, such as `destroy`, apply even if actions have their names.
    public var builtIn: Self {
        var reference = self
        reference.prefersBuiltIns = true
        return reference
    }

    /// Rejects a built-in read that would silently skip the effect of an action with its name. A query needs
    /// no such check, because code that uses its result does not compile with the built-in method.
    func requireUnambiguous(read name: String) throws(ActorError) {
        if Self.action(named: name) is any ChangingAction {
            try requireUnambiguous(name, input: NoInput.self)
        }
    }

    private static func action(named name: String) -> Any? {
        Mirror(reflecting: DeclarationTable<Definition.Actions>.shared.group).descendant(name)
    }

    /// Rejects a call of a built-in method whose name and argument also fit an action.
    func requireUnambiguous(_ name: String, input: Any.Type) throws(ActorError) {
        guard !prefersBuiltIns else { return }
        guard let action = Self.action(named: name) as? any InputTaking, action.inputType == input else {
            return
        }
        throw .badRequest(
            """
            `\(name)` is both an action of \(address.kind.name) and a built-in method; call \
            `actor[action: \\.\(name)](…)` for the action, or `actor.builtIn.\(name)(…)` for the method
            """)
    }
}

private protocol InputTaking { var inputType: Any.Type { get } }
private protocol ChangingAction: InputTaking {}

extension ActorAction: ChangingAction { fileprivate var inputType: Any.Type { Input.self } }
extension ActorAsyncAction: ChangingAction { fileprivate var inputType: Any.Type { Input.self } }
extension ActorQuery: InputTaking { fileprivate var inputType: Any.Type { NoInput.self } }
extension ActorQueryWithInput: InputTaking { fileprivate var inputType: Any.Type { Input.self } }
