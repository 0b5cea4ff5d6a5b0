import ApusBase
import Foundation

/// The SQLite database of one actor, stored as individual pages instead of a file.
///
/// - Nothing is written before `commit()`, which returns the transaction as one `DatabaseChange`: the changed
///   bytes of each page, with its old and new hash. The host adds the change to the turn's record, and
///   applies it to a `PageStore` once the record is committed. A large bulk transaction produces a
///   `StagedChange` instead, which spans many records.
/// - A transaction that fails or is rolled back has no effect.
/// - Committed pages are read from memory until the store has applied them.
/// - Statements run on the system's SQLite, within `DatabaseLimits`. Statements that would escape the actor
///   or the transaction (ATTACH, COMMIT, extensions, most pragmas) are rejected.
/// - SQL's time and random functions use the transaction's `TransactionContext`.
///
/// The type is not `Sendable`: only one thread may use a database at a time.
package final class ActorDatabase: SQLPerformer {
    /// Whether a transaction may change the database.
    package enum Access: Sendable {
        case read, write
    }

    enum Phase {
        case idle
        case open(Access)
        /// An error aborted the transaction.
        case ended(DatabaseError)
    }

    private let source: any PageSource
    let limits: DatabaseLimits
    let scratchDirectory: String
    private(set) var pages: CapturedPages?
    private var connection: DatabaseConnection?
    private(set) var transactionContext = TransactionContext(microseconds: 0, seed: 0)
    private(set) var phase = Phase.idle
    /// The options of the current bulk transaction, or nil if none is open. A bulk transaction uses its own
    /// connection.
    private var bulkOptions: BulkOptions?
    var upload: DatabaseUpload?
    var rejectedUpload: (version: String?, error: DatabaseError)?

    /// Whether the next statements overwrite deleted content with zeros.
    package var usesSecureDelete: Bool = false

    /// A test hook. Returning true makes the given page I/O call fail.
    package var faultInjector: ((CaptureCall) -> Bool)? {
        didSet { connection?.faultInjector = faultInjector }
    }

    /// Creates a database without performing I/O. The first statement opens it. Temporary files are created
    /// in `scratchDirectory`, or in the system's temporary directory if it is nil.
    package init(
        source: any PageSource, limits: DatabaseLimits = DatabaseLimits(), scratchDirectory: String? = nil
    ) {
        self.source = source
        self.limits = limits
        self.scratchDirectory = scratchDirectory ?? Self.systemScratchDirectory
    }

    private static let systemScratchDirectory = NSTemporaryDirectory()

    // MARK: Transactions

    /// Begins a transaction, after rolling back any open one. End it with `commit()` or `rollback()`.
    package func begin(_ access: Access = .write, at moment: TransactionContext) {
        rollback()
        self.transactionContext = moment
        phase = .open(access)
        if isTransferring { discardIdleTransfers() }
    }

    /// Begins a bulk transaction, which is exempt from `changedBytesMax`. To end it, call
    /// `stage(ifLargerThan:)`, and then `commit()` if that returned nil.
    package func beginBulk(_ options: BulkOptions, at moment: TransactionContext) {
        begin(at: moment)
        closeConnection()
        bulkOptions = options
    }

    /// If a bulk transaction changed more than `bytes` of pages, ends it and returns it as a `StagedChange`.
    /// Otherwise returns nil, and the caller must call `commit()` without running more statements.
    ///
    /// A staged change is not visible until it has been stored and `reload()` has been called.
    package func stage(ifLargerThan bytes: Int) throws(DatabaseError) -> StagedChange? {
        guard let pages = try flush(),
            pages.dirtyPageCount * PageDelta.pageBytes > bytes
                || Int(pages.pageCount) - Int(pages.pendingPageCount) > bytes / PageDelta.pageBytes
        else { return nil }
        defer { rollback() }
        closeConnection()
        return try pages.stage(in: scratchDirectory)
    }

    /// Discards all cached pages. Call this after a `StagedChange` has modified the stored pages.
    package func reload() {
        close()
        pages = nil
    }

    /// Commits the transaction.
    /// - Returns: the change, or nil if no page changed.
    /// - Throws: if a limit is exceeded or SQLite rejects the commit, for example for a foreign key
    ///   violation. The transaction is then rolled back.
    package func commit() throws(DatabaseError) -> DatabaseChange? {
        defer { rollback() }
        guard try flush() != nil, let connection else { return nil }
        return try commitCapturedPages(connection)
    }

    /// Commits SQLite's own transaction, which writes its dirty pages to `CapturedPages`.
    /// - Returns: The pages, or nil if no statement has run.
    private func flush() throws(DatabaseError) -> CapturedPages? {
        _ = try requireOpenTransaction()
        guard let connection, connection.isInTransaction || bulkOptions != nil else { return nil }
        if connection.isInTransaction {
            try connection.checkChangedSchema()
            try connection.perform("COMMIT")
        }
        return connection.pages
    }

    func commitCapturedPages(
        _ connection: DatabaseConnection
    ) throws(DatabaseError) -> DatabaseChange? {
        // Reject an oversized bulk transaction, because committing it would load all of its pages into
        // memory.
        guard connection.pages.dirtyPageCount <= max(1, limits.changedBytesMax / PageDelta.pageBytes) else {
            throw DatabaseError(.limit, "the transaction is too large for a single record")
        }
        do {
            return try connection.pages.commit()
        } catch {
            let failure = DatabaseError(pageFailure: error)
            connection.failure = failure
            throw failure
        }
    }

    /// Rolls back the open transaction, if any.
    package func rollback() {
        phase = .idle
        // Discard dirty pages last, because SQLite may still write pages while it rolls back or closes.
        defer { pages?.discard() }
        if bulkOptions != nil {
            closeConnection()
            bulkOptions = nil
            pages?.spillDirectory = nil
        }
        guard let connection else { return }
        if connection.isInTransaction { _ = try? connection.perform("ROLLBACK") }
        // Close the connection if its page cache may still contain uncommitted pages.
        let isClean = connection.failure == nil && connection.pages.dirtyPageCount == 0
        if !isClean || !connection.isReusable || connection.isInTransaction { closeConnection() }
    }

    /// Reverts the last commit. Call this if the commit's change could not be added to a log record.
    /// - Returns: false if there is no commit to revert, or if it was already applied to the `PageSource`.
    @discardableResult
    package func revertCommit() -> Bool {
        close()
        return pages?.revertCommit() ?? false
    }

    // MARK: Memory

    /// The number of commits since the pages were loaded.
    package var revision: UInt64 { pages?.revision ?? 0 }

    /// Returns the size of the database after the last commit.
    package func byteCount() throws(DatabaseError) -> Int {
        Int(try loadedPages().pageCount) * PageDelta.pageBytes
    }

    /// Releases the in-memory pages of all commits up to `revision`. Call this after those commits have been
    /// applied to the `PageSource`.
    package func markApplied(through revision: UInt64) { pages?.markApplied(through: revision) }

    /// Rolls back any open transaction and closes the SQLite connection, which accounts for most of the
    /// memory. The next statement reopens it.
    package func close() {
        rollback()
        closeConnection()
        pages?.releaseMemory()
    }

    private func closeConnection() {
        connection?.close()
        connection = nil
    }

    // MARK: Statements

    func loadedPages() throws(DatabaseError) -> CapturedPages {
        if let pages { return pages }
        do {
            let made = try CapturedPages(source)
            pages = made
            return made
        } catch { throw DatabaseError(pageFailure: error) }
    }

    func ensureConnection() throws(DatabaseError) -> DatabaseConnection {
        let connection =
            if let connection {
                connection
            } else {
                try connect()
            }
        self.connection = connection
        connection.transactionContext = transactionContext
        return connection
    }

    private func connect() throws(DatabaseError) -> DatabaseConnection {
        let pages = try loadedPages()
        guard let bulkOptions else {
            return try DatabaseConnection(pages, limits: limits, scratchDirectory: nil, faults: faultInjector)
        }
        pages.spillDirectory = scratchDirectory
        let made = try DatabaseConnection(
            pages, limits: limits.forBulk(bulkOptions.purpose, databaseBytes: try byteCount()),
            scratchDirectory: scratchDirectory, faults: faultInjector)
        made.isCancelled = bulkOptions.isCancelled
        return made
    }

    private static func abortedTransactionError(for error: DatabaseError) -> DatabaseError {
        var ended = error
        ended.reason = .ended
        ended.message = "the transaction was rolled back after an error: \(error.message)"
        return ended
    }

    @discardableResult
    package func execute(_ sql: SQL) throws(DatabaseError) -> StatementResult {
        try withConnection { (connection, access) throws(DatabaseError) in
            try StatementRun(sql, on: connection, access: access, .execute).perform { _ in }
        }
    }

    package func rows(_ sql: SQL) throws(DatabaseError) -> [SQLRow] {
        var rows: [SQLRow] = []
        _ = try withConnection { (connection, access) throws(DatabaseError) in
            try StatementRun(sql, on: connection, access: access, .query).perform { rows.append($0) }
        }
        return rows
    }

    /// Runs SQL that was written for the `sqlite3` shell, and returns its rows and changes. After an error,
    /// roll the transaction back.
    /// - Parameter actor: The content of the table `apus_actor`. Close the database afterwards to drop it.
    package func runScript(
        _ sql: SQL, about actor: ActorRow? = nil
    ) throws(DatabaseError) -> DatabaseDocuments.Result {
        try withConnection { (connection, access) throws(DatabaseError) in
            try actor?.createTable(on: connection)
            var runner = ScriptRunner(on: connection, access: access, isMigration: false)
            let result: DatabaseDocuments.Result = try runner.run(sql)
            try runner.finish()
            return result
        }
    }

    /// Runs an untrusted read-only script on the committed content. The call returns at the statement timeout
    /// even if SQLite cannot be interrupted.
    package func readIsolated(
        _ sql: SQL, about actor: ActorRow? = nil
    ) throws(DatabaseError) -> DatabaseDocuments.Result {
        try IsolatedRead(of: try loadedPages(), about: actor).run(
            sql, limits: limits.forExternalRead, at: transactionContext)
    }

    private func requireOpenTransaction() throws(DatabaseError) -> Access {
        switch phase {
        case .idle: throw DatabaseError(.ended, "no transaction is open")
        case .ended(let error): throw Self.abortedTransactionError(for: error)
        case .open(let access): return access
        }
    }

    /// Runs `body` inside the open transaction.
    func withConnection<Value>(
        _ body: (DatabaseConnection, Access) throws(DatabaseError) -> Value
    ) throws(DatabaseError) -> Value {
        let access = try requireOpenTransaction()
        let connection: DatabaseConnection
        if let open = self.connection, open.isInTransaction {
            connection = open
        } else {
            connection = try ensureConnection()
            try connection.begin()
        }
        do throws(DatabaseError) {
            try connection.setSecureDelete(usesSecureDelete)
            return try body(connection, access)
        } catch {
            // Mark the transaction as aborted if SQLite rolled it back (ON CONFLICT ROLLBACK or an
            // interrupt), or if a page I/O failure may have left SQLite's cache inconsistent.
            if !connection.isInTransaction || connection.failure != nil { phase = .ended(error) }
            throw error
        }
    }
}
