/// The JSON types of an actor kind's state, actions, queues and events, for generating schemas and client
/// types.
package struct DeclaredKind: Hashable, Sendable {
    package struct Member: Hashable, Sendable {
        package var name: String
        /// The action's input or the message's body, or nil if there is none.
        package var input: TypeShape?
        /// The result type or the payload of an event or signal, or nil if there is none.
        package var output: TypeShape?
        /// Whether the action returns a stream of `output` values instead of a single value.
        package var isStream: Bool

        package init(name: String, input: TypeShape?, output: TypeShape?, isStream: Bool = false) {
            self.name = name
            self.input = input
            self.output = output
            self.isStream = isStream
        }
    }

    package struct Connections: Hashable, Sendable {
        /// The parameters of `onConnect`; nil if it takes none.
        package var parameters: TypeShape?
        package var presence: TypeShape
        package var signals: [Member]

        package init(parameters: TypeShape?, presence: TypeShape, signals: [Member]) {
            self.parameters = parameters
            self.presence = presence
            self.signals = signals
        }
    }

    package var name: String
    package var state: TypeShape
    /// The creation input, or nil if there is none.
    package var input: TypeShape?
    /// The run's output, or nil if there is none.
    package var output: TypeShape?
    package var actions: [Member]
    package var queues: [Member]
    package var events: [Member]
    /// The remote tasks that are stored properties of the kind.
    package var tasks: [Member] = []
    /// The durable streams that are stored properties of the kind. `output` is the type of their values.
    package var streams: [Member] = []
    /// The connection types, or nil if the kind accepts no connections.
    package var connections: Connections?

    package init(
        name: String, state: TypeShape, input: TypeShape?, actions: [Member], queues: [Member],
        events: [Member]
    ) {
        self.name = name
        self.state = state
        self.input = input
        self.actions = actions
        self.queues = queues
        self.events = events
    }
}
