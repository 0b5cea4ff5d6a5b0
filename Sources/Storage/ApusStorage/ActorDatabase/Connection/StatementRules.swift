import CApusSQLite

/// The restrictions on an actor's SQL. SQLite's authorizer checks each action while it compiles a statement.
enum StatementRules {
    /// The pragmas that an actor may call with an argument. Other pragmas would change connection settings,
    /// which would be lost whenever the connection is closed between transactions.
    private static let pragmasWithArgument: Set = [
        "table_info", "table_xinfo", "table_list", "index_list", "index_info", "index_xinfo",
        "foreign_key_list", "foreign_key_check", "integrity_check", "quick_check", "application_id",
        "incremental_vacuum", "optimize",
    ]
    private static let trueValues: Set<String?> = ["on", "true", "yes", "1"]

    /// Checks an SQLite authorizer action and its two arguments. Returns an error message, or nil if the
    /// action is allowed.
    static func rejectionReason(for action: Int32, _ first: String?, _ second: String?) -> String? {
        switch action {
        case SQLITE_ATTACH, SQLITE_DETACH:
            return "ATTACH, DETACH and VACUUM are not available: an actor has a single database"
        case SQLITE_TRANSACTION:
            return
                """
                \(first ?? "BEGIN") is not available: each turn is a transaction; use SAVEPOINT for a \
                partial rollback
                """
        case SQLITE_FUNCTION where ["load_extension", "fts3_tokenizer"].contains(second?.lowercased()):
            return "\(second ?? "") is not available: an actor cannot load code into the node"
        case SQLITE_PRAGMA:
            guard let name = first?.lowercased(), second != nil, !pragmasWithArgument.contains(name) else {
                return nil
            }
            if name == "defer_foreign_keys", trueValues.contains(second?.lowercased()) { return nil }
            return switch name {
            // SQLite forgets the pending violations when the pragma is turned off.
            case "defer_foreign_keys":
                "PRAGMA defer_foreign_keys can only be set to ON in a turn; it ends with the turn"
            case "foreign_keys":
                """
                foreign keys are always enforced in a turn; to rebuild a table, use a migration or \
                `apus sql --write`
                """
            case "writable_schema":
                "PRAGMA writable_schema cannot be set; to load this dump, use `apus actors import`"
            case "secure_delete": "PRAGMA secure_delete cannot be set; set secureDelete in the kind's options"
            case "user_version":
                "PRAGMA user_version cannot be set: it counts the migrations that the database has had"
            default: "PRAGMA \(name) cannot be set: the node chooses how it keeps the database"
            }
        default: return nil
        }
    }

    /// Returns whether the action may create an object that lasts until the connection closes.
    static func createsTemporaryObject(_ action: Int32, inDatabase name: String?) -> Bool {
        switch action {
        case SQLITE_CREATE_TEMP_TABLE, SQLITE_CREATE_TEMP_INDEX, SQLITE_CREATE_TEMP_VIEW,
            SQLITE_CREATE_TEMP_TRIGGER:
            true
        // Assume that any trigger may be temporary, because SQLite reports `CREATE TRIGGER temp.name ON
        // main.table` as a trigger of the main database.
        case SQLITE_CREATE_TRIGGER: true
        case SQLITE_CREATE_VTABLE: name?.lowercased() == "temp"
        default: false
        }
    }
}
