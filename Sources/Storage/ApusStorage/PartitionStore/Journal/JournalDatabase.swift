/// The journal's SQLite file: one row for each group commit, durable when `append` returns (R6).
final class JournalDatabase {
    private let connection: Connection
    private let path: String
    private let insert: Statement
    private let select: Statement
    private let delete: Statement
    private let begin: Statement
    private let commit: Statement
    private var preallocator: WALPreallocator
    private static let errorSubject = "the journal"

    /// Creates an empty journal. The caller must sync the directory.
    static func create(path: String) throws(StoreError) {
        try StoreFile.createFile(path)
        do {
            let connection = try Connection(path: path, create: false)
            try connection.pragma("page_size=4096")
            try connection.pragma("journal_mode=WAL")
            try connection.execute("CREATE TABLE log(seq INTEGER PRIMARY KEY, body BLOB NOT NULL)")
            try connection.pragma("user_version=1")
            // Closing the connection checkpoints the write-ahead log and syncs the file.
        } catch {
            throw StoreError(error, what: errorSubject, path: path)
        }
    }

    /// Opens an existing journal. `logStep` is the increment in which the write-ahead log is preallocated;
    /// see `StoreConfiguration.walPreallocationBytes`.
    init(path: String, pagesMax: Int?, logStep: Int) throws(StoreError) {
        self.path = path
        preallocator = try WALPreallocator(path: path + "-wal", step: logStep)
        do {
            connection = try Connection(durable: path)
            guard try connection.pragma("journal_mode=WAL") == "wal" else {
                throw StoreError.io(
                    operation: "enabling the write-ahead log", path: path,
                    reason: "the file system does not support it")
            }
            try connection.pragma("secure_delete=OFF")
            try connection.pragma("cache_size=-4096")
            if let pagesMax { try connection.pragma("max_page_count=\(pagesMax)") }
            let version = Int(try connection.pragma("user_version") ?? "") ?? 0
            guard version == 1 else {
                if version > 1 {
                    throw StoreError.newerFormat(what: Self.errorSubject, found: version, newest: 1)
                }
                throw StoreError.damaged(what: Self.errorSubject, detail: "it has no format version")
            }
            insert = try connection.statement("INSERT INTO log(seq, body) VALUES(?1, ?2)")
            select = try connection.statement("SELECT body FROM log WHERE seq = ?1")
            delete = try connection.statement("DELETE FROM log WHERE seq <= ?1")
            begin = try connection.statement("BEGIN IMMEDIATE")
            commit = try connection.statement("COMMIT")
        } catch let error as SQLiteError {
            throw StoreError(error, what: Self.errorSubject, path: path)
        } catch let error as StoreError {
            throw error
        } catch {
            throw .damaged(what: Self.errorSubject, detail: "\(error)")
        }
    }

    /// Verifies the file's structure, which the row checksums do not cover: a corrupt freelist would let new
    /// rows overwrite old ones. Takes about 1 ms per MiB.
    func checkIntegrity() throws(StoreError) {
        let problem: String?
        do { problem = try connection.integrityProblem() } catch {
            throw StoreError(error, what: Self.errorSubject, path: path)
        }
        if let problem { throw .damaged(what: Self.errorSubject, detail: problem) }
    }

    /// Inserts a row and waits until it is durable. If `old` is set, the same transaction deletes all rows up
    /// to and including that sequence number.
    func append(_ row: [UInt8], sequence: UInt64, deletingThrough old: UInt64?) throws(StoreError) {
        do {
            if old != nil { try begin.run() }
            try row.withUnsafeBufferPointer { bytes throws(SQLiteError) in
                try insert.bind(Int64(sequence), at: 1)
                try insert.bind(borrowing: bytes, at: 2)
                try insert.run()
            }
            if let old {
                try delete.bind(Int64(old), at: 1)
                try delete.run()
                try commit.run()
            }
        } catch {
            throw StoreError(error, what: Self.errorSubject, path: path)
        }
    }

    /// Returns the row with this sequence number, or nil if it does not exist.
    func row(_ sequence: UInt64) throws(StoreError) -> [UInt8]? {
        defer { select.reset() }
        do {
            try select.bind(Int64(sequence), at: 1)
            return try select.step() ? select.blob(at: 0) : nil
        } catch {
            throw StoreError(error, what: Self.errorSubject, path: path)
        }
    }

    /// The bytes in the write-ahead log that may not be checkpointed yet.
    var walBytes: Int { connection.logPages * 4_096 }

    /// Whether the write-ahead log is running out of preallocated space, which would slow down commits.
    var needsPreallocation: Bool { preallocator.isLowOnSpace(used: usedBytes) }

    /// Preallocates more space for the write-ahead log.
    func preallocateWAL() throws(StoreError) { try preallocator.extend(used: usedBytes) }

    /// The used length of the write-ahead log: its header, plus a frame header and a page for each frame.
    private var usedBytes: Int {
        WALScan.headerBytes + connection.logPages * (WALScan.frameHeaderBytes + 4_096)
    }

    /// Checkpoints and truncates the write-ahead log. Otherwise, the remains of a torn commit would stay in
    /// the log, and `WALScan` would report data loss after a second torn commit.
    func truncateWAL() throws(StoreError) {
        do { try connection.checkpoint(emptying: true) } catch {
            throw StoreError(error, what: Self.errorSubject, path: path)
        }
        try preallocator.syncTruncation()
    }

    func checkpoint() throws(StoreError) {
        do { try connection.checkpoint() } catch {
            throw StoreError(error, what: Self.errorSubject, path: path)
        }
    }

    /// Calls `visit` with every row in order.
    func forEachRow(_ visit: (_ key: UInt64, _ row: [UInt8]) throws(StoreError) -> Void) throws(StoreError) {
        let rows: Statement
        do {
            rows = try connection.statement("SELECT seq, body FROM log ORDER BY seq")
        } catch {
            throw StoreError(error, what: Self.errorSubject, path: path)
        }
        defer { rows.reset() }
        while true {
            do {
                guard try rows.step() else { return }
            } catch {
                throw StoreError(error, what: Self.errorSubject, path: path)
            }
            try visit(UInt64(bitPattern: rows.integer(at: 0)), rows.blob(at: 1))
        }
    }
}
