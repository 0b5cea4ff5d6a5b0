import ApusBase
import ApusProtocol

/// Tracks the streamed replies that this node receives from peers and sends to peers.
struct PeerStreams {
    struct Forwarded {
        let node: NodeID
        let stream: any ReplyStream
        let isSubscription: Bool
    }

    /// The client reply streams of the calls that this node forwarded, by call ID.
    var forwarded: [UInt64: Forwarded] = [:]
    /// The reply channels of the calls that this node executes, by calling node and call ID.
    private var servedChannels: [NodeID: [UInt64: ReplyChannel]] = [:]

    // MARK: Forwarded calls

    /// Passes a reply part to the client's stream. Returns false if the call has ended.
    func deliver(_ part: ReplyPart, of id: UInt64, from node: NodeID) -> Bool {
        guard let call = forwarded[id], call.node == node else { return false }
        call.stream.yield(part)
        return true
    }

    // MARK: Served calls

    mutating func serve(_ id: UInt64, for node: NodeID, with channel: ReplyChannel) {
        servedChannels[node, default: [:]][id] = channel
    }

    func channel(_ id: UInt64, for node: NodeID) -> ReplyChannel? { servedChannels[node]?[id] }

    /// Closes the reply channel of a served call, if it has one, which stops the stream's producer.
    mutating func endServed(_ id: UInt64, for node: NodeID) {
        servedChannels[node]?.removeValue(forKey: id)?.close()
    }

    /// Ends all streams to and from a node.
    mutating func dropPeer(_ node: NodeID) {
        if forwarded.values.contains(where: { $0.node == node }) {
            forwarded = forwarded.filter { $0.value.node != node }
        }
        for channel in (servedChannels.removeValue(forKey: node) ?? [:]).values { channel.close() }
    }
}
