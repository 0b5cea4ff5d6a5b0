import ApusBase
import Testing

@testable import ApusClusterCore

/// A simulated cluster for planner tests, without failures of its own. It applies every plan, lets learners
/// catch up, and assigns owners to unowned partitions.
struct Fleet {
    var state = ClusterState()
    var index: UInt64 = 0
    var planner = Planner()
    var hints = Planner.Hints()
    var random: SplitMix64

    /// The work needed to reach a stable placement.
    struct Work {
        var rounds = 0
        var copies = 0
        var promotions = 0
        var removals = 0
    }

    init(
        _ nodes: [(zone: String, weight: Int)], partitions: Int, replicationFactor: Int = 2, seed: UInt64 = 1
    ) {
        random = SplitMix64(seed: seed)
        planner.limits.promotionsMax = 16
        planner.limits.transfersPerNodeMax = 4
        let settings = ClusterSettings(replicationFactor: replicationFactor, inSyncMin: 1)
        run([ControlPlane.initialization(partitions: partitions, settings: settings, zone: nodes[0].zone)])
        run([.confirm(map.nodes[0].instance)])
        for node in nodes.dropFirst() { join(zone: node.zone, weight: node.weight) }
    }

    /// Creates a settled cluster of equally weighted nodes without zones.
    init(nodes: Int, partitions: Int, replicationFactor: Int = 2, seed: UInt64 = 1) {
        self.init(
            Array(repeating: ("", 1), count: nodes), partitions: partitions,
            replicationFactor: replicationFactor, seed: seed)
        settle()
    }

    var map: ClusterMap { state.map! }
    var replicationFactor: Int { map.settings.replicationFactor }

    mutating func run(_ commands: [Command]) {
        index += 1
        let applied = state.apply(ClusterEntry(time: Timestamp(rawValue: 0), commands: commands), at: index)
        for (command, outcome) in zip(commands, applied.outcomes) {
            if case .refused(let refusal) = outcome { Issue.record("\(refusal): \(command)") }
        }
        if let breach = map.firstViolation() { Issue.record("\(breach)") }
    }

    @discardableResult
    mutating func join(zone: String = "", weight: Int = 1) -> NodeID {
        let registration = ControlPlane.registration(store: Int(index) + 1, zone: zone, weight: weight)
        run([.register(registration)])
        let instance = map.nodes.last!.instance
        run([.confirm(instance)])
        return instance.node
    }

    mutating func declareDown(_ node: NodeID) {
        run([.nodeDown(node, map[node]!.incarnation, .silent)])
    }

    mutating func drain(_ node: NodeID) {
        run([.drain(node, map[node]!.incarnation, true)])
    }

    /// Computes and applies plans until the placement is stable.
    @discardableResult
    mutating func settle() -> Work {
        var work = Work()
        while work.rounds < 5000 {
            grantOwners()
            let plan = planner.plan(map, hints: hints)
            check(plan)
            for move in plan.moves {
                switch move.kind {
                case .addLearner: work.copies += 1
                case .promote: work.promotions += 1
                case .removeReplica: work.removals += 1
                }
            }
            if !plan.isEmpty { run(plan.commands) }
            let pending = catchUp()
            if plan.isEmpty, !pending { return work }
            work.rounds += 1
        }
        Issue.record("no fixed point after \(work.rounds) rounds")
        return work
    }

    private mutating func grantOwners() {
        var commands: [Command] = []
        for number in map.partitions.indices where map.partitions[number].owner == nil {
            let id = PartitionID(number)
            if let instance = map.promotionCandidates(for: id).first,
                let command = map.promotion(of: id, to: instance)
            {
                commands.append(command)
            }
        }
        if !commands.isEmpty { run(commands) }
    }

    /// Acts as the partition owners: drops departing replicas, and adds randomly chosen learners to the
    /// in-sync sets.
    ///
    /// - Returns: True if any partition had a departing replica or a live learner.
    private mutating func catchUp() -> Bool {
        var commands: [Command] = []
        var pending = false
        for (number, partition) in map.partitions.enumerated() where partition.owner != nil {
            let leaving = map.leavingReplicas(partition)
            if let member = partition.inSync.first(where: leaving.contains) {
                pending = true
                commands.append(
                    .changeInSync(PartitionID(number), partition.epoch, partition.revision, .drop(member)))
                continue
            }
            guard let learner = partition.learners.first(where: { map.isLive($0) && !leaving.contains($0) })
            else { continue }
            pending = true
            guard Int.random(in: 0..<3, using: &random) > 0, let instance = map[learner.node]?.instance else {
                continue
            }
            commands.append(
                .changeInSync(PartitionID(number), partition.epoch, partition.revision, .add(instance)))
        }
        if !commands.isEmpty { run(commands) }
        return pending
    }

    /// Checks the invariants of a plan.
    private func check(_ plan: Plan) {
        let limits = planner.limits
        for assignment in plan.assignments {
            #expect(Set(assignment.nodes).count == assignment.nodes.count, "a node twice: \(assignment)")
            #expect(assignment.nodes.count <= replicationFactor)
        }
        var touched = plan.assignments.map(\.partition)
        var copiesTo: [NodeID: Int] = [:]
        for (number, partition) in map.partitions.enumerated() {
            for learner in partition.learners where partition.targets.contains(learner.node) {
                copiesTo[learner.node, default: 0] += map.isLive(learner) && partition.owner != nil ? 1 : 0
            }
            for move in plan.moves where move.partition == PartitionID(number) {
                touched.append(move.partition)
                let copies = partition.inSync.filter(map.isLive).count
                switch move.kind {
                case .addLearner(let replica): copiesTo[replica.node, default: 0] += 1
                case .promote:
                    #expect(
                        copies >= min(replicationFactor, partition.targets.count),
                        "moves a partition that is at risk")
                case .removeReplica(let replica):
                    #expect(!partition.inSync.contains(replica), "R19: removes a member of the in-sync set")
                    let others = partition.inSync.filter { map.isLive($0) && $0 != replica }.count
                    #expect(
                        others >= replicationFactor || partition.isFull,
                        "gives up a copy of a partition at risk")
                }
            }
        }
        #expect(Set(touched).count == touched.count, "two changes of one partition in one plan")
        // Check the transfer limits only if the plan adds a learner. A node that returns with many replicas
        // can exceed them without any planned move.
        for move in plan.moves {
            guard case .addLearner(let replica) = move.kind else { continue }
            #expect(copiesTo[replica.node, default: 0] <= limits.transfersPerNodeMax)
            #expect(copiesTo.values.reduce(0, +) <= limits.transfersMax)
        }
        let promotions = plan.moves.count { if case .promote = $0.kind { true } else { false } }
        #expect(promotions <= limits.promotionsMax)
    }

    // MARK: Results

    func replicaCount(_ node: NodeID) -> Int { map.partitions.count { $0.inSync.includes(node) } }
    func ownedCount(_ node: NodeID) -> Int { map.partitions.count { $0.owner?.node == node } }

    /// Returns the placement and balance violations of the settled cluster.
    func placementViolations() -> [String] {
        var placementViolations: [String] = []
        let usable = map.nodes.filter { $0.isUp && !$0.isDraining && $0.profile.weight > 0 }
        let copies = min(replicationFactor, usable.count)
        for (number, partition) in map.partitions.enumerated() {
            let nodes = partition.inSync.map(\.node)
            if nodes.count != copies || !partition.learners.isEmpty {
                placementViolations.append(
                    "partition \(number) has \(nodes.count) copies instead of \(copies)")
            }
            if partition.owner?.node != partition.targets.first {
                placementViolations.append("partition \(number) is not owned by its wanted owner")
            }
        }
        let placement = Placement(map, limits: planner.limits, hints: hints)
        for (index, node) in map.nodes.enumerated() {
            let share = placement.shares.replicasPerNode[index]
            if !placement.balancedRange(share).contains(replicaCount(node.id)) {
                placementViolations.append(
                    "node \(node.id.rawValue) has \(replicaCount(node.id)) copies of a share of \(share)")
            }
            let owns = placement.ownerShares[index]
            if !placement.balancedRange(owns).contains(ownedCount(node.id)) {
                placementViolations.append(
                    "node \(node.id.rawValue) owns \(ownedCount(node.id)) of a share of \(owns)")
            }
        }
        return placementViolations
    }

    /// Counts the partitions with more replicas in one zone than necessary.
    func zoneViolations() -> Int {
        let shares = Placement(map, limits: planner.limits, hints: hints).shares
        return map.partitions.count { partition in
            let zones = partition.inSync.compactMap { map[$0.node]?.profile.zone }
            return zones.contains { zone in zones.count { $0 == zone } > shares.replicasPerZoneMax }
        }
    }

    /// Returns, for each running node, the number of other nodes with which it shares partitions.
    func scatterWidths() -> [Int] {
        map.nodes.filter(\.isUp).map { node in
            Set(map.partitions.filter { $0.inSync.includes(node.id) }.flatMap { $0.inSync.map(\.node) }).count
                - 1
        }
    }
}
