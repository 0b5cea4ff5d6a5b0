import ApusBase
import ApusClusterCore
import ApusProtocol

/// Draining and removing nodes, and changing the replication settings (`docs/operating/cluster.md`).
extension MapCommands {
    /// Starts or cancels draining a node. The controller moves a draining node's replicas elsewhere.
    func drain(_ request: ClusterRequest.Drain) async throws(ActorError) -> DoneDocument {
        let id = NodeID(rawValue: request.node)
        let drains = request.undo != true
        return try await proposeChange { (map) throws(ActorError) in
            guard let node = map[id] else { throw Self.notFoundError(id) }
            guard node.isDraining != drains else {
                return .done(
                    drains
                        ? "node \(id.rawValue) is already draining"
                        : "node \(id.rawValue) is not draining")
            }
            guard drains else {
                return .propose(
                    .drain(id, node.incarnation, false), "node \(id.rawValue) is no longer draining")
            }
            let others = map.nodes.count {
                $0.id != id && $0.isUp && !$0.isDraining && $0.profile.weight > 0
            }
            guard others >= map.settings.replicationFactor else {
                throw .commandRejected(
                    """
                    draining node \(id.rawValue) would leave \(others) nodes for \
                    \(map.settings.replicationFactor) replicas of each partition; \
                    \(Self.drainAdvice(remaining: others))
                    """)
            }
            return .propose(
                .drain(id, node.incarnation, true),
                "node \(id.rawValue) is draining; its partitions are moving to other nodes")
        }
    }

    private static func drainAdvice(remaining: Int) -> String {
        guard remaining > 0 else { return "add a node first" }
        return """
            add a node first, or keep fewer replicas with `apus cluster configure --replication-factor \
            \(remaining)`
            """
    }

    /// Changes the replication settings. The controller then adds or removes replicas and voters.
    func configure(_ request: ClusterRequest.Settings) async throws(ActorError) -> DoneDocument {
        try await proposeChange { (map) throws(ActorError) in
            let (old, new) = (map.settings, map.settings.applying(request))
            guard new.isValid else { throw .invalidCommand(MemberDirectory.invalidSettingsMessage) }
            let usable = map.nodes.count { $0.isUp && !$0.isDraining && $0.profile.weight > 0 }
            guard new.replicationFactor <= max(usable, old.replicationFactor) else {
                throw .commandRejected(
                    "\(usable) nodes cannot hold \(new.replicationFactor) replicas; add nodes first"
                )
            }
            let blocked = map.partitions.count { $0.inSync.count(where: map.isLive) < new.inSyncMin }
            guard new.inSyncMin <= old.inSyncMin || blocked == 0 else {
                throw .commandRejected(
                    """
                    \(blocked) partitions have fewer than \(new.inSyncMin) in-sync replicas and would stop \
                    accepting writes; \(Self.minimumAdvice(from: old, to: new))
                    """)
            }
            return .propose(
                .changeSettings(new, map.settingsRevision),
                """
                set the replication factor to \(new.replicationFactor), \
                the in-sync minimum to \(new.inSyncMin), and \
                the number of voters to \(new.voterTarget); check progress with `apus cluster show`
                """)
        }
    }

    private static func minimumAdvice(from old: ClusterSettings, to new: ClusterSettings) -> String {
        guard old.replicationFactor < new.inSyncMin else {
            return "start the nodes that are down, and wait until their replicas are in sync"
        }
        return """
            first run `apus cluster configure --replication-factor \(new.inSyncMin)`, wait for the new \
            replicas, and then repeat this command
            """
    }

    /// Removes a drained node from the cluster.
    func leave(_ request: ClusterRequest.Leave) async throws(ActorError) -> DoneDocument {
        let id = NodeID(rawValue: request.node)
        return try await proposeChange { (map) throws(ActorError) in
            guard let node = map[id] else { throw Self.notFoundError(id) }
            let held = map.partitions.count { $0.includes(id) || $0.targets.contains(id) }
            let offline: Int = map.partitions.count { partition in
                partition.inSync.contains(node.replica)
                    && !partition.inSync.contains { $0 != node.replica && map.isLive($0) }
            }
            if node.liveness == .down, offline > 0 {
                throw .commandRejected(
                    """
                    node \(id.rawValue) is down, and \(offline) of its partitions have no other live in-sync \
                    replica, so a replacement cannot copy them; start the node again, and keep its data \
                    directory; if that is lost, see `apus cluster promote --help`
                    """)
            }
            if node.liveness == .down, held > 0 || map.voters.includes(id) {
                throw .commandRejected(
                    """
                    node \(id.rawValue) is down, and other nodes have not yet taken over its replicas and \
                    its vote; join a replacement, and check `apus cluster partitions --troubled`
                    """)
            }
            guard held == 0 else {
                throw .commandRejected(
                    """
                    node \(id.rawValue) holds or is assigned replicas of \(held) partitions; run `apus \
                    cluster drain \(id.rawValue)` first
                    """)
            }
            guard !map.voters.includes(id) else {
                throw .commandRejected(
                    "node \(id.rawValue) is a voter; run `apus cluster drain \(id.rawValue)` first")
            }
            return .propose(
                .leave(id, node.incarnation),
                """
                node \(id.rawValue) was removed from the cluster; erase its data directory, which may still \
                contain actor data and the cluster's authority key
                """)
        }
    }
}
