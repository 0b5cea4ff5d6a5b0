import ApusBase
import Foundation
import Synchronization

/// One partition's state store. Its file is created when the first record is applied, and opened on demand.
///
/// The applier thread writes to it, and any thread may read. One lock serializes access, so a reader waits
/// for other readers and for at most one apply transaction.
final class StateStore: Sendable {
    struct Contents {
        var file: StateFile?
        /// The files on disk that `file` has open.
        var openFiles: WatchedFiles?
        /// The lock that keeps other programs from opening the file while SQLite has it closed.
        var lock: ClosedFileLock?
        /// Whether the file exists on disk.
        var isPresent = false
        /// Whether the state store is permanently closed.
        var isShutDown = false
        /// Whether the file's directory entry may still need a sync.
        var needsDirectorySync = false
        /// The frozen state of the file that snapshot readers share, if a snapshot has been taken.
        var image: StateImage?
        /// The search index counts. They are computed on first use, and kept when the file closes.
        var counts: IndexCounts?
        /// Whether `reclaim` has started shrinking the file. It then continues until no free pages remain.
        var isShrinking = false
        var hasFailedToRebuild = false
        /// The last applied record when the file was closed. The reopened file must still include it.
        var closedPosition: LogPosition = .zero
        /// The last applied record when `DamageScan` last began to verify the file.
        var scannedPosition: LogPosition?
        /// Whether the file is known to have page checksums.
        var hasChecksums: Bool = false
        var migration: ChecksumMigration?
        var ledger: PageLedger = PageLedger()
        /// Whether the file failed to open at the start, so that the journal was read without its position.
        var isUnknownToJournal: Bool = false
        /// Whether `DamageRecovery` can prove that the current damage has passed.
        var mayRecover: Bool = false
        /// Whether the database file has pages of an unfinished checkpoint.
        var needsWholeLog: Bool = false

        /// Whether checkpoints are suspended.
        var isFrozen: Bool { image?.isHeld == true || migration != nil }
    }

    let partition: PartitionID
    let directory: String
    let contents = Mutex(Contents())
    let sharedUsage: StateStoreUsage
    /// The value of `sharedUsage.clock` at the last use, or 0 while the file is closed.
    private let lastUse = Atomic<UInt64>(0)

    var path: String { directory + "/state.db" }

    init(partition: PartitionID, parts: String, use: StateStoreUsage) {
        self.partition = partition
        self.sharedUsage = use
        directory = parts + "/" + Self.name(of: partition)
    }

    /// Returns the partition's name in file paths: four hexadecimal digits.
    static func name(of partition: PartitionID) -> String {
        UInt64(partition.rawValue).hexadecimal(digits: 4)
    }

    /// Opens the file if it exists, and returns its last applied record.
    func openIfPresent() throws(StoreError) -> LogEnd {
        try access { (contents) throws(StoreError) in
            guard try StoreFile.isPresent(path) else { return .empty }
            // The previous process may not have synced the directory entry.
            contents.needsDirectorySync = true
            contents.isPresent = true
            contents.isUnknownToJournal = true
            contents.ledger = PageLedger(savedBeside: path)
            if StoreFile.exists(differenceMarkerPath) { sharedUsage.damage.setDiffers(true, partition) }
            // A second attempt is much cheaper than the restart that this store would otherwise need.
            var opened: StateFile? = try? reopen(&contents)
            if opened == nil { opened = try reopen(&contents) }
            guard let file = opened else { return .empty }
            if DamageMarker.damaged.exists(in: directory) {
                do throws(StoreError) { try file.checkIntegrity() } catch {
                    guard file.hasFailedRead, !file.isPartlyCheckpointed else { throw error }
                    try file.checkIntegrity()
                }
                try DamageMarker.removeAll(in: directory)
            }
            contents.isUnknownToJournal = false
            contents.hasChecksums = file.hasChecksums
            if !contents.hasChecksums { ChecksumMigration.removeTarget(for: path) }
            return file.appliedEnd
        }
    }

    /// Runs `body` on the state file. Returns nil if the partition has no file yet.
    func read<Result: Sendable>(
        _ body: (StateFile) throws(StoreError) -> Result?
    ) throws(StoreError) -> Result? {
        try access { (contents) throws(StoreError) in
            guard let file = try ensureOpen(&contents) else { return nil }
            return try body(file)
        }
    }

    /// Returns the search index's actor counts and the index entries of `actors`, or nil if the file has no
    /// index.
    func indexCounts(with actors: [ActorID]) throws(StoreError) -> (IndexCounts, [IndexEntry])? {
        try access { (contents) throws(StoreError) in
            if let counts = contents.counts, actors.isEmpty, !contents.isShutDown { return (counts, []) }
            guard let file = try ensureOpen(&contents), let table = try file.searchTable() else { return nil }
            let result = try file.mappingErrors { [known = contents.counts] () throws(SQLiteError) in
                let counts = if let known { known } else { try table.counts() }
                return (counts, try table.entries(of: actors, withAttributes: false))
            }
            contents.counts = result.0
            return result
        }
    }

    /// Opens and thereby locks the file, if it exists.
    /// - Returns: false if another program locked the file while it was closed.
    func tryLockFile() throws(StoreError) -> Bool {
        do { _ = try read { _ in true } } catch {
            guard case .locked = error else { throw error }
            return false
        }
        return true
    }

    /// Applies the next records, creating the file from `template` if necessary.
    /// - Returns: the size of the write-ahead log.
    func apply(_ records: [SealedRecord], template: [UInt8]) throws(StoreError) -> Int {
        try access { (contents) throws(StoreError) in
            try create(template, &contents)
            guard let file = try ensureOpen(&contents) else { return 0 }
            try file.raiseVersion(to: Int(sharedUsage.markedVersion.load(ordering: .acquiring)))
            let change = try file.apply(records)
            contents.counts?.add(change)
            contents.migration?.add(records)
            try file.prepareLoadStatements()
            return file.walBytes
        }
    }

    /// Makes all applied records durable, and returns the last durable position.
    ///
    /// The checkpoint is skipped while a snapshot or a migration is reading the file. If the write-ahead log
    /// exceeds `heldLogBytesMax`, that reader is cancelled instead and the checkpoint proceeds.
    func checkpoint(heldLogBytesMax: Int) throws(StoreError) -> LogPosition {
        try access { (contents) throws(StoreError) in
            guard let file = try ensureOpen(&contents) else { return .zero }
            if let migration = contents.migration {
                guard file.walBytes + migration.pendingBytes > heldLogBytesMax else { return migration.start }
                cancelMigration(&contents)
            }
            if let image = contents.image {
                guard !image.isHeld || file.walBytes > heldLogBytesMax else { return image.end.position }
                image.invalidate()
                contents.image = nil
            }
            _ = try checkpointAndSync(file, &contents)
            return file.appliedEnd.position
        }
    }

    /// Checkpoints the file and syncs its directory entry.
    /// - Returns: whether the checkpoint was complete.
    func checkpointAndSync(_ file: StateFile, _ contents: inout Contents) throws(StoreError) -> Bool {
        let isWhole = try file.checkpoint()
        if contents.needsDirectorySync {
            try StoreFile.syncDirectory(directory)
            try StoreFile.syncDirectory(StoreFile.parent(of: directory))
            contents.needsDirectorySync = false
        }
        return isWhole
    }

    // MARK: Disk space

    /// The size above which a file is rebuilt only at startup, because a rebuild blocks all access to the
    /// file.
    private static let onlineRebuildBytesMax = 32 << 20
    /// When disk space is low, write-ahead logs above this size are truncated.
    private static let lowDiskLogBytesMax = 128 << 10

    /// Returns whether `reclaim` has work in this partition. Call it only at startup, because it may first
    /// rebuild a large file.
    func prepareReclaiming(_ disk: DiskGauge) throws(StoreError) -> Bool {
        try access { (contents) throws(StoreError) in
            guard let file = try ensureOpen(&contents) else { return false }
            let usage = try file.usage()
            if !usage.isIncremental, usage.usedBytes > Self.onlineRebuildBytesMax {
                _ = try rebuild(file, usage, disk, &contents)
            }
            if try file.hasDetachedChunks() { return true }
            return try file.detachedDatabase() != nil || usage.isWorthShrinking
        }
    }

    /// Takes one bounded step towards returning the space of deleted data to the file system.
    func reclaim(_ disk: DiskGauge, logBytesMax: Int) throws(StoreError) -> Reclamation {
        do throws(StoreError) {
            return try access { (contents) throws(StoreError) -> Reclamation in
                guard let file = try ensureOpen(&contents) else { return .finished }
                // Wait for the snapshot to close. It suspends checkpoints, so reclaiming would only grow the
                // write-ahead log.
                guard !contents.isFrozen else { return .postponed }
                return try reclaim(file, disk, logBytesMax, &contents)
            }
        } catch {
            switch error {
            case .full, .locked: return .postponed
            default: throw error
            }
        }
    }

    private func reclaim(
        _ file: StateFile, _ disk: DiskGauge, _ logBytesMax: Int, _ contents: inout Contents
    ) throws(StoreError) -> Reclamation {
        let hasWorked: Bool = try file.performDeferredWork(isDiskLow: disk.isLow())
        if hasWorked {
            // This work keeps the ledger's stamp, which then would not reveal another program's checkpoint.
            try PageLedger.removeSaved(beside: path)
            if file.walBytes > logBytesMax { try file.checkpoint() }
            return .worked
        }
        guard try file.hasFreePages() || contents.isShrinking || disk.isLow() else { return .finished }
        let usage = try file.usage()
        if !usage.isIncremental {
            if usage.usedBytes <= Self.onlineRebuildBytesMax, try rebuild(file, usage, disk, &contents) {
                return .worked
            }
        } else if usage.isWorthShrinking || usage.freePages > 0 && (contents.isShrinking || disk.isLow()) {
            contents.isShrinking = true
            try file.shrink()
            try file.checkpoint()
            return .worked
        }
        let hasShrunk = exchange(&contents.isShrinking, with: false)
        guard hasShrunk || disk.isLow() && logFileBytes > Self.lowDiskLogBytesMax else { return .finished }
        return try file.checkpoint(emptying: true) ? .worked : .postponed
    }

    /// Vacuums a file that lacks incremental vacuum, if at least half of it is unused and the disk has enough
    /// room. Returns whether the rebuild was attempted.
    private func rebuild(
        _ file: StateFile, _ usage: StateFile.Usage, _ disk: DiskGauge, _ contents: inout Contents
    ) throws(StoreError) -> Bool {
        guard usage.isMostlyFree, !contents.hasFailedToRebuild else { return false }
        disk.measure()
        guard 3 * usage.usedBytes < disk.freeBytes else { return false }
        do { try file.rebuild(inMemory: usage.usedBytes <= Self.onlineRebuildBytesMax) } catch {
            // A failed rebuild is harmless: the file is unchanged, and SQLite still reuses its free pages.
            contents.hasFailedToRebuild = true
        }
        try file.checkpoint(emptying: true)
        return true
    }

    var logFileBytes: Int {
        var status = stat()
        return stat(path + "-wal", &status) == 0 ? Int(status.st_size) : 0
    }

    // MARK: Snapshots

    /// Checkpoints the file and freezes it for a snapshot. If it is already frozen, returns the existing
    /// image.
    /// - Returns: The image, or nil if the checkpoint was incomplete.
    func holdImage(template: [UInt8], pins: JournalPins) throws(StoreError) -> StateImage? {
        try access { (contents) throws(StoreError) in
            guard !contents.isShutDown else { throw .closed }
            if let image = contents.image, image.addReader() { return image }
            cancelMigration(&contents)
            try create(template, &contents)
            guard let file = try ensureOpen(&contents), try checkpointAndSync(file, &contents) else {
                return nil
            }
            let image = StateImage(
                end: file.appliedEnd, byteCount: try file.fileBytes(),
                pin: pins.pin(partition, after: file.appliedEnd.position))
            contents.image = image
            return image
        }
    }

    /// Reads a byte range of the frozen file. Throws `.outgrown` if `image` is no longer valid.
    func read(_ range: Range<Int>, of image: StateImage) throws(SnapshotError) -> [UInt8] {
        try contents.withLock { (contents) throws(SnapshotError) in
            guard contents.image === image, image.isHeld else { throw .outgrown }
            do throws(StoreError) {
                guard let file = try ensureOpen(&contents) else { throw .closed }
                return try file.readFile(range)
            } catch {
                throw .store(isolate(error, &contents))
            }
        }
    }

    /// Replaces the state store with a received snapshot. An empty snapshot leaves no file. The caller must
    /// then call `IncomingSnapshots.syncMoves`.
    func replace(from incoming: IncomingSnapshots, image: UInt64, isEmpty: Bool) throws(StoreError) {
        try contents.withLock { (contents) throws(StoreError) in
            release(&contents)
            try incoming.moveIntoPlace(partition, image: image)
            if isEmpty { try StoreFile.remove(path) }
            contents = Contents(isPresent: !isEmpty, isShutDown: contents.isShutDown)
            sharedUsage.damage.recordReplacement(of: partition)
            sharedUsage.damage.setDiffers(false, partition)
        }
    }

    // MARK: Damage

    /// Runs `body` under the lock. If it finds damage, this and all later calls throw `.partitionDamaged`.
    func access<Result: Sendable>(
        _ body: (inout Contents) throws(StoreError) -> Result
    ) throws(StoreError) -> Result {
        try contents.withDiskLock { (contents) throws(StoreError) in
            if let reason = sharedUsage.damage.reason(for: partition) {
                throw .partitionDamaged(partition, detail: reason)
            }
            do throws(StoreError) { return try body(&contents) } catch { throw isolate(error, &contents) }
        }
    }

    /// Takes one step towards giving the file page checksums. Returns false if it has them or must wait.
    func addChecksums(template: [UInt8], _ disk: DiskGauge) throws(StoreError) -> Bool {
        try access { (contents) throws(StoreError) in
            guard !contents.hasChecksums, contents.image?.isHeld != true else { return false }
            do throws(StoreError) {
                if contents.migration == nil { try beginMigration(template, disk, &contents) }
                if disk.isLow() { cancelMigration(&contents) }
                guard let isComplete = try contents.migration?.step() else { return false }
                guard isComplete else { return true }
            } catch {
                contents.migration = nil
                ChecksumMigration.removeTarget(for: path)
                // Only a failed checkpoint affects the original (D16).
                guard contents.file?.isPartlyCheckpointed != true else { throw error }
                if error.isTransient { return false }
                // The error may come from either file, so the original is damaged only if it fails a check.
                guard let original = contents.file else { throw error }
                try original.checkIntegrity()
                return false
            }
            contents.migration = nil
            close(&contents)
            try ChecksumMigration.replaceOriginal(at: path)
            return true
        }
    }

    private func beginMigration(
        _ template: [UInt8], _ disk: DiskGauge, _ contents: inout Contents
    ) throws(StoreError) {
        guard let file = try ensureOpen(&contents) else { return }
        contents.hasChecksums = file.hasChecksums
        guard !contents.hasChecksums else { return }
        guard try file.usage().usedBytes * 3 / 2 < disk.freeBytes - disk.reserveBytes else { return }
        guard try checkpointAndSync(file, &contents) else { return }
        let version: UInt8 = sharedUsage.markedVersion.load(ordering: .acquiring)
        contents.migration = try ChecksumMigration(
            of: file, template: StateFile.marking(template, with: version))
    }

    private func cancelMigration(_ contents: inout Contents) {
        guard contents.migration != nil else { return }
        contents.migration = nil
        ChecksumMigration.removeTarget(for: path)
    }

    // MARK: Opening and closing

    func release(_ contents: inout Contents) {
        contents.image?.invalidate()
        contents.image = nil
        cancelMigration(&contents)
        close(&contents)
    }

    /// Closes the state store permanently.
    func shutDown() {
        contents.withLock { contents in
            contents.isShutDown = true
            cancelMigration(&contents)
            close(&contents)
        }
    }

    /// Closes the file unless it is in use. The next access reopens it.
    /// - Parameter staysLocked: Whether to keep the file locked against other programs, which uses a file
    ///   descriptor.
    func closeIfIdle(staysLocked: Bool = false) {
        _ = contents.withLockIfAvailable { contents in
            if contents.migration == nil { close(&contents, staysLocked: staysLocked) }
        }
    }

    /// The logical time of the last use, or nil if the file is closed.
    var lastUseIfOpen: UInt64? {
        let time = lastUse.load(ordering: .relaxed)
        return time == 0 ? nil : time
    }

    func close(_ contents: inout Contents, staysLocked: Bool = false) {
        if !staysLocked { contents.lock = nil }
        guard let position = contents.file?.appliedEnd.position else { return }
        contents.closedPosition = position
        contents.file = nil
        if staysLocked { contents.lock = ClosedFileLock(path: path) }
        lastUse.store(0, ordering: .relaxed)
        sharedUsage.openCount.subtract(1, ordering: .relaxed)
    }

    func ensureOpen(_ contents: inout Contents) throws(StoreError) -> StateFile? {
        guard !contents.isShutDown else { throw .closed }
        guard contents.isPresent else { return nil }
        if contents.file == nil {
            try CachedReads.checkMayWait()
            contents.lock = nil
            try requireFile()
            let file = try StateFile(path: path, what: errorSubject, ledger: contents.ledger)
            guard file.appliedEnd.position >= contents.closedPosition else {
                throw damage(ChainVerifier.lossDetail(after: file.appliedEnd.position))
            }
            contents.file = file
            contents.openFiles = WatchedFiles([path, path + "-wal"])
            sharedUsage.openCount.add(1, ordering: .relaxed)
        }
        lastUse.store(sharedUsage.clock.add(1, ordering: .relaxed).newValue, ordering: .relaxed)
        return contents.file
    }

    /// Creates the file if it does not exist. The directory entry is not synced until the first checkpoint.
    /// Until then, the journal has all of the partition's records, and a missing file is equivalent to an
    /// empty one.
    private func create(_ template: [UInt8], _ contents: inout Contents) throws(StoreError) {
        guard !contents.isPresent else { return }
        if !StoreFile.exists(directory) { try StoreFile.createDirectory(directory, syncName: false) }
        // A power failure may have left a write-ahead log, which SQLite must not apply to the new file.
        try StoreFile.remove(path + "-wal")
        try PageLedger.removeSaved(beside: path)
        let version = sharedUsage.markedVersion.load(ordering: .acquiring)
        try StoreFile.replace(path, with: StateFile.marking(template, with: version), syncName: false)
        contents.isPresent = true
        contents.needsDirectorySync = true
    }

    var errorSubject: String { "partition \(partition.rawValue) (\(path))" }
}
