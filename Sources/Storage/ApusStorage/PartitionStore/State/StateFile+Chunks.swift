import ApusBase

/// Stores blob contents (the items of the `.blobChunk` space) in a separate `chunk` table.
///
/// The `item` table stores only each chunk's row ID, because large values would slow its lookups. Deleting a
/// chunk only detaches it, by moving its item to the actor ID -1. `deleteDetachedChunks` frees the contents
/// later.
extension StateFile {
    private static let chunkCondition: String = "space = \(ItemSpace.blobChunk.rawValue)"

    /// Reads a chunk's contents. `reference` is the body of its `.blobChunk` item, which is a row ID in the
    /// `chunk` table.
    func chunk(at reference: [UInt8]) throws(SQLiteError) -> [UInt8]? {
        let row = try connection.statement("SELECT body FROM chunk WHERE id = CAST(?1 AS INTEGER)")
        try row.bind(copying: reference, at: 1)
        defer { row.reset() }
        return try row.step() ? row.blob(at: 0) : nil
    }

    /// Writes a chunk, or deletes it if `body` is nil.
    func writeChunk(_ id: [UInt8], _ body: [UInt8]?, of actor: Int64) throws(SQLiteError) {
        try detachChunks(from: id, through: id, of: actor)
        guard let body else { return }
        try connection.execute("CREATE TABLE IF NOT EXISTS chunk(id INTEGER PRIMARY KEY, body BLOB NOT NULL)")
        let content = try connection.statement("INSERT INTO chunk(body) VALUES(?1)")
        try body.withUnsafeBufferPointer { bytes throws(SQLiteError) in
            try content.bind(borrowing: bytes, at: 1)
            try content.run()
        }
        let item = try connection.statement(
            "INSERT INTO item VALUES(?1, ?2, ?3, CAST(printf('%012d', last_insert_rowid()) AS BLOB))")
        try item.bind(actor, at: 1)
        try item.bind(Int64(ItemSpace.blobChunk.rawValue), at: 2)
        try item.bind(copying: id, at: 3)
        try item.run()
    }

    func detachChunks(from: [UInt8], through: [UInt8], of actor: Int64) throws(SQLiteError) {
        let detach = try connection.statement(
            """
            UPDATE item SET actor = -1, id = body
            WHERE actor = ?1 AND \(Self.chunkCondition) AND id BETWEEN ?2 AND ?3
            """
        )
        try detach.bind(actor, at: 1)
        try detach.bind(copying: from, at: 2)
        try detach.bind(copying: through, at: 3)
        try detach.run()
    }

    func hasDetachedChunks() throws(StoreError) -> Bool {
        try mappingErrors { () throws(SQLiteError) in
            try connection.integer("SELECT 1 FROM item WHERE actor = -1 LIMIT 1") != nil
        }
    }

    /// Deletes a few detached chunks, starting with the newest, which tend to be at the end of the file.
    func deleteDetachedChunks() throws(StoreError) {
        let detached = "FROM item WHERE actor = -1 AND \(Self.chunkCondition)"
        let newest = "\(detached) ORDER BY id DESC LIMIT 32"
        try mappingErrors { () throws(SQLiteError) in
            try connection.transaction { () throws(SQLiteError) in
                try connection.execute(
                    """
                    DELETE FROM chunk WHERE id IN (SELECT CAST(body AS INTEGER) \(newest));
                    DELETE \(detached) AND id IN (SELECT id \(newest));
                    """)
            }
        }
    }
}
