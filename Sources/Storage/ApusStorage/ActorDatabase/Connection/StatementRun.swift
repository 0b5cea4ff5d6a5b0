import ApusBase
import CApusSQLite
import CApusVFS

/// Executes the statements of one SQL string.
struct StatementRun {
    enum Mode {
        /// Any number of statements, whose rows are discarded.
        case execute
        /// One statement, whose rows are returned.
        case query
        case script(ScriptSession)
    }

    private let sql: SQL
    private let connection: DatabaseConnection
    private let access: ActorDatabase.Access
    private let isQuery: Bool
    private let script: ScriptSession?
    private var parameters: ArraySlice<SQLValue>
    private var result = StatementResult()
    private var statementCount = 0
    private var rowCount = 0
    private var byteCount = 0

    init(_ sql: SQL, on connection: DatabaseConnection, access: ActorDatabase.Access, _ mode: Mode) {
        self.sql = sql
        self.connection = connection
        self.access = access
        switch mode {
        case .query:
            isQuery = true
            script = nil
        case .script(let session):
            isQuery = false
            script = session
        default:
            isQuery = false
            script = nil
        }
        parameters = sql.parameters[...]
    }

    consuming func perform(_ row: (SQLRow) -> Void) throws(DatabaseError) -> StatementResult {
        if let problem = sql.bindingError { throw error(.value, problem) }
        let connection = connection
        connection.deadline = connection.limits.statementTimeout.map(StatementDeadline.init)
        connection.budget.pointee.is_exceeded = 0
        let outerBudget = apus_memory_budget_swap(connection.budget)
        defer {
            apus_memory_budget_swap(outerBudget)
            connection.deadline = nil
        }
        var place = 0
        while place < sql.text.utf8.count {
            do {
                place = try performStatement(at: place, row)
            } catch {
                throw addingOffset(error, at: place)
            }
        }
        // Allow scripts without statements, because migration tools generate files that contain only a
        // comment.
        guard statementCount > 0 || script != nil else { throw error(.statement, "the statement is empty") }
        guard parameters.isEmpty else { throw parameterError() }
        return result
    }

    /// Runs the statement that starts at byte offset `start`, and returns the offset at which it ends.
    private mutating func performStatement(
        at start: Int, _ row: (SQLRow) -> Void
    ) throws(DatabaseError) -> Int {
        let (taken, end) = try connection.acquireStatement(sql.text, from: start)
        let intent = connection.intent
        let writtenTables: WrittenTables = connection.writtenTables
        // Only single-statement strings are cached.
        let isWhole = start == 0 && isBlank(after: end)
        defer {
            if let taken {
                connection.releaseStatement(taken, for: isWhole && script == nil ? sql.text : nil)
            }
        }
        if let intent { try script?.prepare(for: intent) }
        guard let statement = taken else { return end > start ? end : sql.text.utf8.count }
        statementCount += 1
        if isQuery, !isWhole { throw error(.statement, "a query must be a single statement") }
        if access == .read, !statement.isReadOnly { throw error(.refused, "the database is read-only here") }
        guard statement.parameterCount <= parameters.count else { throw parameterError() }
        for (index, value) in parameters.prefix(statement.parameterCount).enumerated() {
            let code = statement.bind(value, at: Int32(index + 1))
            guard code == SQLITE_OK else { throw connection.error(code, in: sql.text) }
        }
        parameters = parameters.dropFirst(statement.parameterCount)
        // Report surplus parameters before the statement has any effect.
        if isWhole, !parameters.isEmpty { throw parameterError() }
        let indirectChanges = try step(statement, row)
        try script?.finish(intent, writing: writtenTables, indirectChanges: indirectChanges)
        return isWhole ? sql.text.utf8.count : end
    }

    /// Runs a statement to completion. Returns the number of rows that triggers and foreign key actions
    /// changed.
    private mutating func step(
        _ statement: PreparedStatement, _ row: (SQLRow) -> Void
    ) throws(DatabaseError) -> Int64 {
        let handle = connection.handle
        let changesBefore = sqlite3_total_changes64(handle)
        let collector = script?.collectsRows == true ? script : nil
        let rowsBefore = rowCount
        sqlite3_set_last_insert_rowid(handle, 0)
        while true {
            let code = sqlite3_step(statement.handle)
            if code == SQLITE_DONE { break }
            guard code == SQLITE_ROW else { throw connection.error(code, in: sql.text) }
            if let collector {
                if rowCount == rowsBefore { collector.result.beginRows(columns: statement.columnNames()) }
                let values = try readRow(statement).values
                collector.result.rows?.append(values)
            } else if isQuery {
                row(try readRow(statement))
            }
        }
        if let collector, rowCount == 0, !statement.columnNames().isEmpty {
            collector.result.beginRows(columns: statement.columnNames())
        }
        guard !isQuery else { return 0 }
        // Check the total first, because `sqlite3_changes64` can be stale if this statement changed no rows.
        let allChanges = sqlite3_total_changes64(handle) - changesBefore
        let changes = allChanges == 0 ? 0 : sqlite3_changes64(handle)
        result.changedRows += Int(changes)
        let rowID = sqlite3_last_insert_rowid(handle)
        if rowID != 0 { result.lastRowID = rowID }
        return allChanges - changes
    }

    private mutating func readRow(_ statement: PreparedStatement) throws(DatabaseError) -> SQLRow {
        let columns = statement.columnNames()
        var values: [SQLValue] = []
        values.reserveCapacity(columns.count)
        connection.budget.pointee.is_exceeded = 0
        for column in columns.indices {
            let value = statement.value(at: Int32(column))
            byteCount += max(1, value.byteCount)
            values.append(value)
        }
        // Check the memory limit explicitly, because SQLite returns an empty column value when allocation
        // fails.
        guard connection.budget.pointee.is_exceeded == 0 else {
            throw connection.error(SQLITE_NOMEM, in: sql.text)
        }
        rowCount += 1
        guard rowCount <= connection.limits.resultRowsMax else {
            throw error(
                .limit, "the result has more than \(connection.limits.resultRowsMax) rows; add a LIMIT clause"
            )
        }
        guard byteCount <= connection.limits.resultBytesMax else {
            throw error(
                .limit,
                "the result has more than \(connection.limits.resultBytesMax) bytes; add a LIMIT clause")
        }
        return SQLRow(columns: columns, values: values)
    }

    /// Whether only whitespace, comments and semicolons follow.
    private func isBlank(after place: Int) -> Bool {
        place == sql.text.utf8.count
            || SQLTokens(sql.text.utf8.dropFirst(place)).allSatisfy { $0.isSQLToken(";") }
    }

    /// Sets a missing error offset to the start of the failed statement, unless it is the first statement.
    private func addingOffset(_ error: DatabaseError, at start: Int) -> DatabaseError {
        guard start > 0, error.offset == nil, error.statement != nil else { return error }
        var tokens = SQLTokens(sql.text.utf8.dropFirst(start))
        var located = error
        located.offset = start + (tokens.next()?.startIndex ?? 0)
        return located
    }

    private func parameterError() -> DatabaseError {
        error(
            .statement,
            """
            the statement's placeholders do not match its \(sql.parameters.count) bound values; do not \
            put quotes around an interpolation or use a bare ?
            """)
    }

    private func error(_ reason: DatabaseError.Reason, _ message: String) -> DatabaseError {
        DatabaseError(reason, message, statement: sql.text)
    }
}
