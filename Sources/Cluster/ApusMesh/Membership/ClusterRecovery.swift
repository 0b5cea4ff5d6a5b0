import ApusBase
import ApusClusterCore
import ApusProtocol
import ApusStorage
import Foundation

/// Builds the data for a new cluster from the surviving data directories of a cluster that has permanently
/// lost a majority of its voters. It locks those directories, and does not change them.
///
/// The result is a staged backup. Bootstrapping from it creates a new certificate authority, so members of
/// the old cluster cannot connect.
package struct ClusterRecovery: Sendable {
    /// How complete the best surviving replica of a partition is.
    package enum Condition: Sendable, CaseIterable {
        /// The replica was in sync according to the newest surviving map.
        case complete
        /// The replica may be missing acknowledged records.
        case stale
        case missing
    }

    /// The surviving replica from which a partition will be recovered, and its condition.
    package struct Choice: Sendable {
        package var condition: Condition
        package var replica: OfflineReplica?
        /// The directory with a damaged copy to salvage, if no intact replica survives.
        var damagedSource: String?
    }

    /// The chosen replicas, indexed by partition.
    package private(set) var choices: [Choice] = []
    /// Messages about damaged or missing files, for the operator. Damaged files are not used.
    package private(set) var warnings: [String] = []
    /// The encoded access tokens of each restored backup, and of the surviving nodes, whose `directory`
    /// is nil. `time` is the time of the source's newest record.
    package private(set) var tokenSources:
        [(directory: String?, tokens: [UInt8], mapVersion: UInt64?, time: UInt64)] = []
    private var origin: StagedBackup.Origin?
    private var map: ClusterMap?
    private var locks: [DirectoryLock] = []

    /// Examines data directories and chooses the best replica of each partition. Each directory must belong
    /// to a stopped member, or contain a restored backup that no node has started from.
    package init(directories: [String]) throws(StoreError) {
        var sources: [StoreExamination] = []
        for directory in directories { sources.append(try examine(directory)) }
        if let map {
            // A cluster that was restored from a backup has the same ID as the original cluster, so compare
            // store IDs to detect a mix of directories from both.
            for (directory, source) in zip(directories, sources) {
                guard let identity = source.identity, map[identity.node]?.store != identity.store else {
                    continue
                }
                throw .configuration(
                    "\(directory) is not a member according to the newest partition map: omit it")
            }
            origin?.settings = try? Array(JSONEncoder().encode(map.settings.document))
            let replicas = sources.filter { $0.identity != nil }.flatMap(\.replicas.values)
            tokenSources.append(
                (nil, map.access.encoded(), map.version.rawValue, replicas.map(\.end.time).max() ?? 0))
        } else {
            warnings.append("no partition map survives; check the new cluster's settings and access tokens")
        }
        choices = (0..<(origin?.ring.partitionCount ?? 0)).map { choose(PartitionID($0), from: sources) }
        for (directory, source) in zip(directories, sources) where source.identity != nil {
            for number in source.damagedPartitions.map({ Int($0.rawValue) })
            where choices[number].condition == .missing && choices[number].damagedSource == nil {
                choices[number].damagedSource = directory
            }
        }
    }

    /// Stages the chosen replicas in an empty data directory. `repair` receives the exported state stores and
    /// a directory for new files, before they are staged.
    /// - Returns: The losses of the partitions that were salvaged from a damaged copy.
    package func write(
        to directory: String, accessTokens: [UInt8]?,
        repair: (inout [PartitionID: String], _ scratch: String) throws -> Void
    ) throws -> [PartitionID: PartitionLosses] {
        guard let origin else { throw StoreError.configuration("specify at least one data directory") }
        let staged = StagedBackup(directory: directory)
        let scratch = try staged.makeDownloadDirectory()
        defer { try? FileManager.default.removeItem(atPath: scratch) }
        var files: [PartitionID: String] = [:]
        for (number, choice) in choices.enumerated() {
            guard let replica = choice.replica, replica.end.position > .zero else { continue }
            let path = "\(scratch)/\(number).db"
            try replica.export(to: path)
            files[PartitionID(number)] = path
        }
        var losses: [PartitionID: PartitionLosses] = [:]
        for source in Set(choices.compactMap(\.damagedSource)) {
            var salvage = try DirectorySalvage(
                directory: source, ring: origin.ring, version: map?.formatVersion)
            for number in choices.indices where choices[number].damagedSource == source {
                let path: String = "\(scratch)/\(number).db"
                losses[PartitionID(number)] = try salvage.salvage(PartitionID(number), into: path)
                if StoreFile.exists(path) { files[PartitionID(number)] = path }
            }
        }
        try repair(&files, scratch)
        try staged.stage(
            origin, files, accessTokens: accessTokens, moving: true,
            restartsRetention: !losses.isEmpty || choices.contains { $0.condition == .stale })
        return losses
    }

    private mutating func examine(_ directory: String) throws(StoreError) -> StoreExamination {
        let found = try StoreExamination(of: directory)
        let staged = StagedBackup(directory: directory)
        locks.append(try DirectoryLock(directory: directory))
        guard !found.hasNewerFormat else { throw .unknownFormat(what: directory, detail: found.faults[0]) }
        let member = found.identity.map { StagedBackup.Origin(cluster: $0.cluster, ring: $0.ring) }
        guard let own = try staged.origin() ?? member else {
            throw .configuration(
                found.faults.first ?? "\(directory) contains no node's data and no restored backup")
        }
        if let origin, origin.cluster != own.cluster || origin.ring != own.ring {
            throw .configuration("\(directory) belongs to cluster \(own.cluster), not to \(origin.cluster)")
        }
        if origin?.settings == nil { origin = own }
        if let tokens = try staged.accessTokens() {
            tokenSources.append((directory, tokens, nil, found.replicas.values.map(\.end.time).max() ?? 0))
        }
        warnings += found.faults
        guard let identity = found.identity, identity.role == .member else { return found }
        adoptIfNewer(try MemberFiles(directory).savedMap())
        do {
            adoptIfNewer(try Self.replayControlLog(in: directory, of: identity))
        } catch {
            warnings.append("cannot read the control log in \(directory): \(error)")
        }
        return found
    }

    private mutating func adoptIfNewer(_ other: ClusterMap?) {
        if let other, map.map({ $0.version < other.version }) ?? true { map = other }
    }

    /// Rebuilds the partition map from a member's Raft log. Returns nil if the member has no Raft state.
    ///
    /// Uncommitted entries are applied too. That is safe, because commits wait for a replica as soon as the
    /// owner proposes adding it to the in-sync set (R3).
    private static func replayControlLog(
        in directory: String, of identity: StoreIdentity
    ) throws -> ClusterMap? {
        let replica = ReplicaID(node: identity.node, store: identity.store)
        return try MemberFiles(directory).controlLog(of: replica).latestMap()
    }

    private func choose(_ partition: PartitionID, from sources: [StoreExamination]) -> Choice {
        var inSync = [OfflineReplica]()
        var others = [OfflineReplica]()
        var restored = [OfflineReplica]()
        for source in sources {
            guard let replica = source.replicas[partition] else { continue }
            guard let identity = source.identity else {
                restored.append(replica)
                continue
            }
            if let state = map?[partition], replica.hasJournal, replica.end.epoch <= state.epoch,
                state.inSync.contains(ReplicaID(node: identity.node, store: identity.store))
            {
                inSync.append(replica)
            } else if replica.end.position > .zero {
                others.append(replica)
            }
        }
        var choice = Choice(
            condition: inSync.isEmpty ? (others.isEmpty ? .missing : .stale) : .complete,
            replica: (inSync.isEmpty ? others : inSync).max {
                ($0.end.epoch, $0.end.position) < ($1.end.epoch, $1.end.position)
            })
        // Prefer a backup that is newer than the chosen replica. Backups have no epochs, so compare record
        // times and positions. A backup always counts as stale, because the cluster may have committed more
        // records after it was taken.
        for backup in restored {
            if let end = choice.replica?.end,
                (end.time, end.position) >= (backup.end.time, backup.end.position)
            {
                continue
            }
            choice = Choice(condition: .stale, replica: backup)
        }
        return choice
    }
}

extension Raft.PersistentState {
    /// Returns the map after all entries, including uncommitted ones, or nil if the log has no map.
    func latestMap() throws -> ClusterMap? {
        guard !snapshot.state.isEmpty else { return nil }
        var state = try ClusterState.decode(snapshot.state)
        for entry in entries {
            guard case .command(let bytes) = entry.payload else { continue }
            _ = state.apply(try ClusterEntry.decode(bytes), at: entry.index)
        }
        return state.map
    }
}
