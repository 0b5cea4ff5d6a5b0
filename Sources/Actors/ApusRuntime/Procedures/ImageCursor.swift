import ApusActorData
import ApusBase
import ApusStorage

/// Reads the items of an actor's image one chunk at a time. It omits the database.
struct ImageCursor {
    /// The number of items in one read. Each can have a body of 1 MiB.
    private static let itemsPerRead: Int = 16

    /// The number of the next chunk. Chunk 0 has the head, and no items.
    private(set) var chunkNumber: UInt64 = 0
    private var spaces: ArraySlice<ItemSpace> = ActorImage.spaces.filter { $0 != .page }[...]
    private var nextID: [UInt8] = []

    var isAtEnd: Bool { spaces.isEmpty }

    mutating func readChunk(from storage: any ActorStorage) throws -> [ActorImage.Item] {
        defer { chunkNumber += 1 }
        var items: [ActorImage.Item] = []
        var bytes = 0
        while let space = spaces.first {
            let page = try storage.items(from: nextID, limit: Self.itemsPerRead, in: space)
            for item in page {
                if ActorImage.includes(item.id, in: space) {
                    bytes += item.id.count + item.body.count
                    let isFull = !items.isEmpty && bytes >= ActorImage.chunkBytes
                    if isFull || chunkNumber == 0 { return items }
                    items.append(ActorImage.Item(space, id: item.id, body: item.body))
                }
                nextID = item.id + [0]
            }
            if page.count < Self.itemsPerRead {
                spaces.removeFirst()
                nextID = []
            }
        }
        return items
    }
}
