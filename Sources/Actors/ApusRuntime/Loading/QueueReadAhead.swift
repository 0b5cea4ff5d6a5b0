import ApusBase

/// Predicts the next page of a paged mailbox: the messages and the index entries after the last ones read.
struct QueueReadAhead {
    /// Smaller reads are lookups of single messages rather than pages.
    private static let pageBytesMin: Int = 8 << 10
    private static let bytesMax: Int = 1 << 20

    private var positions: [ItemSpace: (id: [UInt8], byteCount: Int)] = [:]

    mutating func didRead(_ id: [UInt8], bodyBytes: Int, in space: ItemSpace) {
        positions[space] = (id, (positions[space]?.byteCount ?? 0) + id.count + bodyBytes)
    }

    /// Returns the footprints of the next two pages if a page was read since the last result.
    mutating func takeFootprints(of actor: ActorID) -> [Footprint] {
        guard let messages = positions[.message], messages.byteCount >= Self.pageBytesMin else { return [] }
        return exchange(&positions, with: [:]).map { space, position in
            .items(space, of: actor, from: position.id, bytes: min(2 * position.byteCount, Self.bytesMax))
        }
    }
}
