import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusTransport

/// This client's connection to one actor: its events, its signals and the presence of its users.
///
/// ```swift
/// let room = try await client.room("lobby").openConnection(Room.Join(name: "Ada"))
/// try await room.actor.say("hello")
/// for try await line in room.events(\.said) { print(line.text) }
/// ```
///
/// The connection resumes after a lost socket or a failover, and no event is lost or repeated. If the client
/// was unreachable for the whole grace period, it connects again with the same parameters and reports a gap.
/// Its sequences end when you call ``close()`` or release it, and throw if the actor closes it.
public final class ClientConnection<Definition: DurableActor>: Sendable {
    /// The actor. Its actions see this connection as `turn.connection`.
    public let actor: ActorReference<Definition>
    private let follower: ConnectionFollower
    private let task: Task<Void, Never>

    fileprivate init(_ actor: ActorReference<Definition>, _ follower: ConnectionFollower) {
        self.actor = actor
        self.follower = follower
        task = Task { await follower.run() }
    }

    deinit {
        task.cancel()
        Task { [follower] in await follower.leave() }
    }

    /// The connection's ID, which equals `ActorConnection.id` in the actor.
    public var id: ConnectionID { follower.inbox.identity.id }
    /// The user that the actor assigned to this connection.
    public var user: String { follower.inbox.identity.user }

    /// The latest known presence of each user.
    public var presence: [String: Definition.ConnectionPresence] {
        Self.decodePresence(follower.inbox.presence, follower)
    }

    /// A sequence that yields the current presence and then every change. A slow reader receives only the
    /// latest value.
    public var presenceUpdates:
        some AsyncSequence<[String: Definition.ConnectionPresence], any Error> & Sendable
    {
        follower.inbox.presenceUpdates().map { [follower] in Self.decodePresence($0, follower) }
    }

    /// Produces an element whenever events may have been missed. Read the actor's state again to catch up.
    public var gaps: some AsyncSequence<Void, any Error> & Sendable {
        follower.inbox.values(of: .gap).map { _ in }
    }

    /// Returns the values of an event, starting with those that arrived before this call.
    ///
    /// The sequence throws `ClientError.slowConsumer` if its reader stays behind `bufferedEventsMax`.
    public func events<Value>(
        _ event: KeyPath<Definition.Events, Event<Value>>
    ) -> some AsyncSequence<Value, any Error> & Sendable {
        values { .event(try DeclarationTable<Definition.Events>.shared.name(event)) }
            .map { try ReceivedJSON.decode(Value.self, from: $0.payload.bytes) }
    }

    /// Returns the values of a signal with their senders. Values that cannot be decoded as `Value` are
    /// skipped.
    public func signals<Value>(
        _ signal: KeyPath<Definition.Events, Signal<Value>>
    ) -> some AsyncSequence<ReceivedSignal<Value>, any Error> & Sendable {
        let items = values { .signal(try DeclarationTable<Definition.Events>.shared.name(signal)) }
        return items.compactMap { [follower] item in
            follower.decodeOrSkip(Value.self, from: item.payload).map {
                ReceivedSignal(value: $0, connection: item.sender?.id, user: item.sender?.user)
            }
        }
    }

    /// Sends a signal to the actor's other connections, without waking the actor.
    /// - Throws: `connection.too_many_signals` if this connection exceeds its rate.
    public func signal<Value>(
        _ signal: KeyPath<Definition.Events, Signal<Value>>, _ value: Value
    ) async throws {
        let name = try DeclarationTable<Definition.Events>.shared.name(signal)
        try await follower.signal(name, Payload(try PayloadCoding.encode(value)))
    }

    /// Ends the connection. If the actor is unreachable, the connection ends after its grace period instead.
    public func close() async {
        task.cancel()
        await task.value
        await follower.leave()
    }

    private func values(_ topic: () throws -> ConnectionInbox.Topic) -> ConnectionInbox.Values {
        do {
            return follower.inbox.values(of: try topic())
        } catch {
            return AsyncThrowingStream { $0.finish(throwing: error) }
        }
    }

    private static func decodePresence(
        _ presence: [ExactString: Payload], _ follower: ConnectionFollower
    ) -> [String: Definition.ConnectionPresence] {
        Dictionary(presence.map { ($0.key.text, $0.value) }) { first, _ in first }.compactMapValues {
            follower.decodeOrSkip(Definition.ConnectionPresence.self, from: $0)
        }
    }
}

/// A signal and its sender.
public struct ReceivedSignal<Value: Sendable>: Sendable {
    /// The decoded value of the signal.
    public var value: Value
    /// The sender's connection, or `nil` if the actor sent the signal.
    public var connection: ConnectionID?
    /// The sender's user, or `nil` if the actor sent the signal.
    public var user: String?
}

extension ActorReference {
    /// Opens this client's connection to the actor, and creates the actor if necessary.
    ///
    /// A client has one connection to each actor. Connecting again replaces the earlier connection.
    /// - Parameters:
    ///   - parameters: The parameters of the actor's `onConnect`.
    ///   - presence: Whether to receive the presence of the actor's users.
    /// - Throws: The error with which `onConnect` rejected the client.
    public func openConnection(
        _ parameters: Definition.OnConnectParameters, presence: Bool = true
    ) async throws -> ClientConnection<Definition> {
        try await openConnection(parameters, presence: presence, observer: nil)
    }

    func openConnection(
        _ parameters: Definition.OnConnectParameters, presence: Bool, observer: StreamFlow.Observer?
    ) async throws -> ClientConnection<Definition> {
        var input = ConnectionInput(number: 0)
        input.parameters = Payload(try PayloadCoding.encode(parameters))
        input.followsPresence = presence
        let client = try await withUnwrappedErrors { try connection }
        let result = ClientConnection(self, ConnectionFollower(client, address, input, observer: observer))
        try await result.waitUntilOpen()
        return result
    }
}

extension ActorReference where Definition.OnConnectParameters == NoInput {
    /// Opens this client's connection to an actor whose `onConnect` takes no parameters.
    public func openConnection(presence: Bool = true) async throws -> ClientConnection<Definition> {
        try await openConnection(NoInput(), presence: presence)
    }
}

extension ClientConnection {
    fileprivate func waitUntilOpen() async throws {
        for try await _ in follower.inbox.values(of: .opened) { return }
        throw Task.isCancelled ? ClientError.cancelled : ClientError.closed
    }
}
