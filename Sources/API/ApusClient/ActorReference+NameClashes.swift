import Apus
import ApusProtocol

/// Swift prefers a built-in method, such as `destroy`, to an action of the same name. These members select
/// either one explicitly.
extension ActorReference {
    /// Selects an action that has the same name as a built-in method: `try await draft[action: \.destroy]()`.
    public subscript<Input, Output>(
        action path: KeyPath<Definition.Actions, ActorAction<Definition, Input, Output>>
    ) -> BoundAction<Input, Output> { self[dynamicMember: path] }

    /// Selects an asynchronous action that has the same name as a built-in method.
    public subscript<Input, Output>(
        action path: KeyPath<Definition.Actions, ActorAsyncAction<Definition, Input, Output>>
    ) -> BoundAction<Input, Output> { self[dynamicMember: path] }

    /// Selects a query that has the same name as a built-in method.
    public subscript<Output>(action path: KeyPath<Definition.Actions, ActorQuery<Definition, Output>>)
        -> BoundAction<NoInput, Output>
    { self[dynamicMember: path] }

    /// Selects a query that takes an input and has the same name as a built-in method.
    public subscript<Input, Output>(
        action path: KeyPath<Definition.Actions, ActorQueryWithInput<Definition, Input, Output>>
    ) -> BoundAction<Input, Output> { self[dynamicMember: path] }

    /// Selects a stream action that has the same name as a built-in method.
    public subscript<Input, Value>(
        action path: KeyPath<Definition.Actions, ActorStreamAction<Definition, Input, Value>>
    ) -> BoundStreamAction<Input, Value> { self[dynamicMember: path] }

    /// A reference on which you can call a built-in method, such as `destroy`, even if an action has the same
    /// name.
    public var builtIn: Self {
        var reference = self
        reference.prefersBuiltIns = true
        return reference
    }

    /// Throws if the kind has a mutating action that takes no input and has the same name as the read-only
    /// built-in method `name`. The caller may have meant that action, which would silently not run. Queries
    /// need no check, because their different result type causes a compiler error.
    func requireUnambiguous(read name: String) throws(ActorError) {
        if Self.action(named: name) is any MutatingAction {
            try requireUnambiguous(name, input: NoInput.self)
        }
    }

    private static func action(named name: String) -> Any? {
        Mirror(reflecting: DeclarationTable<Definition.Actions>.shared.group).descendant(name)
    }

    /// Throws if the kind has an action with the same name and input type as the called built-in method.
    func requireUnambiguous(_ name: String, input: Any.Type) throws(ActorError) {
        guard !prefersBuiltIns else { return }
        guard let action = Self.action(named: name) as? any InputTypeProviding, action.inputType == input
        else {
            return
        }
        throw .badRequest(
            """
            `\(name)` is both an action of \(address.kind.name) and a built-in method; call \
            `actor[action: \\.\(name)](…)` for the action, or `actor.builtIn.\(name)(…)` for the method
            """)
    }
}

private protocol InputTypeProviding { var inputType: Any.Type { get } }
private protocol MutatingAction: InputTypeProviding {}

extension ActorAction: MutatingAction { fileprivate var inputType: Any.Type { Input.self } }
extension ActorAsyncAction: MutatingAction { fileprivate var inputType: Any.Type { Input.self } }
extension ActorQuery: InputTypeProviding { fileprivate var inputType: Any.Type { NoInput.self } }
extension ActorQueryWithInput: InputTypeProviding { fileprivate var inputType: Any.Type { Input.self } }
