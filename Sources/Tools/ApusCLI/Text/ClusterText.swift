import ApusProtocol

/// Formats cluster information for the terminal.
package enum ClusterText {
    static let unknownState: String =
        "the cluster's state is unknown, because this node cannot reach a majority of the voters"
    private static let nodeColors: [String: Style.Color] = ["up": .green, "joining": .yellow]

    package static func summaryLines(_ cluster: ClusterDocument, _ style: Style) -> [String] {
        let message = cluster.message.map { Phrases.oneLine($0) }
        guard cluster.member else { return [message ?? "the node is not a member of a cluster"] }
        var lines: [String] = []
        func line(_ name: String, _ value: String?) {
            guard let value else { return }
            lines.append(style(.faint, name.padded(to: 12)) + value)
        }
        let part = cluster.founder == true ? " (issues join tokens)" : ""
        line("cluster", cluster.cluster.map { Phrases.oneLine($0) })
        line("this node", cluster.node.map { "\($0)\(part)" })
        line("leader", cluster.leader.map { "node \($0)" })
        line("voters", cluster.voters.map { spaceSeparated($0) })
        if let nodes = cluster.nodes, cluster.isOutdated == true {
            line("nodes", style(.yellow, "\(nodes), state unknown"))
        } else if let nodes = cluster.nodes, let up = cluster.nodesUp {
            let text = up == nodes ? "\(nodes), all up" : "\(nodes), \(up) up"
            line("nodes", up == nodes ? text : style(.yellow, text))
        }
        line("slow nodes", cluster.slowNodes.map { style(.yellow, spaceSeparated($0)) })
        line("replicas", cluster.replicationFactor.map { "\($0) per partition" })
        if let count = cluster.partitions { line("partitions", "\(count)\(problems(of: cluster, style))") }
        line("repaired", cluster.replicasRepaired.map { "\($0) damaged \($0 == 1 ? "replica" : "replicas")" })
        line("map", cluster.mapVersion.map { "version \($0)" })
        line("format", cluster.formatVersion.map { "version \($0)" })
        for (index, node) in (cluster.releases ?? []).enumerated() {
            var text = "node \(node.node): \(node.release.map { Phrases.oneLine($0) } ?? "unknown")"
            if let version = node.supportedFormatVersion { text += ", supports format version \(version)" }
            if let version = node.keptFormatVersion { text += ", --keep-format-version \(version)" }
            line(index == 0 ? "releases" : "", text)
        }
        line("hold", cluster.hold.map { style(.yellow, Phrases.oneLine($0)) })
        if let advice = upgradeAdvice(cluster) { lines.append(style(.yellow, advice)) }
        if let message { lines.append(style(.yellow, message)) }
        return lines
    }

    /// Returns advice on how to finish an upgrade, or nil if no action is needed.
    private static func upgradeAdvice(_ cluster: ClusterDocument) -> String? {
        guard let version = cluster.formatVersion, let releases = cluster.releases,
            let newest = releases.compactMap(\.supportedFormatVersion).max(), newest > version
        else { return nil }
        let pending = releases.filter { $0.supportedFormatVersion != newest }.map(\.node)
        guard pending.isEmpty else {
            let nodes = pending.count == 1 ? "node" : "nodes"
            return
                """
                format version \(newest) requires the new release to run on \
                \(nodes) \(spaceSeparated(pending))
                """
        }
        guard releases.contains(where: { $0.keptFormatVersion != nil }) else { return nil }
        return "all nodes support format version \(newest); run `apus cluster upgrade` to raise it"
    }

    private static func problems(of cluster: ClusterDocument, _ style: Style) -> String {
        guard cluster.isOutdated != true else { return ", " + style(.yellow, "state unknown") }
        var parts: [String] = []
        if let count = cluster.replicasDamaged {
            parts.append(style(.red, "\(count) damaged \(count == 1 ? "replica" : "replicas")"))
        }
        if let count = cluster.replicasSetAside {
            parts.append(style(.red, "\(count) \(count == 1 ? "replica" : "replicas") set aside"))
        }
        if let count = cluster.partitionsLowOnDisk, count > 0 {
            parts.append(style(.red, "\(count) rejecting new data"))
        }
        if let count = cluster.differingPartitions?.count {
            parts.append(style(.red, "\(count) with differing replicas"))
        }
        if let count = cluster.partitionsOffline, count > 0 { parts.append(style(.red, "\(count) offline")) }
        if let count = cluster.partitionsWithoutOwner, count > 0 {
            parts.append(style(.yellow, "\(count) without an owner"))
        }
        if let count = cluster.partitionsAtRisk, count > 0 {
            // In a new cluster, such a partition serves no requests yet (R22).
            let condition: String =
                cluster.bootstrapping == true ? "waiting for replicas" : "under-replicated"
            parts.append(style(.yellow, "\(count) \(condition)"))
        }
        if parts.isEmpty {
            guard cluster.partitionsOffline != nil else { return "" }
            let isSlow: Bool = (cluster.slowNodes?.count ?? 0) * 2 > cluster.nodesUp ?? 0
            if isSlow { return ", " + style(.yellow, "all in sync, but slow") }
            let isUnreplicated: Bool = cluster.replicationFactor == 1 && (cluster.nodes ?? 1) > 1
            return ", "
                + (isUnreplicated ? style(.yellow, "all available, but not replicated") : "all healthy")
        }
        return ", " + parts.joined(separator: ", ")
    }

    package static func nodes(_ document: NodesDocument, now: Instant, _ style: Style) -> [String] {
        var table = TextTable(
            "NODE", "STATE", "FOR", "GOSSIP", "FOR", "ZONE", "CONSENSUS", "OWNS", "IN SYNC", "LEARNING",
            "CLIENTS", "MESH", right: ["NODE", "FOR", "OWNS", "IN SYNC", "LEARNING"])
        for node in document.nodes {
            let since = Instant(node.since).map { Phrases.duration(now - $0) } ?? ""
            let gossipAge =
                node.gossipSince.flatMap { Instant($0) }.map { Phrases.duration(now - $0) } ?? ""
            let state = node.state + (node.draining ? ", draining" : "") + (node.slow == true ? ", slow" : "")
            table.add([
                .init(String(node.node)), .init(Phrases.oneLine(state), nodeColors[node.state] ?? .red),
                .init(since), gossipCell(node), .init(gossipAge), .init(Phrases.oneLine(node.zone)),
                .init(Phrases.oneLine(node.consensus ?? "")),
                .init(String(node.owns)), .init(String(node.inSync)), .init(String(node.learns)),
                .init(Phrases.oneLine(node.clientAddress)), .init(Phrases.oneLine(node.meshAddress)),
            ])
        }
        return table.lines(style) + (document.nodes.first?.state == "unknown" ? [unknownState] : [])
    }

    /// The node's gossip state, as seen by the queried node.
    private static func gossipCell(_ node: NodesDocument.Node) -> TextTable.Cell {
        guard let gossip = node.gossip else { return .init("") }
        if gossip == "self" { return .init("(this node)") }
        let word = Phrases.oneLine(gossip)
        let isDegraded = node.gossip == "alive" && (node.health ?? 0) > 0
        let text = isDegraded ? "\(word), health \(node.health ?? 0) of 8" : word
        switch gossip {
        case "alive": return .init(text, isDegraded ? .yellow : .green)
        case "suspect", "left": return .init(text, .yellow)
        default: return .init(text, .red)
        }
    }

    package static func partitions(
        _ document: PartitionsDocument, onlyTroubled: Bool = false, on node: UInt64? = nil, _ style: Style
    ) -> [String] {
        let shown = document.partitions.filter { partition in
            let isThere = node.map { (partition.inSync + partition.learners).contains($0) } ?? true
            return isThere && (!onlyTroubled || partition.state != "ok")
        }
        let notes = document.partitions.first?.state == "unknown" ? [unknownState] : []
        guard !shown.isEmpty else {
            let isHealthy = onlyTroubled && document.partitions.allSatisfy { $0.state == "ok" }
            return [
                isHealthy ? "all \(document.partitions.count) partitions are ok" : "no matching partitions"
            ] + notes
        }
        var table = TextTable(
            "PARTITION", "STATE", "EPOCH", "OWNER", "IN SYNC", "LEARNING", "TARGETS", "",
            right: ["PARTITION", "EPOCH", "OWNER"])
        for partition in shown {
            let losses = partition.dataLossGeneration
            let color: Style.Color = partition.state == "offline" ? .red : .yellow
            table.add([
                .init(String(partition.partition)),
                .init(Phrases.oneLine(partition.state), partition.state == "ok" ? nil : color),
                .init(String(partition.epoch)), .init(partition.owner.map(String.init) ?? "-"),
                .init(spaceSeparated(partition.inSync)), .init(spaceSeparated(partition.learners)),
                .init(spaceSeparated(partition.targets)),
                .init(losses == 0 ? "" : "data loss accepted \(losses) times", .red),
            ])
        }
        return table.lines(style) + notes
    }

    package static func tokens(_ document: TokensDocument, now: Instant, _ style: Style) -> [String] {
        guard !document.tokens.isEmpty else { return ["no join tokens"] }
        var table = TextTable("TOKEN", "USED", "OF", "EXPIRES", right: ["USED", "OF"])
        for token in document.tokens {
            let expiry = Instant(token.expiresAt)
            let isOver = expiry.map { $0 <= now } ?? false
            table.add([
                .init(Phrases.oneLine(token.id)), .init(String(token.used)), .init(String(token.uses)),
                .init(
                    isOver ? "expired" : expiry.map { Phrases.remainingTime($0, now) } ?? "",
                    isOver ? .red : nil),
            ])
        }
        return table.lines(style)
    }

    /// Returns the reason to reject `cluster init` if the node or any seed already belongs to a cluster, or
    /// if the cluster would start without a seed's data (D29). Otherwise returns nil.
    package static func rejectionReason(
        for own: ClusterDocument, at node: NodeLocation, seeds: [(NodeLocation, ClusterDocument)]
    ) -> String? {
        if own.member {
            return
                """
                the node at \(node) is already a member of cluster \(own.cluster ?? "(unknown)"); nothing \
                was changed (pass --once to treat this as success)
                """
        }
        if let reason = shareConflict(among: [(node, own)] + seeds) { return reason }
        let wholeBackups = seeds.filter { $0.1.share == nil }
        if let (seed, _) = wholeBackups.first(where: { $0.1.hasData == true || $0.1.awaitsAdoption == true })
        {
            return """
                the node at \(seed) has a restored backup or the data of a single node, so it cannot join; \
                to keep that data, run this command with --node \(seed) (for cluster-init, list that node \
                first), and pass only nodes with empty directories as seeds
                """
        }
        guard let (seed, known) = seeds.first(where: { $0.1.member }) else { return nil }
        return
            """
            the node at \(seed) is already a member of cluster \(known.cluster ?? "(unknown)"); join it \
            with `apus cluster join \(seed) --node \(node)`, because bootstrapping again would create a \
            second cluster
            """
    }

    /// Returns the reason why the shares of these nodes cannot form a cluster with the first node, or nil.
    private static func shareConflict(among nodes: [(NodeLocation, ClusterDocument)]) -> String? {
        guard let (first, own) = nodes.first else { return nil }
        var holders: [Int: NodeLocation] = [:]
        for (node, document) in nodes {
            guard let share = document.share else { continue }
            guard let plan = own.share?.plan else {
                return """
                    the node at \(node) has a share of a restore, but the node at \(first) has none; run \
                    this command with --node \(node) (for cluster-init, list that node first)
                    """
            }
            guard share.plan == plan else {
                return """
                    the nodes have shares of different restore plans: \(plan) at \(first), and \
                    \(share.plan) at \(node); stop one of them, and restore its share again with the plan \
                    file of the other
                    """
            }
            if let other = holders.updateValue(node, forKey: share.number) {
                return """
                    the nodes at \(other) and \(node) both have share \(share.number) of the restore plan; \
                    restore another share on one of them
                    """
            }
        }
        return nil
    }

    private static func spaceSeparated(_ numbers: [UInt64]) -> String {
        numbers.map(String.init).joined(separator: " ")
    }
}
