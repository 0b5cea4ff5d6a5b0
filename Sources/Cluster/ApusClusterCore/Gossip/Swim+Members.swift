import ApusBase

extension Swim {
    /// Updates the members and their incarnations from the partition map.
    mutating func updateMembers(_ listed: [ListedNode]) {
        let others = listed.filter { $0.node != localNode }
        let nodes = Set(others.map(\.node))
        for node in roster where !nodes.contains(node) { removeMember(node) }
        var newcomers: [NodeID] = []
        for entry in others.sorted(by: { $0.node < $1.node }) {
            if members[entry.node]?.isListed != true { newcomers.append(entry.node) }
            updateMember(entry)
        }
        roster = nodes.sorted()
        for node in newcomers where members[node]?.isAliveOrSuspect == true { offerToActiveView(node) }
        for node in newcomers {
            probeOrder.insert(node, at: Int.random(in: 0...probeOrder.count, using: &random))
        }
        refreshActiveView()
    }

    private mutating func updateMember(_ entry: ListedNode) {
        // Do not gossip this status, because every node gets it from the partition map.
        let status = MemberStatus(entry.isUp ? .alive : .unreachable, entry.incarnation, 0)
        guard let member = members[entry.node] else {
            members[entry.node] = Member(status: status, changedAt: now, isListed: true)
            // Do not call `setStatus` for a new member, because its initial status must not be reported as a
            // change.
            if !entry.isUp { unreachableNodes.append(entry.node) }
            return
        }
        if !member.isListed {
            unlistedNodes.removeAll { $0 == entry.node }
            members[entry.node]?.isListed = true
            if !member.isAliveOrSuspect { unreachableNodes.append(entry.node) }
            if member.state == .suspect {
                suspicions[entry.node] = Suspicion(start: now, clusterSize: clusterSize, settings: settings)
            }
        }
        if entry.incarnation > member.incarnation { setStatus(status, entry.node) }
    }

    /// Removes all state about a node.
    mutating func removeMember(_ node: NodeID) {
        members[node] = nil
        suspicions[node] = nil
        queue.remove(node)
        for list in [
            \Swim.roster, \Swim.probeOrder, \Swim.unreachableNodes, \Swim.unlistedNodes, \Swim.activeView,
        ] {
            self[keyPath: list].removeAll { $0 == node }
        }
        probes = probes.filter { $0.value.target != node }
        relays = relays.filter { $0.value.target != node }
    }

    /// Updates the set of gossip targets. In a small cluster, it contains all nodes. In a large cluster, it
    /// is a stable set of about log2(n) + 3 reachable nodes (the active view of HyParView: Leitao, Pereira
    /// and Rodrigues, 2007). Probes always cover all nodes.
    mutating func refreshActiveView() {
        guard clusterSize > settings.fullViewMax else {
            activeView = roster
            return
        }
        let size = activeViewSize
        activeView.removeAll { members[$0]?.isAliveOrSuspect != true }
        activeView = Array(activeView.prefix(size))
        guard activeView.count < size else { return }
        let present = Set(activeView)
        let candidates = roster.filter { !present.contains($0) }
        activeView += pick(size - activeView.count, from: candidates)
    }

    /// Randomly decides whether to add a new or recovered node to the gossip targets, with the same
    /// probability as if all targets were chosen again. The targets rarely change, so without this step no
    /// node would gossip to the new node.
    mutating func offerToActiveView(_ node: NodeID) {
        guard clusterSize > settings.fullViewMax, !activeView.contains(node) else { return }
        let draw = Int.random(in: 0..<clusterSize, using: &random)
        guard activeView.count >= activeViewSize else { return refreshActiveView() }
        if draw < activeView.count { activeView[draw] = node }
    }

    private var activeViewSize: Int { Int(Logarithm.binary(clusterSize).rounded(.up)) + 3 }
}
