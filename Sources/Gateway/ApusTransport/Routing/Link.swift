import ApusBase

/// Identifies one connection attempt and the resulting connection. IDs are never reused.
package struct ClientLinkID: Hashable, Comparable, Sendable {
    package var rawValue: UInt64
    package static func < (a: Self, b: Self) -> Bool { a.rawValue < b.rawValue }
}

/// The state that `RoutingCore` keeps for one connection to a node.
struct Link {
    enum Phase: Hashable {
        case connecting
        /// The socket is open, and `welcome` has not arrived yet.
        case greeting
        case open
        /// The node is stopping. It completes pending requests but receives no new ones.
        case leaving
    }

    /// The progress of a token from the client's provider.
    enum TokenStage { case unconfirmed, accepted, refreshing }

    let address: NodeAddress
    /// Nil if the client has no token provider.
    var token: TokenStage?
    /// The start time of the connection attempt.
    let startedAt: Duration
    var phase = Phase.connecting
    /// Whether the node is known to belong to the client's cluster, and may receive requests.
    var isTrusted = false
    /// The remote node's ID, or `nil` until the node has reported it.
    var node: NodeID?
    /// Whether the node provides the routing map.
    var providesMap = false
    /// The ID of the pending map request.
    var mapRequest: UInt64?
    /// The earliest time for the next map request.
    var nextMapRequestAt: Duration?
    /// The time until which no requests are routed to this connection, because its node reported that it
    /// cannot serve them.
    var avoidUntil: Duration?
    var liveness: LinkLiveness
    /// The time at which the last request or subscription was sent.
    var usedAt: Duration
    /// The number of pending requests on this connection.
    var requestCount = 0
    var subscriptionCount = 0

    init(_ address: NodeAddress, at now: Duration) {
        self.address = address
        startedAt = now
        liveness = LinkLiveness(contactAt: now)
        usedAt = now
    }

    func isUsable(at now: Duration) -> Bool {
        phase == .open && isTrusted && !liveness.isSuspect && avoidUntil.map { $0 <= now } ?? true
    }

    mutating func count(_ request: RequestLedger.PendingRequest, by change: Int) {
        if request.event == nil { requestCount += change } else { subscriptionCount += change }
    }

    var isEstablished: Bool { phase == .open || phase == .leaving }

    /// Whether the client is waiting for the node, so that silence must be detected quickly.
    var expectsData: Bool { requestCount > 0 || !isTrusted || liveness.awaitsResponse || liveness.isSuspect }

    var isIdle: Bool { requestCount == 0 && subscriptionCount == 0 }
}
