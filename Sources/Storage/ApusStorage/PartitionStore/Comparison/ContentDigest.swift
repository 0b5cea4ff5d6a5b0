import ApusBase

/// A hash of one range of a state store's logical contents.
///
/// State stores that have applied the same records have the same digests and ranges (D223). The digest
/// therefore omits everything local: the page layout, indexes, row IDs, and unreclaimed deleted data.
/// Nodes of different releases compare digests, so the rows, their encoding and the limits are a format.
package struct ContentDigest: Hashable, Sendable {
    /// The size at which a range ends. Readers of the partition wait while it is hashed.
    static let rangeBytes: Int = 512 << 10
    /// The cost of a row in addition to its size.
    private static let rowOverheadBytes: Int = 128

    /// Selects the rows of the partition itself and of existing actors.
    private static let isLive: String = "(actor = 0 OR EXISTS (SELECT 1 FROM actor a WHERE a.id = actor))"

    /// The hash of the last applied record.
    package let recordHash: UInt64
    package private(set) var value: UInt64 = 0
    /// The cursor of the next range, or nil at the end of the partition.
    package private(set) var nextCursor: [UInt8]?

    init(of file: StateFile, after start: ContentCursor, rangeBytes: Int = rangeBytes) throws(SQLiteError) {
        recordHash = file.appliedEnd.hash
        var budget: Int = rangeBytes
        for section in ContentCursor.Section.allCases.drop(while: { $0 != start.section }) {
            if section == .databases || section == .pages, try !file.hasDatabases() { return }
            let cursor: ContentCursor = section == start.section ? start : ContentCursor(section: section)
            try addRows(of: file, after: cursor, &budget)
            if nextCursor != nil { return }
        }
    }

    private mutating func addRows(
        of file: StateFile, after cursor: ContentCursor, _ budget: inout Int
    ) throws(SQLiteError) {
        let rows: Statement = try file.connection.statement(Self.query(for: cursor.section))
        defer { rows.reset() }
        try rows.bind(cursor.actor, at: 1)
        if cursor.section == .items || cursor.section == .pages { try rows.bind(cursor.number, at: 2) }
        if cursor.section == .items { try rows.bind(copying: cursor.itemID, at: 3) }
        while try rows.step() {
            let key = ContentCursor(
                section: cursor.section, actor: rows.integer(at: 0), number: rows.integer(at: 1),
                itemID: rows.blob(at: 2))
            let isChunk: Bool = key.section == .items && key.number == ItemSpace.blobChunk.rawValue
            var row = ByteWriter()
            row.raw(key.encoded())
            for column in 3..<Int32(rows.columnCount) {
                // SQLite returns an integer as its decimal digits.
                let stored: [UInt8]? = rows.optionalBlob(at: column)
                let content: [UInt8]? = isChunk ? try file.chunk(at: stored ?? []) : stored
                row.optional(content) { $0.blob($1) }
            }
            value = XXH64.hash(row.bytes, seed: value)
            budget -= row.count + Self.rowOverheadBytes
            if budget <= 0 {
                nextCursor = key.encoded()
                return
            }
        }
    }

    /// Selects the three fields of a cursor, and then the values.
    private static func query(for section: ContentCursor.Section) -> String {
        switch section {
        case .actors:
            """
            SELECT id, 0, x'', kind, key, created, wake, run, state, input FROM actor
            WHERE id > ?1 ORDER BY id
            """
        case .items:
            """
            SELECT actor, space, id, body FROM item WHERE (actor, space, id) > (?1, ?2, ?3)
            AND \(isLive) ORDER BY actor, space, id
            """
        case .databases:
            "SELECT actor, 0, x'', pageCount FROM database WHERE actor > ?1 AND \(isLive) ORDER BY actor"
        case .pages:
            """
            SELECT actor, id & 0xFFFFFFFF, x'', body FROM database CROSS JOIN page
            WHERE actor >= ?1 AND id > (number << 32) + (actor = ?1) * ?2 AND id < (number + 1) << 32
            AND \(isLive) ORDER BY actor, id
            """
        }
    }
}
