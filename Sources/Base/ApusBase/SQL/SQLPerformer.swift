/// A type that executes SQL, such as the database that `turn.db` returns.
public protocol SQLPerformer {
    /// Executes one statement and returns its rows.
    /// - Throws: A `DatabaseError` if the statement fails.
    func rows(_ sql: SQL) throws(DatabaseError) -> [SQLRow]

    /// Executes one or more statements, separated by semicolons.
    /// - Returns: The number of changed rows and the last inserted rowid.
    /// - Throws: A `DatabaseError` if a statement fails.
    @discardableResult
    func execute(_ sql: SQL) throws(DatabaseError) -> StatementResult
}

extension SQLPerformer {
    /// Executes a query and decodes its rows.
    ///
    /// ```swift
    /// let people = try turn.db.query(Person.self, "SELECT name, age FROM people")
    /// let names = try turn.db.query(String.self, "SELECT name FROM people")
    /// ```
    ///
    /// - Parameter type: A type whose properties match the column names. For a single column, it can also be
    ///   a scalar type such as `String`, `Int?` or `Date`.
    /// - Parameter sql: The query.
    /// - Throws: A `DatabaseError` if the query fails or a row cannot be decoded.
    public func query<Row: Decodable>(_ type: Row.Type, _ sql: SQL) throws(DatabaseError) -> [Row] {
        // Decode after SQLite has finished, so that a custom decoder can use the database too.
        try SQLRow.decode(type, from: try rows(sql), of: sql)
    }

    /// Executes a query and decodes its first row, or returns nil if there are no rows.
    /// - Throws: A `DatabaseError` if the query fails or the row cannot be decoded.
    public func first<Row: Decodable>(_ type: Row.Type, _ sql: SQL) throws(DatabaseError) -> Row? {
        try SQLRow.decode(type, from: Array(try rows(sql).prefix(1)), of: sql).first
    }
}

extension SQLRow {
    /// Decodes the rows, adding the row number and the statement to any error.
    package static func decode<Row: Decodable>(
        _ type: Row.Type, from rows: [SQLRow], of sql: SQL
    ) throws(DatabaseError) -> [Row] {
        var result: [Row] = []
        result.reserveCapacity(rows.count)
        for row in rows {
            do {
                result.append(try row.decode(type))
            } catch {
                throw DatabaseError(
                    .value, "row \(result.count + 1): \(SQLValue.errorMessage(error))", statement: sql.text)
            }
        }
        return result
    }
}
