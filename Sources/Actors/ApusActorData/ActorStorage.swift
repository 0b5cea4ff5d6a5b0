import ApusBase
import ApusStorage

/// Read access to one actor's items in the state store. Recent records may not have been applied yet.
package protocol ActorStorage: Sendable {
    func items(in space: ItemSpace) throws -> [StoredItem]
    func item(_ id: [UInt8], in space: ItemSpace) throws -> [UInt8]?
    /// Returns the items whose identifiers are in `first...last`.
    func items(from first: [UInt8], through last: [UInt8], in space: ItemSpace) throws -> [StoredItem]
    /// Returns a page of items, in the order of their identifiers.
    func items(from id: [UInt8], limit: Int, in space: ItemSpace) throws -> [StoredItem]
}

/// Whether a scan of stored items continues.
package enum ScanStep { case more, stop }

extension ActorStorage {
    /// Visits the items of a space in order, and keeps at most `pageCount` of them in memory.
    package func forEachItem(
        in space: ItemSpace, pageCount: Int, _ visit: (StoredItem) throws -> ScanStep
    ) throws {
        var first: [UInt8] = []
        while true {
            let page = try items(from: first, limit: pageCount, in: space)
            for item in page {
                guard try visit(item) == .more else { return }
            }
            guard page.count == pageCount, let last = page.last else { return }
            first = last.id + [0]
        }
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
