import ApusBase

/// The state machine with which a node takes part in raising the cluster's format version. `FormatDriver`
/// runs it on the mesh event loop.
///
/// Members exchange their `FormatStatus` directly. When every member is up and supports a newer version, the
/// coordinator (the leader, or the node that received `apus cluster upgrade`) raises it in two phases:
///
/// 1. It asks every member to mark its data directory with the new version. Older releases cannot open a
///    marked directory.
/// 2. When all members report the mark, it proposes `Command.raiseFormatVersion`. For version 11, they
///    must also report their first message era, which the same log entry adds to the map.
///
/// Data in the new format is therefore never written to a directory that an older release can open.
package struct FormatUpgrade: Sendable {
    /// The process at the other end of a connection.
    package struct Link: Hashable, Sendable {
        package var store: StoreID
        package var process: UInt64

        package init(store: StoreID, process: UInt64) {
            self.store = store
            self.process = process
        }
    }

    /// The work that the driver performs.
    package enum Effect: Hashable, Sendable {
        case send(FormatStatus, to: NodeID)
        /// Durably record this format version in the data directory, then call `recordMarkedVersion`.
        case mark(FormatVersion)
        case propose([Command])
    }

    /// The release that a member runs, as far as this node knows.
    package enum MemberRelease: Hashable, Sendable {
        /// The member is down or unreachable, or its status has not arrived yet.
        case unknown
        case known(FormatStatus)
    }

    private struct Peer {
        var link: Link
        var status: FormatStatus?
        var lastSentStatus: FormatStatus?
    }

    /// Ticks after which a status or a proposal is repeated, in case it was lost.
    static let repeatTicks: UInt64 = 10
    /// Ticks after which an operator's request expires.
    package static let requestTicks: UInt64 = 100

    private let localNode: NodeID
    private var localStatus: FormatStatus
    /// The members that are connected.
    private var peers: [NodeID: Peer] = [:]
    private var now: UInt64 = 0
    private var requestExpiry: UInt64 = 0
    private var nextProposal: UInt64 = 0

    package init(me: NodeID, status: FormatStatus) {
        self.localNode = me
        localStatus = status
    }

    /// Returns the release that a member currently runs.
    package func release(of node: NodeState) -> MemberRelease {
        if node.id == localNode { return .known(localStatus) }
        guard node.isUp, let peer = peers[node.id], peer.link.store == node.store else { return .unknown }
        return peer.status.map { .known($0) } ?? .unknown
    }

    /// Records an operator's request to upgrade the format version. The request overrides each node's
    /// `automaticVersion` limit.
    package mutating func request() { requestExpiry = now + Self.requestTicks }

    /// Records that the data directory has been marked with `version`.
    package mutating func recordMarkedVersion(_ version: FormatVersion) {
        localStatus.markedVersion = max(localStatus.markedVersion, version)
    }

    package mutating func setSQLiteVersion(_ version: String) { localStatus.sqliteVersion = version }

    /// Whether an upgrade has begun for which this node must report its first era.
    package func needsFirstEra(in map: ClusterMap) -> Bool {
        Self.needsFirstEras(from: map.formatVersion, to: localStatus.markedVersion)
    }

    package mutating func setFirstEra(_ era: MessageEra?) { localStatus.firstEra = era }

    package mutating func setLowOnDisk(_ isLow: Bool) { localStatus.isLowOnDisk = isLow }

    package mutating func setReport(_ report: NodeReport) { localStatus.report = report }

    /// Returns the latest reports of this node and the connected members.
    package func reports(in map: ClusterMap) -> [NodeID: NodeReport] {
        var reports: [NodeID: NodeReport] = [:]
        for node in map.nodes {
            if case .known(let status) = release(of: node) { reports[node.id] = status.report }
        }
        return reports
    }

    package func spaceLimits(in map: ClusterMap) -> SpaceLimits {
        SpaceLimits(reports(in: map), partitionCount: map.partitions.count)
    }

    /// Returns the connected members that are low on disk space.
    package func nodesLowOnDisk(in map: ClusterMap) -> [NodeID] {
        map.nodes.filter {
            if case .known(let status) = release(of: $0) {
                status.isLowOnDisk
            } else {
                false
            }
        }.map(\.id)
    }

    /// Returns the partitions that need a replica on a connected member that is low on disk space. A bypassed
    /// learner is not needed, and drops the records that do not fit (D430).
    package func partitionsLowOnDisk(in map: ClusterMap) -> Set<PartitionID> {
        let low = nodesLowOnDisk(in: map)
        guard !low.isEmpty else { return [] }
        let space = spaceLimits(in: map)
        let indices = map.partitions.indices.filter { index in
            let partition: PartitionState = map.partitions[index]
            let bypassed: [ReplicaID] = map.bypassedLearners(partition)
            return low.contains { node in
                partition.includes(node) && !bypassed.includes(node)
                    && !space.isRejected(index, by: node, in: map)
            }
        }
        return Set(indices.map { PartitionID($0) })
    }

    /// Stores the status that a member sent.
    package mutating func receive(_ status: FormatStatus, from node: NodeID, over link: Link) {
        if peers[node]?.link != link { peers[node] = Peer(link: link) }
        peers[node]?.status = status
    }

    /// Advances time by one tick, and returns the effects to perform. `link` returns the current connection
    /// to a member, or nil if there is none.
    package mutating func tick(_ map: ClusterMap, isLeader: Bool, link: (NodeID) -> Link?) -> [Effect] {
        now += 1
        var connected: [NodeID: Peer] = [:]
        for node in map.nodes where node.id != localNode {
            guard let link = link(node.id) else { continue }
            connected[node.id] = peers[node.id]?.link == link ? peers[node.id] : Peer(link: link)
        }
        peers = connected

        var effects: [Effect] = []
        let target = target(in: map, isLeader: isLeader)
        localStatus.requestedVersion = target ?? .v1
        let requested = peers.values.reduce(localStatus.requestedVersion) {
            max($0, $1.status?.requestedVersion ?? .v1)
        }
        if requested > localStatus.markedVersion, requested <= localStatus.supportedVersion {
            effects.append(.mark(requested))
        }
        if let target, now >= nextProposal, let commands = commands(raising: map, to: target) {
            nextProposal = now + Self.repeatTicks
            effects.append(.propose(commands))
        }
        for node in map.nodes {
            guard let peer = peers[node.id],
                peer.lastSentStatus != localStatus || now.isMultiple(of: Self.repeatTicks)
            else { continue }
            peers[node.id]?.lastSentStatus = localStatus
            effects.append(.send(localStatus, to: node.id))
        }
        return effects
    }

    /// Returns the version to upgrade the cluster to, or nil if this node is not the coordinator or no
    /// upgrade is possible.
    private func target(in map: ClusterMap, isLeader: Bool) -> FormatVersion? {
        let isRequested = now < requestExpiry
        guard isLeader || isRequested, map.formatVersion < localStatus.supportedVersion,
            let statuses = statuses(in: map)
        else { return nil }
        // Let an automatic upgrade exceed a node's `automaticVersion` if its data directory is already marked
        // with the newer version. That node can no longer be downgraded, so the interrupted upgrade should
        // complete.
        let limits = statuses.map {
            isRequested
                ? $0.supportedVersion : min($0.supportedVersion, max($0.automaticVersion, $0.markedVersion))
        }
        guard let target = limits.min(), target > map.formatVersion else { return nil }
        return target
    }

    /// Returns the commands that raise the version, or nil until every member is prepared.
    private func commands(raising map: ClusterMap, to target: FormatVersion) -> [Command]? {
        guard let statuses = statuses(in: map), statuses.allSatisfy({ $0.markedVersion >= target }) else {
            return nil
        }
        let raise: Command = .raiseFormatVersion(target, members: map.nodes.map(\.replica))
        guard Self.needsFirstEras(from: map.formatVersion, to: target) else { return [raise] }
        let eras: [MessageEra] = statuses.compactMap(\.firstEra)
        guard eras.count == statuses.count, let highest = eras.max() else { return nil }
        return [raise, .raiseFirstEra(highest)]
    }

    private static func needsFirstEras(from old: FormatVersion, to new: FormatVersion) -> Bool {
        !old.supports(.mappedFirstEra) && new.supports(.mappedFirstEra)
    }

    private func statuses(in map: ClusterMap) -> [FormatStatus]? {
        var statuses: [FormatStatus] = []
        for node in map.nodes {
            guard case .known(let status) = release(of: node) else { return nil }
            statuses.append(status)
        }
        return statuses
    }
}
