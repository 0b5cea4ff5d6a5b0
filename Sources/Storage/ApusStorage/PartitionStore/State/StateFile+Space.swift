/// Returns the space of deleted data to the file system. The work is split into small steps, so that it can
/// run on a nearly full disk.
extension StateFile {
    /// The number of pages that one step deletes. A `shrink` step frees up to twice as many. This bounds the
    /// growth of the write-ahead log.
    private static let pagesPerStep = 512
    /// The minimum number of free pages that is worth reclaiming.
    private static let freePagesMin = 32
    /// The number of free pages that triggers reclamation regardless of the file's size.
    private static let freePagesMax = 4_096

    /// The size of the file, and its unused part, in pages of 4 KiB.
    struct Usage {
        var pageCount: Int
        var freePages: Int
        /// Whether the file supports incremental vacuum. Files created by releases up to 0.2.0 do not.
        var isIncremental: Bool

        var usedBytes: Int { (pageCount - freePages) * 4_096 }
        var isMostlyFree: Bool { freePages >= freePagesMin && freePages * 2 >= pageCount }
        var isWorthShrinking: Bool { freePages >= max(freePagesMin, min(pageCount / 10, freePagesMax)) }
    }

    /// Returns whether the file has any free pages. Faster than `usage()`, because its statement is cached.
    func hasFreePages() throws(StoreError) -> Bool {
        try mappingErrors { () throws(SQLiteError) in
            let freePages = try connection.integer("PRAGMA freelist_count") ?? 0
            return freePages > 0
        }
    }

    func usage() throws(StoreError) -> Usage {
        try mappingErrors { () throws(SQLiteError) in
            Usage(
                pageCount: try integerPragma("page_count"), freePages: try integerPragma("freelist_count"),
                isIncremental: try integerPragma("auto_vacuum") == 2)
        }
    }

    private func integerPragma(_ pragma: String) throws(SQLiteError) -> Int {
        Int(try connection.pragma(pragma) ?? "") ?? 0
    }

    /// Takes one step of the work that is too large for an apply transaction: deleting detached data, and
    /// building the sweep index. Returns false if there was no work.
    func performDeferredWork(isDiskLow: Bool) throws(StoreError) -> Bool {
        if try hasDetachedChunks() {
            try deleteDetachedChunks()
            return true
        }
        if let database = try detachedDatabase() {
            try deleteDetachedPages(of: database)
            return true
        }
        return isDiskLow ? false : try buildSweepIndex()
    }

    /// Returns the number of a deleted actor database whose pages have not been freed yet, or nil if there is
    /// none.
    func detachedDatabase() throws(StoreError) -> Int64? {
        try mappingErrors { () throws(SQLiteError) in
            guard try hasDatabases() else { return nil }
            return try connection.integer("SELECT number FROM database WHERE actor < 0 LIMIT 1")
        }
    }

    /// Deletes up to `pagesPerStep` pages of a detached database. Once no pages remain, also deletes its
    /// `database` row.
    func deleteDetachedPages(of database: Int64) throws(StoreError) {
        try mappingErrors { () throws(SQLiteError) in
            // Delete the highest page numbers first, because they tend to be at the end of the file.
            let delete = try connection.statement(
                """
                DELETE FROM page WHERE id IN
                    (SELECT id FROM page WHERE id BETWEEN ?1 AND ?2 ORDER BY id DESC LIMIT ?3)
                """)
            try delete.bind(database << 32, at: 1)
            try delete.bind(database << 32 | Int64(UInt32.max), at: 2)
            try delete.bind(Int64(Self.pagesPerStep), at: 3)
            try delete.run()
            guard connection.changesCount < Self.pagesPerStep else { return }
            let end = try connection.statement("DELETE FROM database WHERE number = ?1")
            try end.bind(database, at: 1)
            try end.run()
        }
    }

    /// Moves pages from the end of the file into free pages. The next checkpoint truncates the file.
    func shrink() throws(StoreError) {
        try mappingErrors { () throws(SQLiteError) in
            // Enlarge the cache temporarily, because SQLite scans the whole freelist for each page that it
            // moves.
            try connection.setPageCache(kibibytes: 8_192)
            defer { try? connection.fitPageCache() }
            try connection.execute("PRAGMA incremental_vacuum(\(Self.pagesPerStep * 2))")
        }
    }

    /// Rewrites the whole file with VACUUM, and enables incremental vacuum so that `shrink` works afterwards.
    ///
    /// This needs free space for twice the data that is in use. If it fails, the contents are unchanged.
    func rebuild(inMemory: Bool) throws(StoreError) {
        try mappingErrors { () throws(SQLiteError) in
            try connection.pragma("temp_store=\(inMemory ? "MEMORY" : "DEFAULT")")
            defer { _ = try? connection.pragma("temp_store=DEFAULT") }
            try connection.pragma("auto_vacuum=INCREMENTAL")
            try connection.execute("VACUUM")
        }
    }
}
