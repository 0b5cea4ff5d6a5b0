import ApusProtocol

/// A named, read-only entry point that takes an input. Inside an actor, write `QueryWithInput`.
///
/// ```swift
/// let price = QueryWithInput<String, Int?> { view, product in view.state.prices[product] }
/// ```
public struct ActorQueryWithInput<
    Definition: DurableActor, Input: Codable & Sendable, Output: Codable & Sendable
>: Sendable, NamedDeclaration {
    package let identity = Identity()
    package let explicitName: String?
    package let formerName: String?
    package let access: ActionAccess
    let body: @Sendable (ActorView<Definition>, Input) throws -> Output

    /// Declares a query with an input. `name` defaults to the property's name.
    public init(
        name: String? = nil, formerly: String? = nil, access: ActionAccess = .public,
        _ body: @escaping @Sendable (ActorView<Definition>, Input) throws -> Output
    ) {
        explicitName = name
        formerName = formerly
        self.access = access
        self.body = body
    }
}

extension ActorQueryWithInput: ErasedAction {
    var isQuery: Bool { true }

    var validator: KindDefinition<Definition>.Validator {
        { bytes, origin throws(ActorError) in
            _ = try PayloadCoding.decodeInput(Input.self, from: bytes, origin: origin)
        }
    }

    var performer: KindDefinition<Definition>.Performer {
        { instance, bytes, origin, now, _, caller in
            let input = try PayloadCoding.decodeInput(Input.self, from: bytes, origin: origin)
            return (try PayloadCoding.encode(try body(instance.view(now: now, caller: caller), input)), nil)
        }
    }
}
