import CApusSQLite
import CApusVFS

/// A connection to an SQLite database file. It is neither thread-safe (`SQLITE_OPEN_NOMUTEX`) nor `Sendable`,
/// so its owner must protect it with a lock or confine it to one thread.
package final class Connection {
    let handle: OpaquePointer
    /// The file's path, as given.
    package let path: String
    private var cache: [String: Statement] = [:]
    private let pagesInLog: UnsafeMutablePointer<Int32>
    /// Retained for the verifying VFS.
    private var ledger: PageLedger?

    /// Opens `path` for reading and writing, and creates the file if necessary when `create` is true.
    /// - Throws: an `isOpenFailure` error if the file is missing or inaccessible. A file that is not a
    ///   database fails on first use.
    package convenience init(path: String, create: Bool) throws(SQLiteError) {
        try self.init(
            path: path, name: path, flags: SQLITE_OPEN_READWRITE | (create ? SQLITE_OPEN_CREATE : 0))
    }

    /// Opens an existing file exclusively. The connection syncs each commit and keeps its write-ahead log on
    /// close. Adjacent writes are combined, so a large commit needs few system calls.
    package convenience init(durable path: String) throws(SQLiteError) {
        try self.init(path: path, name: path, flags: SQLITE_OPEN_READWRITE, vfs: apus_gather_vfs())
        // Disable the checkpoint on close first, so that a corrupt file is not modified if a later call
        // fails.
        try keepLogOnClose()
        // The write-combining VFS requires both settings. The locking mode must be set before the first read.
        try pragma("locking_mode=EXCLUSIVE")
        try pragma("synchronous=FULL")
    }

    /// Opens an existing file exclusively, and maintains and verifies its page checksums, if it has any.
    /// Commits are not synced.
    package convenience init(verifying path: String, ledger: PageLedger? = nil) throws(SQLiteError) {
        try self.init(path: path, name: path, flags: SQLITE_OPEN_READWRITE, vfs: apus_verify_vfs())
        attach(ledger)
        try keepLogOnClose()
        // Keep per-connection memory small, because hundreds of state stores can be open at once.
        try setLookaside(slotBytes: 256, slots: 64)
        // The verifying VFS requires both settings.
        try pragma("locking_mode=EXCLUSIVE")
        try pragma("synchronous=NORMAL")
    }

    /// Opens an immutable file, which may be in a read-only directory. It takes no locks and ignores any
    /// write-ahead log.
    package convenience init(unchanging path: String, verifiesPages: Bool = false) throws(SQLiteError) {
        let safe = Set("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.~/".utf8)
        // Build a `file:` URI. Absolute paths get `file://`, so that a leading `//` is not parsed as a host
        // name.
        let name = path.utf8.reduce(into: path.utf8.first == UInt8(ascii: "/") ? "file://" : "file:") {
            name, byte in
            if safe.contains(byte) {
                name.unicodeScalars.append(UnicodeScalar(byte))
            } else {
                name += (byte < 16 ? "%0" : "%") + String(byte, radix: 16)
            }
        }
        try self.init(
            path: path, name: name + "?immutable=1", flags: SQLITE_OPEN_READONLY | SQLITE_OPEN_URI,
            vfs: verifiesPages ? apus_verify_vfs() : nil)
    }

    /// Opens an existing file for reading, with SQLite's usual locking.
    package convenience init(readOnly path: String) throws(SQLiteError) {
        try self.init(path: path, name: path, flags: SQLITE_OPEN_READONLY)
    }

    /// The version of the SQLite library that this process has loaded, such as `3.40.1`.
    package static let libraryVersion: String = String(cString: sqlite3_libversion())

    /// Whether the text ends with a complete SQL statement.
    package static func isComplete(_ sql: String) -> Bool { sqlite3_complete(sql) != 0 }

    private init(
        path: String, name: String, flags: Int32, vfs: UnsafePointer<CChar>? = nil
    ) throws(SQLiteError) {
        let flags = flags | SQLITE_OPEN_NOMUTEX | SQLITE_OPEN_EXRESCODE
        var opened: OpaquePointer?
        var code = sqlite3_open_v2(name, &opened, flags, vfs)
        if code == SQLITE_OK { code = apus_use_standard_options(opened) }
        guard code == SQLITE_OK, let opened else {
            let error = SQLiteError(code, on: opened, operation: "open \(path)")
            // A handle is returned even for most failures and must be closed (sqlite3_open documentation).
            sqlite3_close_v2(opened)
            throw error
        }
        handle = opened
        self.path = path
        pagesInLog = .allocate(capacity: 1)
        pagesInLog.initialize(to: 0)
        // Track the write-ahead log's size. The hook also disables automatic checkpoints, so do not replace
        // it by setting `PRAGMA wal_autocheckpoint`. `pagesInLog` stays valid until the handle is closed.
        sqlite3_wal_hook(
            handle,
            { context, _, _, pages in
                context?.assumingMemoryBound(to: Int32.self).pointee = pages
                return SQLITE_OK
            }, pagesInLog)
        #if canImport(Darwin)
        // On Apple platforms, a sync without these pragmas leaves the data in the drive's cache.
        try execute("PRAGMA fullfsync=ON; PRAGMA checkpoint_fullfsync=ON")
        #endif
    }

    deinit {
        for statement in cache.values { statement.finalize() }
        sqlite3_wal_hook(handle, nil, nil)
        sqlite3_close_v2(handle)
        pagesInLog.deallocate()
    }

    /// The number of pages in the write-ahead log after this connection's last commit, or 0 after a complete
    /// checkpoint.
    package var logPages: Int { Int(pagesInLog.pointee) }

    /// Executes semicolon-separated statements and discards their results.
    package func execute(_ sql: String) throws(SQLiteError) {
        let code = sqlite3_exec(handle, sql, nil, nil, nil)
        guard code == SQLITE_OK else { throw SQLiteError(code, on: handle, operation: sql) }
    }

    /// Returns the prepared statement for `sql`, which is cached for the lifetime of the connection.
    package func statement(_ sql: String) throws(SQLiteError) -> Statement {
        if let known = cache[sql] { return known }
        let made = try Statement(sql, on: handle)
        cache[sql] = made
        return made
    }

    /// Sets or reads a pragma; returns the first column of the first row, if there is one.
    @discardableResult
    package func pragma(_ text: String) throws(SQLiteError) -> String? {
        let statement = try Statement("PRAGMA \(text)", on: handle)
        defer { statement.finalize() }
        guard try statement.step() else { return nil }
        return statement.text(at: 0)
    }

    /// Runs a cached query, and returns the first column of its first row, if there is one.
    func integer(_ sql: String) throws(SQLiteError) -> Int64? {
        let row = try statement(sql)
        defer { row.reset() }
        return try row.step() ? row.integer(at: 0) : nil
    }

    /// Checks the file's structure, and returns the first problem, or nil if the file is intact.
    package func integrityProblem() throws(SQLiteError) -> String? {
        let result = try pragma("quick_check(1)") ?? "SQLite's integrity check returned no result"
        return result == "ok" ? nil : result
    }

    /// Runs `body` between BEGIN IMMEDIATE and COMMIT, or rolls everything back if it fails.
    package func transaction<Result>(
        _ body: () throws(SQLiteError) -> Result
    ) throws(SQLiteError) -> Result {
        try statement("BEGIN IMMEDIATE").run()
        do {
            let result = try body()
            try statement("COMMIT").run()
            return result
        } catch {
            // Roll back only if the transaction is still open, because SQLite rolls back automatically after
            // some errors.
            if sqlite3_get_autocommit(handle) == 0 { try? statement("ROLLBACK").run() }
            throw error
        }
    }

    /// Copies the write-ahead log into the database as far as readers allow, and syncs both files.
    /// - Parameter emptying: also truncates the log file to zero bytes.
    /// - Returns: whether the whole log was copied, so that the next commit restarts it.
    @discardableResult
    package func checkpoint(emptying: Bool = false) throws(SQLiteError) -> Bool {
        var inLog: Int32 = 0
        var copied: Int32 = 0
        let mode = emptying ? SQLITE_CHECKPOINT_TRUNCATE : SQLITE_CHECKPOINT_PASSIVE
        let code = sqlite3_wal_checkpoint_v2(handle, "main", mode, &inLog, &copied)
        guard code == SQLITE_OK else { throw SQLiteError(code, on: handle, operation: "checkpoint \(path)") }
        if inLog == copied { pagesInLog.pointee = 0 }
        return inLog == copied
    }

    /// Overwrites the header of a completely checkpointed write-ahead log, which is cheaper than truncating
    /// it. The next commit restarts the log with a new header. The connection must be the file's only one.
    func invalidateLog() throws(SQLiteError) {
        let log = try file(SQLITE_FCNTL_JOURNAL_POINTER)
        guard let methods = log.pointee.pMethods?.pointee else { return }
        let zeros = [UInt8](repeating: 0, count: 32)
        var bytes: sqlite3_int64 = 0
        var code: Int32 = methods.xFileSize(log, &bytes)
        if code == SQLITE_OK, bytes > 0 { code = methods.xWrite(log, zeros, Int32(zeros.count), 0) }
        guard code == SQLITE_OK else { throw SQLiteError(code, on: nil, operation: "write \(path)-wal") }
    }

    /// Whether the write-ahead log is empty or invalidated, so that the database file has all commits.
    func isLogEmpty() throws(SQLiteError) -> Bool {
        guard logPages == 0 else { return false }
        var magic = [UInt8](repeating: 0, count: 4)
        try readLog(into: &magic, at: 0)
        return magic.allSatisfy { $0 == 0 }
    }

    /// Returns whether the first frames of the write-ahead log pass their checksums and belong to its header.
    /// It needs the verifying VFS, which clears the salt of a frame that fails.
    func hasIntactLog(frameCount: Int) throws(SQLiteError) -> Bool {
        guard frameCount > 0 else { return true }
        var header = [UInt8](repeating: 0, count: WALScan.headerBytes)
        try readLog(into: &header, at: 0)
        let salt: UInt64 = Self.salt(in: header, at: 16)
        guard salt != 0 else { return false }
        var frame = [UInt8](repeating: 0, count: WALScan.frameHeaderBytes + 4_096)
        for index in 0..<frameCount {
            let offset: Int = header.count + index * frame.count
            try readLog(into: &frame, at: offset)
            let frameSalt: UInt64 = Self.salt(in: frame, at: 8)
            guard frameSalt == salt else { return false }
        }
        return true
    }

    private static func salt(in bytes: [UInt8], at offset: Int) -> UInt64 {
        bytes.withUnsafeBytes { $0.loadUnaligned(fromByteOffset: offset, as: UInt64.self) }
    }

    /// Makes the verifying VFS check and maintain `ledger`. Call it before the first read.
    func attach(_ ledger: PageLedger?) {
        self.ledger = ledger
        sqlite3_file_control(handle, "main", Int32(apus_ledger_control), ledger?.entries)
    }

    /// The observations of the verifying VFS. All fields are zero with any other VFS.
    var readStatus: apus_read_status {
        var status = apus_read_status()
        sqlite3_file_control(handle, "main", Int32(apus_read_status_control), &status)
        return status
    }

    /// Reads raw bytes from the write-ahead log. Bytes beyond its end are zeros.
    private func readLog(into bytes: inout [UInt8], at offset: Int) throws(SQLiteError) {
        let log = try file(SQLITE_FCNTL_JOURNAL_POINTER)
        guard let read = log.pointee.pMethods?.pointee.xRead else { return }
        let count = Int32(bytes.count)
        let code: Int32 = read(log, &bytes, count, sqlite3_int64(offset))
        let shortRead: Int32 = SQLITE_IOERR | 2 << 8
        guard code == SQLITE_OK || code == shortRead else {
            throw SQLiteError(code, on: nil, operation: "read \(path)-wal")
        }
    }

    /// Reserves room for checksums in the pages of a new, empty database.
    func reserveChecksums() throws(SQLiteError) {
        var bytes = Int32(apus_page_trailer_bytes)
        let code: Int32 = sqlite3_file_control(handle, "main", SQLITE_FCNTL_RESERVE_BYTES, &bytes)
        guard code == SQLITE_OK else { throw SQLiteError(code, on: handle, operation: "reserve \(path)") }
    }

    var isReadOnly: Bool { sqlite3_db_readonly(handle, "main") == 1 }

    /// Prevents SQLite from checkpointing and deleting the write-ahead log when the connection closes.
    package func keepLogOnClose() throws(SQLiteError) {
        var on: Int32 = 1
        let code = sqlite3_file_control(handle, "main", SQLITE_FCNTL_PERSIST_WAL, &on)
        guard code == SQLITE_OK else { throw SQLiteError(code, on: handle, operation: "persist wal \(path)") }
        let second = apus_keep_log_on_close(handle)
        guard second == SQLITE_OK else { throw SQLiteError(second, on: handle, operation: "keep \(path)") }
    }

    /// Sets the size of SQLite's lookaside pool for small allocations. Call it before the first statement.
    package func setLookaside(slotBytes: Int, slots: Int) throws(SQLiteError) {
        let code = apus_set_lookaside(handle, Int32(slotBytes), Int32(slots))
        guard code == SQLITE_OK else { throw SQLiteError(code, on: handle, operation: "lookaside \(path)") }
    }

    /// Returns the size of the database file, excluding the write-ahead log.
    package func fileBytes() throws(SQLiteError) -> Int {
        let file = try file()
        var bytes: sqlite3_int64 = 0
        let code = file.pointee.pMethods.pointee.xFileSize(file, &bytes)
        guard code == SQLITE_OK else { throw SQLiteError(code, on: nil, operation: "size \(path)") }
        return Int(bytes)
    }

    /// Reads raw bytes from the database file. It uses SQLite's own descriptor, because closing another
    /// descriptor of the file would drop SQLite's locks.
    package func readFile(_ range: Range<Int>) throws(SQLiteError) -> [UInt8] {
        let file = try file()
        var code = SQLITE_OK
        let bytes = [UInt8](unsafeUninitializedCapacity: range.count) { buffer, count in
            code = file.pointee.pMethods.pointee.xRead(
                file, buffer.baseAddress, Int32(range.count), sqlite3_int64(range.lowerBound))
            count = code == SQLITE_OK ? range.count : 0
        }
        guard code == SQLITE_OK else { throw SQLiteError(code, on: nil, operation: "read \(path)") }
        return bytes
    }

    private func file(
        _ kind: Int32 = SQLITE_FCNTL_FILE_POINTER
    ) throws(SQLiteError) -> UnsafeMutablePointer<sqlite3_file> {
        var file: UnsafeMutablePointer<sqlite3_file>?
        let code = sqlite3_file_control(handle, "main", kind, &file)
        guard code == SQLITE_OK, let file else {
            throw SQLiteError(code, on: handle, operation: "the file of \(path)")
        }
        return file
    }

    /// Frees cached pages that are not in use.
    package func releaseMemory() { sqlite3_db_release_memory(handle) }

    /// How many rows the last INSERT, UPDATE or DELETE changed.
    package var changesCount: Int { Int(sqlite3_changes(handle)) }
}
