import ApusBase
import ApusStorage

/// Lists the actors of a partition that may have items in one space, one page at a time and on any thread.
/// Without a complete `SweepList`, it lists all actors.
struct ItemScan: Sendable {
    private enum Cursor: Sendable {
        case list(after: SweepEntry?)
        case allActors(after: ActorAddress?)
    }

    private static let actorsPerPage: Int = 64

    let store: any HostStore
    let partition: PartitionID
    private let space: ItemSpace
    private var cursor: Cursor? = .list(after: nil)

    init(of space: ItemSpace, in partition: PartitionID, store: any HostStore) {
        self.space = space
        self.partition = partition
        self.store = store
    }

    var isFinished: Bool { cursor == nil }

    /// Returns the next actors. An error finishes the scan.
    mutating func nextPage() throws(StoreError) -> [ActorID] {
        switch cursor.take() {
        case nil: return []
        case .allActors(let last): return try readActors(after: last)
        case .list(let last):
            let entries: [SweepEntry]? = try store.entries(
                of: .items(space), in: partition, after: last, limit: Self.actorsPerPage)
            guard let entries else { return try readActors(after: nil) }
            if entries.count == Self.actorsPerPage { cursor = .list(after: entries.last) }
            return entries.map(\.actor)
        }
    }

    private mutating func readActors(after last: ActorAddress?) throws(StoreError) -> [ActorID] {
        let actors: [StoredActor] = try store.actorHeaders(
            in: partition, kind: nil, limit: Self.actorsPerPage, after: last)
        if actors.count == Self.actorsPerPage { cursor = .allActors(after: actors.last?.address) }
        return actors.map(\.id)
    }
}
