import ApusBase

extension ControlClient {
    /// The number of ticks for which a node must be disconnected before it is reported as unreachable. A
    /// normal reconnect takes less time.
    static let unreachableAfterTicks: UInt64 = 10

    /// The nodes that have been disconnected for longer than the cluster needs to declare a failed node down.
    package var lostPeers: [NodeID] {
        let limit = Controller.FailureSettings().silentTicks
        return disconnectedSince.filter { ticks - $0.value > limit }.map(\.key).sorted()
    }

    /// Collects this process's observations of other nodes for the next heartbeat.
    ///
    /// - Parameters:
    ///   - silences: The nodes whose heartbeats are overdue. Empty unless this node is a voter.
    ///   - isLinked: Returns whether a node is connected.
    ///   - seemsDown: Returns whether the failure detector suspects a process, even if it is still connected.
    package mutating func observe(
        silences: [Heartbeat.OverdueNode], isLinked: (NodeID) -> Bool,
        seemsDown: (NodeID, Incarnation) -> Bool
    ) {
        self.overdueNodes = silences
        unreachableNodes = []
        guard let map, let instance else { return }
        var stillLost: [NodeID: UInt64] = [:]
        for node in map.nodes where node.isUp && node.id != instance.node {
            var isLost = false
            if !isLinked(node.id) {
                let since = disconnectedSince[node.id] ?? ticks
                stillLost[node.id] = since
                isLost = ticks - since >= Self.unreachableAfterTicks
            }
            guard isLost || seemsDown(node.id, node.incarnation) else { continue }
            unreachableNodes.append(.init(node: node.id, incarnation: node.incarnation))
        }
        disconnectedSince = stillLost
    }
}
