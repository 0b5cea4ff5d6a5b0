import ApusBase

/// Selects the next replica additions, promotions and removals that move partitions to their target nodes,
/// within the concurrency limits.
struct MoveSelection {
    private(set) var moves: [Move] = []
    private let map: ClusterMap
    private let limits: Planner.Limits
    private var transferCount = 0
    private var transfersByTarget: [NodeID: Int] = [:]
    private var transfersBySource: [NodeID: Int] = [:]
    /// The transfers to and from slow nodes. They are limited only for each link, because those over a broken
    /// link never end, and must not block the others (D110).
    private var slowTransfers: [NodePair: Int] = [:]
    private var promotionCount = 0
    private var removalCount = 0

    init(_ map: ClusterMap, limits: Planner.Limits) {
        self.map = map
        self.limits = limits
        for partition in map.partitions {
            guard let owner = partition.owner else { continue }
            let bypassed: [ReplicaID] = map.bypassedLearners(partition)
            for learner in partition.learners
            where !bypassed.contains(learner) && map.isLive(learner)
                && partition.targets.contains(learner.node)
            {
                countTransfer(to: learner.node, from: owner.node)
            }
        }
    }

    /// Selects at most one move per partition. `excluded` contains the partitions whose targets are about to
    /// change.
    mutating func select(excluding excluded: Set<PartitionID>) {
        // Handle the partitions with the fewest in-sync replicas first.
        let order = map.partitions.indices.sorted {
            (map.partitions[$0].inSync.count, $0) < (map.partitions[$1].inSync.count, $1)
        }
        for number in order {
            let (id, partition) = (PartitionID(number), map.partitions[number])
            guard !excluded.contains(id), let kind = nextMove(of: partition) else { continue }
            moves.append(Move(partition: id, revision: partition.revision, kind: kind))
        }
    }

    private mutating func nextMove(of partition: PartitionState) -> Move.Kind? {
        guard let owner = partition.owner, !partition.targets.isEmpty else { return nil }
        if let replica = missingReplica(of: partition, ownedBy: owner.node),
            hasTransferCapacity(to: replica.node, from: owner.node)
        {
            if partition.isFull { return surplusLearner(of: partition).map { .removeReplica($0) } }
            countTransfer(to: replica.node, from: owner.node)
            return .addLearner(replica)
        }
        if promotionCount < limits.promotionsMax, let node = successor(of: owner.node, in: partition) {
            promotionCount += 1
            return .promote(node.instance)
        }
        // Remove only learners. An unneeded in-sync replica is removed later, after the partition's owner has
        // demoted it to a learner.
        guard map.hasSurplus(partition), removalCount < limits.removalsMax,
            let surplus = partition.learners.first(where: { !partition.targets.contains($0.node) })
        else { return nil }
        removalCount += 1
        return .removeReplica(surplus)
    }

    /// Returns the node that should take over now: normally the intended owner, once all targets are in sync.
    /// A slow owner yields to any in-sync target, because it may be unable to reach the others (D110).
    private func successor(of owner: NodeID, in partition: PartitionState) -> NodeState? {
        guard partition.targets.first != owner else { return nil }
        let live = partition.inSync.filter(map.isLive)
        let ready = partition.targets.compactMap { map[$0] }.filter { live.contains($0.replica) }
        let isWhole = live.count + map.bypassedLearners(partition).count >= partition.targets.count
        // An owner that has not dropped a failed member may be waiting for its log (R20). A successor with an
        // older log would return the partition, and that wait would begin again for ever.
        let hasFailedMember: Bool = live.count < partition.inSync.count
        if isWhole, !hasFailedMember, ready.first?.id == partition.targets.first { return ready.first }
        guard map.slowNodes.contains(owner) else { return nil }
        return ready.first { !map.slowNodes.contains($0.id) }
    }

    private func missingReplica(of partition: PartitionState, ownedBy owner: NodeID) -> ReplicaID? {
        partition.targets.lazy.compactMap { map[$0] }.first { node in
            guard node.isUp, !partition.includes(node.id) else { return false }
            return slowLink(owner, node.id) == nil || hasTransferCapacity(to: node.id, from: owner)
        }?.replica
    }

    /// Returns the link between two nodes if either is marked as slow.
    private func slowLink(_ one: NodeID, _ other: NodeID) -> NodePair? {
        map.slowNodes.contains(one) || map.slowNodes.contains(other) ? NodePair(one, other) : nil
    }

    /// Returns a learner whose node is not a target of the partition. Prefers a learner whose node is down or
    /// has replaced its disk. Removing a learner is safe, because no committed record depends on it.
    private func surplusLearner(of partition: PartitionState) -> ReplicaID? {
        let unwanted = partition.learners.filter { !partition.targets.contains($0.node) }
        return unwanted.first { !map.isPresent($0) } ?? unwanted.first
    }

    private func hasTransferCapacity(to target: NodeID, from source: NodeID) -> Bool {
        if let link = slowLink(source, target) {
            return slowTransfers[link, default: 0] < limits.transfersPerNodeMax
        }
        return transferCount < limits.transfersMax
            && transfersByTarget[target, default: 0] < limits.transfersPerNodeMax
            && transfersBySource[source, default: 0] < limits.transfersPerNodeMax
    }

    private mutating func countTransfer(to target: NodeID, from source: NodeID) {
        if let link = slowLink(source, target) {
            slowTransfers[link, default: 0] += 1
            return
        }
        transferCount += 1
        transfersByTarget[target, default: 0] += 1
        transfersBySource[source, default: 0] += 1
    }
}
