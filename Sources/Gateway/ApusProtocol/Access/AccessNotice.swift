/// Tells gateways whose access to an actor they must authorize again. It is the payload of an event to which
/// only nodes can subscribe.
package enum AccessNotice: Hashable, Sendable {
    case everyone
    /// The callers with one of these subjects, token names or connection IDs.
    case callers([String])
    /// The first notice of a new subscription: the actor has published no other notice for this long. Release
    /// 0.10 and earlier read it as `everyone`, and send an empty `callers` instead.
    case quiet(micros: UInt64)

    package static let event: String = "@access"
    /// The position of every subscription. A subscriber that resumes from it may have missed any notice.
    package static let position: String = "0"
    private static let namesMax: Int = 100

    package init(_ payload: Payload) {
        self = payload.strings.map(Self.callers) ?? payload.integer.map(Self.quiet) ?? .everyone
    }

    package var payload: Payload {
        switch self {
        case .callers(let names) where names.count <= Self.namesMax: Payload(encoding: names)
        case .callers, .everyone: .null
        case .quiet(let micros): Payload(String(micros))
        }
    }

    package func concerns(anyOf identities: [String]) -> Bool {
        guard case .callers(let names) = self else { return true }
        return names.contains(where: identities.contains)
    }
}
