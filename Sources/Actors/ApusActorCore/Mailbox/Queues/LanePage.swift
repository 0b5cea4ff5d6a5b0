import ApusBase

/// The stored messages that a lane reads next. Any thread can read them first, to fill the page cache.
package struct LanePage: Hashable, Sendable {
    let lane: LaneID
    /// The position after which the page begins.
    let boundary: LanePosition
    let countMax: Int
    let bytesMax: Int

    /// Reads the messages and their index entries, and discards them.
    package func prefetch(from storage: any MailboxStorage) throws {
        var index = MailboxIndex()
        index.storage = storage
        var bytes = 0
        for entry in index.entries(in: lane, after: boundary, limit: countMax) where bytes <= bytesMax {
            _ = try storage.body(of: TurnOperation.itemID(entry.number), in: .message)
            bytes += entry.byteCount
        }
    }
}
