import ApusBase

/// Observations that suggest, but cannot prove, that a node has failed
/// (`docs/internals/decisions/0015-declaring-nodes-down.md`).
package struct Evidence: Hashable, Sendable {
    /// The suspected incarnation.
    package var incarnation: Incarnation
    /// The nodes that have recently reported the suspect as unreachable.
    package var reporters: [NodeID] = []
    /// For each voter that is missing the node's heartbeats, the ticks since it received the last one. Sorted
    /// in descending order.
    package var silentTicks: [UInt64] = []
    /// Whether the leader's last connection attempt was refused.
    package var refusesConnections = false

    /// Returns whether a majority of the voters has received no heartbeat for `ticks`.
    func isSilent(for ticks: UInt64, atMajorityOf voters: Int) -> Bool {
        silentTicks.count(where: { $0 >= ticks }) > voters / 2
    }
}
