import ApusProtocol

/// Reduces an actor's description to the members that the `follow` scope allows.
///
/// It lists the allowed members, so a member that is added to descriptions later stays hidden.
enum FollowerView {
    private static let actorMembers = ["kind", "key", "createdAt", "awake", "state"]
    private static let runMembers = ["status", "since", "startedAt", "waitingFor", "output", "failure"]

    /// Filters the reply to `describe`.
    static func reply(_ reply: ActorReply) -> ActorReply {
        guard case .document(let document) = reply else { return reply }
        return .document(actor(document))
    }

    /// Filters a `@changes` event, and removes its history entries.
    static func changes(_ event: Payload) -> Payload {
        let (actor, none) = (actor(event["actor"] ?? .null).verbatim, [Int]())
        return .object(event.members(["at", "more"]) + ["actor": actor, "entries": none, "retained": none])
    }

    private static func actor(_ actor: Payload) -> Payload {
        actor == .null
            ? actor : .object(actor.members(actorMembers) + ["run": actor["run"]?.members(runMembers)])
    }
}
