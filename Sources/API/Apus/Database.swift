import ApusBase

/// An actor's SQLite database, as seen from a turn or a query.
///
/// ```swift
/// try turn.db.execute("INSERT INTO messages (role, content) VALUES ('user', \(prompt))")
/// let latest = try turn.db.query(Message.self, "SELECT role, content FROM messages ORDER BY id DESC")
/// ```
///
/// Changes commit atomically with the turn. Interpolated values are bound as parameters. Define the schema in
/// `DurableActor.migrations`.
public struct Database: SQLPerformer, Sendable {
    private let source: any DatabaseSource
    private let access: DatabaseAccess
    /// The number of the turn in which this handle is valid.
    private let turnNumber: UInt64

    init(_ source: any DatabaseSource, _ access: DatabaseAccess) {
        self.source = source
        self.access = access
        turnNumber = source.turnNumber
    }

    /// Runs one statement and returns its rows without decoding them.
    public func rows(_ sql: SQL) throws(DatabaseError) -> [SQLRow] {
        try source.rows(sql, access, in: turnNumber)
    }

    /// Runs one or more statements, separated by semicolons.
    /// - Returns: The number of changed rows and the last inserted rowid.
    /// - Throws: A `DatabaseError` if a statement fails.
    @discardableResult
    public func execute(_ sql: SQL) throws(DatabaseError) -> StatementResult {
        try source.execute(sql, access, in: turnNumber)
    }

    /// Runs a statement with SQLite's `secure_delete`, unless overwriting the deleted content would take too
    /// much of the turn's size limit.
    /// - Parameter deletingBytes: The size of the deleted rows, if the statement can delete many.
    @discardableResult
    package func executeSecurely(_ sql: SQL, deletingBytes: Int = 0) throws(DatabaseError) -> StatementResult
    {
        try source.executeSecurely(sql, deletingBytes: deletingBytes, access, in: turnNumber)
    }
}

/// Whether statements may change the database.
package enum DatabaseAccess: Sendable {
    case read, write
}

/// The host's SQL interface for one actor. It is thread-safe, but accepts statements only from the current
/// turn.
package protocol DatabaseSource: AnyObject, Sendable {
    var turnNumber: UInt64 { get }
    /// Whether the actor is known to have no tables. Unlike a statement, this opens no connection.
    var isEmpty: Bool { get }
    /// Runs a query on behalf of `turn`. Throws if that turn has ended.
    func rows(_ sql: SQL, _ access: DatabaseAccess, in turn: UInt64) throws(DatabaseError) -> [SQLRow]
    func execute(
        _ sql: SQL, _ access: DatabaseAccess, in turn: UInt64
    ) throws(DatabaseError) -> StatementResult
    func executeSecurely(
        _ sql: SQL, deletingBytes: Int, _ access: DatabaseAccess, in turn: UInt64
    ) throws(DatabaseError) -> StatementResult
}

/// Read access to an actor's database from an asynchronous action.
///
/// Each statement sees the actor's latest turn, and returns when that turn is committed.
public struct ActionDatabase: Sendable {
    let driver: any ActionDriver

    /// Runs one statement and returns its rows without decoding them.
    public func rows(_ sql: SQL) async throws -> [SQLRow] { try await driver.rows(sql) }

    /// Runs a query and decodes its rows. See `SQLPerformer.query` for the supported types.
    public func query<Row: Decodable>(_ type: Row.Type, _ sql: SQL) async throws -> [Row] {
        try SQLRow.decode(type, from: try await rows(sql), of: sql)
    }

    /// Runs a query and decodes its first row, or returns nil if there are no rows.
    public func first<Row: Decodable>(_ type: Row.Type, _ sql: SQL) async throws -> Row? {
        try SQLRow.decode(type, from: Array(try await rows(sql).prefix(1)), of: sql).first
    }
}
