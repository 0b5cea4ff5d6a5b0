/// Tells gateways whose access to an actor they must authorize again. It is the payload of an event to which
/// only nodes can subscribe.
package enum AccessNotice: Hashable, Sendable {
    case everyone
    /// The callers with one of these subjects, token names or connection IDs.
    case callers([String])

    package static let event: String = "@access"
    /// The position of every subscription. A subscriber that resumes from it may have missed any notice.
    package static let position: String = "0"
    private static let namesMax: Int = 100

    package init(_ payload: Payload) { self = payload.strings.map(Self.callers) ?? .everyone }

    package var payload: Payload {
        guard case .callers(let names) = self, names.count <= Self.namesMax else { return .null }
        return Payload(encoding: names)
    }

    package func concerns(anyOf identities: [String]) -> Bool {
        guard case .callers(let names) = self else { return true }
        return names.contains(where: identities.contains)
    }
}
