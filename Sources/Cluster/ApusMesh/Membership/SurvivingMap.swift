import ApusBase
import ApusClusterCore
import ApusProtocol
import ApusStorage
import Foundation

/// The newest partition map in the directories of stopped members.
package struct SurvivingMap {
    package private(set) var warnings: [String] = []
    private var newest: (map: ClusterMap, directory: String)?
    private let nodes: [RecoverySource]
    private var nodesWithControlLog: [RecoverySource] = []

    private var map: ClusterMap? { newest?.map }

    /// - Throws: `.configuration` if a directory does not belong to the map's cluster.
    package init(of sources: [RecoverySource]) throws(StoreError) {
        nodes = sources.filter { $0.kind == .directory }
        for node in nodes {
            guard let identity = node.identity, identity.role == .member else { continue }
            guard !SingleNodeAdoption(of: node.path).isUnfinished else {
                throw .configuration(
                    "the bootstrap in \(node.path) was interrupted; start its node with --mesh to finish it")
            }
            let files = MemberFiles(node.path)
            adoptIfNewer(try files.savedMap()?.map, from: node)
            do {
                // Uncommitted entries are applied too. That is safe, because commits wait for a replica as
                // soon as the owner proposes adding it to the in-sync set (R3).
                let replica = ReplicaID(node: identity.node, store: identity.store)
                guard let logged = try files.controlLog(of: replica).latestMap() else { continue }
                adoptIfNewer(logged, from: node)
                nodesWithControlLog.append(node)
            } catch {
                warnings.append("cannot read the control log in \(node.path): \(error)")
            }
        }
        guard let (map, directory) = newest else {
            warnings.append("no partition map survives; check the new cluster's settings and access tokens")
            return
        }
        try requireOneCluster(map, from: directory)
        guard map.shareHolders == nil else {
            throw .configuration(
                """
                this cluster never had all shares of its restore, so it has acknowledged nothing; if these \
                are all surviving directories, erase them, and restore the backup again
                """)
        }
    }

    /// Detects a mix of directories from a cluster and its restored copy, which has the same ID. A removed or
    /// replaced node is accepted, because it has the certificate authority of the current members.
    private func requireOneCluster(_ map: ClusterMap, from directory: String) throws(StoreError) {
        func isMember(_ node: RecoverySource) -> Bool {
            node.identity.map { map[$0.node]?.store == $0.store } ?? false
        }
        func authority(of node: RecoverySource) -> [UInt8]? {
            try? MemberFiles(node.path).membership()?.credentials.authorities.first?.publicKeyDigest
        }
        let authorities: Set<[UInt8]> = Set(nodes.filter(isMember).compactMap(authority))
        for node in nodes where !isMember(node) {
            if let own = authority(of: node), authorities.contains(own) { continue }
            // A restored copy starts again at map version 1, so the versions do not show which is newer.
            throw .configuration(
                """
                \(node.path) is not a member according to the partition map in \(directory); if a restore or \
                a recovery separates them, either can be the newer one, so examine the directories of each \
                deployment separately, and use those whose newest record is from the time of the outage
                """)
        }
    }

    private mutating func adoptIfNewer(_ other: ClusterMap?, from node: RecoverySource) {
        if let other, map.map({ $0.version < other.version }) ?? true { newest = (other, node.path) }
    }

    /// Identifies a member without its identity file. Its incarnation is unknown, so it is never in sync.
    package static func memberIdentity(in directory: String) -> StoreIdentity? {
        try? MemberFiles(directory).membership()?.storeIdentity
    }

    /// The replication settings as JSON.
    package var settings: [UInt8]? { map.flatMap { try? Array(JSONEncoder().encode($0.settings.document)) } }
    package var accessTokens: [UInt8]? { map?.access.encoded() }
    package var version: UInt64? { map?.version.rawValue }

    /// Whether absent members may have committed a newer map, and then continued without these nodes (D303).
    /// Only the control logs of a majority of the voters contain every committed map.
    package var mayBeOutdated: Bool {
        guard let map else { return false }
        let present: Set<ReplicaID> = Set(nodes.compactMap(currentReplica))
        let lacksMembers: Bool = map.nodes.contains {
            !present.contains(ReplicaID(node: $0.id, store: $0.store))
        }
        let logged: Set<ReplicaID> = Set(nodesWithControlLog.compactMap(currentReplica))
        let voters: [ReplicaID] = map.voters.voters
        let hasMajority: Bool = voters.count(where: logged.contains) > voters.count / 2
        return lacksMembers && !hasMajority
    }

    /// Returns whether the map counts a directory as in sync.
    package func isInSync(_ source: RecoverySource, in partition: PartitionID, epoch: Epoch) -> Bool {
        guard source.hasWitness, let replica = currentReplica(of: source), let state = map?[partition],
            epoch <= state.epoch
        else { return false }
        return state.inSync.contains(replica)
    }

    /// Identifies a member's directory. Returns nil for a kept copy, or a copy from before the node's last
    /// start (R15), which has the member's IDs but not its later records.
    private func currentReplica(of source: RecoverySource) -> ReplicaID? {
        guard source.kind == .directory, let identity = source.identity, identity.role == .member,
            let disk = map?[identity.node]?.disk, identity.incarnation >= disk.persistedIncarnation
        else { return nil }
        return ReplicaID(node: identity.node, store: identity.store)
    }

    /// Returns warnings about data that the recovered partitions may omit.
    package func doubts(about partitions: [PartitionID: RecoveredPartition]) -> [String] {
        guard let map else { return [] }
        var doubts: [String] = []
        for (partition, result) in partitions.sorted(by: { $0.key < $1.key })
        where map[partition]?.dataLossGeneration != 0 {
            for node in nodes where !isIncluded(node, in: result) {
                doubts.append(
                    """
                    \(node.path) may have changes to partition \(partition.rawValue) that a forced promotion \
                    discarded; keep it, and recover it separately to read them
                    """)
            }
        }
        // Only from format version 6 does a journal mention each partition that has data (D102).
        let emptyCount: Int = partitions.values.count { $0.end.position == .zero }
        if map.formatVersion < .v6, emptyCount > 0 {
            doubts.append(
                """
                \(emptyCount) of \(partitions.count) partitions have no data; below format version 6, a lost \
                folder looks like an unused partition, so compare with a backup
                """)
        }
        return doubts
    }

    private func isIncluded(_ node: RecoverySource, in result: RecoveredPartition) -> Bool {
        guard let end = result.sourceEnds[node.path] else { return false }
        if end.position == .zero { return true }
        return end.epoch == result.end.epoch && end.position <= result.end.position
    }
}
