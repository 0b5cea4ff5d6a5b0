import ApusBase

@testable import ApusClusterCore

extension FuzzTarget {
    /// Checks that a decoded gossip message round-trips. Delivering the message repeatedly must not make a
    /// failure detector trap or monitor its own node.
    package static let gossipMessage = FuzzTarget("GossipMessage", corpus: messages.map { $0.encoded() }) {
        bytes in
        guard let message = try? SwimMessage.decode(bytes) else { return nil }
        guard (try? SwimMessage.decode(message.encoded())) == message else {
            return "a message changed on its way: \(message)"
        }
        var swim = Swim(NodeID(rawValue: 1), Incarnation(rawValue: 1), seed: 1, now: .zero)
        let listed = (1...5).map {
            Swim.ListedNode(NodeID(rawValue: $0), Incarnation(rawValue: 1), isUp: true)
        }
        _ = swim.handle(.members(listed), now: .zero)
        for second in 1...3 {
            _ = swim.handle(.message(message), now: .seconds(second))
            _ = swim.handle(.tick, now: .seconds(second))
        }
        return swim.members[NodeID(rawValue: 1)] == nil ? nil : "a node watches itself"
    }

    private static let messages: [SwimMessage] = {
        let (node, incarnation) = (NodeID(rawValue: 2), Incarnation(rawValue: 300))
        let meta = NodeMeta(mapVersion: 300, health: 3, backlog: 1_000)
        let contents: [GossipUpdate.Content] = [
            .alive(meta), .suspect(by: node), .unreachable(by: node), .left,
        ]
        let rumours = contents.enumerated().map { number, content in
            GossipUpdate(
                node: NodeID(rawValue: UInt64(number + 1)), incarnation: incarnation, swimIncarnation: 7,
                content: content)
        }
        let sender = Presence(node: node, incarnation: incarnation, swimIncarnation: 2, meta: meta)
        let bodies: [SwimMessage.Body] = [
            .ping(300), .ack(1), .pingRequest(2, target: NodeID(rawValue: 3)), .nack(4), .gossip, .pull,
            .push,
        ]
        return bodies.map { SwimMessage(sender: sender, body: $0, rumours: rumours) }
    }()
}
