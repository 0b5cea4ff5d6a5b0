import ApusActorCore
import ApusProtocol

extension Turn {
    /// The connection of the client whose request started this turn, or `nil` if that client has none.
    ///
    /// ```swift
    /// turn.connection?.presence?.status = "away"
    /// ```
    public var connection: ActorConnection<Definition>? {
        get { currentConnections.sender.map(ActorConnection.init) }
        set { if let newValue { update(newValue) } }
    }

    /// The number of open connections, including disconnected clients that are still within the grace period
    /// for reconnecting.
    public var connectionCount: Int { currentConnections.count }

    /// The presence value of each connected user, keyed by user identifier.
    public var presence: [String: Definition.ConnectionPresence] { Self.presence(in: currentConnections) }

    /// Returns open connections, oldest first.
    public func connections(_ audience: ConnectionAudience = .all) -> [ActorConnection<Definition>] {
        currentConnections.records(in: audience).map(ActorConnection.init)
    }

    /// Stores the user, tags, state and presence of a connection. Does nothing if the connection has ended.
    public mutating func update(_ connection: ActorConnection<Definition>) {
        changeConnections { try $0.update(connection.updatedRecord()) }
    }

    /// Sends an event to some of the actor's connections after the turn commits. Subscribers do not get it.
    ///
    /// Each connection receives the event exactly once, even if its client is briefly unreachable.
    ///
    /// ```swift
    /// turn.broadcast(\.whispered, line, to: .user("ada"))
    /// ```
    public mutating func broadcast<Payload>(
        _ event: KeyPath<Definition.Events, Event<Payload>>, _ payload: Payload,
        to audience: ConnectionAudience
    ) {
        changeConnections {
            let name = try DeclarationTable<Definition.Events>.shared.name(event)
            try $0.send(event: name, PayloadCoding.encode(payload), to: audience)
        }
    }

    /// Sends a signal to the clients that are reachable when the turn commits. The signal is not stored.
    public mutating func signal<Payload>(
        _ signal: KeyPath<Definition.Events, Signal<Payload>>, _ payload: Payload,
        to audience: ConnectionAudience = .all
    ) {
        changeConnections {
            let name = try DeclarationTable<Definition.Events>.shared.name(signal)
            try $0.send(signal: name, PayloadCoding.encode(payload), to: audience)
        }
    }

    /// Closes connections when the turn commits. `onDisconnect` runs for each of them in a later turn.
    ///
    /// The kind's `authorize` also decides again on the subscriptions, streams and waiting requests that
    /// these users have open on the actor, even if they have no connection. To remove a member, pass the
    /// subject to `.user`: `authorize` then also decides again on that subject's connections that have
    /// another `user`.
    /// - Parameters:
    ///   - audience: The connections.
    ///   - reason: The message of the error `connection.closed` that the clients receive, up to 1 KiB.
    public mutating func disconnect(
        _ audience: ConnectionAudience, reason: String = "the actor closed the connection"
    ) {
        if instance.kind.authorizeRule != nil {
            let notice = currentConnections.accessNotice(for: audience, caller: caller)
            effects.broadcasts.append((AccessNotice.event, notice.payload.bytes))
            if case .user(let name) = audience { changeConnections { $0.reauthorize(caller: name) } }
        }
        changeConnections { try $0.close(audience, message: reason) }
    }

    var currentConnections: ConnectionDraft { connectionDraft ?? instance.connectionDraft(for: caller) }

    /// Applies `body` to the turn's pending connection changes. If `body` throws, the turn fails at its end.
    mutating func changeConnections(_ body: (inout ConnectionDraft) throws -> Void) {
        var draft = connectionDraft.take() ?? instance.connectionDraft(for: caller)
        do {
            try body(&draft)
        } catch {
            deferredError = error
        }
        connectionDraft = draft
    }

    static func presence(in draft: ConnectionDraft) -> [String: Definition.ConnectionPresence] {
        var presence: [String: Definition.ConnectionPresence] = [:]
        for record in draft.records(in: .all).sorted(by: { $0.presenceRevision < $1.presenceRevision }) {
            if let value = ActorConnection<Definition>(record).presence { presence[record.user] = value }
        }
        return presence
    }
}

extension ActorView {
    /// The connection of the client that sent the query, or `nil` if that client has none.
    public var connection: ActorConnection<Definition>? { connections(.sender).first }

    /// The number of open connections, including disconnected clients that are still within the grace period
    /// for reconnecting.
    public var connectionCount: Int { instance.connectionDraft(for: caller).count }

    /// The presence value of each connected user, keyed by user identifier.
    public var presence: [String: Definition.ConnectionPresence] {
        Turn<Definition>.presence(in: instance.connectionDraft(for: caller))
    }

    /// Returns open connections, oldest first.
    public func connections(_ audience: ConnectionAudience = .all) -> [ActorConnection<Definition>] {
        instance.connectionDraft(for: caller).records(in: audience).map(ActorConnection.init)
    }
}
