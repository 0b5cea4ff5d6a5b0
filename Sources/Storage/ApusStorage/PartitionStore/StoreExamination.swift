import ApusBase
import Foundation

/// Summarizes and verifies the data directory of a stopped node, for `apus doctor`. It does not modify the
/// data: files that SQLite would write to are copied first.
package struct StoreExamination: Sendable {
    package private(set) var identity: StoreIdentity?
    package private(set) var journalBytes = 0
    /// The number of records that the state stores have not applied yet.
    package private(set) var unappliedCount = 0
    package private(set) var stateStoreCount = 0
    package private(set) var stateStoreBytes = 0
    package private(set) var actorCount = 0
    /// The number of state stores without page checksums.
    package private(set) var uncheckedStoreCount: Int = 0
    /// The partitions whose state store is damaged. Each has one entry in `faults`.
    package private(set) var damagedPartitions: [PartitionID] = []
    /// Whether a restored backup is staged, waiting for a node to bootstrap from it.
    package private(set) var hasStagedRestore = false
    /// The part of the backup that is staged, unless all partitions are.
    package private(set) var stagedShare: RestoreShare?
    /// Whether a restore, a salvage or a recovery into the directory has not finished.
    package private(set) var hasUnfinishedRestore: Bool = false
    /// Whether a state store has the hold of `apus backup restore --hold`.
    package private(set) var isOnHold: Bool = false
    /// Whether a snapshot installation was interrupted. The next start resumes it.
    package private(set) var hasInterruptedInstall = false
    /// Whether a newer release wrote part of the directory, so that this release cannot verify it.
    package private(set) var hasNewerFormat = false
    /// A description of each problem found.
    package private(set) var faults: [String] = []
    /// The last applied record of each intact partition, including empty ones.
    package private(set) var appliedEnds: [PartitionID: LogEnd] = [:]

    /// The folders of the copies that the node has set aside (R212).
    package func setAsidePaths() throws(StoreError) -> [String] {
        try OldCopies(directory: directory).findSetAsideCopies()
    }

    /// The files of the node's uncertain tails (R270).
    package func tailPaths() throws(StoreError) -> [String] {
        try OldCopies(directory: directory).tailPaths()
    }

    private let directory: String
    private let scratchDirectory: String

    /// Examines the directory, reading all of its data once.
    /// - Throws: `.locked` if a node is running.
    package init(of directory: String) throws(StoreError) {
        self.directory = directory
        scratchDirectory = TemporaryFolder.path + "apus-doctor-\(UUID().uuidString)"
        guard StoreFile.exists(directory) else {
            throw .configuration("directory \(directory) does not exist")
        }
        let lock = try DirectoryLock(reading: directory)
        defer { lock?.release() }
        do {
            try FileManager.default.createDirectory(
                atPath: scratchDirectory, withIntermediateDirectories: true)
        } catch {
            throw .io(
                operation: "creating a directory", path: scratchDirectory, reason: error.localizedDescription)
        }
        defer { try? FileManager.default.removeItem(atPath: scratchDirectory) }
        try recordingFaults { (found) throws(StoreError) in
            let staged = StagedBackup(directory: directory)
            found.hasUnfinishedRestore = staged.isUnfinished
            let origin: StagedBackup.Origin? = try staged.origin()
            found.hasStagedRestore = origin != nil
            found.stagedShare = origin?.share
            found.identity = try PartitionStore.storedIdentity(in: directory)
        }
        let incoming = try StoreFile.fileNames(in: directory + "/incoming")
        hasInterruptedInstall = incoming.contains { !$0.hasSuffix(".new") }
        guard let identity else {
            guard faults.isEmpty else { return }
            try recordingFaults { (found) throws(StoreError) in
                if try PartitionStore.containsRecords(in: directory), !found.hasStagedRestore {
                    throw .damaged(what: directory, detail: "the identity file is missing")
                }
                let staged = StagedBackup(directory: directory)
                for number in 0..<(try staged.origin()?.ring.partitionCount ?? 0) {
                    try found.add(PartitionID(number), at: staged.path(of: PartitionID(number)))
                }
            }
            return
        }
        try recordingFaults { (_) throws(StoreError) in
            try StoreOpener.checkPartitionsFolder(in: directory, of: identity)
        }
        for partition in (0..<identity.ring.partitionCount).map({ PartitionID($0) }) {
            let path = directory + "/parts/" + StateStore.name(of: partition) + "/state.db"
            try recordingFaults { (found) throws(StoreError) in try found.add(partition, at: path) }
        }
        guard !hasNewerFormat else { return }
        // Skip partitions with an interrupted snapshot installation. Their journal is ahead of their state
        // store until the next start.
        let installing = incoming.filter { !$0.hasSuffix(".new") }.compactMap { Int($0.prefix(4), radix: 16) }
        try recordingFaults { (found) throws(StoreError) in try found.examineJournal(identity, installing) }
    }

    private mutating func add(_ partition: PartitionID, at path: String) throws(StoreError) {
        do throws(StoreError) {
            appliedEnds[partition] = try examine(partition, at: path) ?? .empty
        } catch {
            guard case .damaged(_, let detail) = error else { throw error }
            recordDamage(of: partition, detail)
        }
    }

    private mutating func recordDamage(of partition: PartitionID, _ detail: String) {
        appliedEnds[partition] = nil
        damagedPartitions.append(partition)
        faults.append("the state store of partition \(partition.rawValue) is damaged (\(detail))")
    }

    /// Runs a check, and records any problem with the data in `faults`. Rethrows errors that prevent the
    /// check from running, such as I/O errors.
    private mutating func recordingFaults(_ body: (inout Self) throws(StoreError) -> Void) throws(StoreError)
    {
        do {
            try body(&self)
        } catch {
            switch error {
            case .io, .full, .readOnly, .closed, .locked: throw error
            case .newerFormat, .unknownFormat: hasNewerFormat = true
            case .damaged, .partitionDamaged, .configuration: break
            }
            // Report the original path, not that of the temporary copy.
            faults.append(
                error.description.replacingOccurrences(of: scratchDirectory, with: directory + "/lanes/0"))
        }
    }

    /// Verifies a partition's state store and adds it to the totals. Returns its last applied record, or nil
    /// if the file does not exist.
    private mutating func examine(_ partition: PartitionID, at path: String) throws(StoreError) -> LogEnd? {
        guard try StoreFile.isPresent(path) else { return nil }
        stateStoreCount += 1
        stateStoreBytes += Self.fileSize(path) + Self.fileSize(path + "-wal")
        let hasLog = Self.fileSize(path + "-wal") > 0
        let copy = scratchDirectory + "/state.db"
        if hasLog { for suffix in ["", "-wal"] { try self.copy(path + suffix, to: copy + suffix) } }
        defer { for suffix in ["", "-wal", "-shm"] { try? StoreFile.remove(copy + suffix) } }
        let what = "partition \(partition.rawValue) (\(path))"
        if DamageMarker.torn.exists(in: StoreFile.parent(of: path)) {
            throw .damaged(what: what, detail: DamageMarker.tornDetail)
        }
        guard Self.fileSize(path) > 0 else { throw .damaged(what: what, detail: "its file is empty") }
        let file = try StateFile(
            path: hasLog ? copy : path, what: what, isImmutable: !hasLog,
            ledger: PageLedger(savedBeside: path))
        try file.verifyLog(continues: StateFile.checkpointedPosition(at: path))
        try file.checkIntegrity()
        actorCount += try file.mappingErrors { () throws(SQLiteError) in
            Int(try file.connection.integer("SELECT count(*) FROM actor") ?? 0)
        }
        if !file.hasChecksums { uncheckedStoreCount += 1 }
        let holds = try file.items(from: [], through: nil, of: .partition, space: .hold, limit: 1)
        if !holds.isEmpty { isOnHold = true }
        return file.appliedEnd
    }

    private mutating func examineJournal(
        _ identity: StoreIdentity, _ installing: [Int]
    ) throws(StoreError) {
        let lane = directory + "/lanes/0/"
        for name in RecoveredJournal.fileNames + [JournalSummary.fileName] where StoreFile.exists(lane + name)
        {
            if name.hasPrefix("journal") { journalBytes += Self.fileSize(lane + name) }
            try copy(lane + name, to: scratchDirectory + "/" + name)
        }
        var configuration = StoreConfiguration(directory: scratchDirectory)
        configuration.partitionCount = identity.ring.partitionCount
        configuration.isReplicated = identity.role == .member
        let applied = (0..<identity.ring.partitionCount).map { appliedEnds[PartitionID($0)] }
        let skipped = Set(installing + applied.indices.filter { applied[$0] == nil })
        let journal = try RecoveredJournal.read(
            directory: scratchDirectory, configuration: configuration, applied: applied.map { $0 ?? .empty },
            skipping: skipped)
        for number in journal.outdatedPartitions {
            recordDamage(
                of: PartitionID(number), ChainVerifier.lossDetail(after: applied[number]?.position ?? .zero))
        }
        for number in applied.indices where !skipped.contains(number) {
            unappliedCount += journal.unappliedRecords[number].count
        }
    }

    private func copy(_ path: String, to copy: String) throws(StoreError) {
        do {
            try FileManager.default.copyItem(atPath: path, toPath: copy)
        } catch {
            throw .io(operation: "copying", path: path, reason: error.localizedDescription)
        }
    }

    private static func fileSize(_ path: String) -> Int {
        var facts = stat()
        return stat(path, &facts) == 0 ? Int(facts.st_size) : 0
    }
}
