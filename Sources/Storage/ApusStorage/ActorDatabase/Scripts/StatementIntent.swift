import CApusSQLite

/// A script statement that needs special handling, as reported by SQLite's authorizer during compilation.
enum StatementIntent: Equatable {
    case begin, commit, rollback
    case foreignKeys(isOn: Bool)
    /// A pragma whose effect is reset when the script ends.
    case temporarySetting
    /// A performance pragma, such as `journal_mode`, which is accepted and ignored.
    case tuning
    case dropTable(String)
    case alterTable

    private static let tuningPragmas: Set = [
        "journal_mode", "synchronous", "busy_timeout", "cache_size", "temp_store", "mmap_size", "page_size",
        "locking_mode", "wal_autocheckpoint", "wal_checkpoint", "journal_size_limit",
    ]

    init?(action: Int32, _ first: String?, _ second: String?) {
        switch (action, first?.lowercased()) {
        case (SQLITE_TRANSACTION, "begin"): self = .begin
        case (SQLITE_TRANSACTION, "commit"): self = .commit
        case (SQLITE_TRANSACTION, "rollback"): self = .rollback
        case (SQLITE_DROP_TABLE, _): self = .dropTable(first ?? "")
        case (SQLITE_ALTER_TABLE, _): self = .alterTable
        case (SQLITE_PRAGMA, let name?):
            guard let value = second?.lowercased() else { return nil }
            switch name {
            case "foreign_keys":
                let number = Int(value) ?? 0
                self = .foreignKeys(isOn: number != 0 || ["on", "true", "yes"].contains(value))
            case "defer_foreign_keys", "legacy_alter_table": self = .temporarySetting
            case _ where Self.tuningPragmas.contains(name): self = .tuning
            default: return nil
            }
        default: return nil
        }
    }

    /// Whether SQLite compiles the statement as a no-op, because `ScriptSession` handles it.
    var isEmulated: Bool {
        switch self {
        case .begin, .commit, .rollback, .foreignKeys, .tuning: true
        case .temporarySetting, .dropTable, .alterTable: false
        }
    }
}
