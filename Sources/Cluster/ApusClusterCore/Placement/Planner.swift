import ApusBase

/// Computes each partition's target nodes, and the next moves toward them. The `Controller` calls it on the
/// leader.
///
/// The algorithm is a stateful variant of consistent hashing with bounded loads (Mirrokni, Thorup and
/// Zadimoghaddam, 2016). It keeps the valid targets, fills vacancies by walking the ring, and then moves only
/// the replicas that violate a zone or load bound. Ownership is balanced by swapping roles, which copies no
/// data.
///
/// ## Invariants
///
/// - A plan depends only on the map, the hints and the limits.
/// - A partition's targets are distinct nodes, in different zones where possible.
/// - Rebalancing moves one replica of a partition at a time, and only if all its targets are in sync.
/// - A plan never removes an in-sync replica. The owner drops a surplus replica once all targets are in sync.
/// - A node receives a replica only if it has the disk space. A partition may then have too few targets.
/// - Offline partitions are left unchanged.
package struct Planner: Sendable {
    /// The concurrency limits and balance tolerances.
    package struct Limits: Hashable, Sendable {
        /// The maximum number of replicas that catch up concurrently in the cluster.
        package var transfersMax = 64
        /// The maximum number of concurrent transfers to one node, and from one node.
        package var transfersPerNodeMax = 2
        /// The maximum number of ownership changes per plan.
        package var promotionsMax = 4
        /// The maximum number of replica removals per plan.
        package var removalsMax = 64
        /// The fraction by which a node's load may deviate from its fair share before replicas move.
        package var hysteresis = 0.15
        /// The maximum number of peers with which a node shares partitions. A small value makes it unlikely
        /// that two node failures affect the same partition (Cidon et al., "Copysets", 2013). This soft limit
        /// applies only to clusters with at least `scatterNodesMin` nodes.
        package var scatterWidthMax = 10
        package var scatterNodesMin = 21

        package init() {}

        /// The limits of a real cluster. They are high because most partitions are small, and a node must not
        /// run out of transfers between two plans. `SnapshotDriver` limits large transfers.
        package static let production: Limits = {
            var limits: Limits = Limits()
            limits.transfersMax = 512
            limits.transfersPerNodeMax = 128
            limits.promotionsMax = 64
            return limits
        }()
    }

    /// Information about node availability that the `Controller` tracks outside the partition map.
    package struct Hints: Hashable, Sendable {
        /// The down nodes that are expected to return soon, and therefore keep their replicas.
        package var awaitedNodes: Set<NodeID> = []
        /// The nodes that should not own partitions, because they restarted recently, are unhealthy or are
        /// shutting down.
        package var ineligibleOwners: Set<NodeID> = []
        /// The subset of `ineligibleOwners` that reports being unhealthy or shutting down. Ownership moves
        /// off these nodes even if the only alternative is a node that has just restarted.
        package var unfitNodes: Set<NodeID> = []
        /// Whether more nodes may be about to join. Missing replicas are still replaced.
        package var postponesBalancing: Bool = false
        /// The nodes that have recently returned from an outage.
        package var returnedNodes: Set<NodeID> = []
        /// The partitions that keep their intended owner even if ownership is unbalanced.
        package var heldPartitions: Set<PartitionID> = []
        package var space: SpaceLimits = SpaceLimits()

        package init() {}
    }

    package var limits: Limits

    package init(limits: Limits = Limits()) { self.limits = limits }

    /// Returns the changes to propose now. The plan is empty if the placement is complete or must wait for
    /// moves in progress.
    ///
    /// A partition gets either new targets or a move, never both, so the whole plan can be applied as one log
    /// entry.
    package func plan(_ map: ClusterMap, hints: Hints = Hints()) -> Plan {
        let assignments = targets(map, hints: hints).filter { map[$0.partition]?.targets != $0.nodes }
        var moves = MoveSelection(map, limits: limits)
        moves.select(excluding: Set(assignments.map(\.partition)))
        return Plan(mapVersion: map.version, assignments: assignments, moves: moves.moves)
    }

    /// Returns the targets of all partitions that are not offline.
    func targets(_ map: ClusterMap, hints: Hints) -> [TargetAssignment] {
        var placement = Placement(map, limits: limits, hints: hints)
        placement.assignMissingTargets()
        placement.separateZones()
        if !hints.postponesBalancing { placement.balanceReplicas() }
        placement.balanceOwners()
        placement.relieveUnfitOwners()
        return placement.assignments
    }
}

extension ClusterMap {
    /// Returns whether the planner moves all replicas off this node because it is slow.
    package func isEvacuated(_ node: NodeID) -> Bool {
        guard slowNodes.contains(node), let index = index(of: node) else { return false }
        return !Placement.usableNodes(in: self, hints: Planner.Hints())[index]
    }
}

/// The target changes and moves that the planner proposes for one version of the map.
package struct Plan: Hashable, Sendable {
    package let mapVersion: MapVersion
    /// Partitions whose targets should change.
    package let assignments: [TargetAssignment]
    /// The next moves, with at most one per partition.
    package let moves: [Move]

    package var isEmpty: Bool { assignments.isEmpty && moves.isEmpty }
}

/// A single change that moves a partition's replicas or ownership toward its target nodes.
package struct Move: Hashable, Sendable {
    package enum Kind: Hashable, Sendable {
        case addLearner(ReplicaID)
        /// Transfers ownership to another in-sync replica, preferably through a `Handover`.
        case promote(NodeIncarnation)
        case removeReplica(ReplicaID)
    }

    package let partition: PartitionID
    package let revision: Revision
    package let kind: Kind

    package var command: Command {
        switch kind {
        case .addLearner(let replica): .addLearner(partition, revision, replica)
        case .promote(let instance): .promote(partition, revision, to: instance)
        case .removeReplica(let replica): .removeReplica(partition, revision, replica)
        }
    }
}
