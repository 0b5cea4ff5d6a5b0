import ApusBase

/// The planner's working state: each partition's target nodes, and the resulting load on each node. Nodes are
/// identified by their index in `map.nodes`.
struct Placement {
    let map: ClusterMap
    let limits: Planner.Limits
    let shares: FairShares
    let ring: PlacementRing
    let zones: [Int]
    /// Whether each node may keep its replicas.
    let mayKeepReplicas: [Bool]
    /// Whether each node may receive new replicas.
    let acceptsReplicas: [Bool]
    /// The number of partitions that each node would own if ownership were balanced.
    let ownerShares: [Double]
    /// Whether each node reports that it is shutting down or unhealthy.
    let isUnfit: [Bool]
    let limitsScatter: Bool
    private let hints: Planner.Hints

    /// Each partition's target nodes, with the intended owner first.
    private(set) var targets: [[Int]]
    /// Whether each partition has an owner, no learners, and an in-sync set that equals its targets.
    /// Rebalancing moves only the replicas of settled partitions.
    private(set) var isSettled: [Bool]
    /// Whether each partition is offline, which excludes it from planning.
    let isOffline: [Bool]
    /// Whether this is the first placement of a cluster that has waited for its nodes.
    private let isFirstPlacement: Bool
    /// The number of replicas assigned to each node.
    private(set) var load: [Int]
    private(set) var ownedCounts: [Int]
    private var sharedPartitionCounts: [[Int: Int]]

    init(_ map: ClusterMap, limits: Planner.Limits, hints: Planner.Hints) {
        self.map = map
        self.limits = limits
        self.hints = hints
        let nodes = map.nodes
        let mayKeepReplicas: [Bool] = Self.usableNodes(in: map, hints: hints)
        self.mayKeepReplicas = mayKeepReplicas
        acceptsReplicas = nodes.indices.map { mayKeepReplicas[$0] && nodes[$0].isUp }
        let weights = nodes.indices.map { mayKeepReplicas[$0] ? Double(nodes[$0].profile.weight) : 0 }
        let names = Set(nodes.map(\.profile.zone)).sorted()
        zones = nodes.map { node in names.firstIndex(of: node.profile.zone) ?? 0 }
        let shares = FairShares(
            weights: weights, zones: zones, partitions: map.partitions.count,
            replicationFactor: map.settings.replicationFactor)
        self.shares = shares
        ring = PlacementRing(map.constants.ring, nodes: nodes.map(\.id), weights: weights)
        limitsScatter = mayKeepReplicas.count { $0 } >= limits.scatterNodesMin
        isUnfit = nodes.map { hints.unfitNodes.contains($0.id) }
        let mayOwn = nodes.map { !hints.ineligibleOwners.contains($0.id) && !map.slowNodes.contains($0.id) }
        ownerShares = FairShares.distribute(
            Double(map.partitions.count),
            weights: nodes.indices.map { mayOwn[$0] ? shares.replicasPerNode[$0] : 0 },
            limits: shares.replicasPerNode)

        load = Array(repeating: 0, count: nodes.count)
        ownedCounts = load
        sharedPartitionCounts = Array(repeating: [:], count: nodes.count)
        (targets, isSettled) = ([], [])
        isOffline = map.partitions.map(map.isOffline)
        let hasData: Bool? = if case .awaitingNodes(_, let hasData)? = map.bootstrap { hasData } else { nil }
        isFirstPlacement = hasData != nil
        for (number, partition) in map.partitions.enumerated() {
            // A new cluster rebalances only its empty partitions, whose targets change without a transfer.
            let isEmpty: Bool = hasData == false && partition.epoch.rawValue == 0
            let kept = isEmpty ? [] : keptTargets(of: number)
            targets.append([])
            for node in kept { place(node, in: number) }
            let matchesTargets: Bool =
                kept.count == shares.replicasPerPartition && kept.map { nodes[$0].id } == partition.targets
                && partition.learners.isEmpty && partition.owner != nil
                && partition.inSync.map(\.node) == partition.targets.sorted()
            isSettled.append(hasData == false ? isEmpty : matchesTargets)
        }
    }

    /// Returns whether each node may hold replicas. A slow node may not, unless the other nodes lack a node
    /// or a zone for some replica (D47).
    static func usableNodes(in map: ClusterMap, hints: Planner.Hints) -> [Bool] {
        var isUsable: [Bool] = map.nodes.map {
            !$0.isDraining && $0.profile.weight > 0
                && ($0.liveness != .down || hints.awaitedNodes.contains($0.id))
        }
        let factor: Int = map.settings.replicationFactor
        for slow in map.slowNodes.compactMap(map.index(of:)) {
            let zones: [String] = map.nodes.indices.filter { isUsable[$0] && $0 != slow }
                .map { map.nodes[$0].profile.zone }
            let keepsZones: Bool = zones.contains(map.nodes[slow].profile.zone) || Set(zones).count >= factor
            if zones.count >= factor, keepsZones { isUsable[slow] = false }
        }
        return isUsable
    }

    /// Returns the partition's target nodes that may keep their replicas, limited to the replication factor.
    /// If the partition has no targets yet, starts from the nodes that hold its records.
    private func keptTargets(of number: Int) -> [Int] {
        let partition = map.partitions[number]
        var wanted = targetsWithReturnedNodes(of: number)
        if wanted.isEmpty {
            let present = [partition.owner?.replica].compactMap { $0 } + partition.inSync + partition.learners
            for replica in present where !wanted.contains(replica.node) { wanted.append(replica.node) }
        }
        wanted.removeAll { hints.space.isRejected(number, by: $0, in: map) }
        var kept = wanted.compactMap { map.index(of: $0) }.filter { mayKeepReplicas[$0] }
        while kept.count > shares.replicasPerPartition {
            // Prefer to drop a target that is not in sync.
            let surplus = kept.lastIndex { !partition.inSync.contains(map.nodes[$0].replica) }
            kept.remove(at: surplus ?? kept.count - 1)
        }
        return kept
    }

    /// Returns the partition's targets. If a node has returned with its replica, it takes the place of a
    /// replacement that is not in sync yet, which saves a copy in each direction (D113).
    private func targetsWithReturnedNodes(of number: Int) -> [NodeID] {
        let partition = map.partitions[number]
        var wanted = partition.targets
        guard !hints.returnedNodes.isEmpty, map.isAtRisk(partition) else { return wanted }
        for node in partition.learners.map(\.node)
        where hints.returnedNodes.contains(node) && !wanted.contains(node) {
            let unfinished = wanted.firstIndex {
                !partition.inSync.includes($0) && !hints.returnedNodes.contains($0)
            }
            guard let unfinished, let index = map.index(of: node) else { continue }
            if acceptsReplicas[index], hasSpace(index, for: number) { wanted[unfinished] = node }
        }
        return wanted
    }

    /// The resulting targets of all partitions that are not offline.
    var assignments: [TargetAssignment] {
        targets.indices.filter { !isOffline[$0] }.map { number in
            TargetAssignment(
                partition: PartitionID(number), nodes: targets[number].map { map.nodes[$0].id })
        }
    }

    // MARK: Mutations that maintain the counters

    mutating func place(_ node: Int, in partition: Int) {
        for other in targets[partition] {
            sharedPartitionCounts[other][node, default: 0] += 1
            sharedPartitionCounts[node][other, default: 0] += 1
        }
        if targets[partition].isEmpty { ownedCounts[node] += 1 }
        targets[partition].append(node)
        load[node] += 1
    }

    /// Replaces the partition's target node `old` with `new`. If `old` was the intended owner, `new` becomes
    /// the intended owner.
    mutating func replace(_ old: Int, by new: Int, in partition: Int) {
        guard let role = targets[partition].firstIndex(of: old) else { return }
        for other in targets[partition] where other != old {
            for (a, b) in [(old, other), (other, old)] {
                sharedPartitionCounts[a][b, default: 0] -= 1
                if sharedPartitionCounts[a][b] == 0 { sharedPartitionCounts[a][b] = nil }
            }
            sharedPartitionCounts[other][new, default: 0] += 1
            sharedPartitionCounts[new][other, default: 0] += 1
        }
        targets[partition][role] = new
        if role == 0 {
            ownedCounts[old] -= 1
            ownedCounts[new] += 1
        }
        load[old] -= 1
        load[new] += 1
        isSettled[partition] = false
    }

    /// Makes one of the partition's targets its intended owner.
    mutating func makeOwner(_ node: Int, of partition: Int) {
        guard let role = targets[partition].firstIndex(of: node), role > 0 else { return }
        ownedCounts[targets[partition][0]] -= 1
        ownedCounts[node] += 1
        targets[partition].swapAt(0, role)
    }

    // MARK: Bounds

    /// Whether balancing must keep the partition's intended owner. A slow node never keeps a partition.
    func isHeld(_ partition: Int) -> Bool {
        guard hints.heldPartitions.contains(PartitionID(partition)), let owner = targets[partition].first
        else {
            return false
        }
        return !map.slowNodes.contains(map.nodes[owner].id)
    }

    func hasSpace(_ node: Int, for partition: Int) -> Bool {
        hints.space.fits(partition, on: map.nodes[node].id, load: load[node], in: map)
    }

    /// Returns the range of loads that need no rebalancing. The range is `share` plus or minus the
    /// `hysteresis` fraction, widened to whole numbers.
    func balancedRange(_ share: Double) -> ClosedRange<Int> {
        // The first placement needs no hysteresis, because it moves nothing.
        if isFirstPlacement { return Int(share)...Int(share.rounded(.up)) }
        let low = min((share * (1 - limits.hysteresis)).rounded(.down), share.rounded(.up) - 1)
        let high = max((share * (1 + limits.hysteresis)).rounded(.up), share.rounded(.down) + 1)
        return Int(max(0, low))...Int(max(0, share > 0 ? high : 0))
    }

    func relativeLoad(_ node: Int) -> Double { Double(load[node]) / max(shares.replicasPerNode[node], 0.001) }

    /// Returns whether `from` would still be at least as loaded as `to`, relative to their shares, after
    /// moving one replica.
    func improvesBalance(from: Int, to: Int) -> Bool {
        Double(load[from] - 1) * shares.replicasPerNode[to] >= Double(load[to] + 1)
            * shares.replicasPerNode[from]
    }

    /// Returns the number of replicas by which `node`'s zone would exceed `replicasPerZoneMax` if `node` were
    /// added to the partition, replacing `old` if given.
    func zoneExcess(of node: Int, in partition: Int, insteadOf old: Int? = nil) -> Int {
        let inZone = targets[partition].count { $0 != old && $0 != node && zones[$0] == zones[node] }
        return max(0, inZone + 1 - shares.replicasPerZoneMax)
    }

    /// Returns how far adding `node` to the partition would push nodes beyond `scatterWidthMax`, the number
    /// of peers with which a node may share partitions. `old` is the target being replaced, if any.
    func scatterExcess(of node: Int, in partition: Int, insteadOf old: Int? = nil) -> Int {
        guard limitsScatter else { return 0 }
        var excess = 0
        var newPeers = 0
        for other in targets[partition] where other != old && sharedPartitionCounts[node][other] == nil {
            newPeers += 1
            if sharedPartitionCounts[other].count >= limits.scatterWidthMax { excess += 1 }
        }
        return excess
            + max(0, min(newPeers, sharedPartitionCounts[node].count + newPeers - limits.scatterWidthMax))
    }
}
