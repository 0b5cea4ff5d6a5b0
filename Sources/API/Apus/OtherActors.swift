import ApusActorCore
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// The actions and queries of an actor. Calling one describes a request without sending it.
@dynamicMemberLookup
public struct ActionsOf<Definition: DurableActor>: Sendable {
    init() {}

    /// Selects an action by its property name.
    public subscript<Input, Output>(
        dynamicMember path: KeyPath<Definition.Actions, ActorAction<Definition, Input, Output>>
    ) -> ActionOfOther<Input, Output> {
        ActionOfOther { try DeclarationTable<Definition.Actions>.shared.name(path) }
    }

    /// Selects an asynchronous action by its property name.
    public subscript<Input, Output>(
        dynamicMember path: KeyPath<Definition.Actions, ActorAsyncAction<Definition, Input, Output>>
    ) -> ActionOfOther<Input, Output> {
        ActionOfOther { try DeclarationTable<Definition.Actions>.shared.name(path) }
    }

    /// Selects a query by its property name.
    public subscript<Output>(
        dynamicMember path: KeyPath<Definition.Actions, ActorQuery<Definition, Output>>
    ) -> ActionOfOther<NoInput, Output> {
        ActionOfOther { try DeclarationTable<Definition.Actions>.shared.name(path) }
    }

    /// Selects a query with an input by its property name.
    public subscript<Input, Output>(
        dynamicMember path: KeyPath<Definition.Actions, ActorQueryWithInput<Definition, Input, Output>>
    ) -> ActionOfOther<Input, Output> {
        ActionOfOther { try DeclarationTable<Definition.Actions>.shared.name(path) }
    }
}

/// A reference to an action of another actor. Call it with an input to create an `ActionCall`.
public struct ActionOfOther<Input: Codable & Sendable, Output: Codable & Sendable>: Sendable {
    /// The action's name, or an error if it is declared as a computed property.
    let name: Result<String, any Error>

    init(_ name: () throws -> String) { self.name = Result(catching: name) }

    /// Describes a call with `input`, without sending it.
    public func callAsFunction(_ input: Input) -> ActionCall<Output> {
        ActionCall(name: name, input: Result { try PayloadCoding.encode(input) }, inputType: Input.self)
    }
}

extension ActionOfOther where Input == NoInput {
    /// Describes a call without an input, without sending it.
    public func callAsFunction() -> ActionCall<Output> { callAsFunction(NoInput()) }
}

/// An action of another actor, together with its input.
public struct ActionCall<Output: Codable & Sendable>: Sendable {
    let name: Result<String, any Error>
    /// The input as JSON, or the encoding error.
    let input: Result<[UInt8], any Error>
    var inputType: Any.Type?
}

/// A call to another actor's action, for the host to deliver.
package struct OutgoingCall: Sendable {
    package var target: ActorAddress
    package var content: ActorMessage.Content
    /// The JSON that the program has passed.
    package let input: [UInt8]
    /// Nil for the input of a built-in action.
    package var inputType: Any.Type?
    /// Nil for a built-in action.
    package var outputType: (any (Codable & Sendable).Type)?
    package var rollback: TurnCompensation?
    /// Set if the call starts a child run.
    package var childStart: ChildStart?

    /// The name under which the call is stored.
    package var action: String { content.storedCall?.name ?? "" }

    /// Creates a built-in operation.
    init(_ content: ActorMessage.Content, of target: ActorAddress) {
        self.target = target
        self.content = content
        input = content.storedCall?.argument ?? []
    }

    init<Output>(_ call: ActionCall<Output>, of target: ActorAddress) throws {
        self.init(.call(action: try call.name.get(), input: try call.input.get()), of: target)
        inputType = call.inputType
        outputType = Output.self
    }
}

/// A message for another actor's queue, or a call whose result is discarded.
package struct OutgoingPost: Sendable {
    package var target: ActorAddress
    /// The name of the queue, or of the action if `call` is set.
    package var queue: String
    /// The call, or nil for a message to a queue.
    package var call: ActorMessage.Content?
    /// Whether a rollback whose turn makes this call waits for the response.
    package var isAwaitedByRollback: Bool = true
    package var body: [UInt8]
    package var bodyType: Any.Type?
    package var delay: Duration
    /// The delivery options. The delay in these options is ignored; use the more precise `delay` property.
    package var options: MessageOptions
    /// The trace context of the sending turn.
    package var trace: TraceContext?
    /// The largest body that the target's queue accepts, as the sender's code declares it.
    package var bodyBytesMax: Int = .max

    package var isCall: Bool { call != nil }

    init(oneWay call: OutgoingCall) {
        (target, queue, body) = (call.target, call.action, call.input)
        (delay, options) = (.zero, MessageOptions())
        self.call = call.content
    }

    init<Queues: Declarations, Body, Reply>(
        _ body: Body, to queue: KeyPath<Queues, QueueOf<Body, Reply>>, of target: ActorAddress,
        delay: Duration, options: MessageOptions
    ) throws {
        try options.validate()
        self.target = target
        self.queue = try DeclarationTable<Queues>.shared.name(queue)
        self.bodyBytesMax = DeclarationTable<Queues>.shared.group[keyPath: queue].rules.messageBytesMax
        self.body = try PayloadCoding.encode(body)
        bodyType = Body.self
        self.delay = delay
        self.options = options
    }
}
