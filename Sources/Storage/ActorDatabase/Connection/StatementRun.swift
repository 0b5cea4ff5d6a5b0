import CSQLite

/// Performs the statements of one text.
struct StatementRun {
    private let sql: SQL
    private let connection: DatabaseConnection
    private let access: ActorDatabase.Access
    private let isQuery: Bool
    private var result = StatementResult()
    private var rows = 0
    private var bytes = 0

    init(_ sql: SQL, on connection: DatabaseConnection, access: ActorDatabase.Access, isQuery: Bool) {
        self.sql = sql
        self.connection = connection
        self.access = access
        self.isQuery = isQuery
    }

    consuming func perform(
        _ row: (SQLRow) throws(DatabaseError) -> Void
    ) throws(DatabaseError) -> StatementResult {
        connection.deadline = connection.limits.statementTime.map { ContinuousClock.now + $0 }
        defer { connection.deadline = nil }
        var place = 0
        var parameters = sql.parameters[...]
        var count = 0
        while place < sql.text.utf8.count {
            let start = place
            let (taken, end) = try connection.take(sql.text, from: place)
            place = end
            guard let statement = taken else { break }
            // Only a text that is one statement is found again.
            let isWhole = start == 0 && isBlank(after: end)
            defer { connection.putBack(statement, for: isWhole ? sql.text : nil) }
            count += 1
            if isQuery, !isWhole { throw error(.statement, "a query must be a single statement") }
            if access == .read, !statement.isReadOnly {
                throw error(.refused, "the database is read-only here")
            }
            guard statement.parameterCount <= parameters.count else { throw parameterError() }
            for (index, value) in parameters.prefix(statement.parameterCount).enumerated() {
                let code = statement.bind(value, at: Int32(index + 1))
                guard code == SQLITE_OK else { throw connection.error(code, in: sql.text) }
            }
            parameters = parameters.dropFirst(statement.parameterCount)
            // Else SQLite does the first statements before anyone sees that the last one lacks a value.
            if isWhole, !parameters.isEmpty { throw parameterError() }
            try step(statement, row)
        }
        guard count > 0 else { throw error(.statement, "the statement is empty") }
        guard parameters.isEmpty else { throw parameterError() }
        return result
    }

    private mutating func step(
        _ statement: PreparedStatement, _ row: (SQLRow) throws(DatabaseError) -> Void
    ) throws(DatabaseError) {
        let handle = connection.handle
        let changesBefore = sqlite3_total_changes64(handle)
        sqlite3_set_last_insert_rowid(handle, 0)
        while true {
            let code = sqlite3_step(statement.handle)
            if code == SQLITE_DONE { break }
            guard code == SQLITE_ROW else { throw connection.error(code, in: sql.text) }
            guard isQuery else { continue }
            try row(try read(statement))
        }
        guard !isQuery else { return }
        // SQLite keeps the last number until the next statement that changes rows.
        if sqlite3_total_changes64(handle) != changesBefore {
            result.changedRows += Int(sqlite3_changes64(handle))
        }
        let rowID = sqlite3_last_insert_rowid(handle)
        if rowID != 0 { result.lastRowID = rowID }
    }

    private mutating func read(_ statement: PreparedStatement) throws(DatabaseError) -> SQLRow {
        let columns = statement.columnNames()
        var values: [SQLValue] = []
        values.reserveCapacity(columns.count)
        for column in columns.indices {
            let value = statement.value(at: Int32(column))
            bytes += value.byteCount
            values.append(value)
        }
        rows += 1
        guard rows <= connection.limits.resultRowsMax else {
            throw error(
                .limit, "the result has more than \(connection.limits.resultRowsMax) rows; add a LIMIT clause"
            )
        }
        guard bytes <= connection.limits.resultBytesMax else {
            throw error(
                .limit,
                "the result has more than \(connection.limits.resultBytesMax) bytes; add a LIMIT clause")
        }
        return SQLRow(columns: columns, values: values)
    }

    private func isBlank(after place: Int) -> Bool {
        sql.text.utf8.dropFirst(place).allSatisfy { $0 == 0x20 || (0x09...0x0D).contains($0) || $0 == 0x3B }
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
