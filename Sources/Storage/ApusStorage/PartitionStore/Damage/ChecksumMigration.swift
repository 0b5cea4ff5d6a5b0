import ApusBase

/// Copies a state store without checksums into a new file that has them, in short steps (D104).
///
/// The original stays in use, but must not be checkpointed, so that its database file remains as it was at
/// `start`. The migration copies the rows of that file, applies the later records, and rereads the copy.
final class ChecksumMigration {
    private static let bytesPerStep: Int = 1 << 20
    /// The cost of a row or a record in addition to its size.
    private static let entryOverheadBytes: Int = 256
    private static let logBytesMax: Int = 4 << 20
    private static let verifiedPagesPerStep: Int = 1_024

    /// The last record in the original's database file.
    let start: LogPosition
    /// The total size of `pendingRecords`.
    private(set) var pendingBytes: Int = 0
    private var pendingRecords: ArraySlice<SealedRecord> = []
    /// The size of the records that have arrived since the last step.
    private var arrivedBytes: Int = 0
    private var pendingTables: [String] = []
    private var verifiedPageCount: Int = 0
    private let source: StateFile
    private let target: StateFile

    static func targetPath(for path: String) -> String { path + ".next" }

    static func removeTarget(for path: String) {
        // If a deletion fails, the next migration repeats it.
        for suffix in ["-wal", ""] { try? StoreFile.remove(targetPath(for: path) + suffix) }
    }

    /// Replaces the original with the complete new file. Both must be closed. A crash may leave the original
    /// without its write-ahead log, whose records are still in the journal.
    static func replaceOriginal(at path: String) throws(StoreError) {
        for file in [path, targetPath(for: path)] { try StoreFile.remove(file + "-wal") }
        try StoreFile.syncDirectory(StoreFile.parent(of: path))
        try StoreFile.rename(targetPath(for: path), to: path)
        try StoreFile.syncDirectory(StoreFile.parent(of: path))
    }

    /// Starts a migration. `original` must be completely checkpointed.
    init(of original: StateFile, template: [UInt8]) throws(StoreError) {
        let path: String = Self.targetPath(for: original.path)
        try StoreFile.remove(path + "-wal")
        try StoreFile.replace(path, with: template, syncName: false)
        start = original.appliedEnd.position
        source = try StateFile(path: original.path, what: original.errorSubject, isImmutable: true)
        target = try StateFile(path: path, what: path)
        try source.mappingErrors { () throws(SQLiteError) in try copySchema() }
    }

    private func copySchema() throws(SQLiteError) {
        target.managesPageCache = false
        try target.connection.execute("PRAGMA cache_size=-8192; DELETE FROM meta")
        let entries: Statement = try source.connection.statement(
            "SELECT type, name, sql FROM sqlite_schema WHERE name NOT GLOB 'sqlite_*' ORDER BY type DESC")
        let lookup: Statement = try target.connection.statement("SELECT 1 FROM sqlite_schema WHERE name = ?1")
        while try entries.step() {
            let name: String = entries.text(at: 1)
            try lookup.bind(text: name, at: 1)
            let exists: Bool = try lookup.step()
            lookup.reset()
            if !exists { try target.connection.execute(entries.text(at: 2)) }
            if entries.text(at: 0) == "table" { pendingTables.append(name) }
        }
    }

    /// Queues records that were applied to the original.
    func add(_ records: [SealedRecord]) {
        let bytes: Int = records.reduce(0) { $0 + Self.cost(of: $1) }
        pendingRecords += records
        pendingBytes += bytes
        arrivedBytes += bytes
    }

    private static func cost(of record: SealedRecord) -> Int { record.bytes.count + entryOverheadBytes }

    /// Copies about one MiB. Returns true when the new file is complete, synced and verified.
    func step() throws(StoreError) -> Bool {
        if pendingTables.isEmpty {
            try applyRecords()
        } else {
            try source.mappingErrors { () throws(SQLiteError) in
                try target.connection.transaction { () throws(SQLiteError) in try copyRows() }
            }
        }
        arrivedBytes = 0
        if pendingTables.isEmpty, pendingRecords.isEmpty { return try verifyNextPages() }
        if target.walBytes > Self.logBytesMax { try target.checkpoint() }
        return false
    }

    /// Rereads part of the new file, and returns whether it has reached the end.
    private func verifyNextPages() throws(StoreError) -> Bool {
        guard try target.checkpoint(emptying: true) else { return false }
        let pages: Range<Int> = verifiedPageCount..<verifiedPageCount + Self.verifiedPagesPerStep
        verifiedPageCount = pages.upperBound
        return try target.verifyPages(pages) <= pages.upperBound
    }

    private func copyRows() throws(SQLiteError) {
        var budget: Int = Self.bytesPerStep
        while let table = pendingTables.last {
            // The statement is cached, so it continues after the last row of the previous step.
            let rows: Statement = try source.connection.statement("SELECT * FROM \"\(table)\"")
            let parameters: String = repeatElement("?", count: rows.columnCount).joined(separator: ",")
            let columns: String = rows.columnNames.joined(separator: ",")
            let insert = try target.connection.statement(
                "INSERT INTO \"\(table)\"(\(columns)) VALUES(\(parameters))")
            while try rows.step() {
                budget -= try insert.bind(rowOf: rows) + Self.entryOverheadBytes
                try insert.run()
                if budget <= 0 { return }
            }
            pendingTables.removeLast()
        }
    }

    /// Applies more records than have arrived, so that the migration ends under any load.
    private func applyRecords() throws(StoreError) {
        let remainingBytes: Int = pendingBytes - arrivedBytes - Self.bytesPerStep
        var batch: [SealedRecord] = []
        while pendingBytes > remainingBytes, let record = pendingRecords.popFirst() {
            batch.append(record)
            pendingBytes -= Self.cost(of: record)
        }
        if !batch.isEmpty { try target.apply(batch) }
    }
}
