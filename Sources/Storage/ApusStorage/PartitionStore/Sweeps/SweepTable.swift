import ApusBase

/// The SQLite table of a partition's `SweepIndex`.
struct SweepTable {
    /// The table's name. Increment its suffix when the derivation of rows changes, to force a rebuild.
    static let name: String = "sweep1"

    struct Row: Hashable {
        var list: Int64
        var kind: String = ""
        var time: Int64 = 0
        var actor: Int64 = 0
    }

    private static let insertSQL: String = "INSERT OR IGNORE INTO \(name) VALUES(?1, ?2, ?3, ?4)"
    private static let deleteSQL: String =
        "DELETE FROM \(name) WHERE list = ?1 AND kind = ?2 AND time = ?3 AND actor = ?4"
    private static let listSQL: String = "SELECT * FROM \(name) WHERE list = ?1"
    private static let pageSQL: String =
        "\(listSQL) AND kind = ?2 AND (time, actor) > (?3, ?4) ORDER BY time, actor"
    private static let existsSQL: String = "SELECT 1 FROM sqlite_schema WHERE name = '\(name)'"
    private static let schema: String = """
        CREATE TABLE \(name)(
            list INTEGER, kind TEXT, time INTEGER, actor INTEGER,
            PRIMARY KEY(list, kind, time, actor)) WITHOUT ROWID
        """

    let connection: Connection

    func exists() throws(SQLiteError) -> Bool { try connection.integer(Self.existsSQL) != nil }
    func create() throws(SQLiteError) { try connection.execute(Self.schema) }
    func insert(_ row: Row) throws(SQLiteError) { try statement(Self.insertSQL, row).run() }
    func delete(_ row: Row) throws(SQLiteError) { try statement(Self.deleteSQL, row).run() }

    func rows(inList list: Int64) throws(SQLiteError) -> [Row] {
        let select: Statement = try connection.statement(Self.listSQL)
        try select.bind(list, at: 1)
        return try rows(select, limit: .max)
    }

    /// Returns the next rows that have the same list and kind as `last`.
    func rows(after last: Row, limit: Int) throws(SQLiteError) -> [Row] {
        try rows(statement(Self.pageSQL, last), limit: limit)
    }

    private func rows(_ select: Statement, limit: Int) throws(SQLiteError) -> [Row] {
        defer { select.reset() }
        var rows: [Row] = []
        while rows.count < limit, try select.step() {
            rows.append(
                Row(
                    list: select.integer(at: 0), kind: select.text(at: 1), time: select.integer(at: 2),
                    actor: select.integer(at: 3)))
        }
        return rows
    }

    private func statement(_ sql: String, _ row: Row) throws(SQLiteError) -> Statement {
        let statement: Statement = try connection.statement(sql)
        try statement.bind(row.list, at: 1)
        try statement.bind(text: row.kind, at: 2)
        try statement.bind(row.time, at: 3)
        try statement.bind(row.actor, at: 4)
        return statement
    }
}

extension SweepTable.Row {
    init(_ list: SweepList, time: UInt64 = 0, actor: ActorID) {
        self.init(
            list: list.number, kind: list.kind ?? "", time: Int64(clamping: time),
            actor: Int64(bitPattern: actor.rawValue))
    }

    var entry: SweepEntry {
        SweepEntry(time: UInt64(clamping: time), actor: ActorID(rawValue: UInt64(bitPattern: actor)))
    }
}
