import ApusBase
import ApusStorage

/// Read access to one actor's items in the state store. Recent records may not have been applied yet.
package protocol ActorStorage: Sendable {
    func item(_ id: [UInt8], in space: ItemSpace) throws -> [UInt8]?
    /// Returns the items whose identifiers are in `first...last`.
    func items(from first: [UInt8], through last: [UInt8], in space: ItemSpace) throws -> [StoredItem]
    /// Returns a page of items, in the order of their identifiers.
    func items(from id: [UInt8], limit: Int, in space: ItemSpace) throws -> [StoredItem]
    /// Like `items(from:limit:in:)`, but also limits the bytes.
    func itemBatch(from id: [UInt8], limit: Int, in space: ItemSpace) throws -> ItemBatch
}

/// Whether a scan of stored items continues.
package enum ScanStep { case more, stop }

extension ActorStorage {
    /// Limits only the count, which is adequate for items that are already in memory.
    package func itemBatch(from id: [UInt8], limit: Int, in space: ItemSpace) throws -> ItemBatch {
        let found: [StoredItem] = try items(from: id, limit: limit, in: space)
        return ItemBatch(found, isFull: found.count == limit)
    }

    /// Visits the items of a space in order, and keeps only one `ItemBatch` in memory.
    package func forEachItem(
        in space: ItemSpace, from first: [UInt8] = [], pageCount: Int = .max,
        _ visit: (StoredItem) throws -> ScanStep
    ) throws {
        var nextID: [UInt8]? = first
        while let start = nextID {
            let page: ItemBatch = try itemBatch(from: start, limit: pageCount, in: space)
            for item in page.items {
                guard try visit(item) == .more else { return }
            }
            nextID = page.nextID
        }
    }

    /// Whether the space has any item.
    package func hasItems(in space: ItemSpace) throws -> Bool {
        try !items(from: [], limit: 1, in: space).isEmpty
    }

    package func blobRecord(_ id: String) throws -> BlobRecord? {
        // Look up the blob as pending first and as published second. The opposite order would miss a blob
        // that is published between the two reads.
        let stored =
            try item(BlobRecord.Prefix.pending.itemID(id), in: .blob)
            ?? item(BlobRecord.Prefix.published.itemID(id), in: .blob)
        return try stored.map { try BlobRecord.decode($0) }
    }
}
