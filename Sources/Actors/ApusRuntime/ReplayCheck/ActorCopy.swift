import ApusActorData
import ApusBase
import ApusStorage
import ApusWorkflowCore

/// One actor's row and its items, which is all that `ReplayChecker` accepts. The items stay in their store,
/// or are decoded from a saved run or a sample.
package struct ActorCopy: Sendable {
    var row: StoredActor
    /// Part of the run's name, which seeds the run's deterministic random values.
    package let clusterID: ClusterID
    private(set) var read: ReplayCheckStore.ItemReader
    /// False if the copy lacks the database and the blobs, which `onWake` may read.
    let isComplete: Bool

    /// Creates a complete copy that reads its items on demand.
    init(_ row: StoredActor, cluster: ClusterID, read: @escaping ReplayCheckStore.ItemReader) {
        self.row = row
        clusterID = cluster
        self.read = read
        isComplete = true
    }

    /// Creates a copy that has only the given items.
    init(_ row: StoredActor, cluster: ClusterID, items: [ItemSpace: [StoredItem]]) {
        self.row = row
        clusterID = cluster
        isComplete = false
        read = { space, first, end in
            let all: [StoredItem] = items[space] ?? []
            // Only the messages are read in many pages, and they are sorted.
            let start = space == .message ? all.prefixCount { $0.id.lexicographicallyPrecedes(first) } : 0
            let later = all[start...].lazy.filter { !$0.id.lexicographicallyPrecedes(first) }
            switch end {
            case .through(let last): return Array(later.filter { !last.lexicographicallyPrecedes($0.id) })
            case .count(let count): return Array(later.prefix(count))
            }
        }
    }

    package var address: ActorAddress { row.address }

    /// Whether the run has ended, and so will not be replayed again.
    package var hasEnded: Bool { get throws { try record.status.hasEnded } }

    var record: RunRecord {
        get throws {
            try row.runRecord() ?? RunRecord(status: .pending, since: row.createdAt, startedAt: row.createdAt)
        }
    }

    func items(in space: ItemSpace) throws(StoreError) -> [StoredItem] { try read(space, [], .count(.max)) }

    mutating func removeItems(in removed: ItemSpace) {
        read = { [read] space, first, end throws(StoreError) in
            space == removed ? [] : try read(space, first, end)
        }
    }
}
