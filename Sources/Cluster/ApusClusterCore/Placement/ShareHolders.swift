import ApusBase

/// The disks that hold the shares of one restore plan, while a new cluster waits for them.
package struct ShareHolders: Hashable, Sendable {
    package let plan: UInt64
    /// The holder of each share, or nil if no node has joined with it. Share 1 is first.
    fileprivate var replicas: [ReplicaID?]

    /// The plan's digest as operators see it, as in `RestoreShare.planName`.
    package var planName: String { String(plan, radix: 16) }

    /// Returns the numbers of the shares that no running node holds.
    package func missingShares(in map: ClusterMap) -> [Int] {
        var missing: [Int] = []
        for (index, holder) in replicas.enumerated() {
            if let holder, map.isLive(holder) { continue }
            missing.append(index + 1)
        }
        return missing
    }

    /// Returns the numbers of the shares whose holders are members, but are starting or down.
    package func waitingShares(in map: ClusterMap) -> [Int] {
        missingShares(in: map).filter { number in
            guard let holder = replicas[number - 1] else { return false }
            return map[holder.node]?.store == holder.store
        }
    }

    /// Whether a share belongs to this plan.
    package func includes(_ share: RestoreShare) -> Bool {
        share.plan == plan && share.count == replicas.count
    }
}

extension ClusterMap {
    /// The holders of the shares for which the cluster waits, or nil if it waits for none.
    package var shareHolders: ShareHolders? {
        guard case .awaitingShares(let holders, _)? = bootstrap else { return nil }
        return holders
    }

    /// Whether a joining node can contribute this share. It can replace a holder that is not running, because
    /// no partition has served a request yet.
    package func needs(_ share: RestoreShare) -> Bool {
        guard let holders = shareHolders, holders.includes(share) else { return false }
        return holders.missingShares(in: self).contains(share.number)
    }
}

extension Transition {
    /// Makes a new cluster wait for all shares of a plan, of which its first node holds `share`.
    mutating func awaitShares(with share: RestoreShare, nodeCount: Int) throws(CommandRejection) {
        guard map.formatVersion >= .v10, map.nodes.count == 1,
            share.count <= map.partitions.count
        else { throw .invalid }
        let count: Int = max(nodeCount, share.count)
        try awaitNodes(count: count, hasData: true)
        let holders = ShareHolders(plan: share.plan, replicas: Array(repeating: nil, count: share.count))
        changeBootstrap(to: .awaitingShares(holders, nodeCount: count))
        try holdShare(share, on: map.nodes[0].store)
    }

    /// Makes a joining node's disk the only in-sync replica of a share's partitions.
    ///
    /// A disk can be restored again between two attempts to join, so this withdraws its earlier share. A nil
    /// `share` only does that.
    mutating func holdShare(_ share: RestoreShare?, on store: StoreID) throws(CommandRejection) {
        guard case .awaitingShares(var holders, let nodeCount)? = map.bootstrap else {
            throw .alreadyInitialized
        }
        guard let node = map.node(with: store), node.store == store else { throw .unknownStore }
        // A node that has started can no longer change its data.
        guard node.disk.persistedIncarnation.rawValue == 0 else { throw .invalid }
        if let share, !map.needs(share) { throw .invalid }
        holders.replicas = holders.replicas.map { $0 == node.replica ? nil : $0 }
        if let share {
            holders.replicas[share.number - 1] = node.replica
            for number in share.partitions(among: map.partitions.count) {
                changePartition(number) {
                    $0.inSync = [node.replica]
                    $0.learners = []
                }
            }
            pruneFormerDisks()
        }
        changeBootstrap(to: .awaitingShares(holders, nodeCount: nodeCount))
    }

    /// Continues the bootstrap once running nodes hold all shares.
    mutating func finishAwaitingShares() {
        guard case .awaitingShares(let holders, let nodeCount)? = map.bootstrap,
            holders.missingShares(in: map).isEmpty
        else { return }
        changeBootstrap(to: .awaitingNodes(count: nodeCount, hasData: true))
    }
}

extension ShareHolders: WireValue {
    package init(from reader: inout ByteReader) throws(WireError) {
        plan = try reader.fixed()
        replicas = []
        for _ in 0..<(try reader.count("shares", limit: RestoreShare.countRange.upperBound)) {
            replicas.append(try reader.optionalValue())
        }
    }

    package func encode(into writer: inout ByteWriter) {
        writer.fixed(plan)
        writer.varint(replicas.count)
        for replica in replicas { writer.optionalValue(replica) }
    }
}

extension RestoreShare: WireValue {
    package init(from reader: inout ByteReader) throws(WireError) {
        let plan: UInt64 = try reader.fixed()
        let number: Int = Int(clamping: try reader.varint())
        let count: Int = Int(clamping: try reader.varint())
        guard let share = RestoreShare(plan: plan, number: number, count: count) else {
            throw .invalid("share \(number) of \(count)")
        }
        self = share
    }

    package func encode(into writer: inout ByteWriter) {
        writer.fixed(plan)
        writer.varint(number)
        writer.varint(count)
    }
}
