import ApusBase
import CApusSQLite

/// The table `rows` in a temporary database, over which a report runs its final query.
///
/// SQLite keeps the table and its sorts in unnamed temporary files, so memory does not grow with the number
/// of rows, and no file outlives the process (A403).
package final class CollectedRows {
    /// `read` passes on a batch of rows when it reaches one of these limits.
    private static let batchRowsMax: Int = 1_000
    private static let batchBytesMax: Int = 1 << 20

    private let connection: Connection
    private let insertion: PreparedStatement

    /// Creates an empty table. The names of the columns must differ in more than their case.
    /// - Parameter types: Trusted SQL that follows each name, such as `TEXT COLLATE NOCASE`.
    package init(columns: [String], types: [String]) throws(SQLiteError) {
        let connection = try Connection(path: "", create: true)
        let names: [String] = columns.map { "\"" + $0.replacing("\"", with: "\"\"") + "\"" }
        let definitions: [String] = zip(names, types).map { "\($0) \($1)" }
        try connection.execute(
            """
            PRAGMA temp_store = FILE; PRAGMA journal_mode = OFF; PRAGMA cache_size = -16384;
            CREATE TABLE rows (\(definitions.joined(separator: ", "))); BEGIN
            """)
        let placeholders: String = columns.map { _ in "?" }.joined(separator: ", ")
        insertion = try Self.compile("INSERT INTO rows VALUES (\(placeholders))", on: connection)
        self.connection = connection
    }

    deinit { sqlite3_finalize(insertion.handle) }

    /// Adds a row with one value for each column.
    package func insert(_ row: [SQLValue]) throws(SQLiteError) {
        defer { insertion.reset() }
        for (index, value) in row.enumerated() {
            let code: Int32 = insertion.bind(value, at: Int32(index + 1))
            guard code == SQLITE_OK else { throw error(code, in: "store a row") }
        }
        let code: Int32 = sqlite3_step(insertion.handle)
        guard code == SQLITE_DONE else { throw error(code, in: "store a row") }
    }

    /// Throws unless the SQL compiles to a query without parameters that only reads.
    package func check(_ sql: String) throws(SQLiteError) {
        sqlite3_finalize(try compileQuery(sql).handle)
    }

    /// Runs a query, and passes its rows to `body` in batches. The last batch can be empty.
    package func read(_ sql: String, _ body: (DatabaseDocuments.Result) -> Void) throws(SQLiteError) {
        let query: PreparedStatement = try compileQuery(sql)
        defer { sqlite3_finalize(query.handle) }
        var batch = DatabaseDocuments.Result([])
        batch.columns = query.columnNames()
        var byteCount: Int = 0
        while true {
            let code: Int32 = sqlite3_step(query.handle)
            if code == SQLITE_DONE { break }
            guard code == SQLITE_ROW else { throw error(code, in: sql) }
            let row: [SQLValue] = query.columnNames().indices.map { query.value(at: Int32($0)) }
            batch.rows?.append(row)
            byteCount += row.reduce(0) { $0 + $1.byteCount }
            if batch.rows?.count == Self.batchRowsMax || byteCount >= Self.batchBytesMax {
                body(batch)
                batch.rows = []
                byteCount = 0
            }
        }
        body(batch)
    }

    private func compileQuery(_ sql: String) throws(SQLiteError) -> PreparedStatement {
        let query: PreparedStatement = try Self.compile(sql, on: connection)
        guard query.isReadOnly, query.parameterCount == 0 else {
            sqlite3_finalize(query.handle)
            throw SQLiteError(
                extendedCode: SQLITE_MISUSE, message: "the statement must be read-only, without parameters",
                operation: sql)
        }
        return query
    }

    private static func compile(
        _ sql: String, on connection: Connection
    ) throws(SQLiteError) -> PreparedStatement {
        var handle: OpaquePointer?
        let code: Int32 = sqlite3_prepare_v2(connection.handle, sql, -1, &handle, nil)
        guard code == SQLITE_OK else { throw SQLiteError(code, on: connection.handle, operation: sql) }
        guard let handle else {
            throw SQLiteError(extendedCode: SQLITE_MISUSE, message: "the statement is empty", operation: sql)
        }
        return PreparedStatement(handle)
    }

    private func error(_ code: Int32, in operation: String) -> SQLiteError {
        SQLiteError(code, on: connection.handle, operation: operation)
    }
}
