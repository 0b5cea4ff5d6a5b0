import ByteCoding
@_exported import SQLValues

/// The SQLite database of one actor, kept as pages and not as a file.
///
/// What the module promises:
///
/// - Nothing is written before `commit()`, which gives out all that the transaction changed as one
///   `DatabaseChange`: for each page the bytes that differ, with its hash before and after. The host puts the
///   change into the record of the turn, and applies it to a `PageStore` when the record is committed.
/// - A transaction that is rolled back, or that fails at any point, gives out nothing and leaves nothing
///   behind.
/// - Between a commit and the moment when the store has it, the database reads its own copy of those pages.
/// - The system's SQLite does the work. What would leave the actor or the transaction (ATTACH, COMMIT,
///   extensions, most pragmas) is refused, and everything has a limit (`DatabaseLimits`).
/// - Time and chance in SQL follow the transaction's `DatabaseMoment`.
///
/// One thread uses a database at a time; the type is not `Sendable`, so the compiler watches over that.
public final class ActorDatabase: SQLPerformer {
    /// Whether a transaction may change the database.
    public enum Access: Sendable {
        case read, write
    }

    private enum Phase {
        case idle
        case open(Access)
        /// SQLite has rolled back by itself.
        case ended(DatabaseError)
    }

    private let source: any PageSource
    private let limits: DatabaseLimits
    private var pages: CapturedPages?
    private var connection: DatabaseConnection?
    private var moment = DatabaseMoment(microseconds: 0, seed: 0)
    private var phase = Phase.idle

    /// Says which calls of SQLite for pages fail; for tests.
    package var faults: ((CaptureCall) -> Bool)? {
        didSet { connection?.faults = faults }
    }

    /// Costs nothing yet: the first statement reads the first page.
    public init(source: any PageSource, limits: DatabaseLimits = DatabaseLimits()) {
        self.source = source
        self.limits = limits
    }

    // MARK: Transactions

    /// Whether a transaction has begun and has not ended.
    public var isInTransaction: Bool {
        if case .idle = phase { false } else { true }
    }

    /// Begins a transaction, which ends with `commit()` or `rollback()`. One that is open is rolled back.
    public func begin(_ access: Access = .write, at moment: DatabaseMoment) {
        rollback()
        self.moment = moment
        phase = .open(access)
    }

    /// Ends the transaction and keeps what it changed.
    /// - Returns: nil if it changed nothing.
    /// - Throws: if SQLite or the limits do not allow it, such as a foreign key that leads nowhere. The
    ///   transaction is rolled back then.
    public func commit() throws(DatabaseError) -> DatabaseChange? {
        defer { rollback() }
        switch phase {
        case .idle: throw DatabaseError(.ended, "no transaction is open")
        case .ended(let error): throw Self.ended(by: error)
        case .open: break
        }
        guard let connection, connection.isInTransaction else { return nil }
        try connection.perform("COMMIT")
        return try captured(connection)
    }

    private func captured(_ connection: DatabaseConnection) throws(DatabaseError) -> DatabaseChange? {
        do { return try connection.pages.commit() } catch {
            let failure = DatabaseError(
                .unavailable, "cannot read the database pages: \(error)")
            connection.failure = failure
            throw failure
        }
    }

    /// Ends the transaction, if one is open, and forgets what it changed.
    public func rollback() {
        phase = .idle
        // A connection that closes may still write, to undo what it has written.
        defer { pages?.discard() }
        guard let connection else { return }
        if connection.isInTransaction { try? connection.perform("ROLLBACK") }
        // Pages that were written and not committed are in SQLite's memory too.
        let isClean = connection.failure == nil && connection.pages.writtenPages == 0
        if !isClean || connection.hasTemporary || connection.isInTransaction { closeConnection() }
    }

    /// Rewrites the database without gaps, as a transaction of its own; VACUUM cannot be a part of one.
    /// - Returns: what changed, as `commit()` does.
    public func vacuum(at moment: DatabaseMoment) throws(DatabaseError) -> DatabaseChange? {
        rollback()
        defer { rollback() }
        self.moment = moment
        let connection = try connected()
        try connection.perform("VACUUM")
        return try captured(connection)
    }

    /// Takes back the last commit, whose change found no place in a record.
    /// - Returns: false if there is no such commit, or if the source has it already.
    @discardableResult
    public func takeBack() -> Bool {
        close()
        return pages?.takeBack() ?? false
    }

    // MARK: As a file

    /// A page after the last commit. All pages, one behind the other, are an ordinary database file.
    public func page(_ number: UInt32) throws(DatabaseError) -> [UInt8] {
        let pages = try loadedPages()
        do {
            return try [UInt8](unsafeUninitializedCapacity: PageDelta.pageBytes) { buffer, count in
                buffer.initialize(repeating: 0)
                try pages.read(number, into: UnsafeMutableRawBufferPointer(buffer))
                count = PageDelta.pageBytes
            }
        } catch {
            throw DatabaseError(.unavailable, "cannot read the database pages: \(error)")
        }
    }

    /// Puts the bytes of a database file into the place of the whole database, in the transaction that is
    /// open and has done nothing yet.
    public func replace(with file: [UInt8]) throws(DatabaseError) {
        try Self.check(file)
        let pages = try loadedPages()
        pages.truncate(to: 0)
        for start in stride(from: 0, to: file.count, by: PageDelta.pageBytes) {
            file[start..<start + PageDelta.pageBytes].withUnsafeBytes {
                pages.write(UInt32(start / PageDelta.pageBytes + 1), $0)
            }
        }
        closeConnection()
        let problem = try first(String.self, "PRAGMA quick_check(1)") ?? "ok"
        guard problem == "ok" else {
            throw DatabaseError(.damaged, "the database file is corrupt: \(problem)")
        }
    }

    private static func check(_ file: [UInt8]) throws(DatabaseError) {
        guard file.starts(with: Array("SQLite format 3\0".utf8)), file.count > 100 else {
            throw DatabaseError(.value, "the file is not an SQLite database")
        }
        // 16 and 17: the size of a page; 18 and 19: whether a log belongs to the file; 20: how much is kept
        // free at the end of each page.
        let pageBytes = Int(file[16]) << 8 | Int(file[17])
        guard pageBytes == PageDelta.pageBytes, file.count % pageBytes == 0, file[18] == 1, file[19] == 1,
            file[20] == 0
        else {
            throw DatabaseError(
                .value,
                "the file must have a page size of \(PageDelta.pageBytes) bytes and must not be in WAL mode")
        }
    }

    // MARK: Memory

    /// Counts the commits that this object has seen.
    public var revision: UInt64 { pages?.revision ?? 0 }

    /// The size after the last commit.
    public func byteCount() throws(DatabaseError) -> Int {
        Int(try loadedPages().pageCount) * PageDelta.pageBytes
    }

    /// The source has all commits up to that revision, and the database lets go of its copies.
    public func applied(through revision: UInt64) { pages?.applied(through: revision) }

    /// Whether the source lacks commits. Until it has them, the object must live.
    public var hasUnapplied: Bool { pages?.hasUnapplied ?? false }

    /// Frees the pages that SQLite keeps, and leaves the connection open.
    public func releaseMemory() { connection?.releaseMemory() }

    /// Closes the connection to SQLite, which takes most of the memory; the next statement opens one again. A
    /// transaction that is open is rolled back.
    public func close() {
        rollback()
        closeConnection()
        pages?.releaseMemory()
    }

    private func closeConnection() {
        connection?.close()
        connection = nil
    }

    // MARK: Statements

    private func loadedPages() throws(DatabaseError) -> CapturedPages {
        if let pages { return pages }
        do {
            let made = try CapturedPages(source)
            pages = made
            return made
        } catch { throw DatabaseError(.unavailable, "cannot read the database pages: \(error)") }
    }

    private func connected() throws(DatabaseError) -> DatabaseConnection {
        let connection =
            if let connection { connection } else {
                try DatabaseConnection(loadedPages(), limits: limits, faults: faults)
            }
        self.connection = connection
        connection.moment = moment
        return connection
    }

    private static func ended(by error: DatabaseError) -> DatabaseError {
        var ended = error
        ended.reason = .ended
        ended.message = "the transaction was rolled back after an error: \(error.message)"
        return ended
    }

    /// Runs a statement that the rules for actors do not bind, in the transaction that a statement has begun.
    func performForNode(_ sql: String) throws(DatabaseError) { try connection?.perform(sql) }

    /// Whether foreign keys are looked after. They are for all statements of actors.
    func enforceForeignKeys(_ isOn: Bool) { connection?.enforceForeignKeys(isOn) }

    @discardableResult
    public func execute(_ sql: SQL) throws(DatabaseError) -> StatementResult {
        try perform(sql, isQuery: false) { _ in }
    }

    public func rows(_ sql: SQL) throws(DatabaseError) -> [SQLRow] {
        var rows: [SQLRow] = []
        _ = try perform(sql, isQuery: true) { rows.append($0) }
        return rows
    }

    private func perform(
        _ sql: SQL, isQuery: Bool, row: (SQLRow) -> Void
    ) throws(DatabaseError) -> StatementResult {
        let access: Access
        switch phase {
        case .idle: throw DatabaseError(.ended, "no transaction is open", statement: sql.text)
        case .ended(let error): throw Self.ended(by: error)
        case .open(let asked): access = asked
        }
        if let problem = sql.problem { throw DatabaseError(.value, problem, statement: sql.text) }
        let connection: DatabaseConnection
        if let open = self.connection, open.isInTransaction {
            connection = open
        } else {
            connection = try connected()
            try connection.perform("BEGIN")
        }
        do throws(DatabaseError) {
            return try StatementRun(sql, on: connection, access: access, isQuery: isQuery).perform(row)
        } catch {
            // ON CONFLICT ROLLBACK, or a statement that was stopped, ends the whole transaction. After a
            // failure of pages SQLite may have a wrong picture of them.
            if !connection.isInTransaction || connection.failure != nil { phase = .ended(error) }
            throw error
        }
    }
}
