import ApusActorCore
import ApusBase
import ApusProtocol

/// Provides an actor's connections as of its last turn.
package protocol ConnectionSource: Sendable {
    var table: ConnectionTable { get }
    /// Returns the caller's session, if it has an open connection that the caller's claims may use.
    func usableSession(of caller: RequestContext) -> ConnectionID?
}

/// The declarations of a kind that accepts connections.
package struct ConnectionRules: Sendable {
    package var options: ConnectionOptions
    package var signals: Set<String>
    /// Fails with `actor.validation_error` if the parameters of `onConnect` cannot be decoded.
    package var validateParameters: @Sendable ([UInt8]) throws(ActorError) -> Void
    /// Returns whether the kind's `PerConnectionState` can decode a stored value. It runs user code.
    package var canDecodeState: @Sendable ([UInt8]) -> Bool

    /// Reads a kind's connection settings. Returns nil if the kind does not implement `onConnect`.
    init?<Definition: DurableActor>(_ definition: Definition) {
        guard Definition.ConnectOutput.self != NoConnectHandler.self else { return nil }
        options = definition.connectionOptions
        let members = DeclarationTable<Definition.Events>.shared.members
        signals = Set(members.filter { $0.declared is any SignalDeclaration }.map(\.name))
        validateParameters = { bytes throws(ActorError) in
            _ = try PayloadCoding.decodeInput(Definition.OnConnectParameters.self, from: bytes)
        }
        canDecodeState = { (try? EvolvingValue<Definition.PerConnectionState>().decode($0)) != nil }
    }
}

/// Runs the `onConnect` and `onDisconnect` hooks of an actor, each in its own turn.
package protocol ConnectionHooks: Sendable {
    /// Runs `onConnect` in a turn. Rethrows any error from the hook.
    func connect(
        _ record: ConnectionRecord, parameters: [UInt8], now: Timestamp, caller: RequestContext?
    )
        throws -> TurnEffects
    /// Runs `onDisconnect`, and deletes the ended connection.
    func disconnect(_ record: ConnectionRecord, now: Timestamp) throws -> TurnEffects
}

extension TypedInstance: ConnectionHooks {
    package func connect(
        _ record: ConnectionRecord, parameters: [UInt8], now: Timestamp, caller: RequestContext?
    ) throws -> TurnEffects {
        let parameters = try PayloadCoding.decodeInput(Definition.OnConnectParameters.self, from: parameters)
        return try runTurn(now: now, caller: caller) { turn in
            var record = record
            turn.changeConnections { record = $0.beginAccepting(record) }
            var connection = ActorConnection<Definition>(record)
            _ = try definition.onConnect(&turn, &connection, parameters: parameters)
            guard connection.id == record.id else {
                throw ActorError.badRequest("onConnect must not replace its connection with another one")
            }
            turn.changeConnections { try $0.accept(connection.updatedRecord()) }
        }.effects
    }

    package func disconnect(_ record: ConnectionRecord, now: Timestamp) throws -> TurnEffects {
        try runTurn(now: now) { turn in
            turn.changeConnections { $0.remove(record) }
            try runOnDisconnect(&turn, for: record)
        }.effects
    }

    /// Ends all connections and runs `onDisconnect` for each, as part of the turn that destroys the actor.
    func disconnectAll(_ turn: inout Turn<Definition>) throws {
        var ended: [ConnectionRecord] = []
        turn.changeConnections { ended = $0.endAll() }
        for record in ended { try runOnDisconnect(&turn, for: record) }
    }

    private func runOnDisconnect(_ turn: inout Turn<Definition>, for record: ConnectionRecord) throws {
        try definition.onDisconnect(
            &turn, ActorConnection(record), reason: record.disconnectReason ?? .actorDestroyed)
    }

    func connectionDraft(for caller: RequestContext?) -> ConnectionDraft {
        let session: ConnectionID? = caller.flatMap { connections?.usableSession(of: $0) }
        return ConnectionDraft(
            connections?.table ?? ConnectionTable(), session: session, subject: caller?.subject)
    }
}

extension KindDefinition {
    /// A warning if the kind appears to use connections, but its `onConnect` is missing or has the wrong
    /// signature.
    var onConnectMiss: NearMiss? {
        guard connectionRules == nil else { return nil }
        let hasSignals = DeclarationTable<Definition.Events>.shared.members.contains {
            $0.declared is any SignalDeclaration
        }
        let hasHook = TypeMember.all(of: definition).contains {
            $0.name == "onConnect" && $0.mentions(["Turn"])
        }
        guard hasSignals || hasHook else { return nil }
        // A kind without connections can share its events with one that has them.
        return NearMiss(ActorError.connectionsUnsupported(kind: name).message, isCertain: hasHook)
    }
}
