import ApusBase

/// The sender's identity and metadata. Every message carries it, and it implies that the sender is alive.
package struct Presence: Hashable, Sendable {
    package var node: NodeID
    package var incarnation: Incarnation
    package var swimIncarnation: UInt64 = 0
    package var meta: NodeMeta

    var gossipUpdate: GossipUpdate {
        GossipUpdate(
            node: node, incarnation: incarnation, swimIncarnation: swimIncarnation, content: .alive(meta))
    }
}

/// A membership update that spreads by gossip.
package struct GossipUpdate: Hashable, Sendable {
    package enum Content: Hashable, Sendable {
        case alive(NodeMeta)
        case suspect(by: NodeID)
        case unreachable(by: NodeID)
        case left
    }

    package var node: NodeID
    package var incarnation: Incarnation
    package var swimIncarnation: UInt64
    package var content: Content

    package var status: MemberStatus {
        switch content {
        case .alive: MemberStatus(.alive, incarnation, swimIncarnation)
        case .suspect: MemberStatus(.suspect, incarnation, swimIncarnation)
        case .unreachable: MemberStatus(.unreachable, incarnation, swimIncarnation)
        case .left: MemberStatus(.left, incarnation, swimIncarnation)
        }
    }
}

/// A gossip message with its piggybacked membership updates.
package struct SwimMessage: Hashable, Sendable {
    /// The maximum number of piggybacked updates in a valid message.
    package static let updatesMax = 64
    /// The maximum number of updates in a full state exchange, which is the maximum cluster size.
    package static let statesMax = 4096

    package enum Body: Hashable, Sendable {
        case ping(UInt64)
        /// Acknowledges the ping with the given sequence number. Sent by the target, or by the node that
        /// relayed the ping.
        case ack(UInt64)
        /// Asks the receiver to ping `target` on the sender's behalf. The response repeats the given sequence
        /// number.
        case pingRequest(UInt64, target: NodeID)
        /// Reports that the target of the `pingRequest` with this sequence number did not respond (Dadgar,
        /// Phillips and Currey, "Lifeguard", 2018, 4.1).
        case nack(UInt64)
        /// A message that only delivers `updates` and needs no response.
        case gossip
        /// Carries the sender's full state and requests the receiver's.
        case pull
        /// Responds to `pull` with the sender's full state.
        case push
    }

    package var sender: Presence
    package var body: Body
    package var updates: [GossipUpdate]

    package init(sender: Presence, body: Body, rumours: [GossipUpdate] = []) {
        self.sender = sender
        self.body = body
        self.updates = rumours
    }
}
