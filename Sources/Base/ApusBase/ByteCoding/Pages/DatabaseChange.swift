/// The page changes of one commit to an actor's database.
package struct DatabaseChange: Hashable, Sendable {
    /// The database's page count before the commit.
    package let pagesBefore: UInt32
    package let pagesAfter: UInt32
    /// The changed pages, sorted by page number.
    package let changes: [PageChange]

    package init(pagesBefore: UInt32, pagesAfter: UInt32, changes: [PageChange]) {
        self.pagesBefore = pagesBefore
        self.pagesAfter = pagesAfter
        self.changes = changes
    }
}

extension DatabaseChange {
    /// SQLite's maximum page count.
    private static let pagesMax = 1_073_741_823

    /// Encodes the change in format version 1. The two page counts and the number of changed pages come
    /// first. Each page follows as its distance from the previous page number, its two hashes and its delta.
    package func encode(into writer: inout ByteWriter) {
        writer.byte(1)
        writer.varint(UInt64(pagesBefore))
        writer.varint(UInt64(pagesAfter))
        writer.varint(changes.count)
        var previous: UInt32 = 0
        for change in changes {
            writer.varint(UInt64(change.page - previous))
            writer.fixed(change.hashBefore)
            writer.fixed(change.hashAfter)
            writer.blob(change.delta.bytes)
            previous = change.page
        }
    }

    package func encoded() -> [UInt8] {
        var writer = ByteWriter()
        encode(into: &writer)
        return writer.bytes
    }

    /// Decodes the output of `encode(into:)`.
    package init(from reader: inout ByteReader) throws(WireError) {
        try reader.checkVersion(of: "database change", newest: 1)
        pagesBefore = UInt32(try reader.count("a database", limit: Self.pagesMax))
        pagesAfter = UInt32(try reader.count("a database", limit: Self.pagesMax))
        let count = try reader.count("a commit's page count", limit: Int(pagesAfter))
        var changes: [PageChange] = []
        // Each change takes at least 20 bytes, which bounds the allocation if the count is corrupt.
        changes.reserveCapacity(min(count, reader.remaining / 20))
        var previous = 0
        for _ in 0..<count {
            let distance = try reader.count("a page offset", limit: Int(pagesAfter) - previous)
            guard distance > 0 else { throw .invalid("a page changes twice in one commit") }
            previous += distance
            changes.append(
                PageChange(
                    page: UInt32(previous), hashBefore: try reader.fixed(), hashAfter: try reader.fixed(),
                    delta: try PageDelta(decoding: try reader.blob())))
        }
        self.changes = changes
    }
}
