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
        /// The damaged copies that may be better than `replica`.
        var damagedCopies: [(directory: String, isInSync: Bool)] = []
    }

    /// The chosen replicas, indexed by partition.
    package private(set) var choices: [Choice] = []
    /// Messages about damaged or missing files, for the operator.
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
        for (directory, source) in zip(directories, sources) { addDamagedCopies(in: directory, source) }
        // Without a fault, each node's state stores already reach the end of its journal.
        if sources.contains(where: { !$0.faults.isEmpty }) { addAssembledReplicas(from: sources) }
        for (directory, source) in zip(directories, sources) { warnOfOmittedData(in: directory, source) }
        warnOfEmptyPartitions()
    }

    /// Only from format version 6 does a journal mention each partition that has data (D102).
    private mutating func warnOfEmptyPartitions() {
        guard let map, map.formatVersion < .v6 else { return }
        let emptyCount: Int = choices.count { $0.replica?.end.position == .zero }
        guard emptyCount > 0 else { return }
        warnings.append(
            """
            \(emptyCount) of \(choices.count) partitions have no data; below format version 6, a lost folder \
            looks like an unused partition, so compare with a backup
            """)
    }

    /// Names the copies that a running cluster has set aside, or might set aside (R212).
    private mutating func warnOfOmittedData(in directory: String, _ source: StoreExamination) {
        var setAsidePaths: [String] = []
        do {
            setAsidePaths = try source.setAsidePaths()
        } catch {
            warnings.append("cannot list the set-aside copies in \(directory); keep it: \(error)")
        }
        for path in setAsidePaths {
            warnings.append("\(path) may have data that the cluster lacked; keep it, and use `apus salvage`")
        }
        guard let identity = source.identity else { return }
        for (number, choice) in choices.enumerated() {
            let partition = PartitionID(number)
            guard let state = map?[partition], state.dataLossGeneration > 0,
                !isInSync(identity, in: partition)
            else { continue }
            if let end = source.replicas[partition]?.end {
                let chosen: LogEnd = choice.replica?.end ?? .empty
                let isIncluded: Bool = end.epoch == chosen.epoch && end.position <= chosen.position
                if isIncluded || end.position == .zero { continue }
            }
            warnings.append(
                """
                \(directory) may have changes to partition \(number) that a forced promotion discarded; \
                keep it, and recover it separately to read them
                """)
        }
    }

    /// Returns whether the map counts a directory as in sync. A set-aside copy, or a copy from before the
    /// node's last start (R15), has the member's IDs but not its later records.
    private func isInSync(_ identity: StoreIdentity, in partition: PartitionID) -> Bool {
        guard identity.role == .member, let disk = map?[identity.node]?.disk,
            identity.incarnation >= disk.persistedIncarnation
        else { return false }
        return map?[partition]?.inSync.contains(ReplicaID(node: identity.node, store: identity.store)) == true
    }

    /// Chooses again, now also among the combinations of one node's state store and other nodes' journals.
    private mutating func addAssembledReplicas(from sources: [StoreExamination]) {
        let assembly = ReplicaAssembly(sources)
        warnings += assembly.warnings
        for number in choices.indices {
            let partition = PartitionID(number)
            var choice: Choice = choose(partition, from: sources, assembled: assembly.replicas(of: partition))
            if choice.condition != .complete { choice.damagedCopies = choices[number].damagedCopies }
            choices[number] = choice
        }
    }

    private mutating func addDamagedCopies(in directory: String, _ source: StoreExamination) {
        guard let identity = source.identity else { return }
        for partition in source.damagedPartitions {
            let number = Int(partition.rawValue)
            let isInSync: Bool = isInSync(identity, in: partition)
            let condition: Condition = choices[number].condition
            guard condition == .missing || condition == .stale && isInSync else { continue }
            choices[number].damagedCopies.append((directory, isInSync))
        }
    }

    /// Replaces each exported file by the best damaged copy that is at least as new. The file fills its gaps.
    private func salvage(
        _ files: inout [PartitionID: String], ring: HashRing, scratch: String
    ) throws -> [PartitionID: PartitionLosses] {
        var sources: [String: DirectorySalvage] = [:]
        var losses: [PartitionID: PartitionLosses] = [:]
        for (number, choice) in choices.enumerated() {
            let partition = PartitionID(number)
            var copies: [(source: DirectorySalvage, isInSync: Bool, end: LogPosition)] = []
            for (directory, isInSync) in choice.damagedCopies {
                let source: DirectorySalvage =
                    try sources[directory]
                    ?? DirectorySalvage(directory: directory, ring: ring, version: map?.formatVersion)
                sources[directory] = source
                copies.append((source, isInSync, try source.lastPosition(of: partition)))
            }
            let preferred = copies.contains(where: \.isInSync) ? copies.filter(\.isInSync) : copies
            guard var best = preferred.max(by: { $0.end < $1.end }) else { continue }
            if let replica = choice.replica, replica.end.position > best.end { continue }
            let path: String = "\(scratch)/\(number)-salvaged.db"
            losses[partition] = try best.source.salvage(
                partition, into: path, backup: files[partition], isInSync: best.isInSync)
            if StoreFile.exists(path) { files[partition] = path }
        }
        return losses
    }

    /// Stages the chosen replicas in an empty data directory. `repair` receives the exported state stores
    /// before they are staged, a directory for new files, and the losses of the salvaged partitions.
    package func write(
        to directory: String, accessTokens: [UInt8]?,
        repair: (inout [PartitionID: String], _ scratch: String, [PartitionID: PartitionLosses]) throws ->
            Void
    ) throws {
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
        let losses: [PartitionID: PartitionLosses] = try salvage(&files, ring: origin.ring, scratch: scratch)
        try repair(&files, scratch, losses)
        try staged.stage(
            origin, files, accessTokens: accessTokens, moving: true,
            restartsRetention: !losses.isEmpty || choices.contains { $0.condition == .stale })
    }

    private mutating func examine(_ directory: String) throws(StoreError) -> StoreExamination {
        let found = try StoreExamination(of: directory, recoversIdentity: true)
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
        warnings += found.faults.map { "in \(directory), \($0)" }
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

    private func choose(
        _ partition: PartitionID, from sources: [StoreExamination],
        assembled: [(node: StoreIdentity, replica: OfflineReplica)] = []
    ) -> Choice {
        var inSync = [OfflineReplica]()
        var others = [OfflineReplica]()
        var restored = [OfflineReplica]()
        var members: [(node: StoreIdentity, replica: OfflineReplica)] = []
        for source in sources {
            guard let replica = source.replicas[partition] else { continue }
            if let identity = source.identity {
                members.append((identity, replica))
            } else {
                restored.append(replica)
            }
        }
        for (identity, replica) in members + assembled {
            if let state = map?[partition], replica.hasJournal, replica.end.epoch <= state.epoch,
                isInSync(identity, in: partition)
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
