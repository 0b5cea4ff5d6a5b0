import CApusSQLite

/// The statements of a turn after which SQLite's own enforcement can miss a dangling reference.
struct ForeignKeyHazards: Equatable {
    /// `ALTER TABLE` can add a generated column with a foreign key, or drop a referenced column.
    private(set) var hasAlteredTable: Bool = false
    /// `DROP TABLE` ignores a foreign key whose parent key has lost its unique index.
    private(set) var droppedTables: Set<String> = []
    /// A statement that was compiled with `defer_foreign_keys` keeps its row when it fails in a later
    /// transaction, so it must not stay in the cache.
    private(set) var hasDeferredChecks: Bool = false

    /// Records an SQLite authorizer action and its first argument.
    mutating func record(_ action: Int32, _ first: String?) {
        guard let first else { return }
        switch action {
        case SQLITE_ALTER_TABLE where first != "temp": hasAlteredTable = true
        case SQLITE_DROP_TABLE: droppedTables.insert(first)
        case SQLITE_PRAGMA where first.lowercased() == "defer_foreign_keys": hasDeferredChecks = true
        default: break
        }
    }
}
