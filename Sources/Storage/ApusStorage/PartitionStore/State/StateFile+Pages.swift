import ApusBase

/// Stores the pages of actor databases (the `.page` space; see `PageItems`) in dedicated tables.
///
/// The `item` table would be slow for pages, because it also stores row contents in interior B-tree nodes, so
/// each lookup would read about a dozen pages. The `page` table has an integer key instead: the database
/// number in the upper 32 bits, and the page number in the lower 32. The tables are created on first use.
extension StateFile {
    private static let databaseSchema = """
        CREATE TABLE database(
            actor INTEGER PRIMARY KEY, number INTEGER NOT NULL UNIQUE, pageCount INTEGER NOT NULL);
        CREATE TABLE page(id INTEGER PRIMARY KEY, body BLOB NOT NULL);
        """
    /// The page count above which a database is deleted in the background.
    private static let pagesDeletedAtOnceMax: UInt64 = 64

    /// Resolves `change.pageOperations` against the actor's stored database pages, and adds the resulting
    /// page writes to `change`.
    /// - Throws: `.damaged` if an operation does not match the stored pages.
    func expandPageOperations(_ change: TurnCoalescer.Change) throws(StoreError) {
        guard !change.pageOperations.isEmpty else { return }
        var pending = exchange(&change.pageOperations, with: [])[...]
        defer { change.items.compact() }
        do {
            while let next = pending.first {
                var changes: [[UInt8]] = []
                while case .changeDatabase(let bytes)? = pending.first {
                    changes.append(bytes)
                    pending.removeFirst()
                }
                guard !changes.isEmpty else {
                    change.add(next)
                    pending.removeFirst()
                    continue
                }
                change.items.compact()
                let operations = try PageItems.operations(for: changes) { [self] id in
                    let key = ItemWrites.Key(space: .page, id: id[...])
                    if let written = change.items[key] { return written.body.map { Array($0) } }
                    let isGone = change.creation != nil || change.deletedRanges.contains { $0.contains(key) }
                    return isGone ? nil : try item(id, of: change.id, space: .page)
                }
                for operation in operations { change.add(operation) }
            }
        } catch let error as StoreError {
            throw error
        } catch {
            throw .damaged(
                what: errorSubject, detail: "the database of actor \(change.id.rawValue): \(error)")
        }
    }

    // MARK: Reading

    func pageItems(from: [UInt8], through: [UInt8], of actor: ActorID) throws(SQLiteError) -> [StoredItem] {
        let wanted = PageItems.pages(from: from, through: through)
        guard let database = try database(of: Int64(bitPattern: actor.rawValue)) else { return [] }
        var items: [StoredItem] = []
        if wanted.contains(0) {
            items.append(StoredItem(id: PageItems.countID, body: TurnOperation.itemID(database.pageCount)))
        }
        guard wanted.upperBound > 0 else { return items }
        let rows = try connection.statement(
            "SELECT id, body FROM page WHERE id BETWEEN ?1 AND ?2 ORDER BY id")
        try rows.bind(database.first | Int64(max(1, wanted.lowerBound)), at: 1)
        try rows.bind(database.first | Int64(wanted.upperBound), at: 2)
        while try rows.step() {
            let page = UInt32(truncatingIfNeeded: rows.integer(at: 0))
            items.append(StoredItem(id: PageItems.id(of: page), body: rows.blob(at: 1)))
        }
        return items
    }

    /// Looks up an actor's database, or returns nil if it has none. Page n has the row ID `first | n`.
    private func database(of actor: Int64) throws(SQLiteError) -> (first: Int64, pageCount: UInt64)? {
        guard try hasDatabases() else { return nil }
        let row = try connection.statement("SELECT number, pageCount FROM database WHERE actor = ?1")
        try row.bind(actor, at: 1)
        defer { row.reset() }
        return try row.step() ? (row.integer(at: 0) << 32, UInt64(clamping: row.integer(at: 1))) : nil
    }

    /// Returns whether the `database` and `page` tables exist.
    func hasDatabases() throws(SQLiteError) -> Bool {
        if hasDatabaseTables { return true }
        hasDatabaseTables =
            try connection.integer("SELECT 1 FROM sqlite_schema WHERE name = 'database'") != nil
        return hasDatabaseTables
    }

    // MARK: Writing

    /// Writes an item, or deletes it if `body` is nil. The page count item must be written before the pages.
    func writePage(_ id: [UInt8], _ body: [UInt8]?, of actor: Int64) throws(SQLiteError) {
        guard let body else { return try deletePages(from: id, through: id, of: actor) }
        let page = PageItems.pages(from: id, through: id).lowerBound
        if page == 0 {
            return try setPageCount(PageItems.pages(from: body, through: body).lowerBound, of: actor)
        }
        guard let database = try database(of: actor) else { return }
        let put = try connection.statement("INSERT OR REPLACE INTO page(id, body) VALUES(?1, ?2)")
        try put.bind(database.first | Int64(page), at: 1)
        try body.withUnsafeBufferPointer { bytes throws(SQLiteError) in
            try put.bind(borrowing: bytes, at: 2)
            try put.run()
        }
    }

    private func setPageCount(_ count: UInt32, of actor: Int64) throws(SQLiteError) {
        if try !hasDatabases() { try connection.execute(Self.databaseSchema) }
        let put = try connection.statement(
            """
            INSERT INTO database(actor, number, pageCount)
            VALUES(?1, (SELECT coalesce(max(number), 0) + 1 FROM database), ?2)
            ON CONFLICT(actor) DO UPDATE SET pageCount = excluded.pageCount
            """)
        try put.bind(actor, at: 1)
        try put.bind(Int64(count), at: 2)
        try put.run()
    }

    func deletePages(from: [UInt8], through: [UInt8], of actor: Int64) throws(SQLiteError) {
        guard let database = try database(of: actor) else { return }
        let gone = PageItems.pages(from: from, through: through)
        if gone == 0...UInt32.max, database.pageCount > Self.pagesDeletedAtOnceMax {
            return try detachDatabase(of: actor)
        }
        let delete = try connection.statement("DELETE FROM page WHERE id BETWEEN ?1 AND ?2")
        try delete.bind(database.first | Int64(gone.lowerBound), at: 1)
        try delete.bind(database.first | Int64(gone.upperBound), at: 2)
        try delete.run()
        guard gone.contains(0) else { return }
        let end = try connection.statement("DELETE FROM database WHERE actor = ?1")
        try end.bind(actor, at: 1)
        try end.run()
    }

    /// Marks an actor's database as deleted in constant time. `deleteDetachedPages` frees its pages later.
    ///
    /// The `database` row is kept with a negative actor ID. This prevents any release from reusing the
    /// database's number while its pages remain.
    private func detachDatabase(of actor: Int64) throws(SQLiteError) {
        let detach = try connection.statement("UPDATE database SET actor = -number WHERE actor = ?1")
        try detach.bind(actor, at: 1)
        try detach.run()
    }
}
