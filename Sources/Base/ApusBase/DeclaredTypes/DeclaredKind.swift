/// The JSON types of an actor kind's state, actions, queues and events, for generating schemas and client
/// types.
package struct DeclaredKind: Hashable, Sendable {
    package struct Member: Hashable, Sendable {
        package var name: String
        /// The action's input or the message's body, or nil if there is none.
        package var input: TypeShape?
        /// The result type, or nil if there is none.
        package var output: TypeShape?
        /// Whether the action returns a stream of `output` values instead of a single value.
        package var isStream: Bool

        package init(name: String, input: TypeShape?, output: TypeShape?, isStream: Bool = false) {
            (self.name, self.input, self.output, self.isStream) = (name, input, output, isStream)
        }
    }

    package struct Event: Hashable, Sendable {
        package var name: String
        package var payload: TypeShape

        package init(name: String, payload: TypeShape) { (self.name, self.payload) = (name, payload) }
    }

    package struct Connections: Hashable, Sendable {
        /// The parameters of `onConnect`; nil if it takes none.
        package var parameters: TypeShape?
        package var presence: TypeShape
        package var signals: [Event]

        package init(parameters: TypeShape?, presence: TypeShape, signals: [Event]) {
            (self.parameters, self.presence, self.signals) = (parameters, presence, signals)
        }
    }

    package var name: String
    package var state: TypeShape
    /// The creation input, or nil if there is none.
    package var input: TypeShape?
    package var actions: [Member]
    package var queues: [Member]
    package var events: [Event]
    /// The connection types, or nil if the kind accepts no connections.
    package var connections: Connections?

    package init(
        name: String, state: TypeShape, input: TypeShape?, actions: [Member], queues: [Member],
        events: [Event]
    ) {
        (self.name, self.state, self.input) = (name, state, input)
        (self.actions, self.queues, self.events) = (actions, queues, events)
    }
}
