import ApusBase
import ApusClusterCore
import ApusProtocol

extension ClusterDocument {
    /// Fills in the fields that come from the partition map.
    mutating func fillMapFields(_ map: ClusterMap) {
        mapVersion = map.version.rawValue
        formatVersion = Int(map.formatVersion.rawValue)
        replicationFactor = map.settings.replicationFactor
        inSyncMin = map.settings.inSyncMin
        voterTarget = map.settings.voterTarget
        nodes = map.nodes.count
        nodesUp = map.nodes.count { $0.isUp }
        voters = map.voters.voters.map(\.node.rawValue)
        partitions = map.partitions.count
        partitionsAtRisk = map.partitions.count { map.isAtRisk($0) }
        partitionsWithoutOwner = map.partitions.count { $0.owner == nil }
        partitionsOffline = map.partitions.count { map.isOffline($0) }
        let slow: [UInt64] = map.slowNodes.filter { map[$0]?.isUp == true }.map(\.rawValue)
        slowNodes = slow.isEmpty ? nil : slow
        bootstrapping = map.bootstrap == nil ? nil : true
        survivesNodeLoss = map.survivesNodeLoss
    }

    /// Reports broken links, and rebuilds that lack disk space now or would after the loss of a node.
    mutating func reportRepairProblems(_ map: ClusterMap, reports: [NodeID: NodeReport]) {
        var messages: [String] = message.map { [$0] } ?? []
        let faults = ReportedFaults(reports)
        if case let nodes = faults.unreachableNodes, !nodes.isEmpty {
            let names: String = nodes.prefix(8).map { "node \($0.rawValue)" }.joined(separator: ", ")
            messages.append("no other node can reach \(names); check its process and its network")
        }
        if case let links = faults.brokenLinks, !links.isEmpty {
            let pairs = links.map { $0.ends.map(\.rawValue) }
            let names = pairs.prefix(8).map { "between node \($0[0]) and node \($0[1])" }
            brokenLinks = pairs
            messages.append("the link is broken \(names.joined(separator: ", ")); check firewalls and routes")
        }
        let space = SpaceLimits(reports, partitionCount: map.partitions.count)
        let blockedCount = space.blockedPartitionCount(in: map)
        let irreplaceable = space.irreplaceableNodes(in: map).map(\.rawValue)
        let advice = "add disk space or a node"
        if blockedCount > 0 {
            partitionsLackingSpace = blockedCount
            let work: String = map.bootstrap == nil ? "rebuild" : "replication"
            messages.append("the \(work) of \(blockedCount) partitions lacks disk space; \(advice)")
        } else if !irreplaceable.isEmpty {
            irreplaceableNodes = irreplaceable
            messages.append("if a node fails, the others lack the disk space for its replicas; \(advice)")
        }
        if !messages.isEmpty { message = messages.joined(separator: "; ") }
    }

    /// Reports damaged replicas and their repairs.
    mutating func reportDamage(_ map: ClusterMap, reports: [NodeID: NodeReport]) {
        let repairedCount: Int = reports.values.reduce(0) { $0 + $1.repairedCount }
        if repairedCount > 0 { replicasRepaired = repairedCount }
        reportSetAsideCopies(reports)
        let affected: [NodeID: NodeReport] = reports.filter { $0.value.damagedCount > 0 }
        guard !affected.isEmpty else { return }
        replicasDamaged = affected.values.reduce(0) { $0 + $1.damagedCount }
        survivesNodeLoss = false
        let unavailableCount: Int = ReportedFaults(reports).partitionsWithoutIntactReplica(in: map).count
        partitionsOffline = map.partitions.count(where: map.isOffline) + unavailableCount
        let names: String = affected.keys.sorted().map { "node \($0.rawValue)" }.joined(separator: ", ")
        let advice: String = """
            data is damaged on \(names); a partition is rebuilt if it has an intact replica; otherwise start \
            the nodes that are down, and as a last resort stop all nodes and run `apus cluster recover` \
            with all their data directories
            """
        message = message.map { "\(advice); \($0)" } ?? advice
    }

    private mutating func reportSetAsideCopies(_ reports: [NodeID: NodeReport]) {
        let affected: [NodeID: NodeReport] = reports.filter { $0.value.setAsideCount > 0 }
        guard !affected.isEmpty else { return }
        replicasSetAside = affected.values.reduce(0) { $0 + $1.setAsideCount }
        let names: String = affected.keys.sorted().map { "node \($0.rawValue)" }.joined(separator: ", ")
        let advice: String = """
            the cluster may lack acknowledged data that was set aside on \(names); read each folder in the \
            data directory's set-aside/ with `apus salvage --hold`, then remove it
            """
        message = message.map { "\(advice); \($0)" } ?? advice
    }

    /// Reports the partitions whose replicas have different contents (D223).
    mutating func reportDifferences(reports: [NodeID: NodeReport]) {
        let partitions: [PartitionID] = Set(reports.values.flatMap(\.differingPartitions)).sorted()
        guard let first = partitions.first else { return }
        differingPartitions = partitions.map(\.rawValue)
        let suffix: String = partitions.count > 1 ? " and \(partitions.count - 1) more" : ""
        let advice: String = """
            the replicas of partition \(first.rawValue)\(suffix) have different contents; see the nodes' \
            logs, and "Replicas differ" in the recovery runbook
            """
        message = message.map { "\(advice); \($0)" } ?? advice
    }

    /// Lists the slow nodes if they are the majority, which the cluster does not mark in the map (D45).
    mutating func reportSlowMajority(_ map: ClusterMap, scores: [NodeID: UInt8]) {
        let running: [NodeID] = map.nodes.filter(\.isUp).map(\.id)
        let slow: [NodeID] = running.filter {
            scores[$0, default: 0] >= SlowNodeDetector.slowScore || map.slowNodes.contains($0)
        }
        guard slow.count * 2 > running.count else { return }
        slowNodes = slow.map(\.rawValue)
        message = message ?? "most nodes are slow; check their disks, CPU and memory, or reduce the load"
    }
}

extension ClusterMap {
    var awaitsJoins: Bool {
        switch bootstrap {
        case .awaitingShares(_, let count)?, .awaitingNodes(let count, _)?: nodes.count < count
        case .replicating?, nil: false
        }
    }

    /// Explains what the bootstrap is waiting for, or is nil after the bootstrap.
    package var bootstrapAdvice: String? {
        guard let bootstrap else { return nil }
        if let shareHolders { return advice(awaiting: shareHolders) }
        let progress: String = progressAdvice(in: bootstrap)
        guard partitions.contains(where: isOffline) else { return progress }
        return "\(progress); if a node that is down has lost its disk, \(Self.lostDiskAdvice)"
    }

    private func progressAdvice(in bootstrap: Bootstrap) -> String {
        guard case .awaitingNodes(let count, _) = bootstrap, nodes.count(where: \.isUp) < count else {
            return replicationAdvice
        }
        // The cluster knows how many nodes to expect, but learns their addresses only when they join.
        let joined: [String] = nodes.prefix(16).map {
            "node \($0.id.rawValue) at \($0.profile.clientAddress)" + ($0.isUp ? "" : " (starting or down)")
        }
        let remedy: String =
            nodes.count < count
            ? "start the others, and add them with `apus cluster join`"
            : """
            start the nodes that are down, and check that all nodes can reach each other's --advertise \
            addresses; to serve from the first node alone meanwhile, run `apus cluster configure \
            --replication-factor 1 --in-sync-min 1 --voters 1` on it
            """
        return """
            the cluster serves no requests until its \(count) nodes have joined and are running; \
            \(nodes.count) joined so far\(nodes.count > joined.count ? ", including" : ":") \
            \(joined.joined(separator: ", ")); \(remedy)
            """
    }

    private var replicationAdvice: String {
        let waitingCount: Int = partitions.count { $0.inSync.count < inSyncMin }
        guard waitingCount > 0 else {
            return "the cluster is new; each partition serves requests once it has all its replicas"
        }
        return """
            the cluster is new, and \(waitingCount) of its \(partitions.count) partitions are unavailable \
            until they have all their replicas
            """
    }

    private func advice(awaiting holders: ShareHolders) -> String {
        let waiting: [Int] = holders.waitingShares(in: self)
        let absent: Set<Int> = Set(holders.missingShares(in: self)).subtracting(waiting)
        let groups: KeyValuePairs<String, [Int]> = [
            "missing shares": absent.sorted(), "shares on members that are starting or down": waiting,
        ]
        let lists: [String] = groups.filter { !$0.value.isEmpty }.map { label, numbers in
            let first: String = numbers.prefix(16).map { "\($0)" }.joined(separator: ", ")
            return "\(label): \(first)\(numbers.count > 16 ? " and more" : "")"
        }
        let fallback: String = voters.voters.count == 1 ? "; \(Self.lostFirstNodeAdvice)" : ""
        return """
            the cluster serves no requests until running nodes hold all shares of the restore plan \
            \(holders.planName); \(lists.joined(separator: "; ")); start their nodes, or restore each on a \
            new node with `apus backup restore --plan FILE --share NUMBER`, and add the nodes with `apus \
            cluster join`\(fallback)
            """
    }

    /// The remedy if a cluster that waits for shares loses its only voter. This map may be outdated, so only
    /// the directories of all nodes prove that nothing was acknowledged.
    static let lostFirstNodeAdvice: String = """
        if the only voter is lost, stop all nodes, and see "Lose a disk during a restore" in the recovery \
        runbook
        """

    /// The remedy if a new cluster loses the only replica of some partitions.
    static let lostDiskAdvice: String = """
        keep the other nodes' directories, which may have acknowledged writes: stop all nodes, and run `apus \
        cluster recover` with those directories and a restore of the whole backup, on a disk with room for \
        two copies of all data (see "Lose a disk during a restore" in the recovery runbook)
        """

    /// Explains why a cluster with fewer nodes than its in-sync minimum is unavailable.
    var missingNodesAdvice: String? {
        guard nodes.count < settings.inSyncMin else { return nil }
        return """
            the cluster serves no requests until it has \(settings.inSyncMin) nodes; add nodes with `apus \
            cluster join`, or keep fewer replicas with `apus cluster configure --replication-factor \
            \(nodes.count)`
            """
    }

    /// A warning if the cluster has several nodes, but keeps only one replica of each partition.
    var singleReplicaWarning: String? {
        let usableCount: Int = nodes.count { $0.isUp && !$0.isDraining && $0.profile.weight > 0 }
        guard settings.replicationFactor == 1, usableCount > 1 else { return nil }
        return """
            each partition has one replica, so the loss of any disk loses data; add replicas with `apus \
            cluster configure --replication-factor 2`
            """
    }
}

extension NodesDocument {
    /// Describes all nodes. `me` is the responding node, and `views` is its failure detector's state.
    init(_ map: ClusterMap, me: NodeID, views: [NodeID: MemberView]) {
        var (owned, inSync, learned): ([NodeID: Int], [NodeID: Int], [NodeID: Int]) = ([:], [:], [:])
        for partition in map.partitions {
            if let owner = partition.owner { owned[owner.node, default: 0] += 1 }
            for member in partition.inSync { inSync[member.node, default: 0] += 1 }
            for learner in partition.learners { learned[learner.node, default: 0] += 1 }
        }
        self.init(
            nodes: map.nodes.map { node in
                let (id, profile, view) = (node.id, node.profile, views[node.id])
                return Node {
                    ($0.node, $0.state, $0.draining) = (
                        id.rawValue, "\(node.liveness)", node.isDraining
                    )
                    ($0.zone, $0.weight, $0.store) = (profile.zone, profile.weight, "\(node.store)")
                    ($0.meshAddress, $0.clientAddress) = (profile.meshAddress, profile.clientAddress)
                    ($0.since, $0.incarnation) = (
                        ClusterAdministrator.iso8601(node.changedAt), node.incarnation.rawValue
                    )
                    ($0.consensus, $0.health) = (
                        Self.consensusRole(of: id, in: map.voters), view?.meta.health
                    )
                    ($0.owns, $0.inSync, $0.learns) = (owned[id] ?? 0, inSync[id] ?? 0, learned[id] ?? 0)
                    $0.slow = node.isUp && map.slowNodes.contains(id) ? true : nil
                    $0.gossip = id == me ? "self" : view.map { "\($0.state)" }
                    $0.gossipSince = view.map { ClusterAdministrator.iso8601($0.changedAt) }
                }
            })
    }

    private static func consensusRole(of node: NodeID, in voters: VoterList) -> String? {
        if voters.voters.contains(where: { $0.node == node }) { return "voter" }
        return voters.learners.contains { $0.node == node } ? "learner" : nil
    }
}

extension PartitionsDocument {
    init(_ map: ClusterMap, reports: [NodeID: NodeReport]) {
        self.init(
            partitions: map.partitions.enumerated().map { number, partition in
                Partition {
                    ($0.partition, $0.state) = (UInt32(number), Self.state(of: partition, in: map))
                    ($0.epoch, $0.owner) = (partition.epoch.rawValue, partition.owner?.node.rawValue)
                    $0.inSync = partition.inSync.map(\.node.rawValue)
                    let bypassed: [UInt64] = map.bypassedReplicas(partition).map(\.node.rawValue)
                    $0.bypassed = bypassed.isEmpty ? nil : bypassed
                    $0.learners = partition.learners.map(\.node.rawValue)
                    $0.targets = partition.targets.map(\.rawValue)
                    $0.dataLossGeneration = partition.dataLossGeneration
                }
            })
        for partition in ReportedFaults(reports).partitionsWithoutIntactReplica(in: map) {
            partitions[Int(partition.rawValue)].state = "offline"
        }
    }

    /// Returns the partition's status label, choosing the most severe if several apply.
    private static func state(of partition: PartitionState, in map: ClusterMap) -> String {
        if map.isOffline(partition) { return "offline" }
        if partition.owner == nil { return "unowned" }
        return map.isAtRisk(partition) ? "atRisk" : "ok"
    }
}

extension ClusterSettings {
    /// Returns a copy of these settings in which each non-nil field of `request` replaces the current value.
    /// If only the replication factor changes, the in-sync minimum becomes that factor's default.
    func applying(_ request: ClusterRequest.Settings) -> ClusterSettings {
        let factor: Int = request.replicationFactor ?? replicationFactor
        let keptMinimum: Int? = factor == replicationFactor ? inSyncMin : nil
        return ClusterSettings(
            replicationFactor: factor,
            inSyncMin: request.inSyncMin ?? keptMinimum, voterTarget: request.voters ?? voterTarget)
    }

    /// The settings as the JSON document that is stored in backups.
    package var document: ClusterRequest.Settings {
        .init(replicationFactor: replicationFactor, inSyncMin: inSyncMin, voters: voterTarget)
    }
}
