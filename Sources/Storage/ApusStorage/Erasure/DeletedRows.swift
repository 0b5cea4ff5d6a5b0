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
        for name in try fullTextTables(connection) {
            // A full-text index keeps the words of deleted rows until its segments are merged.
            try connection.execute("INSERT INTO \(name)(\(name)) VALUES('optimize')")
        }
        // The planner's samples are copies of index entries.
        let hasSamples: Bool =
            try connection.integer("SELECT 1 FROM sqlite_schema WHERE name = 'sqlite_stat4'") != nil
        if hasSamples { try connection.execute("DELETE FROM sqlite_stat4") }
        _ = try PageScrubber.scrub(descriptor, readBy: connection, hasChecksums: false)
    }

    /// Returns the names of the full-text tables, as quoted identifiers.
    private static func fullTextTables(_ connection: Connection) throws(SQLiteError) -> [String] {
        let rows: Statement = try connection.statement(
            #"SELECT printf('"%w"', name), sql FROM sqlite_schema WHERE type = 'table' AND rootpage = 0"#)
        var names: [String] = []
        while try rows.step() {
            let module: ArraySlice<UInt8>? = SQLTokens(rows.text(at: 1).utf8)
                .drop { !$0.isSQLToken("using") }.dropFirst().first { _ in true }
            let name: String = String(decoding: module ?? [], as: UTF8.self).lowercased()
            if ["fts3", "fts4", "fts5"].contains(name.filter { $0.isLetter || $0.isNumber }) {
                names.append(rows.text(at: 0))
            }
        }
        return names
    }
}
