import ApusBase

/// The key of the last row that a `ContentDigest` covers. No bytes encode the start of the partition.
///
///     section u8 | actor signed | number signed | item ID blob
struct ContentCursor: Hashable, Sendable {
    enum Section: UInt8, CaseIterable {
        case actors, items, databases, pages
    }

    var section: Section = .actors
    var actor: Int64 = 0
    /// The space of an item or the number of a page, and otherwise 0. The default precedes all rows.
    var number: Int64 = -1
    var itemID: [UInt8] = []

    func encoded() -> [UInt8] {
        var writer = ByteWriter()
        writer.byte(section.rawValue)
        writer.signed(actor)
        writer.signed(number)
        writer.blob(itemID)
        return writer.bytes
    }

    static func decode(_ bytes: [UInt8]) throws(WireError) -> ContentCursor {
        guard !bytes.isEmpty else { return ContentCursor() }
        var reader = ByteReader(bytes)
        let cursor = ContentCursor(
            section: try reader.tag("section"), actor: try reader.signed(), number: try reader.signed(),
            itemID: try reader.blob())
        try reader.finish()
        return cursor
    }
}
