import ApusBase
import ApusProtocol

/// Tracks the streamed replies that this node receives from peers and sends to peers.
struct PeerStreams {
    /// The client reply streams of the calls that this node forwarded, by call ID.
    private var forwardedStreams: [UInt64: (node: NodeID, stream: any ReplyStream)] = [:]
    /// The reply channels of the calls that this node executes, by calling node and call ID.
    private var servedChannels: [NodeID: [UInt64: ReplyChannel]] = [:]

    // MARK: Forwarded calls

    mutating func forward(_ id: UInt64, to node: NodeID, into stream: any ReplyStream) {
        forwardedStreams[id] = (node, stream)
    }

    func node(ofForwarded id: UInt64) -> NodeID? { forwardedStreams[id]?.node }

    /// Passes a reply part to the client's stream. Returns false if the call has ended.
    func deliver(_ part: ReplyPart, of id: UInt64, from node: NodeID) -> Bool {
        guard let call = forwardedStreams[id], call.node == node else { return false }
        call.stream.yield(part)
        return true
    }

    mutating func endForwarded(_ id: UInt64) { forwardedStreams[id] = nil }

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
        if forwardedStreams.values.contains(where: { $0.node == node }) {
            forwardedStreams = forwardedStreams.filter { $0.value.node != node }
        }
        for channel in (servedChannels.removeValue(forKey: node) ?? [:]).values { channel.close() }
    }
}
