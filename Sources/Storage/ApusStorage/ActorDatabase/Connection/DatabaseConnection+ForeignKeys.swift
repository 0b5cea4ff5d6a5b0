import ApusBase

/// The checks of foreign keys that SQLite's own enforcement omits.
extension DatabaseConnection {
    /// Reads all rows that have a foreign key, and throws for the first dangling reference.
    func checkForeignKeys() throws(DatabaseError) {
        let sql: String = """
            SELECT printf('%s of "%s" references a missing row of "%s"',
                coalesce('row ' || violation.rowid, 'a row'), violation."table", violation.parent)
            FROM pragma_foreign_key_check AS violation LIMIT 1
            """
        guard case .text(let violation)? = try perform(sql) else { return }
        throw DatabaseError(.constraint, "FOREIGN KEY constraint failed: \(violation)")
    }

    /// Throws if a turn's change of the schema has left a dangling reference. Call this before the commit.
    func checkChangedSchema() throws(DatabaseError) {
        guard try needsSchemaCheck() else { return }
        deadline = limits.statementTimeout.map(StatementDeadline.init)
        defer { deadline = nil }
        try checkForeignKeys()
    }

    private func needsSchemaCheck() throws(DatabaseError) -> Bool {
        if foreignKeyHazards.hasAlteredTable { return true }
        for table in foreignKeyHazards.droppedTables where try isReferenced(table) { return true }
        return false
    }

    /// Whether a foreign key references the table, which need not exist.
    func isReferenced(_ table: String) throws(DatabaseError) -> Bool {
        let sql: String = """
            SELECT 1 FROM sqlite_schema AS child, pragma_foreign_key_list(child.name) AS reference
            WHERE child.type = 'table' AND reference."table" = ? COLLATE NOCASE LIMIT 1
            """
        return try perform(sql, .text(table)) != nil
    }

    /// Whether a generated column has a foreign key. SQLite adds such a column without checking its values.
    func hasGeneratedReference() throws(DatabaseError) -> Bool {
        let sql: String = """
            SELECT 1 FROM sqlite_schema AS child, pragma_foreign_key_list(child.name) AS reference
            WHERE child.type = 'table' AND EXISTS (
                SELECT 1 FROM pragma_table_xinfo(child.name) WHERE name = reference."from" AND hidden > 1)
            LIMIT 1
            """
        return try perform(sql) != nil
    }

    /// Whether a foreign key action connects two of the tables that a statement writes.
    func hasForeignKeyAction(among tables: WrittenTables) throws(DatabaseError) -> Bool {
        let sql: String = """
            SELECT 1 FROM pragma_foreign_key_list(?) WHERE "table" = ? COLLATE NOCASE
                AND NOT (on_delete IN ('NO ACTION', 'RESTRICT') AND on_update IN ('NO ACTION', 'RESTRICT'))
            """
        for child in tables.updatedOrDeleted {
            for parent in tables.all where try perform(sql, .text(child), .text(parent)) != nil {
                return true
            }
        }
        return false
    }
}
