import ApusBase

extension Command {
    /// Returns whether the leader accepts this command from `sender` (A70).
    ///
    /// A node may act for its own process and for the partitions that it owns. Only the leader detects
    /// failures of other nodes, and manages learners and voters. Any member may forward an operator's
    /// command.
    package func isPermitted(from sender: NodeID, in map: ClusterMap) -> Bool {
        switch self {
        case .register(let registration):
            if let claimed = registration.node { return claimed == sender }
            // Allow any member to register a new node (incarnation 0), because members do this when they
            // admit a node. If that node has already started, the command is later rejected as a rolled-back
            // disk (R15).
            return registration.lastIncarnation.rawValue == 0
                || map.node(with: registration.store)?.id == sender
        case .confirm(let instance): return instance.node == sender
        case .nodeDown(let node, _, let evidence): return node == sender || evidence == .operator
        case .changeInSync(let partition, let epoch, _, _):
            // Permit a command with an outdated epoch. The state machine then rejects it as stale, so the
            // former owner gets a final outcome instead of a retryable error.
            guard let entry = map[partition], epoch >= entry.epoch else { return true }
            return epoch == entry.epoch && (entry.owner.map { $0.node == sender } ?? true)
        case .addLearner, .removeReplica, .changeVoters, .awaitNodes, .placePartitions, .markSlow,
            .awaitShares:
            return false
        case .initialize, .drain, .leave, .promote, .forcePromote, .setTargets, .changeSettings, .grantAccess,
            .revokeAccess, .raiseFormatVersion, .holdShare, .raiseFirstEra:
            return true
        }
    }
}
