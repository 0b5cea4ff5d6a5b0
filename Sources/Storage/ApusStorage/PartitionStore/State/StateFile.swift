import ApusBase
import CApusVFS

/// The open SQLite file of a partition's state store, which holds the result of its committed records.
/// `StateStore` serializes access to it.
///
/// Commits are not synced (`synchronous=NORMAL`). A power failure may lose the latest transactions, but the
/// journal still has their records.
final class StateFile {
    enum CheckpointFailure {
        /// The write-ahead log failed its verification, and no page was copied.
        case damagedLog
        /// A read failed after some pages may have been copied. The whole log can complete the checkpoint.
        case unreadableLog
        /// Any other error occurred after some pages may have been copied.
        case partial
    }

    let connection: Connection
    let path: String
    let errorSubject: String
    let hasChecksums: Bool
    private let usesLedger: Bool
    /// The last applied record.
    private(set) var appliedEnd: LogEnd
    /// Whether the `database` and `page` tables are known to exist.
    var hasDatabaseTables = false
    /// Why the last checkpoint failed, if it did.
    private(set) var checkpointFailure: CheckpointFailure?
    /// The number of frames that SQLite recovered from the write-ahead log, until they are checkpointed.
    private var recoveredFrameCount: Int = 0
    /// Whether `apply` resizes the page cache. Code that sets its own size turns this off.
    var managesPageCache: Bool = true
    /// Whether the file has a search index, or nil if this has not been checked yet.
    private var isIndexed: Bool?
    /// The sweep index as of the last commit, or nil if it is absent or not loaded yet.
    private var loadedSweepIndex: SweepIndex?

    /// The file's format version, stored as SQLite's `user_version`. It starts at 1, and is raised to the
    /// data directory's format version when the file is written.
    private(set) var version: Int

    /// The version of a new file.
    static let firstVersion = 1
    private static let schema = """
        CREATE TABLE meta(
            id INTEGER PRIMARY KEY CHECK(id = 1), appliedPosition INTEGER NOT NULL,
            appliedHash INTEGER NOT NULL, appliedEpoch INTEGER NOT NULL, appliedTime INTEGER NOT NULL);
        INSERT INTO meta VALUES(1, 0, 0, 0, 0);
        CREATE TABLE actor(
            id INTEGER PRIMARY KEY, kind TEXT NOT NULL, key BLOB NOT NULL, created INTEGER NOT NULL,
            wake INTEGER, run BLOB, state BLOB, input BLOB, UNIQUE(kind, key));
        CREATE INDEX actor_wake ON actor(wake) WHERE wake IS NOT NULL;
        CREATE TABLE item(
            actor INTEGER NOT NULL, space INTEGER NOT NULL, id BLOB NOT NULL, body BLOB NOT NULL,
            PRIMARY KEY(actor, space, id)) WITHOUT ROWID;
        """

    /// Returns the file contents of an empty state store. Copying these bytes is much faster than creating
    /// the tables in each new file.
    /// - Parameter scratch: The path for a temporary file. Any existing file at this path is deleted.
    static func template(scratch: String, hasChecksums: Bool = false) throws(StoreError) -> [UInt8] {
        try StoreFile.remove(scratch)
        try StoreFile.createFile(scratch)
        do {
            try createTables(on: Connection(path: scratch, create: false), hasChecksums: hasChecksums)
        } catch {
            throw StoreError(error, what: "the state store template", path: scratch)
        }
        defer { for suffix in ["", "-wal", "-shm"] { try? StoreFile.remove(scratch + suffix) } }
        guard let bytes = try StoreFile.read(scratch) else {
            throw .io(operation: "reading", path: scratch, reason: "the file no longer exists")
        }
        return sealing(bytes)
    }

    /// Turns an empty file into an empty state store.
    static func createTables(on connection: Connection, hasChecksums: Bool) throws(SQLiteError) {
        // The template needs no sync, because each copy of it is synced.
        try connection.pragma("synchronous=OFF")
        try connection.pragma("page_size=4096")
        if hasChecksums { try connection.reserveChecksums() }
        // Enable incremental vacuum so that the file can shrink. This must be set before any table is
        // created.
        try connection.pragma("auto_vacuum=INCREMENTAL")
        try connection.execute(schema)
        if hasChecksums { try connection.execute(checksumSchema) }
        try connection.pragma("user_version=\(firstVersion)")
        try connection.pragma("journal_mode=WAL")
    }

    /// Returns the template with its format version raised, so that a new file needs no transaction to set
    /// the version.
    static func marking(_ template: [UInt8], with version: UInt8) -> [UInt8] {
        var bytes = template
        // SQLite's file header stores `user_version` as a big-endian integer in bytes 60 to 63.
        bytes[63] = max(bytes[63], version)
        return sealing(bytes)
    }

    /// Opens an existing file. `what` names the file in error messages. Set `isImmutable` to open a backup or
    /// snapshot file read-only.
    init(path: String, what: String, isImmutable: Bool = false, ledger: PageLedger? = nil) throws(StoreError)
    {
        self.path = path
        self.errorSubject = what
        usesLedger = ledger != nil
        do {
            if isImmutable {
                connection = try Connection(unchanging: path, verifiesPages: true)
                connection.attach(ledger)
            } else {
                connection = try Connection(verifying: path, ledger: ledger)
            }
            if !isImmutable { try Self.configure(connection) }
            version = try Self.version(of: connection, what: what)
            hasChecksums = try connection.pragma("application_id") == String(apus_page_application_id)
            let meta = try connection.statement(
                "SELECT appliedEpoch, appliedPosition, appliedHash, appliedTime FROM meta WHERE id = 1")
            guard version >= Self.firstVersion, try meta.step() else {
                throw StoreError.damaged(what: what, detail: "its applied log position is missing")
            }
            appliedEnd = LogEnd(
                epoch: Epoch(
                    rawValue: try UInt64(bitPattern: meta.integer(at: 0)).validatedCounter("its epoch")),
                position: LogPosition(
                    rawValue: try UInt64(bitPattern: meta.integer(at: 1)).validatedCounter("its position")),
                hash: UInt64(bitPattern: meta.integer(at: 2)), time: UInt64(bitPattern: meta.integer(at: 3)))
            meta.reset()
            recoveredFrameCount = Int(connection.readStatus.recovered_frames)
            connection.releaseMemory()
        } catch let error as SQLiteError {
            throw StoreError(error, what: what, path: path)
        } catch let error as StoreError {
            throw error
        } catch {
            throw .damaged(what: what, detail: "\(error)")
        }
    }

    /// Reads and checks a file's format version. Call it before reading any table, because a newer format may
    /// have a different schema.
    /// - Throws: `SQLiteError`, or `StoreError.newerFormat`.
    static func version(of connection: Connection, what: String) throws -> Int {
        let found = Int(try connection.pragma("user_version") ?? "") ?? 0
        let newest = Int(FormatVersion.current.rawValue)
        guard found <= newest else { throw StoreError.newerFormat(what: what, found: found, newest: newest) }
        return found
    }

    /// Raises the file's format version, so that older releases also reject backups and snapshots of it.
    func raiseVersion(to newer: Int) throws(StoreError) {
        guard newer > version else { return }
        _ = try mappingErrors { () throws(SQLiteError) in try connection.pragma("user_version=\(newer)") }
        version = newer
    }

    private static func configure(_ connection: Connection) throws(SQLiteError) {
        try connection.fitPageCache()
        // Allow a transaction to keep about 1 MB of changed pages in memory until it commits. If a page
        // spills to the write-ahead log and changes again, SQLite rereads and rewrites the later frames.
        try connection.pragma("cache_spill=250")
        // Avoid zeroing freed pages, which is Debian's default. The zeros go through the write-ahead log, so
        // a deletion would need as much disk space as it frees.
        try connection.pragma("secure_delete=FAST")
        // Truncate the write-ahead log to 4 MiB when it is reset, because it can grow large during a
        // snapshot.
        try connection.pragma("journal_size_limit=4194304")
    }

    /// Runs `body`, and converts `SQLiteError` to `StoreError`.
    func mappingErrors<Result>(_ body: () throws(SQLiteError) -> Result) throws(StoreError) -> Result {
        do { return try body() } catch { throw StoreError(error, what: errorSubject, path: path) }
    }

    /// Makes all applied records durable.
    /// - Parameter emptying: also truncates the write-ahead log.
    /// - Returns: whether the whole write-ahead log was copied to the database file.
    @discardableResult
    func checkpoint(emptying: Bool = false) throws(StoreError) -> Bool {
        try verifyLogFrames()
        if usesLedger, frameCount > 0 { try PageLedger.removeSaved(beside: path) }
        return try mappingErrors { () throws(SQLiteError) in
            let isWhole: Bool
            do throws(SQLiteError) {
                isWhole = try connection.checkpoint(emptying: emptying)
            } catch {
                if !isPartlyCheckpointed {
                    checkpointFailure = error.isUnreadablePage ? .unreadableLog : .partial
                }
                throw error
            }
            checkpointFailure = nil
            if isWhole { recoveredFrameCount = 0 }
            // If a copied log were damaged later, SQLite would lay its first frames over newer pages (D102).
            if isWhole { try connection.invalidateLog() }
            return isWhole
        }
    }

    /// The number of frames that the next checkpoint covers.
    private var frameCount: Int { connection.logPages > 0 ? connection.logPages : recoveredFrameCount }

    /// Throws if a checkpoint would stop at a damaged frame, and leave the file neither old nor new (D221).
    private func verifyLogFrames() throws(StoreError) {
        guard hasChecksums else { return }
        let isIntact: Bool = try mappingErrors { () throws(SQLiteError) in
            try connection.hasIntactLog(frameCount: frameCount)
        }
        if isIntact { return }
        if checkpointFailure == nil { checkpointFailure = .damagedLog }
        throw .damaged(what: errorSubject, detail: "its write-ahead log has a wrong checksum")
    }

    var isPartlyCheckpointed: Bool { checkpointFailure == .partial }

    /// Whether the disk has returned an error or wrong bytes, as opposed to valid pages with wrong contents.
    var hasFailedRead: Bool { checkpointFailure == .damagedLog || connection.readStatus.has_failed_read != 0 }

    /// The bytes in the write-ahead log that may not be checkpointed yet.
    var walBytes: Int { connection.logPages * 4_096 }

    /// Returns the size of the database file, excluding the write-ahead log.
    func fileBytes() throws(StoreError) -> Int {
        try mappingErrors { () throws(SQLiteError) in try connection.fileBytes() }
    }

    /// Reads raw bytes from the database file.
    func readFile(_ range: Range<Int>) throws(StoreError) -> [UInt8] {
        try mappingErrors { () throws(SQLiteError) in try connection.readFile(range) }
    }

    /// Applies consecutive records in one transaction. The first must follow `appliedEnd`.
    /// - Returns: the change in the search index counts.
    @discardableResult
    func apply(_ records: [SealedRecord]) throws(StoreError) -> IndexCounts {
        var coalescer = TurnCoalescer()
        var end = appliedEnd
        do {
            for record in records {
                // The bytes are already verified, so parse only the fields needed here.
                var reader = ByteReader(record.bytes)
                _ = try reader.skip(8)
                end = LogEnd(
                    epoch: Epoch(rawValue: try reader.fixed()), position: record.position,
                    hash: record.hash, time: 0)
                _ = try reader.skip(8)
                end.time = try reader.fixed()
                guard record.bytes[1] == JournalRecord.Kind.turn.rawValue else { continue }
                try coalescer.add(
                    position: record.position, body: record.bytes, from: JournalRecord.headerBytes)
            }
        } catch {
            let what = "a record of \(errorSubject)"
            if error.isUnknownFormat { throw .unknownFormat(what: what, detail: error.description) }
            throw .damaged(what: what, detail: error.description)
        }
        let changes = coalescer.finish()
        for change in changes { try expandPageOperations(change) }
        let (wasIndexed, table) = (try searchTable() != nil, SearchTable(connection))
        let isIndexed = wasIndexed || version >= FormatVersion.v3.rawValue
        var update = IndexUpdate(table)
        let writeCount = changes.reduce(0) { $0 + $1.items.all.count }
        loadedSweepIndex = try mappingErrors { () throws(SQLiteError) in
            let isBulk = managesPageCache && writeCount >= PageCacheSize.bulkWritesMin
            if isBulk { try connection.setPageCache(kibibytes: PageCacheSize.bulkKibibytes) }
            defer { if isBulk { try? connection.fitPageCache() } }
            return try connection.transaction { () throws(SQLiteError) in
                try recordLogBase()
                if wasIndexed { for change in changes { try update.add(change) } }
                let sweeps: SweepIndex? = try writeWithSweepIndex(changes)
                if wasIndexed { try update.write() } else if isIndexed { try table.build() }
                try write(end)
                return sweeps
            }
        }
        (appliedEnd, self.isIndexed) = (end, isIndexed)
        return update.countDeltas
    }

    /// Writes changes, and returns the sweep index that is valid if the transaction commits.
    private func writeWithSweepIndex(_ changes: [TurnCoalescer.Change]) throws(SQLiteError) -> SweepIndex? {
        guard version >= FormatVersion.v7.rawValue else {
            try write(changes)
            return nil
        }
        var index: SweepIndex = try existingOrNewSweepIndex()
        try index.update(for: changes) { () throws(SQLiteError) in try write(changes) }
        return index
    }

    private func existingOrNewSweepIndex() throws(SQLiteError) -> SweepIndex {
        if let existing = try sweepIndex() { return existing }
        return try SweepIndex(creating: SweepTable(connection: connection))
    }

    /// The sweep index, if the file has one.
    func sweepIndex() throws(SQLiteError) -> SweepIndex? {
        if loadedSweepIndex == nil, version >= FormatVersion.v7.rawValue {
            loadedSweepIndex = try SweepIndex(loading: SweepTable(connection: connection))
        }
        return loadedSweepIndex
    }

    /// Takes one step towards a complete sweep index. Returns false if there was no work.
    func buildSweepIndex() throws(StoreError) -> Bool {
        try mappingErrors { () throws(SQLiteError) in
            guard var index = try sweepIndex(), !index.isComplete else { return false }
            try connection.transaction { () throws(SQLiteError) in
                try recordLogBase()
                try index.continueBuild()
            }
            loadedSweepIndex = index
            return true
        }
    }

    /// The search index, if the file has one.
    func searchTable() throws(StoreError) -> SearchTable? {
        let table = SearchTable(connection)
        if isIndexed == nil { isIndexed = try mappingErrors { () throws(SQLiteError) in try table.exists() } }
        return isIndexed == true ? table : nil
    }

    func write(_ end: LogEnd) throws(SQLiteError) {
        let update = try connection.statement(
            """
            UPDATE meta SET appliedEpoch = ?1, appliedPosition = ?2, appliedHash = ?3, appliedTime = ?4 \
            WHERE id = 1
            """)
        try update.bind(Int64(bitPattern: end.epoch.rawValue), at: 1)
        try update.bind(Int64(bitPattern: end.position.rawValue), at: 2)
        try update.bind(Int64(bitPattern: end.hash), at: 3)
        try update.bind(Int64(bitPattern: end.time), at: 4)
        try update.run()
    }
}
