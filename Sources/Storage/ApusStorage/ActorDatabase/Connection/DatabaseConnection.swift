import ApusBase
import CApusSQLite
import CApusVFS

/// An SQLite connection to an actor's pages, owned by `ActorDatabase`. Only one thread may use it at a time.
final class DatabaseConnection {
    let pages: CapturedPages
    let limits: DatabaseLimits
    var transactionContext = TransactionContext(microseconds: 0, seed: 0) {
        didSet { random = SplitMix64(seed: transactionContext.seed) }
    }
    var random: SplitMix64 = SplitMix64(seed: 0)
    var faultInjector: ((CaptureCall) -> Bool)?

    /// Whether an internal statement is running. Internal statements bypass `StatementRules`.
    var isPrivileged = false
    /// The reason why the authorizer rejected the last statement.
    var rejectionReason: String?
    /// The first page I/O failure or fatal error. After it, SQLite's page cache cannot be trusted.
    var failure: DatabaseError?
    /// Whether a statement created a temporary object, which must not outlive the transaction.
    var hasTemporaryObjects = false
    /// When the running statement times out.
    var deadline: StatementDeadline?
    var isCancelled: (@Sendable () -> Bool)?
    /// Whether a `ScriptSession` is running.
    var isInScript = false
    /// The special handling that the last compiled script statement needs, if any. Set by the authorizer.
    var intent: StatementIntent?
    /// The tables that the last compiled script statement can write. Set by the authorizer.
    var writtenTables: WrittenTables = WrittenTables()
    /// Set by the authorizer for statements outside scripts. It ends with the connection.
    var foreignKeyHazards: ForeignKeyHazards = ForeignKeyHazards()
    /// Whether the connection is closing. Page writes then fail, so that SQLite does not roll back a bulk
    /// transaction page by page.
    private(set) var isClosing = false
    /// The memory budget that counts SQLite's allocations in the current transaction.
    let budget = UnsafeMutablePointer<apus_memory_budget>.allocate(capacity: 1)
    /// The directory for SQLite's temporary files, or nil to keep temporary data in memory.
    private let scratchDirectory: String?

    private(set) var handle: OpaquePointer?
    private var capture: OpaquePointer?
    private var statements: [StatementKey: PreparedStatement] = [:]
    private var usesSecureDelete: Bool = false
    private var useCounter: UInt64 = 0
    private static let statementsMax = 64

    /// The key of the statement cache. It includes `isPrivileged` because statements are authorized only when
    /// compiled, so actor SQL must never reuse a privileged statement.
    private struct StatementKey: Hashable {
        var sql: String
        var isPrivileged: Bool

        /// Compares bytes, as SQLite does. Swift considers "é" equal to "e" with a combining accent.
        static func == (left: Self, right: Self) -> Bool {
            var one = left.sql
            var other = right.sql
            return left.isPrivileged == right.isPrivileged
                && one.withUTF8 { one in other.withUTF8 { one.elementsEqual($0) } }
        }
    }

    init(
        _ pages: CapturedPages, limits: DatabaseLimits, scratchDirectory: String?,
        faults: ((CaptureCall) -> Bool)?
    ) throws(DatabaseError) {
        self.pages = pages
        self.limits = limits
        self.faultInjector = faults
        self.scratchDirectory = scratchDirectory
        budget.initialize(
            to: apus_memory_budget(used_bytes: 0, limit_bytes: Int64(limits.memoryBytesMax), is_exceeded: 0))
        // An unretained pointer is safe, because `deinit` closes the SQLite connection that uses it.
        let context = Unmanaged.passUnretained(self).toOpaque()
        var callbacks = Self.callbacks(context)
        isPrivileged = true
        let code = apus_capture_open(&callbacks, scratchDirectory, &capture, &handle)
        guard code == SQLITE_OK else { throw failure ?? error(code, in: nil) }
        registerFunctions(context)
        installHooks(context)
        let pagesMax = max(1, limits.databaseBytesMax / PageDelta.pageBytes)
        try perform("PRAGMA max_page_count = \(pagesMax)")
        isPrivileged = false
    }

    deinit {
        close()
        budget.deallocate()
    }

    /// Closes the connection immediately. It must not be used afterwards.
    func close() {
        isClosing = true
        for statement in statements.values { sqlite3_finalize(statement.handle) }
        statements = [:]
        if let capture { apus_capture_close(capture, handle) }
        capture = nil
        handle = nil
    }

    /// Turns foreign key enforcement on or off. Unlike the pragma, this works inside a transaction.
    func enforceForeignKeys(_ isOn: Bool) { apus_capture_foreign_keys(handle, isOn ? 1 : 0) }

    func setSecureDelete(_ isOn: Bool) throws(DatabaseError) {
        guard isOn != usesSecureDelete else { return }
        try perform(isOn ? "PRAGMA secure_delete = ON" : "PRAGMA secure_delete = OFF")
        usesSecureDelete = isOn
    }

    /// Whether the next transaction may use this connection and its cached statements.
    var isReusable: Bool { !hasTemporaryObjects && foreignKeyHazards == ForeignKeyHazards() }

    var isInTransaction: Bool { sqlite3_get_autocommit(handle) == 0 }

    func begin() throws(DatabaseError) {
        budget.pointee.used_bytes = 0
        try perform("BEGIN")
    }

    /// Runs an internal statement, bypassing `StatementRules`.
    /// - Returns: the first column of the first row, if there is one.
    @discardableResult
    func perform(_ sql: String, _ parameters: SQLValue...) throws(DatabaseError) -> SQLValue? {
        let wasPrivileged = isPrivileged
        isPrivileged = true
        defer { isPrivileged = wasPrivileged }
        let (statement, _) = try acquireStatement(sql, from: 0)
        guard let statement else { return nil }
        defer { releaseStatement(statement, for: sql) }
        for (index, parameter) in parameters.enumerated() {
            let code: Int32 = statement.bind(parameter, at: Int32(index + 1))
            guard code == SQLITE_OK else { throw error(code, in: sql) }
        }
        var first: SQLValue?
        while true {
            let code = sqlite3_step(statement.handle)
            if code == SQLITE_DONE { return first }
            guard code == SQLITE_ROW else { throw error(code, in: sql) }
            first = first ?? statement.value(at: 0)
        }
    }

    // MARK: Statements

    /// Compiles the statement at byte offset `start`, or takes it from the cache. The caller has exclusive
    /// use of it until calling `releaseStatement`.
    /// - Returns: the statement and its end offset. The statement is nil if only whitespace and comments
    ///   remain.
    func acquireStatement(
        _ sql: String, from start: Int
    ) throws(DatabaseError) -> (PreparedStatement?, end: Int) {
        rejectionReason = nil
        intent = nil
        if isInScript { writtenTables = WrittenTables() }
        let key = StatementKey(sql: sql, isPrivileged: isPrivileged)
        // Scripts bypass the cache, because `intent` is set only during compilation.
        if start == 0, isPrivileged || !isInScript, let known = statements[key], !known.isInUse {
            known.isInUse = true
            return (known, sql.utf8.count)
        }
        guard start > 0 || !sql.utf8.contains(0) else {
            throw DatabaseError(.statement, "the statement contains a NUL byte")
        }
        var made: OpaquePointer?
        var end = start
        let code = sql.withCString { text in
            var tail: UnsafePointer<CChar>?
            let flags = UInt32(SQLITE_PREPARE_PERSISTENT)
            let code = sqlite3_prepare_v3(handle, text + start, -1, flags, &made, &tail)
            if let tail { end = tail - text }
            return code
        }
        guard code == SQLITE_OK else { throw error(code, in: sql, from: start) }
        return (made.map { PreparedStatement($0) }, end)
    }

    /// Resets a statement after use. If it is not cached yet, caches it under `sql`. Finalizes it instead if
    /// `sql` is nil or already has a cached statement.
    func releaseStatement(_ statement: PreparedStatement, for sql: String?) {
        statement.reset()
        useCounter += 1
        statement.lastUse = useCounter
        statement.isInUse = false
        guard !statement.isCached else { return }
        guard let key = sql.map({ StatementKey(sql: $0, isPrivileged: isPrivileged) }), statements[key] == nil
        else {
            sqlite3_finalize(statement.handle)
            return
        }
        if statements.count >= Self.statementsMax,
            let oldest = statements.filter({ !$0.value.isInUse }).min(by: {
                $0.value.lastUse < $1.value.lastUse
            })
        {
            sqlite3_finalize(oldest.value.handle)
            statements[oldest.key] = nil
        }
        statement.isCached = true
        statements[key] = statement
    }

    // MARK: Errors

    /// Returns whether the error may leave SQLite's page cache inconsistent.
    static func isFatal(_ code: Int32) -> Bool {
        [SQLITE_IOERR, SQLITE_NOMEM, SQLITE_CORRUPT, SQLITE_NOTADB, SQLITE_CANTOPEN, SQLITE_INTERNAL]
            .contains(code & 0xFF)
    }

    /// Converts an SQLite result code to a user-facing error.
    func error(_ code: Int32, in sql: String?, from start: Int = 0) -> DatabaseError {
        if let failure { return failure }
        // Use `sqlite3_errstr` if there is no handle, because `sqlite3_errmsg` would report "out of memory".
        let text = handle == nil ? sqlite3_errstr(code) : sqlite3_errmsg(handle)
        let message = text.map { String(cString: $0) } ?? "no error message"
        let offset = handle == nil ? -1 : Int(apus_capture_error_offset(handle))
        var error = DatabaseError(
            .statement, message, statement: sql, offset: offset < 0 ? nil : start + offset, code: code)
        if let rejectionReason {
            error.reason = .refused
            error.message = rejectionReason
            return error
        }
        switch code & 0xFF {
        case SQLITE_AUTH: error.reason = .refused
        case SQLITE_CONSTRAINT: error.reason = .constraint
        case SQLITE_FULL:
            error.reason = .limit
            error.message = "the database would exceed the limit of \(limits.databaseBytesMax) bytes"
        case SQLITE_TOOBIG:
            error.reason = .limit
            error.message = "a string, blob or row exceeds the limit of \(limits.valueBytesMax) bytes"
        case SQLITE_INTERRUPT where isCancelled?() == true:
            error.reason = .unavailable
            error.message = "the statement was cancelled"
        case SQLITE_INTERRUPT:
            error.reason = .limit
            error.message = "the statement timed out after \(limits.statementTimeout ?? .zero)"
        case SQLITE_NOMEM where budget.pointee.is_exceeded != 0,
            SQLITE_IOERR where budget.pointee.is_exceeded != 0:
            error.reason = .limit
            error.message = """
                the transaction needs more than \(limits.memoryBytesMax) bytes of memory; process fewer rows \
                at once, or add an index that avoids sorting
                """
        case SQLITE_IOERR where apus_capture_scratch_error(capture) != 0:
            error = ScratchFile.error(apus_capture_scratch_error(capture), in: scratchDirectory ?? "")
        case SQLITE_CORRUPT, SQLITE_NOTADB: error.reason = .damaged
        default: if Self.isFatal(code) { error.reason = .unavailable }
        }
        if Self.isFatal(code) { failure = error }
        return error
    }
}
