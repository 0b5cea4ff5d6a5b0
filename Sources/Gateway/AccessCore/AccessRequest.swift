import ApusIdentifiers

/// What a caller wants of one actor, the same over HTTP, WebSocket and server-sent events.
public struct AccessRequest: Hashable, Sendable {
    /// The kinds of use that an actor's `authorize` tells apart.
    public enum Operation: Hashable, Sendable {
        /// Makes the actor, or makes sure that it exists. An action or a message makes it, too.
        case create
        /// Performs the action or query of that name.
        case action(String)
        /// Sends a message to a queue, with or without waiting for its completion.
        case send(queue: String)
        /// Subscribes to an event.
        case subscribe(event: String)
        /// Waits for what the run returns.
        case awaitRun
        /// Looks at state, history, changes or database.
        case read
    }

    /// The key of the actor, which need not exist.
    public var key: ActorKey
    public var operation: Operation

    public init(key: ActorKey, operation: Operation) { (self.key, self.operation) = (key, operation) }
}
