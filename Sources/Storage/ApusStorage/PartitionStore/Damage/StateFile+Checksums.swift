import ApusBase
import CApusVFS

/// Verifies a state store (`docs/internals/decisions/0060-page-checksums.md`).
extension StateFile {
    private static let pageBytes: Int = 4_096
    static let checksumSchema: String = """
        PRAGMA application_id=\(apus_page_application_id);
        ALTER TABLE meta ADD COLUMN basePosition INTEGER NOT NULL DEFAULT 0;
        """

    /// Returns the contents of a database file with valid checksums, if its pages have room for them.
    static func sealing(_ contents: [UInt8]) -> [UInt8] {
        // Byte 20 of SQLite's file header is the number of reserved bytes in each page.
        guard Int(contents[20]) == Int(apus_page_trailer_bytes) else { return contents }
        return (0..<contents.count / pageBytes).flatMap { index in
            var page = Array(contents[index * pageBytes..<(index + 1) * pageBytes])
            apus_seal_page(&page, UInt32(index + 1))
            return page
        }
    }

    /// Stores the position of the database file, if the current transaction begins a write-ahead log.
    func recordLogBase() throws(SQLiteError) {
        guard hasChecksums, appliedEnd.position > .zero, try connection.isLogEmpty() else { return }
        try connection.statement("UPDATE meta SET basePosition = appliedPosition").run()
    }

    /// Returns the last record in a closed database file without its write-ahead log, or nil if the file is
    /// unreadable on its own, as after an interrupted checkpoint.
    static func checkpointedPosition(at path: String) -> LogPosition? {
        try? StateFile(path: path, what: path, isImmutable: true).appliedEnd.position
    }

    /// Throws if the database file or the write-ahead log was replaced by an older copy. Their pages would
    /// have valid checksums, but would not belong together (D102).
    func verifyLog(continues checkpointed: LogPosition?) throws(StoreError) {
        guard hasChecksums, let checkpointed else { return }
        let base: Int64 = try mappingErrors { () throws(SQLiteError) in
            try connection.integer("SELECT basePosition FROM meta") ?? 0
        }
        guard base <= checkpointed.rawValue, checkpointed <= appliedEnd.position else {
            throw .damaged(
                what: errorSubject, detail: "its write-ahead log belongs to another version of the file")
        }
    }

    /// Verifies the file's structure and checksums, which takes about 1 ms per MiB.
    func checkIntegrity() throws(StoreError) {
        let problem = try mappingErrors { () throws(SQLiteError) in try connection.integrityProblem() }
        if let problem { throw .damaged(what: errorSubject, detail: problem) }
        guard hasChecksums else { return }
        if !connection.isReadOnly { try checkpoint() }
        var pages: Range<Int> = 0..<DamageScan.pagesPerRound
        while try verifyPages(pages) > pages.upperBound {
            pages = pages.upperBound..<pages.upperBound + pages.count
        }
    }

    /// Verifies pages of the database file, counted from 0, and returns its number of pages.
    ///
    /// A failure proves damage only after a checkpoint, because the write-ahead log may supersede a page that
    /// a crash has torn.
    func verifyPages(_ pages: Range<Int>) throws(StoreError) -> Int {
        // Use the size in SQLite's file header, so that a truncated file fails.
        let pageCount: Int = try readFile(0..<Self.pageBytes)[28..<32].reduce(0) { $0 << 8 | Int($1) }
        let present: Range<Int> = pages.clamped(to: 0..<pageCount)
        if !present.isEmpty {
            _ = try readFile(present.lowerBound * Self.pageBytes..<present.upperBound * Self.pageBytes)
        }
        return pageCount
    }
}
