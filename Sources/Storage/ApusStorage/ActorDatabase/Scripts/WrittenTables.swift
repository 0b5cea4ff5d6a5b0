import CApusSQLite

/// The tables that a compiled statement can write, including through triggers and foreign key actions.
struct WrittenTables {
    private(set) var all: Set<String> = []
    private(set) var updatedOrDeleted: Set<String> = []

    /// Records an SQLite authorizer action and its first argument.
    mutating func record(_ action: Int32, _ table: String?) {
        guard let table, [SQLITE_INSERT, SQLITE_UPDATE, SQLITE_DELETE].contains(action) else { return }
        all.insert(table)
        if action != SQLITE_INSERT { updatedOrDeleted.insert(table) }
    }
}
