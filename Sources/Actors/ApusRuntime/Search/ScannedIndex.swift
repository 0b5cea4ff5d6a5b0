import ApusBase
import ApusStorage
import ApusWorkflowCore

/// An index that is built by reading all actors of a partition, for stores that keep no index: those in
/// memory, and state stores before format version 3.
struct ScannedIndex: PartitionIndex {
    private static let actorsPerRead = 256

    private let store: any HostStore
    private let partition: PartitionID
    private var entriesByActor: [ActorID: IndexEntry] = [:]
    private var counts = IndexCounts()

    init(_ store: any HostStore, _ partition: PartitionID) throws(StoreError) {
        self.store = store
        self.partition = partition
        var page: [StoredActor] = []
        repeat {
            page = try store.actorHeaders(
                in: partition, kind: nil, limit: Self.actorsPerRead, after: page.last?.address)
            for actor in page {
                let item = try store.attributeItem(of: actor.id, in: partition)
                guard let entry = IndexEntry(actor, attributes: item) else { continue }
                entriesByActor[actor.id] = entry
                counts.add(1, status: entry.run.status, of: actor.address.kind.name)
                counts.add(1, signature: entry.attributes?.signature, of: actor.address.kind.name)
            }
        } while page.count == Self.actorsPerRead
    }

    func counts(with actors: [ActorID]) -> (counts: IndexCounts, entries: [IndexEntry]) {
        (counts, entries(of: actors, withAttributes: false))
    }

    func postings(in ranges: [IndexRange], isDescending: Bool, limit: Int) throws(StoreError) -> [[Posting]] {
        var lists = ranges.map { _ in [Posting]() }
        for entry in entriesByActor.values where entry.address.kind.name == ranges.first?.kind {
            var terms = entry.terms
            if let range = ranges.first, range.field == .attention {
                terms = try store.items(of: entry.id, in: partition, space: .attention).map {
                    IndexRange.attention($0.id, of: range.kind).prefix + KeyCoding.encode(entry.address.key)
                }
            }
            for term in terms {
                for (index, range) in ranges.enumerated() where term.starts(with: range.prefix) {
                    let suffix = Array(term.dropFirst(range.prefix.count))
                    if range.contains(suffix: suffix) {
                        lists[index].append(Posting(suffix: suffix, actor: entry.id))
                    }
                }
            }
        }
        return lists.map { list in
            let sorted = list.sorted { $0.suffix.lexicographicallyPrecedes($1.suffix) }
            return Array((isDescending ? sorted.reversed() : sorted).prefix(limit))
        }
    }

    func entries(of actors: [ActorID], withAttributes: Bool) -> [IndexEntry] {
        actors.compactMap { entriesByActor[$0] }
    }

    /// Returns all actors of the kind, because this index does not know their queues.
    func actorsWithMessages(of kind: String) -> [ActorID] {
        entriesByActor.values.filter { $0.address.kind.name == kind }.map(\.id)
    }

    func items(
        from first: [UInt8], limit: Int, of actor: ActorID, in space: ItemSpace
    ) throws(StoreError) -> [StoredItem] {
        try store.items(from: first, limit: limit, of: actor, in: partition, space: space)
    }
}

extension HostStore {
    /// Builds an index by scanning the partition, which is adequate for in-memory stores.
    package func index(of partition: PartitionID) throws(StoreError) -> any PartitionIndex {
        try ScannedIndex(self, partition)
    }
}
