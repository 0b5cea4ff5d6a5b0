import ApusBase
import CApusSQLite

/// One execution of a script that was written for a standalone SQLite file, such as a migration or a dump.
///
/// The script's transactions become savepoints, and its connection settings last until it ends. `DROP TABLE`
/// never triggers foreign key actions, because scripts drop a table in order to rebuild it.
final class ScriptSession {
    private let connection: DatabaseConnection
    private var enforcesForeignKeys: Bool = true
    private var hasBegunTransaction = false
    private var hasSettings = false
    private var hasAlteredTable: Bool = false

    let collectsRows: Bool
    var result = DatabaseDocuments.Result()
    /// Whether some statement ran without immediate foreign key checks.
    private(set) var needsForeignKeyCheck: Bool = false
    /// Whether the script dropped a table that a foreign key references.
    private(set) var hasDroppedParent = false
    /// Whether a foreign key action may have changed rows.
    private(set) var hasCascaded = false

    init(on connection: DatabaseConnection, collectsRows: Bool) {
        self.connection = connection
        self.collectsRows = collectsRows
    }

    func run(_ sql: SQL, access: ActorDatabase.Access) throws(DatabaseError) {
        connection.isInScript = true
        defer {
            connection.isInScript = false
            connection.enforceForeignKeys(true)
            if hasSettings {
                _ = try? connection.perform("PRAGMA defer_foreign_keys = OFF")
                _ = try? connection.perform("PRAGMA legacy_alter_table = OFF")
            }
        }
        let changes = try StatementRun(sql, on: connection, access: access, .script(self)).perform { _ in }
        guard !hasBegunTransaction else {
            throw DatabaseError(.statement, "the script has a BEGIN without a COMMIT; it may be truncated")
        }
        if hasAlteredTable, try connection.hasGeneratedReference() { needsForeignKeyCheck = true }
        if access == .write {
            result.changedRows = changes.changedRows
            result.lastRowId = changes.lastRowID
        }
    }

    /// Emulates or prepares for a statement that needs special handling. Called between compiling and running
    /// the statement.
    func prepare(for intent: StatementIntent) throws(DatabaseError) {
        switch intent {
        case .begin:
            guard !hasBegunTransaction else {
                throw DatabaseError(.statement, "cannot BEGIN within a transaction")
            }
            try connection.perform("SAVEPOINT apus_begin")
            hasBegunTransaction = true
        case .commit, .rollback:
            guard hasBegunTransaction else {
                throw DatabaseError(.statement, "COMMIT or ROLLBACK without a BEGIN")
            }
            if intent == .rollback { try connection.perform("ROLLBACK TO apus_begin") }
            try connection.perform("RELEASE apus_begin")
            hasBegunTransaction = false
        case .foreignKeys(let isOn):
            enforcesForeignKeys = isOn
            if !isOn { needsForeignKeyCheck = true }
            connection.enforceForeignKeys(enforcesForeignKeys)
        // Require a final foreign key check, because turning `defer_foreign_keys` off discards pending
        // violations.
        case .temporarySetting:
            hasSettings = true
            needsForeignKeyCheck = true
        case .tuning: break
        case .alterTable: hasAlteredTable = true
        case .dropTable(let name):
            guard try connection.isReferenced(name) else { return }
            hasDroppedParent = true
            needsForeignKeyCheck = true
            connection.enforceForeignKeys(false)
        }
    }

    /// Called after a statement has run.
    /// - Parameter indirectChanges: the number of rows that triggers and foreign key actions changed.
    func finish(
        _ intent: StatementIntent?, writing tables: WrittenTables, indirectChanges: Int64
    ) throws(DatabaseError) {
        if case .dropTable = intent {
            connection.enforceForeignKeys(enforcesForeignKeys)
        } else if enforcesForeignKeys, indirectChanges > 0, !hasCascaded {
            hasCascaded = try connection.hasForeignKeyAction(among: tables)
        }
    }
}
