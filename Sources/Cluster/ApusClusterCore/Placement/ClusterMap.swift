import ApusBase
import ApusProtocol

/// The partition map: the cluster's nodes, and the owner and replicas of each partition.
///
/// The control plane acts as the configuration manager of a primary-backup protocol (PacificA; see
/// `Replica`). `Raft` orders `Command` values, `ClusterState` applies them to produce each version of the
/// map, and every node follows those versions with a `MapFollower`. The leader's `Controller` proposes
/// failovers and moves. The map is a value that any thread can read, and a node's copy may be outdated.
///
/// An actor's address hashes to one of a fixed number of partitions. `Planner` assigns each partition its
/// target nodes, using consistent hashing with bounded loads. A new replica starts as a learner, catches up,
/// and joins the in-sync set at the owner's request. It can then become the owner, and a surplus replica can
/// be removed.
///
/// ## Invariants
///
/// - An epoch has at most one owner, because every grant of ownership increments the epoch.
/// - A grant names a node, an incarnation and a disk. It ends when the node restarts, is declared down or
///   replaces its disk (R5, R11).
/// - The in-sync set is never empty and includes the owner. Only its members can become the owner (R4).
/// - The in-sync set changes only at the owner's request (R2, R19). Even a node that is down stays in it
///   until then.
/// - A replica is identified by its disk. A replacement disk inherits no membership (R12).
/// - A change to a partition is conditional on the revision for which it was decided, so a delayed command is
///   rejected (R8).
/// - Incarnations only increase. A disk that presents an older one than it has held is rejected (R15).
///
/// None of these depends on clocks or on accurate failure detection. Only `Command.forcePromote` overrides
/// the in-sync rules, when an operator accepts data loss.
package struct ClusterMap: Hashable, Sendable {
    package static let nodesMax = 4096

    package internal(set) var version: MapVersion
    /// The values set at bootstrap. Only `formats` can change, when the format version is raised.
    package internal(set) var constants: ClusterConstants
    package internal(set) var settings: ClusterSettings
    package internal(set) var settingsRevision = Revision(rawValue: 0)
    package internal(set) var voters: VoterList
    /// The nodes, sorted by ID. Removed nodes are absent, and their IDs are never reused.
    package internal(set) var nodes: [NodeState]
    /// The partitions, indexed by partition ID.
    package internal(set) var partitions: [PartitionState]
    /// The access tokens of clients and operators. Always empty before map format version 2.
    package internal(set) var access = AccessTable()
    /// The highest ID of a node that was removed at format version 4 or later, or 0. A restarted member needs
    /// this value to distinguish a removed node from a new node that its map does not show yet.
    package internal(set) var highestRemovedNode: NodeID = NodeID(rawValue: 0)
    /// The stage of a bootstrap for several nodes, or nil once it has ended. Requires format version 5.
    package internal(set) var bootstrap: Bootstrap?
    /// The nodes that are much slower than their peers, sorted by ID. The planner moves work away from them.
    /// A mark survives restarts, as a slow disk does. Requires format version 5.
    package internal(set) var slowNodes: [NodeID] = []
    /// The highest first era in the data with which the cluster began. A partition that a forced promotion
    /// has emptied numbers its messages from it (W250). Requires format version 11.
    package internal(set) var firstEra: MessageEra = .zero

    /// The newest format version that members may use on disk and on the wire. It never decreases.
    package var formatVersion: FormatVersion { constants.formats.version }

    package subscript(node: NodeID) -> NodeState? { index(of: node).map { nodes[$0] } }

    package subscript(partition: PartitionID) -> PartitionState? {
        partition.rawValue < partitions.count ? partitions[Int(partition.rawValue)] : nil
    }

    /// Whether the replica is on its node's registered disk, and the node is up.
    package func isLive(_ replica: ReplicaID) -> Bool {
        guard let node = self[replica.node] else { return false }
        return node.isUp && node.store == replica.store
    }

    /// Whether the replica is on its node's registered disk, and the node is up or joining.
    func isPresent(_ replica: ReplicaID) -> Bool {
        guard let node = self[replica.node] else { return false }
        return node.liveness != .down && node.store == replica.store
    }

    /// Whether the partition is under-replicated: fewer than `replicationFactor` of its in-sync replicas are
    /// on nodes that are up or joining.
    package func isAtRisk(_ partition: PartitionState) -> Bool {
        partition.inSync.count(where: isPresent) < settings.replicationFactor
    }

    /// Whether every in-sync replica is on a down node or a replaced disk. Such a partition is unavailable
    /// until a replica returns or an operator intervenes.
    package func isOffline(_ partition: PartitionState) -> Bool {
        !partition.inSync.contains(where: isPresent)
    }

    /// Returns whether the partition has an owner, and `isReached` is true for the owner and every in-sync
    /// replica. Otherwise the partition cannot commit until connectivity or the map changes.
    package func isServable(_ partition: PartitionState, among isReached: (NodeID) -> Bool) -> Bool {
        partition.owner.map { isReached($0.node) } ?? false
            && partition.inSync.allSatisfy { isReached($0.node) }
    }

    /// Returns the followers and learners that are down, on a replaced disk, or no longer needed. The owner
    /// requests their removal from the in-sync set (R19) and does not add them back.
    package func leavingReplicas(_ partition: PartitionState) -> [ReplicaID] {
        let hasSurplus = hasSurplus(partition)
        return (partition.inSync + partition.learners).filter { replica in
            guard replica != partition.owner?.replica else { return false }
            return !isPresent(replica) || hasSurplus && !partition.targets.contains(replica.node)
        }
    }

    /// Returns the in-sync replicas that cannot respond because their node has replaced its disk.
    package func replacedReplicas(_ partition: PartitionState) -> [ReplicaID] {
        partition.inSync.filter { self[$0.node]?.store != $0.store }
    }

    /// Returns whether the partition has at least `replicationFactor` target nodes, all of which are up and
    /// in sync. If so, replicas on other nodes can be removed.
    func hasSurplus(_ partition: PartitionState) -> Bool {
        partition.targets.count >= settings.replicationFactor
            && partition.targets.allSatisfy { target in
                partition.inSync.contains { $0.node == target && isLive($0) }
            }
    }

    mutating func recordRemoval(of node: NodeID) {
        if formatVersion >= .v4 { highestRemovedNode = max(highestRemovedNode, node) }
        slowNodes.removeAll { $0 == node }
    }

    /// Returns the node's index in `nodes`.
    func index(of node: NodeID) -> Int? {
        let place = insertionIndex(of: node)
        return place < nodes.count && nodes[place].id == node ? place : nil
    }

    /// Returns the first index in `nodes` whose ID is not less than `node`.
    func insertionIndex(of node: NodeID) -> Int { nodes.prefixCount { $0.id < node } }

    /// Returns the node that has `store` as its current disk or as a retained former disk.
    func node(with store: StoreID) -> NodeState? { nodes.first { $0.record(of: store) != nil } }
}
