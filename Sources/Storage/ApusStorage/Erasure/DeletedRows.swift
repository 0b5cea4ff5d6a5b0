import ApusBase

/// Erases all traces of deleted rows from an exported copy of an actor's database.
package enum DeletedRows {
    /// Erases the rows from a file that no other connection has open. Rowids do not change.
    /// - Parameter descriptor: The file, open for reading and writing.
    package static func erase(in path: String, descriptor: Int32) throws {
        let connection = try Connection(path: path, create: false)
        // The file is a temporary copy, which is discarded after any failure.
        try connection.execute(
            "PRAGMA locking_mode=EXCLUSIVE; PRAGMA journal_mode=OFF; PRAGMA synchronous=OFF")
        for table in try virtualTables(connection) {
            switch table.module {
            case "fts3", "fts4", "fts5":
                // A full-text index keeps the words of deleted rows until its segments are merged.
                let name: String = quoted(table.name)
                try connection.execute("INSERT INTO \(name)(\(name)) VALUES('optimize')")
            case "rtree", "rtreei32":
                // The table `_rowid` has two columns of its own, and then the auxiliary columns.
                let auxiliaryCount: Int = try columnCount(of: table.name + "_rowid", connection) - 2
                let coordinateCount: Int = try columnCount(of: table.name, connection) - 1 - auxiliaryCount
                try eraseUnusedCells(ofTree: table.name, coordinateCount: coordinateCount, connection)
            case "geopoly": try eraseUnusedCells(ofTree: table.name, coordinateCount: 4, connection)
            default: break
            }
        }
        // The planner's samples are copies of index entries.
        let hasSamples: Bool =
            try connection.integer("SELECT 1 FROM sqlite_schema WHERE name = 'sqlite_stat4'") != nil
        if hasSamples { try connection.execute("DELETE FROM sqlite_stat4") }
        _ = try PageScrubber.scrub(descriptor, readBy: connection, hasChecksums: false)
    }

    /// Zeroes the end of each node of an R-tree, where SQLite leaves the cells of deleted rows.
    ///
    /// A node has a header of 4 bytes, which ends with the number of cells. A cell has an ID of 8 bytes, and
    /// 4 bytes for each coordinate (`ext/rtree/rtree.c` in SQLite's source).
    private static func eraseUnusedCells(
        ofTree name: String, coordinateCount: Int, _ connection: Connection
    ) throws(SQLiteError) {
        let nodes: String = quoted(name + "_node")
        let next: Statement = try connection.statement(
            "SELECT nodeno, data FROM \(nodes) WHERE nodeno > ?1 ORDER BY nodeno LIMIT 1")
        let update: Statement = try connection.statement("UPDATE \(nodes) SET data = ?2 WHERE nodeno = ?1")
        try connection.execute("BEGIN")
        try next.bind(0, at: 1)
        while try next.step() {
            let number: Int64 = next.integer(at: 0)
            let node: [UInt8] = next.blob(at: 1)
            next.reset()
            try next.bind(number, at: 1)
            let cellCount: Int = node.prefix(4).dropFirst(2).reduce(0) { $0 << 8 | Int($1) }
            let used: ArraySlice<UInt8> = node.prefix(4 + cellCount * (8 + 4 * max(0, coordinateCount)))
            let erased: [UInt8] = Array(used) + [UInt8](repeating: 0, count: node.count - used.count)
            guard erased != node else { continue }
            try update.bind(number, at: 1)
            try update.bind(copying: erased, at: 2)
            try update.run()
        }
        try connection.execute("COMMIT")
    }

    private static func columnCount(of table: String, _ connection: Connection) throws(SQLiteError) -> Int {
        try connection.statement("SELECT * FROM \(quoted(table))").columnCount
    }

    private static func quoted(_ name: String) -> String {
        let quote: UInt8 = UInt8(ascii: "\"")
        let escaped: [UInt8] = name.utf8.flatMap { $0 == quote ? [quote, quote] : [$0] }
        return String(decoding: [quote] + escaped + [quote], as: UTF8.self)
    }

    /// Returns the virtual tables. `module` has only the lowercase letters and the digits of its name.
    private static func virtualTables(
        _ connection: Connection
    ) throws(SQLiteError) -> [(name: String, module: String)] {
        let rows: Statement = try connection.statement(
            "SELECT name, sql FROM sqlite_schema WHERE type = 'table' AND rootpage = 0")
        var tables: [(name: String, module: String)] = []
        while try rows.step() {
            let token: ArraySlice<UInt8>? = SQLTokens(rows.text(at: 1).utf8)
                .drop { !$0.isSQLToken("using") }.dropFirst().first { _ in true }
            let module: String = String(decoding: token ?? [], as: UTF8.self).lowercased()
            tables.append((rows.text(at: 0), module.filter { $0.isLetter || $0.isNumber }))
        }
        return tables
    }
}
