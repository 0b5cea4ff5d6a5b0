import ApusBase
import ApusStorage
import ApusWorkflowCore

/// The storage interface of `ActorHost`: it appends records, reads the state store, and reports changes of
/// partition ownership. Shards call it concurrently. `SingleNodeStore` implements it without replication.
package protocol HostStore: AnyObject, Sendable {
    var identity: StoreIdentity { get }
    var backlogBytes: Int { get }
    /// Whether the free disk space of a node that stores the partition is below its reserve.
    func isLowOnDisk(_ partition: PartitionID) -> Bool
    /// The damaged partitions of a single node.
    var lostPartitions: [PartitionID] { get }
    /// Whether to write an epoch's initial record even if the partition's log is empty. In a cluster, a
    /// partition starts serving only after that record commits. A single node omits the record, so that
    /// unused partitions have no files.
    var startsEmptyLogs: Bool { get }
    /// The newest format version that all nodes can read. It never decreases.
    var formatVersion: FormatVersion { get }
    /// The lowest first message era of any partition, even one that has lost its data. It never decreases.
    var firstEra: MessageEra { get }
    /// Starts accepting records.
    /// - Parameters:
    ///   - onEvents: called on any thread, in order for each partition. It must not block.
    ///   - onFailure: called once, on any thread, with the error that stopped the store.
    func start(
        onEvents: @escaping @Sendable ([PartitionEvent]) -> Void,
        onFailure: @escaping @Sendable (StoreError) -> Void)
    /// Enqueues records in log order, without blocking. Records of an ended epoch are dropped.
    func append(_ records: [SealedRecord])
    /// Whether all partitions commit through one journal and have no other possible owner. A commit then
    /// includes the earlier records of every partition.
    var hasSingleJournal: Bool { get }
    /// Like `append`, but the records may wait briefly to share the commit of later records.
    func appendDeferred(_ records: [SealedRecord])
    /// Ends the wait of any deferred records.
    func commitDeferred()
    /// Confirms that this node still owned the partition at the time of the call, so that a read is not stale
    /// (`docs/internals/decisions/0010-where-clocks-are-used.md`).
    /// - Parameter reply: called once, on any thread, possibly before this method returns.
    func confirmRead(_ partition: PartitionID, _ reply: @escaping @Sendable (Bool) -> Void)
    func appliedPosition(of partition: PartitionID) -> LogPosition
    /// Like `appliedPosition`, but may include later records that change no data. A new owner then need not
    /// wait for the creation or the first sync of a state store (D120).
    func readablePosition(of partition: PartitionID) -> LogPosition
    func setOnApplied(_ handler: @escaping @Sendable ([DurableMark]) -> Void)
    func requestApply(_ partitions: [PartitionID])
    func actor(at address: ActorAddress, in partition: PartitionID) throws(StoreError) -> StoredActor?
    func actor(_ id: ActorID, in partition: PartitionID) throws(StoreError) -> StoredActor?
    func items(
        of actor: ActorID, in partition: PartitionID, space: ItemSpace
    ) throws(StoreError) -> [StoredItem]
    /// Returns the items in an inclusive range of identifiers. Callable from any thread.
    func items(
        from: [UInt8], through: [UInt8], of actor: ActorID, in partition: PartitionID, space: ItemSpace
    ) throws(StoreError) -> [StoredItem]
    /// Returns up to `limit` items, starting at the identifier `from`.
    func items(
        from: [UInt8], limit: Int, of actor: ActorID, in partition: PartitionID, space: ItemSpace
    ) throws(StoreError) -> [StoredItem]
    /// Like `items(from:limit:)`, but also limits the bytes.
    func itemBatch(
        from first: [UInt8], limit: Int, of actor: ActorID, in partition: PartitionID, space: ItemSpace
    ) throws(StoreError) -> ItemBatch
    /// Measures up to `limit` items from the identifier `first`, without loading them.
    func itemTotals(
        from first: [UInt8], limit: Int, of actor: ActorID, in partition: PartitionID, space: ItemSpace
    ) throws(StoreError) -> ItemTotals
    /// Returns the body of one item. Callable from any thread.
    func item(
        _ id: [UInt8], of actor: ActorID, in partition: PartitionID, space: ItemSpace
    ) throws(StoreError) -> [UInt8]?
    /// Returns the stored wake times of a partition's actors, earliest first.
    func wakeTimes(in partition: PartitionID) throws(StoreError) -> [(id: ActorID, wakeAt: UInt64)]
    func actors(
        in partition: PartitionID, kind: String?, limit: Int, after: ActorAddress?
    ) throws(StoreError) -> [StoredActor]
    /// Like `actors`, but omits states and inputs, which may be large.
    func actorHeaders(
        in partition: PartitionID, kind: String?, limit: Int, after: ActorAddress?
    ) throws(StoreError) -> [StoredActor]
    /// Like `actor`, but omits the state and the input.
    func actorHeader(_ id: ActorID, in partition: PartitionID) throws(StoreError) -> StoredActor?
    /// Returns the next entries of a list, or nil if the list is incomplete. Callable from any thread.
    func entries(
        of list: SweepList, in partition: PartitionID, after last: SweepEntry?, limit: Int
    ) throws(StoreError) -> [SweepEntry]?
    /// Returns the search index of a partition. Callable from any thread.
    func index(of partition: PartitionID) throws(StoreError) -> any PartitionIndex
    /// Returns a prefetcher, or nil if reads never wait for a disk.
    func makePrefetcher() -> (any Prefetcher)?
    /// Ships the last records to the continuous backup, if any, within a time limit. `close` also does this.
    func finishBackup()
    func close() throws(StoreError)
}

extension StoredItem {
    /// Converts an in-memory store's dictionary to items, sorted by identifier.
    package static func sorted(_ bodies: [[UInt8]: [UInt8]]) -> [StoredItem] {
        bodies.map { StoredItem(id: $0.key, body: $0.value) }
            .sorted { $0.id.lexicographicallyPrecedes($1.id) }
    }

    /// Returns the first `limit` items of such a dictionary from an identifier, without sorting the others.
    package static func page(of bodies: [[UInt8]: [UInt8]], from first: [UInt8], limit: Int) -> [StoredItem] {
        var page: [StoredItem] = []
        for (id, body) in bodies {
            if page.count == limit, page.last?.id.lexicographicallyPrecedes(id) != false { continue }
            if id.lexicographicallyPrecedes(first) { continue }
            let offset = page.prefixCount { $0.id.lexicographicallyPrecedes(id) }
            page.insert(StoredItem(id: id, body: body), at: offset)
            if page.count > limit { page.removeLast() }
        }
        return page
    }
}

extension HostStore {
    package var hasSingleJournal: Bool { false }
    package func appendDeferred(_ records: [SealedRecord]) { append(records) }
    package func commitDeferred() {}
    package func finishBackup() {}
    package func makePrefetcher() -> (any Prefetcher)? { nil }
    package func readablePosition(of partition: PartitionID) -> LogPosition { appliedPosition(of: partition) }

    /// Limits only the count, which is adequate for in-memory stores.
    package func itemBatch(
        from first: [UInt8], limit: Int, of actor: ActorID, in partition: PartitionID, space: ItemSpace
    ) throws(StoreError) -> ItemBatch {
        let found = try items(from: first, limit: limit, of: actor, in: partition, space: space)
        return ItemBatch(found, isFull: found.count == limit)
    }

    /// Reads the items, which is adequate for in-memory stores.
    package func itemTotals(
        from first: [UInt8], limit: Int, of actor: ActorID, in partition: PartitionID, space: ItemSpace
    ) throws(StoreError) -> ItemTotals {
        let found = try items(from: first, limit: limit, of: actor, in: partition, space: space)
        return ItemTotals(count: found.count, byteCount: found.reduce(0) { $0 + $1.body.count })
    }

    package var formatVersion: FormatVersion { .current }
    package var firstEra: MessageEra { .zero }
    package var lostPartitions: [PartitionID] { [] }
    package func isLowOnDisk(_ partition: PartitionID) -> Bool { false }

    package func actorHeader(_ id: ActorID, in partition: PartitionID) throws(StoreError) -> StoredActor? {
        try actor(id, in: partition)
    }

    /// In-memory stores have no lists.
    package func entries(
        of list: SweepList, in partition: PartitionID, after last: SweepEntry?, limit: Int
    ) throws(StoreError) -> [SweepEntry]? { nil }

    /// Reads all items after `from` and truncates the result, which is adequate for in-memory stores.
    package func items(
        from: [UInt8], limit: Int, of actor: ActorID, in partition: PartitionID, space: ItemSpace
    ) throws(StoreError) -> [StoredItem] {
        Array(try items(from: from, through: [0xFF], of: actor, in: partition, space: space).prefix(limit))
    }

    /// Falls back to reading complete actors, which is adequate for in-memory stores.
    package func actorHeaders(
        in partition: PartitionID, kind: String?, limit: Int, after: ActorAddress?
    ) throws(StoreError) -> [StoredActor] {
        try actors(in: partition, kind: kind, limit: limit, after: after)
    }

    /// Filters all items in the space, which is adequate for in-memory stores.
    package func items(
        from: [UInt8], through: [UInt8], of actor: ActorID, in partition: PartitionID, space: ItemSpace
    ) throws(StoreError) -> [StoredItem] {
        try items(of: actor, in: partition, space: space).filter {
            !$0.id.lexicographicallyPrecedes(from) && !through.lexicographicallyPrecedes($0.id)
        }
    }

    /// Searches all items in the space, which is adequate for in-memory stores.
    package func item(
        _ id: [UInt8], of actor: ActorID, in partition: PartitionID, space: ItemSpace
    ) throws(StoreError) -> [UInt8]? {
        try items(of: actor, in: partition, space: space).first { $0.id == id }?.body
    }
}
