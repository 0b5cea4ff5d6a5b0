import ApusBase
import ApusStorage

/// A `HostStore` that reads from this node's `PartitionStore`. Conforming types decide how records commit.
package protocol StoreOnDisk: HostStore {
    var base: PartitionStore { get }
}

extension StoreOnDisk {
    package var identity: StoreIdentity { base.identity }
    package func isLowOnDisk(_ partition: PartitionID) -> Bool { base.isLowOnDisk }
    package func makePrefetcher() -> (any Prefetcher)? { base.isStepped ? nil : DiskPrefetcher(self) }

    package func appliedPosition(of partition: PartitionID) -> LogPosition {
        base.appliedPosition(of: partition)
    }
    package func readablePosition(of partition: PartitionID) -> LogPosition {
        base.readablePosition(of: partition)
    }
    package func setOnApplied(_ handler: @escaping @Sendable ([DurableMark]) -> Void) {
        base.setOnApplied(handler)
    }
    package func requestApply(_ partitions: [PartitionID]) { base.requestApply(partitions) }
    package func actor(
        at address: ActorAddress, in partition: PartitionID
    ) throws(StoreError) -> StoredActor? {
        try base.actor(at: address, in: partition)
    }
    package func actor(_ id: ActorID, in partition: PartitionID) throws(StoreError) -> StoredActor? {
        try base.actor(id, in: partition)
    }
    package func items(
        of actor: ActorID, in partition: PartitionID, space: ItemSpace
    ) throws(StoreError) -> [StoredItem] {
        try base.items(of: actor, in: partition, space: space)
    }
    package func items(
        from: [UInt8], through: [UInt8], of actor: ActorID, in partition: PartitionID, space: ItemSpace
    ) throws(StoreError) -> [StoredItem] {
        try base.items(from: from, through: through, of: actor, in: partition, space: space)
    }
    package func item(
        _ id: [UInt8], of actor: ActorID, in partition: PartitionID, space: ItemSpace
    ) throws(StoreError) -> [UInt8]? {
        try base.item(id, of: actor, in: partition, space: space)
    }
    package func wakeTimes(in partition: PartitionID) throws(StoreError) -> [(id: ActorID, wakeAt: UInt64)] {
        try base.wakeTimes(in: partition)
    }
    package func actors(
        in partition: PartitionID, kind: String?, limit: Int, after: ActorAddress?
    ) throws(StoreError) -> [StoredActor] {
        try base.actors(in: partition, kind: kind, limit: limit, after: after)
    }
    package func actorHeader(_ id: ActorID, in partition: PartitionID) throws(StoreError) -> StoredActor? {
        try base.actorHeader(id, in: partition)
    }
    package func entries(
        of list: SweepList, in partition: PartitionID, after last: SweepEntry?, limit: Int
    ) throws(StoreError) -> [SweepEntry]? {
        try base.entries(of: list, in: partition, after: last, limit: limit)
    }
    package func index(of partition: PartitionID) throws(StoreError) -> any PartitionIndex {
        if let index = try base.index(of: partition) { return index }
        return try ScannedIndex(self, partition)
    }
    package func items(
        from: [UInt8], limit: Int, of actor: ActorID, in partition: PartitionID, space: ItemSpace
    ) throws(StoreError) -> [StoredItem] {
        try base.items(from: from, limit: limit, of: actor, in: partition, space: space)
    }
    package func itemBatch(
        from first: [UInt8], limit: Int, of actor: ActorID, in partition: PartitionID, space: ItemSpace
    ) throws(StoreError) -> ItemBatch {
        try base.itemBatch(from: first, limit: limit, of: actor, in: partition, space: space)
    }
    package func itemTotals(
        from first: [UInt8], limit: Int, of actor: ActorID, in partition: PartitionID, space: ItemSpace
    ) throws(StoreError) -> ItemTotals {
        try base.itemTotals(from: first, limit: limit, of: actor, in: partition, space: space)
    }
    package func actorHeaders(
        in partition: PartitionID, kind: String?, limit: Int, after: ActorAddress?
    ) throws(StoreError) -> [StoredActor] {
        try base.actorHeaders(in: partition, kind: kind, limit: limit, after: after)
    }
}
