import ApusBase
import ApusProtocol

/// Tracks and limits the calls between this node and its peers, in both directions. It performs no I/O.
package struct PeerCallTable<Caller> {
    /// The calls that were in progress when a node disconnected or was declared down.
    package struct InterruptedCalls {
        /// Calls to the node, in the order in which they were sent. Their outcome is unknown.
        package var outgoing: [Caller]
        /// Calls received from the node. The driver must cancel them on the local actor host.
        package var incoming: [(id: UInt64, token: RequestToken)]
    }

    private let outgoingMax: Int
    private let incomingMax: Int
    private let connectionsMax: Int
    private var outgoing: [UInt64: (node: NodeID, caller: Caller)] = [:]
    private var outgoingCounts: [NodeID: Int] = [:]
    private var incoming: [NodeID: [UInt64: RequestToken]] = [:]
    /// The IDs of the calls that forward client connections, and of outgoing subscriptions, by node. These
    /// calls can last for hours, so `connectionsMax` limits them separately.
    private var outgoingConnections: [NodeID: Set<UInt64>] = [:]
    private var incomingConnections: [NodeID: Set<UInt64>] = [:]
    private var lastID: UInt64

    /// Creates an empty table.
    ///
    /// - Parameters:
    ///   - seed: A value unique to this process, so that responses to earlier processes match no call.
    ///   - outgoingMax: The maximum number of calls in progress to one node.
    ///   - incomingMax: The maximum number of calls and subscriptions served for one node.
    ///   - connectionsMax: The maximum number of client connections per node and direction.
    package init(
        seed: UInt64, outgoingMax: Int = 16_384, incomingMax: Int = 32_768, connectionsMax: Int = 131_072
    ) {
        self.outgoingMax = outgoingMax
        self.incomingMax = incomingMax
        self.connectionsMax = connectionsMax
        lastID = seed << 24
    }

    /// The nodes with calls in progress.
    package var nodes: Set<NodeID> { Set(outgoing.values.map(\.node)).union(incoming.keys) }

    /// Returns a new ID for a call or a subscription.
    package mutating func allocateID() -> UInt64 {
        lastID += 1
        return lastID
    }

    // MARK: Outgoing calls

    package func maySend(to node: NodeID, isConnection: Bool = false) -> Bool {
        let connections = outgoingConnections[node]?.count ?? 0
        return isConnection
            ? connections < connectionsMax : outgoingCounts[node, default: 0] - connections < outgoingMax
    }

    package mutating func addOutgoing(
        _ id: UInt64, to node: NodeID, for caller: Caller, isConnection: Bool = false
    ) {
        if isConnection { outgoingConnections[node, default: []].insert(id) }
        outgoing[id] = (node, caller)
        outgoingCounts[node, default: 0] += 1
    }

    /// Removes a completed call and returns its caller, or nil if no such call to `node` is in progress.
    package mutating func completeOutgoing(_ id: UInt64, from node: NodeID) -> Caller? {
        outgoing[id]?.node == node ? take(id)?.caller : nil
    }

    /// Removes a cancelled call and returns the node to notify, or nil if the call has already ended.
    package mutating func abandon(_ id: UInt64) -> NodeID? { take(id)?.node }

    private mutating func take(_ id: UInt64) -> (node: NodeID, caller: Caller)? {
        guard let call = outgoing.removeValue(forKey: id) else { return nil }
        outgoingCounts[call.node, default: 1] -= 1
        outgoingConnections[call.node]?.remove(id)
        return call
    }

    // MARK: Incoming calls

    package func mayServe(_ node: NodeID, isConnection: Bool = false) -> Bool {
        let connections = incomingConnections[node]?.count ?? 0
        return isConnection
            ? connections < connectionsMax
            : (incoming[node]?.count ?? 0) - connections < incomingMax
    }

    package mutating func serve(
        _ id: UInt64, for node: NodeID, as token: RequestToken, isConnection: Bool = false
    ) {
        if isConnection { incomingConnections[node, default: []].insert(id) }
        incoming[node, default: [:]][id] = token
    }

    /// Removes an incoming call that has completed or was abandoned. Returns nil if it had already ended.
    package mutating func endServing(_ id: UInt64, for node: NodeID) -> RequestToken? {
        incomingConnections[node]?.remove(id)
        return incoming[node]?.removeValue(forKey: id)
    }

    // MARK: Failures

    /// Removes and returns all calls to and from a node that has disconnected or is not up.
    package mutating func dropPeer(_ node: NodeID) -> InterruptedCalls {
        let ids =
            outgoingCounts[node, default: 0] > 0 ? outgoing.filter { $0.value.node == node }.map(\.key) : []
        let served = incoming.removeValue(forKey: node) ?? [:]
        incomingConnections[node] = nil
        return InterruptedCalls(
            outgoing: ids.sorted().compactMap { take($0)?.caller },
            incoming: served.sorted { $0.key < $1.key }.map { (id: $0.key, token: $0.value) })
    }
}
