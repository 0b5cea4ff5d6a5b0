import ApusBase
import Foundation

/// Stages a backup in the `restore/` folder of an empty data directory. The node installs the staged files
/// when it formats the directory.
///
/// The file `restore.incomplete` prevents a node from starting until staging ends. Installation hard-links
/// the state stores into place and then writes the node's identity. The state stores are not modified before
/// the identity exists, so an interrupted installation can be repeated.
package struct StagedBackup {
    /// The cluster and hash ring of the backup.
    package struct Origin: Hashable, Sendable {
        /// The cluster's ID. A restore preserves it, because it is part of the run identifiers with which
        /// external services deduplicate effects.
        package var cluster: ClusterID
        package var ring: HashRing
        /// The cluster's replication settings as JSON, if they are known.
        package var settings: [UInt8]?
        /// The part of the backup that is staged, or nil if all partitions are.
        package var share: RestoreShare?

        package init(cluster: ClusterID, ring: HashRing, settings: [UInt8]? = nil) {
            self.cluster = cluster
            self.ring = ring
            self.settings = settings
        }
    }

    let dataDirectory: String
    private var stagingDirectory: String { dataDirectory + "/restore" }
    private var ringPath: String { stagingDirectory + "/ring" }
    private var settingsPath: String { stagingDirectory + "/settings" }
    private var markerPath: String { dataDirectory + "/restore.incomplete" }
    private var downloadPath: String { dataDirectory + "/restore.download" }
    /// The path of the access token file. A single node uses it directly, and a new cluster imports its
    /// tokens at bootstrap.
    private var accessPath: String { dataDirectory + "/access" }

    package init(directory: String) { dataDirectory = directory }

    /// Verifies that a file is an intact state store whose last record has the given position and hash.
    /// Writes no files.
    package static func verifyStateStore(
        _ path: String, position: LogPosition, hash: UInt64
    ) throws(StoreError) {
        let file = try StateFile(path: path, what: path, isImmutable: true)
        try file.checkIntegrity()
        guard file.appliedEnd.position == position, file.appliedEnd.hash == hash else {
            throw .damaged(what: path, detail: "its log position does not match the backup's manifest")
        }
    }

    /// Begins a restore, and returns a temporary directory for downloads. Throws if the data directory is
    /// locked, or contains data or foreign files. A node cannot start on the data directory until `stage`
    /// succeeds, unless it contains a finished restore, which stays usable until `stage` begins.
    package func makeDownloadDirectory() throws(StoreError) -> String {
        try requireNoForeignFiles()
        try StoreFile.createDirectory(dataDirectory)
        let lock = try DirectoryLock(directory: dataDirectory)
        defer { lock.release() }
        try requireNoData()
        if !isFinished { try markIncomplete() }
        removeDownloads()
        try StoreFile.createDirectory(downloadPath, syncName: false)
        return downloadPath
    }

    /// Removes any files that an interrupted restore left behind. A failure only wastes space.
    func removeDownloads() { try? FileManager.default.removeItem(atPath: downloadPath) }

    /// Whether the directory contains a finished restore that no node has started from.
    package var isFinished: Bool { StoreFile.exists(ringPath) && !StoreFile.exists(markerPath) }

    /// Whether a restore has begun but not finished.
    var isUnfinished: Bool {
        // Earlier releases do not write `restore.incomplete`, so detect their interrupted restores from the
        // leftover files.
        let hasLeftovers =
            [stagingDirectory, downloadPath].contains(where: StoreFile.exists)
            && ![ringPath, StoreOpener.identityPath(in: dataDirectory)].contains(where: StoreFile.exists)
        return hasLeftovers || StoreFile.exists(markerPath)
    }

    private func requireNoData() throws(StoreError) {
        let identity = try PartitionStore.storedIdentity(in: dataDirectory)
        let isUsed = try PartitionStore.containsRecords(in: dataDirectory)
        // Accept a non-empty directory only if it contains an earlier restore that no node has started from.
        let isAttempt = identity.map { $0.role == .member && $0.incarnation.rawValue == 0 } ?? true
        let isEmpty = identity == nil && !isUsed
        let isEarlierRestore = isAttempt && [ringPath, markerPath].contains(where: StoreFile.exists)
        guard isEmpty || isEarlierRestore else {
            throw .configuration("\(dataDirectory) is not empty: pass a new or empty directory as --data")
        }
    }

    private func markIncomplete() throws(StoreError) {
        try StoreFile.createFile(markerPath)
        try StoreFile.syncDirectory(dataDirectory)
    }

    /// Stages a backup in an empty data directory.
    /// - Parameters:
    ///   - origin: the backup's cluster and hash ring.
    ///   - tables: the state store file of each non-empty partition.
    ///   - accessTokens: the contents of the access token file.
    ///   - moving: whether to move the files instead of copying them.
    ///   - restartsRetention: whether retention periods start again. Otherwise, actors from an old backup
    ///     would expire immediately.
    package func stage(
        _ origin: Origin, _ tables: [PartitionID: String], accessTokens: [UInt8]? = nil, moving: Bool = false,
        restartsRetention: Bool = true
    ) throws(StoreError) {
        try StoreFile.createDirectory(dataDirectory)
        let lock = try DirectoryLock(directory: dataDirectory)
        defer { lock.release() }
        try requireNoData()
        try markIncomplete()
        try remove()
        try StoreFile.createDirectory(stagingDirectory)
        for (partition, source) in tables.sorted(by: { $0.key < $1.key }) {
            let path = path(of: partition)
            do {
                if moving {
                    try FileManager.default.moveItem(atPath: source, toPath: path)
                    let undo: String = RepairUndo.path(beside: source)
                    if StoreFile.exists(undo) {
                        try StoreFile.rename(undo, to: RepairUndo.path(beside: path))
                    }
                } else {
                    try FileManager.default.copyItem(atPath: source, toPath: path)
                    try FileManager.default.setAttributes(
                        [.posixPermissions: FileMode.file], ofItemAtPath: path)
                }
            } catch {
                throw .io(operation: "copying", path: source, reason: error.localizedDescription)
            }
        }
        for partition in tables.keys.sorted() {
            try Self.resetEpoch(path(of: partition), restartsRetention: restartsRetention)
        }
        if let settings = origin.settings { try StoreFile.replace(settingsPath, with: settings) }
        try StoreFile.syncDirectory(stagingDirectory)
        // Remove any token file that an interrupted restore of another backup left behind.
        try StoreFile.remove(accessPath)
        // A restored directory inherits no backups from the data that it once had (D311).
        for name in ["backup-time", "backup-lineage"] { try StoreFile.remove(dataDirectory + "/" + name) }
        if let accessTokens { try StoreFile.replace(accessPath, with: accessTokens) }
        try StoreFile.syncDirectory(dataDirectory)
        let ring = origin.ring
        let cluster = origin.cluster
        let seed = StoreID(high: ring.seed.0, low: ring.seed.1)
        // An earlier release rejects the words of a share, instead of serving that share as the whole backup.
        let share: String = origin.share.map { " \($0.plan) \($0.number) \($0.count)" } ?? ""
        try StoreFile.replace(
            ringPath, with: Array("\(ring.partitionCount) \(seed) \(cluster)\(share)\n".utf8))
        try StoreFile.remove(markerPath)
        try StoreFile.syncDirectory(dataDirectory)
    }

    /// Returns the path of a partition's staged state store.
    package func path(of partition: PartitionID) -> String {
        stagingDirectory + "/" + StateStore.name(of: partition) + ".db"
    }

    /// Resets a restored file's epoch, which is meaningful only in the cluster that wrote it.
    private static func resetEpoch(_ path: String, restartsRetention: Bool) throws(StoreError) {
        do {
            let connection = try Connection(verifying: path)
            try connection.execute("UPDATE meta SET appliedEpoch = 0")
            try RestoredOutbox(connection: connection).continueEras()
            let owner = ActorID.partition.rawValue
            let space = ItemSpace.retention.rawValue
            if restartsRetention {
                try connection.execute("DELETE FROM item WHERE actor = \(owner) AND space = \(space)")
            }
            _ = try connection.checkpoint()
        } catch { throw StoreError(error, what: path, path: path) }
        for suffix in ["-wal", "-shm"] { try StoreFile.remove(path + suffix) }
        let descriptor = try StoreFile.open(path, O_RDWR | O_CLOEXEC)
        defer { StoreFile.close(descriptor) }
        try StoreFile.sync(descriptor, path: path)
    }

    /// Returns the staged backup's cluster and hash ring, or nil if no backup is staged.
    /// - Throws: `.configuration` if a restore has begun but not finished.
    package func origin() throws(StoreError) -> Origin? {
        guard !isUnfinished else {
            throw .configuration(
                """
                the restore or salvage into \(dataDirectory) has not finished: if you have only written a \
                plan there, restore one of its shares with --plan and --share; otherwise run that command \
                again, which explains how to continue
                """
            )
        }
        guard let bytes = try StoreFile.read(ringPath) else { return nil }
        let words = String(decoding: bytes, as: UTF8.self).split { $0.isWhitespace }
        guard words.count >= 3, let cluster = ClusterID(String(words[2])), let count = Int(words[0]),
            let seed = StoreID(String(words[1])),
            let ring = HashRing(partitionCount: count, seed: (seed.high, seed.low))
        else { throw .damaged(what: ringPath, detail: "expected a partition count, a seed and a cluster ID") }
        var origin = Origin(cluster: cluster, ring: ring, settings: try StoreFile.read(settingsPath))
        if words.count > 3 { origin.share = try share(in: Array(words[3...])) }
        return origin
    }

    private func share(in words: [Substring]) throws(StoreError) -> RestoreShare {
        guard words.count == 3, let plan = UInt64(words[0]), let number = Int(words[1]),
            let count = Int(words[2]), let share = RestoreShare(plan: plan, number: number, count: count)
        else { throw .damaged(what: ringPath, detail: "expected a plan, a share and the number of shares") }
        return share
    }

    /// Reads the staged backup's access token file. Returns nil if no backup is staged or it has no tokens.
    package func accessTokens() throws(StoreError) -> [UInt8]? {
        StoreFile.exists(ringPath) ? try StoreFile.read(accessPath) : nil
    }

    /// Hard-links the staged state stores into the `parts` folder, replacing its partitions. Call it before
    /// the data directory's identity file is written.
    func moveIntoPlace(parts: String) throws(StoreError) {
        for name in try StoreFile.fileNames(in: parts) where Int(name, radix: 16) != nil {
            do {
                try FileManager.default.removeItem(atPath: parts + "/" + name)
            } catch {
                throw .io(operation: "deleting", path: parts, reason: error.localizedDescription)
            }
        }
        for name in try StoreFile.fileNames(in: stagingDirectory) where name.hasSuffix(".db") {
            let home = parts + "/" + name.dropLast(3)
            try StoreFile.createDirectory(home, syncName: false)
            let path = home + "/state.db"
            for suffix in ["", "-wal", "-shm"] { try StoreFile.remove(path + suffix) }
            guard link(stagingDirectory + "/" + name, path) == 0 else {
                throw StoreFile.errnoError("linking", path)
            }
            try StoreFile.syncDirectory(home)
        }
        try StoreFile.syncDirectory(parts)
    }

    /// Deletes the staging directory, once its files are installed or no longer needed.
    func remove() throws(StoreError) {
        guard StoreFile.exists(stagingDirectory) else { return }
        try StoreFile.remove(ringPath)
        try StoreFile.syncDirectory(stagingDirectory)
        do {
            try FileManager.default.removeItem(atPath: stagingDirectory)
        } catch {
            throw .io(operation: "deleting", path: stagingDirectory, reason: error.localizedDescription)
        }
    }
}
