import ApusBase

/// Runs migrations and operator scripts, each once and as written. It ensures that rebuilding a table does
/// not delete rows through foreign key cascades, and that no foreign key is left violated.
struct ScriptRunner {
    private let connection: DatabaseConnection
    private let access: ActorDatabase.Access
    private let isMigration: Bool
    private var needsForeignKeyCheck = false

    init(on connection: DatabaseConnection, access: ActorDatabase.Access, isMigration: Bool) {
        self.connection = connection
        self.access = access
        self.isMigration = isMigration
    }

    /// Runs a script. Foreign keys are enforced, except during `DROP TABLE` or if the script disables them.
    /// After an error, the caller must roll the transaction back.
    mutating func run(_ sql: SQL) throws(DatabaseError) -> DatabaseDocuments.Result {
        let session = ScriptSession(on: connection, collectsRows: !isMigration)
        do throws(DatabaseError) {
            try session.run(sql, access: access)
        } catch {
            throw isMigration ? Self.addingAdvice(to: error) : error
        }
        // The cascade may be intended, or a side effect of emptying a table to rebuild it.
        if session.hasDroppedParent, session.hasCascaded {
            throw DatabaseError(
                .statement,
                """
                the script both drops a referenced table and causes an ON DELETE or ON UPDATE action; begin \
                it with PRAGMA foreign_keys = OFF, remove any PRAGMA foreign_keys = ON, and delete or update \
                the dependent rows explicitly
                """)
        }
        needsForeignKeyCheck = needsForeignKeyCheck || session.needsForeignKeyCheck
        return session.result
    }

    /// Throws if a script that ran without foreign key enforcement left a violation. Call this after the last
    /// script.
    func finish() throws(DatabaseError) {
        if needsForeignKeyCheck, access == .write { try connection.checkForeignKeys() }
    }

    /// Many tools generate migrations for SQLite's default, which is no enforcement.
    private static func addingAdvice(to error: DatabaseError) -> DatabaseError {
        let message: String = error.message
        guard message.lowercased().hasPrefix("foreign key") || message.contains("a REFERENCES column") else {
            return error
        }
        var advised: DatabaseError = error
        advised.message +=
            "; if the migration needs foreign keys off, begin it with PRAGMA foreign_keys = OFF"
        return advised
    }
}
