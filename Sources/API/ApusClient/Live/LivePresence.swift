import Apus
import ApusTransport
import Observation

/// The observable presence of an actor's users, which stays current across reconnections and failovers.
///
/// A client has one connection to each actor, so views of the same actor must share one model.
@MainActor @Observable
public final class LivePresence<Definition: DurableActor> {
    /// The latest known presence of each user. It is empty while `follow` is not running.
    public private(set) var users: [String: Definition.ConnectionPresence] = [:]
    /// The open connection, for its events and signals.
    public private(set) var connection: ClientConnection<Definition>?
    /// Whether the model has the latest values and receives their changes.
    public var isCurrent: Bool { subscription.isCurrent && connection != nil }
    /// The status of the client's connection, or `idle` while `follow` is not running.
    public var connectionStatus: ConnectionStatus { subscription.status }
    /// The error that keeps the model from being current. The next update clears it.
    public var error: (any Error)? { subscription.error }

    private let subscription: LiveSubscription = LiveSubscription()

    /// Creates an empty model.
    public init() {}

    /// Connects to the actor, and updates the model until the task is cancelled. The user then leaves.
    ///
    /// The method also returns if you call it again or close the client, and after a permanent ``error``.
    /// - Parameters:
    ///   - actor: The actor, which is created if necessary.
    ///   - parameters: The parameters of the actor's `onConnect`.
    public func follow(_ actor: ActorReference<Definition>, parameters: Definition.OnConnectParameters) async
    {
        await subscription.run(
            on: actor,
            receive: { [self] in
                try await subscription.observingFlow { try await receive(from: actor, parameters, $0) }
            })
    }

    private func receive(
        from actor: ActorReference<Definition>, _ parameters: Definition.OnConnectParameters,
        _ observer: @escaping StreamFlow.Observer
    ) async throws {
        let opened = try await actor.openConnection(parameters, presence: true, observer: observer)
        connection = opened
        users = opened.presence
        defer {
            connection = nil
            users = [:]
            // Leaving waits for the node, which must not delay the next `follow`.
            Task { await opened.close() }
        }
        for try await current in opened.presenceUpdates { users = current }
    }

    /// Follows an actor whose `onConnect` takes no parameters.
    public func follow(_ actor: ActorReference<Definition>) async
    where Definition.OnConnectParameters == NoInput {
        await follow(actor, parameters: NoInput())
    }
}
