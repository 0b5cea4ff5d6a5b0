import ApusBase

/// The stored progress of a database change that spans several records.
///
/// Such a change uses only ordinary items of the `.page` space:
///
/// 1. The first record writes the marker. Later records write new pages past the end of the database, and
///    replacements for existing pages as shadow items. Neither is visible.
/// 2. One record sets the new page count and marks the change as committed.
/// 3. `StagingCleanup` moves the shadows into place, or deletes them if the change was not committed, and
///    then deletes the marker.
///
/// Nothing reads the database while a marker exists, so the change is atomic across crashes and failovers.
package struct StagingMarker: Hashable, Sendable {
    /// The marker's item ID. It sorts after all stored and staged pages, so a restore writes the marker last.
    package static let id = PageItems.id(of: .max - 1)
    /// The staged replacement for page n, called its shadow, is stored as item `shadowBase + n`.
    static let shadowBase: UInt32 = 1 << 31
    private static let pagesMax = 1 << 30

    package var isCommitted: Bool
    /// The page count of the database before the change.
    package let oldPageCount: UInt32
    package let newPageCount: UInt32

    package init(isCommitted: Bool, pagesBefore: UInt32, pagesAfter: UInt32) {
        self.isCommitted = isCommitted
        self.oldPageCount = pagesBefore
        self.newPageCount = pagesAfter
    }

    /// Encodes the marker in version 1: the commit flag and both page counts, padded with zeros to the size
    /// of a page.
    package func encoded() -> [UInt8] {
        var writer = ByteWriter(version: 1)
        writer.bool(isCommitted)
        writer.varint(UInt64(oldPageCount))
        writer.varint(UInt64(newPageCount))
        return writer.bytes + repeatElement(0, count: PageDelta.pageBytes - writer.count)
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> StagingMarker {
        var reader = try ByteReader(versioned: bytes, "staged database change", newest: 1)
        return StagingMarker(
            isCommitted: try reader.bool(),
            pagesBefore: UInt32(try reader.count("a database", limit: pagesMax)),
            pagesAfter: UInt32(try reader.count("a database", limit: pagesMax)))
    }
}
