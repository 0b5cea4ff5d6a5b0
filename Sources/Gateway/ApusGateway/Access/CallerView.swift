import ApusBase
import ApusProtocol

/// Prepares the descriptions of actors for one caller: removes the members that its scopes do not allow, and
/// replaces the stored state with the current one (A231).
struct CallerView: Sendable {
    private let scopes: AccessScopes
    private let readers: [String: any StateReading]

    /// Creates a view. An operator's HTTP requests receive the stored state, so that inspecting an actor runs
    /// none of its code.
    init(of caller: Caller, isHTTPRequest: Bool, at gateway: GatewayContext) {
        scopes = caller.scopes
        readers = isHTTPRequest && scopes.contains(.operate) ? [:] : gateway.configuration.stateReaders
    }

    /// Creates the view of a subscriber.
    init(of credentials: ClientAuth, at gateway: GatewayContext) throws(ActorError) {
        self.init(of: try gateway.access.authenticate(credentials), isHTTPRequest: false, at: gateway)
    }

    private var isFollower: Bool { !scopes.contains(.read) }

    /// Prepares the reply to `describe`. Calls `reply` on any thread.
    func present(_ description: Payload, of actor: ActorAddress, reply: @escaping @Sendable (Payload) -> Void)
    {
        updateState(in: isFollower ? FollowerView.filterActor(description) : description, of: actor, reply)
    }

    func present(searchHit: Payload, of actor: ActorAddress) async -> Payload {
        let visible = isFollower ? FollowerView.filterSearchHit(searchHit) : searchHit
        return await withCheckedContinuation { continuation in
            updateState(in: visible, of: actor) { continuation.resume(returning: $0) }
        }
    }

    /// Prepares a change event. Returns nil if it is posted to `port` later.
    func present(
        _ event: EventDelivery, id: UInt64, in table: inout SubscriptionTable, to port: DeliveryPort
    ) -> EventDelivery? {
        var visible = event
        if isFollower { visible.payload = FollowerView.filterChanges(event.payload) }
        guard readers[event.actor.kind.name] != nil, let description = visible.payload["actor"] else {
            return visible
        }
        let ticket = table.beginDecoding(id)
        updateState(in: description, of: event.actor) { [visible] current in
            var decoded = visible
            if current != description { decoded.payload = visible.payload.setting("actor", to: current) }
            port.post(.decoded(id: id, ticket: ticket, decoded))
        }
        return nil
    }

    private func updateState(
        in description: Payload, of actor: ActorAddress, _ reply: @escaping @Sendable (Payload) -> Void
    ) {
        guard let reader = readers[actor.kind.name], let members = description.members,
            let stored = members["state"], !inspectsQuarantine(members["run"])
        else {
            reply(description)
            return
        }
        reader.read(stored, of: actor.key.parts) { current in
            guard let current else {
                let rest = isFollower ? description.setting("state", to: nil) : description
                reply(rest.setting("stateUnreadable", to: Payload("true")))
                return
            }
            let json = isFollower ? current.declared : current.whole
            let state = json == stored ? json : Payload(encoding: JSONValue.encoded(json.bytes), depth: 2)
            reply(state == stored ? description : description.setting("state", to: state))
        }
    }

    /// The decoder may be the cause of a quarantine, so the inspector must not run it.
    private func inspectsQuarantine(_ run: Payload?) -> Bool {
        scopes.contains(.operate) && run?["status"]?.string == RunStatus.quarantined.rawValue
    }
}
