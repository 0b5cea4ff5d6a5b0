import Apus
import ApusBase
import ApusProtocol
import ApusStorage
import CApusTraps
import DequeModule
import Synchronization

/// The SQLite database of an active actor, opened by the first statement. Each turn is one transaction.
///
/// `@unchecked Sendable`: `lock` protects all state that statements access. They normally run on the turn's
/// thread, but user code can pass the database to another thread.
final class LiveDatabase: DatabaseSource, @unchecked Sendable {
    private struct Commit {
        var revision: UInt64
        /// The position of the record that contains the commit; nil until it is appended.
        var position: LogPosition?
    }

    /// The maximum encoded size of one turn's database change.
    static let changeBytesMax = 10 << 20
    /// The minimum free stack space required to run a statement, which prevents a stack overflow inside
    /// SQLite.
    private static let stackBytesMin = 128 << 10
    /// The share of `changeBytesMax` that `executeSecurely` may use to overwrite deleted content.
    private static let overwrittenBytesMax: Int = 4 << 20

    private let pages: StoredPages
    private let openDatabases: OpenDatabases
    private let limits: DatabaseLimits
    private let isSimulated: Bool
    private let usesSecureDelete: Bool
    private let turnCounter = Atomic<UInt64>(0)
    private let turnTime = Atomic<UInt64>(0)
    private let isClosed = Atomic<Bool>(false)
    /// Whether any statement has run. Lets actors without SQL skip the locking.
    private let hasRunStatement = Atomic<Bool>(false)
    private let isBulkCancelled = Atomic<Bool>(false)
    private let isTimedBySQL = Atomic<Bool>(false)
    /// When an unfinished export or import expires, in microseconds since 1970.
    private let transferDeadline = Atomic<UInt64>(0)

    /// Commits not yet applied to the state store. The shard takes this lock, so never hold it during SQL.
    private let commits = Mutex<Deque<Commit>>([])

    private let lock = Mutex<Void>(())
    private var database: ActorDatabase?
    /// Whether the connection is registered with `openDatabases`.
    private var isConnected = false
    /// Whether a statement has run since the last eviction attempt.
    private var wasRecentlyUsed = false
    /// Whether the turn has run a statement.
    private var isInTransaction = false
    /// The deleted bytes that `executeSecurely` has overwritten in the current transaction.
    private var overwrittenBytes: Int = 0

    /// Creates a database without opening it. `isSimulated` disables statement timeouts and makes random
    /// values deterministic.
    init(_ pages: StoredPages, among openDatabases: OpenDatabases, isSimulated: Bool, usesSecureDelete: Bool)
    {
        self.usesSecureDelete = usesSecureDelete
        self.pages = pages
        self.openDatabases = openDatabases
        self.isSimulated = isSimulated
        var limits = DatabaseLimits()
        if isSimulated { limits.statementTimeout = nil }
        self.limits = limits
    }

    // MARK: Statements

    var turnNumber: UInt64 { turnCounter.load(ordering: .relaxed) }

    var isEmpty: Bool { !hasRunStatement.load(ordering: .relaxed) && (try? pages.pageCount()) == 0 }

    func rows(_ sql: SQL, _ access: DatabaseAccess, in turn: UInt64) throws(DatabaseError) -> [SQLRow] {
        try withDatabase(access, in: turn) { (database) throws(DatabaseError) in try database.rows(sql) }
    }

    func execute(
        _ sql: SQL, _ access: DatabaseAccess, in turn: UInt64
    ) throws(DatabaseError) -> StatementResult {
        try withDatabase(access, in: turn) { (database) throws(DatabaseError) in try database.execute(sql) }
    }

    func executeSecurely(
        _ sql: SQL, deletingBytes: Int, _ access: DatabaseAccess, in turn: UInt64
    ) throws(DatabaseError) -> StatementResult {
        try withDatabase(access, in: turn) { (database) throws(DatabaseError) in
            if overwrittenBytes + deletingBytes <= Self.overwrittenBytesMax {
                overwrittenBytes += deletingBytes
                database.usesSecureDelete = true
            }
            defer { database.usesSecureDelete = usesSecureDelete }
            return try database.execute(sql)
        }
    }

    private func withDatabase<Value: Sendable>(
        _ access: DatabaseAccess, in turn: UInt64, _ body: (ActorDatabase) throws(DatabaseError) -> Value
    ) throws(DatabaseError) -> Value {
        // Compare as unsigned, because an unknown stack size is `SIZE_MAX`, which Swift imports as -1.
        guard UInt(bitPattern: apus_thread_stack_left()) >= Self.stackBytesMin else {
            throw DatabaseError(.limit, "the thread's stack is almost full; check for infinite recursion")
        }
        return try lock.withLock { (_) throws(DatabaseError) -> Value in
            guard turn == self.turnNumber, !isClosed.load(ordering: .relaxed) else {
                throw DatabaseError(.ended, "the database cannot be used after its turn has ended")
            }
            let database = openIfNeeded()
            if !isInTransaction {
                isInTransaction = true
                overwrittenBytes = 0
                releaseAppliedPages(database)
                pages.resetReadAhead()
                database.begin(access == .read ? .read : .write, at: transactionContext)
            }
            wasRecentlyUsed = true
            if !isConnected {
                isConnected = true
                openDatabases.add(self)
            }
            return try body(database)
        }
    }

    private var transactionContext: TransactionContext {
        let time = turnTime.load(ordering: .relaxed)
        // Random values may be used as secrets, so the seed must not be predictable in production.
        return TransactionContext(
            microseconds: time, seed: isSimulated ? time : UInt64.random(in: .min ... .max))
    }

    private func openIfNeeded() -> ActorDatabase {
        if let database { return database }
        let made = ActorDatabase(
            source: pages, limits: limits, scratchDirectory: isSimulated ? nil : pages.scratchDirectory)
        made.usesSecureDelete = usesSecureDelete
        database = made
        hasRunStatement.store(true, ordering: .relaxed)
        return made
    }

    /// Closes the connection, unless it is in use or was used recently.
    /// - Returns: whether it is closed.
    func closeIfUnused() -> Bool {
        lock.withLockIfAvailable { _ in
            guard !isInTransaction, !wasRecentlyUsed else {
                wasRecentlyUsed = false
                return false
            }
            if let database {
                releaseAppliedPages(database)
                database.close()
            }
            isConnected = false
            return true
        } ?? false
    }

    /// Frees the in-memory pages that the state store has applied.
    private func releaseAppliedPages(_ database: ActorDatabase) {
        let revision = commits.withLock { commits -> UInt64? in
            guard !commits.isEmpty else { return nil }
            let applied = pages.appliedPosition
            var revision: UInt64?
            while let first = commits.first, let position = first.position, position <= applied {
                revision = first.revision
                commits.removeFirst()
            }
            return revision
        }
        guard let revision else { return }
        // Discard the read-ahead cache, which may be older than the pages being freed.
        pages.resetReadAhead()
        database.markApplied(through: revision)
    }

    // MARK: Export and import

    func byteCount() throws(DatabaseError) -> Int {
        try withDatabase(.read, in: turnNumber) { (database) throws(DatabaseError) in try database.byteCount()
        }
    }

    /// Returns one chunk of the database file for an export.
    func piece(at place: DatabaseDocuments.ChunkRequest) throws(DatabaseError) -> DatabaseDocuments.Chunk {
        try withDatabase(.read, in: turnNumber) { (database) throws(DatabaseError) in
            defer { extendTransfer(database) }
            return try database.readChunk(at: place)
        }
    }

    /// Stores one chunk of an imported file.
    /// - Returns: whether the file is complete.
    func receive(_ piece: DatabaseDocuments.Chunk) throws(DatabaseError) -> Bool {
        try withDatabase(.read, in: turnNumber) { (database) throws(DatabaseError) in
            defer { extendTransfer(database) }
            return try database.receive(piece)
        }
    }

    private func extendTransfer(_ database: ActorDatabase) {
        let deadline = turnTime.load(ordering: .relaxed) &+ ActorDatabase.transferIdleMicros
        transferDeadline.store(database.isTransferring ? deadline : 0, ordering: .relaxed)
    }

    /// Whether an export or an import is in progress, which hibernation would discard.
    func isTransferring(at now: @autoclosure () -> Timestamp) -> Bool {
        let deadline = transferDeadline.load(ordering: .relaxed)
        return deadline != 0 && now().rawValue < deadline
    }

    // MARK: Migrations and operators

    /// Whether the running turn is exempt from the kind's turn timeout. Any thread may read it.
    var hasOwnTimeLimit: Bool {
        get { isTimedBySQL.load(ordering: .relaxed) }
        set { isTimedBySQL.store(newValue, ordering: .relaxed) }
    }

    func readIsolated(
        _ sql: SQL, about actor: ActorRow? = nil
    ) throws(DatabaseError) -> DatabaseDocuments.Result {
        try withDatabase(.read, in: turnNumber) { (database) throws(DatabaseError) in
            try database.readIsolated(sql, about: actor)
        }
    }

    /// Runs `body` in a bulk transaction. A large change is returned as a `StagedChange`, to be written in
    /// several records. A smaller change is returned later by `endTransaction`.
    /// - Parameter threshold: The size above which the change is staged, or nil if it must fit in one record.
    func runBulk<Value: Sendable>(
        _ purpose: BulkOptions.Purpose, stagingOver threshold: Int,
        _ body: (ActorDatabase) throws(DatabaseError) -> Value
    ) throws(DatabaseError) -> (Value, StagedChange?) {
        let value: Value = try beginBulk(purpose, body)
        return (value, try stageBulk(over: threshold))
    }

    /// Begins a bulk transaction with `body`. Further statements of the turn belong to it, until `stageBulk`.
    func beginBulk<Value: Sendable>(
        _ purpose: BulkOptions.Purpose, _ body: (ActorDatabase) throws(DatabaseError) -> Value
    ) throws(DatabaseError) -> Value {
        try withDatabase(.write, in: turnNumber) { (database) throws(DatabaseError) in
            defer { if !database.isTransferring { transferDeadline.store(0, ordering: .relaxed) } }
            let options = BulkOptions(purpose) { [unowned self] in isBulkCancelled.load(ordering: .relaxed) }
            database.beginBulk(options, at: transactionContext)
            return try body(database)
        }
    }

    /// Ends the bulk transaction, and returns its change, if that is larger than `threshold`.
    func stageBulk(over threshold: Int) throws(DatabaseError) -> StagedChange? {
        var staged: StagedChange?
        try withDatabase(.write, in: turnNumber) { (database) throws(DatabaseError) in
            staged = try database.stage(ifLargerThan: threshold)
            if staged != nil { isInTransaction = false }
        }
        return staged
    }

    /// Interrupts a bulk transaction whose result can no longer be stored.
    func cancelBulk() { isBulkCancelled.store(true, ordering: .relaxed) }

    /// Discards all cached pages and pending commits. The state store must already have applied all of the
    /// actor's records.
    func reload() {
        lock.withLock { _ in
            database?.reload()
            commits.withLock { $0.removeAll() }
            pages.resetReadAhead()
        }
    }

    // MARK: Turns

    func begin(at now: Timestamp) {
        turnCounter.add(1, ordering: .relaxed)
        turnTime.store(now.rawValue, ordering: .relaxed)
    }

    /// Applies the pending migrations in the turn's transaction.
    func migrate(_ migrations: [SQL]) throws(DatabaseError) {
        try withDatabase(.write, in: turnNumber) { (database) throws(DatabaseError) in
            try database.migrate(migrations)
        }
    }

    /// Whether all migrations are applied. Reads one page without opening a connection.
    func isMigrated(_ count: Int) throws -> Bool { try ActorDatabase.isMigrated(pages.page(1), to: count) }

    /// Commits or rolls back the turn's transaction.
    /// - Parameter isKept: whether to commit. Pass false if the turn failed or was read-only.
    /// - Returns: the encoded `DatabaseChange`; nil if nothing changed.
    func endTransaction(committing isKept: Bool) throws -> [UInt8]? {
        turnCounter.add(1, ordering: .relaxed)
        guard hasRunStatement.load(ordering: .relaxed) else { return nil }
        return try lock.withLock { _ in
            guard isInTransaction, let database else { return nil }
            isInTransaction = false
            guard isKept else {
                database.rollback()
                return nil
            }
            guard let change = try database.commit()?.encoded() else { return nil }
            guard change.count <= Self.changeBytesMax else {
                database.revertCommit()
                throw DatabaseError(
                    .limit,
                    """
                    this turn would change \(change.count >> 20) MiB of the database, but the limit is \
                    \(Self.changeBytesMax >> 20) MiB; split the work across several turns
                    """)
            }
            commits.withLock { $0.append(Commit(revision: database.revision)) }
            return change
        }
    }

    /// Reverts the last commit, because its change cannot be recorded.
    func revertCommit() {
        lock.withLock { _ in
            database?.revertCommit()
            commits.withLock { _ = $0.popLast() }
        }
    }

    /// Counts the database commits among a record's operations.
    func commitCount(in operations: @autoclosure () -> [TurnOperation]) -> Int {
        guard hasRunStatement.load(ordering: .relaxed) else { return 0 }
        return operations().count { operation in
            guard case .changeDatabase = operation else { return false }
            return true
        }
    }

    /// Assigns a log position to the oldest `count` commits that have none.
    func markRecorded(_ count: Int, at position: LogPosition) {
        guard count > 0 else { return }
        commits.withLock { commits in
            var first = commits.endIndex
            while first > commits.startIndex, commits[first - 1].position == nil { first -= 1 }
            for index in first..<min(first + count, commits.endIndex) { commits[index].position = position }
        }
    }

    /// Makes all further statements fail, including those of abandoned user code.
    func close() { isClosed.store(true, ordering: .relaxed) }
}
