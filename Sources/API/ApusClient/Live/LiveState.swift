import Apus
import ApusProtocol
import Observation

/// An observable copy of an actor's state, which stays current across reconnections and failovers.
///
/// ```swift
/// @State private var order = LiveState<Order>()
///
/// var body: some View {
///     Text(order.state?.note ?? "").task(id: key) { await order.follow(client.order(key)) }
/// }
/// ```
@MainActor @Observable
public final class LiveState<Definition: DurableActor> {
    /// The latest known state, or `nil` if it has not arrived or the actor does not exist.
    public private(set) var state: Definition.State?
    /// Whether the actor exists, or `nil` until the node has responded.
    public private(set) var exists: Bool?
    /// Whether the model has the latest values and receives their changes.
    public var isCurrent: Bool { subscription.isCurrent }
    /// The status of the client's connection, or `idle` while `follow` is not running.
    public var connectionStatus: ConnectionStatus { subscription.status }
    /// The error that keeps the model from being current. The next update clears it.
    public var error: (any Error)? { subscription.error }

    private let subscription: LiveSubscription = LiveSubscription()

    /// Creates an empty model.
    public init() {}

    /// Updates the model until the task is cancelled, without waking or creating the actor.
    ///
    /// The method also returns if you call it again or close the client, and after a permanent ``error``.
    public func follow(_ actor: ActorReference<Definition>) async {
        await subscription.run(on: actor) { [self] in
            state = nil
            exists = nil
        } receive: { [self] in
            try await subscription.receiveChanges(of: actor) {
                if $0["stateUnreadable"] != nil { throw ActorError.unreadableState }
                return try ActorSnapshot<Definition.State>(description: $0)
            } update: { snapshot in
                state = snapshot?.state
                exists = snapshot != nil
            }
        }
    }
}
