import ApusBase

/// Runs migrations and operator scripts. It ensures that rebuilding a table does not delete rows through
/// foreign key cascades, and that no foreign key is left violated.
struct ScriptRunner {
    /// Completes a warning that begins with the name of a script.
    static let repetitionWarning: String = """
        ran again without foreign keys, because it dropped a referenced table or failed with them. No ON \
        DELETE or ON UPDATE action applied, even after PRAGMA foreign_keys = ON. If it reused or changed \
        IDs, check that each row references the right parent. If it needs no foreign keys, turn them off \
        for the whole script; otherwise, rebuild tables in a separate script.
        """

    struct Outcome {
        let result: DatabaseDocuments.Result
        /// Whether the result is from the retry without enforcement.
        let isRepeated: Bool
    }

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
    ///
    /// Many tools assume SQLite's default, which is no enforcement. The script is therefore retried without
    /// enforcement in two cases: a migration fails with a statement or foreign key error, or a script both
    /// drops a referenced table and causes a cascade. The retry is kept only if it violates no foreign key.
    /// That check cannot detect a reference to the wrong row, so the caller must report a retry.
    mutating func run(_ sql: SQL) throws(DatabaseError) -> Outcome {
        try connection.perform("SAVEPOINT apus_script")
        var session: ScriptSession
        do throws(DatabaseError) {
            session = try attempt(sql, allowsForeignKeys: true)
        } catch {
            let mayNeedKeysOff = error.reason == .statement || error.message.hasPrefix("FOREIGN KEY")
            guard isMigration, mayNeedKeysOff, let repeated = try repeatWithoutForeignKeys(sql) else {
                throw error
            }
            session = repeated
        }
        // Retry without enforcement, because the cascade may be a side effect of emptying a table to rebuild
        // it.
        if session.hasDroppedParent, session.hasCascaded {
            if let repeated = try repeatWithoutForeignKeys(sql) {
                session = repeated
            } else {
                try connection.perform("ROLLBACK TO apus_script")
                session = try attempt(sql, allowsForeignKeys: true)
            }
        }
        try connection.perform("RELEASE apus_script")
        needsForeignKeyCheck = needsForeignKeyCheck || session.needsForeignKeyCheck
        return Outcome(result: session.result, isRepeated: !session.allowsForeignKeys)
    }

    /// Throws if a script that ran without foreign key enforcement left a violation. Call this after the last
    /// script.
    func finish() throws(DatabaseError) {
        if needsForeignKeyCheck, access == .write { try checkForeignKeys() }
    }

    private func attempt(_ sql: SQL, allowsForeignKeys: Bool) throws(DatabaseError) -> ScriptSession {
        let session = ScriptSession(
            on: connection, allowsForeignKeys: allowsForeignKeys, collectsRows: !isMigration)
        try session.run(sql, access: access)
        return session
    }

    /// Rolls back the script and reruns it without foreign key enforcement. Returns nil if it fails or leaves
    /// a violation.
    private func repeatWithoutForeignKeys(_ sql: SQL) throws(DatabaseError) -> ScriptSession? {
        guard connection.isInTransaction, connection.failure == nil else { return nil }
        try connection.perform("ROLLBACK TO apus_script")
        do throws(DatabaseError) {
            let session = try attempt(sql, allowsForeignKeys: false)
            try checkForeignKeys()
            return session
        } catch {
            guard error.reason == .statement || error.reason == .constraint else { throw error }
            return nil
        }
    }

    private func checkForeignKeys() throws(DatabaseError) {
        let sql = """
            SELECT printf('%s of "%s" references a missing row of "%s"',
                coalesce('row ' || violation.rowid, 'a row'), violation."table", violation.parent)
            FROM pragma_foreign_key_check AS violation LIMIT 1
            """
        guard case .text(let violation)? = try connection.perform(sql) else { return }
        throw DatabaseError(.constraint, "FOREIGN KEY constraint failed: \(violation)")
    }
}
