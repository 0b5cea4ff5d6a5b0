import ApusBase

/// The result of prefetching an actor.
package struct PrefetchedActor: Sendable {
    package let id: ActorID
    package let run: [UInt8]?
    /// The spaces in which the actor has items.
    package var usedSpaces: [ItemSpace] = []
    /// The spaces of which only the first items were read.
    package var largeSpaces: [ItemSpace] = []
}

/// Visits rows without returning their contents, which brings their pages into the kernel's page cache.
/// SQLite reads all selected columns in each step, so a prefetch holds one row in memory.
private struct Prefetch {
    /// The amount of each space that is read with an actor.
    private static let firstItemsMax: Int = 32
    private static let firstBytesMax: Int = 16 << 10
    /// The amount of a large space after which other threads get the state store's lock.
    private static let bytesPerLock: Int = 64 << 10

    let file: StateFile

    func actor(at address: ActorAddress) throws(SQLiteError) -> PrefetchedActor? {
        let row = try file.connection.statement(StateFile.selectActorSQL)
        try row.bind(text: address.kind.name, at: 1)
        try row.bind(copying: KeyCoding.encode(address.key), at: 2)
        return try actor(in: row)
    }

    func actor(_ id: ActorID) throws(SQLiteError) -> PrefetchedActor? {
        let row = try file.connection.statement(StateFile.selectActorByIDSQL)
        try row.bind(Int64(bitPattern: id.rawValue), at: 1)
        return try actor(in: row)
    }

    /// Returns the identifier at which to continue, or nil after the last item of the range.
    func items(
        of actor: ActorID, in space: ItemSpace, from first: [UInt8], through last: [UInt8]?, budget: inout Int
    ) throws(SQLiteError) -> [UInt8]? {
        let rows = try file.connection.statement(StateFile.selectItemsSQL)
        defer { rows.reset() }
        try rows.bind(Int64(bitPattern: actor.rawValue), at: 1)
        try rows.bind(Int64(space.rawValue), at: 2)
        try rows.bind(copying: first, at: 3)
        let budgetAtEnd = max(0, budget - Self.bytesPerLock)
        while try rows.step() {
            if let last, last.lexicographicallyPrecedes(rows.blob(at: 0)) { return nil }
            budget -= rows.byteCount(at: 0) + rows.byteCount(at: 1)
            if budget <= budgetAtEnd { return rows.blob(at: 0) + [0] }
        }
        return nil
    }

    private func actor(in row: Statement) throws(SQLiteError) -> PrefetchedActor? {
        guard try row.step() else { return nil }
        let id = ActorID(rawValue: UInt64(bitPattern: row.integer(at: 0)))
        var actor = PrefetchedActor(id: id, run: row.optionalBlob(at: 5))
        row.reset()
        var nextSpace: Int64? = 0
        while let space = nextSpace { nextSpace = try firstItems(of: &actor, fromSpace: space) }
        // A search reads the neighbors' rows with which it compares its key. Searches for both ends of the
        // actor's range compare with the same neighbors as any search within the range.
        if !actor.usedSpaces.isEmpty { _ = try firstItems(of: &actor, fromSpace: Int64(UInt8.max)) }
        let header = try file.pageItems(from: PageItems.countID, through: PageItems.id(of: 1), of: id)
        if !header.isEmpty {
            _ = try file.pageItems(from: StagingMarker.id, through: StagingMarker.id, of: id)
        }
        return actor
    }

    /// Reads items until it finds a large space.
    /// - Returns: The number of the space at which to continue, or nil after the actor's last item.
    private func firstItems(
        of actor: inout PrefetchedActor, fromSpace first: Int64
    ) throws(SQLiteError) -> Int64? {
        let rows = try file.connection.statement(
            "SELECT space, body FROM item WHERE actor = ?1 AND space >= ?2 ORDER BY space, id")
        defer { rows.reset() }
        try rows.bind(Int64(bitPattern: actor.id.rawValue), at: 1)
        try rows.bind(first, at: 2)
        var count = 0
        var bytes = 0
        while try rows.step() {
            guard let space = ItemSpace(rawValue: UInt8(clamping: rows.integer(at: 0))) else { return nil }
            if space != actor.usedSpaces.last {
                actor.usedSpaces.append(space)
                count = 0
                bytes = 0
            }
            count += 1
            bytes += rows.byteCount(at: 1)
            if count >= Self.firstItemsMax || bytes >= Self.firstBytesMax {
                actor.largeSpaces.append(space)
                return max(first, Int64(space.rawValue)) + 1
            }
        }
        return nil
    }
}

extension PartitionStore {
    /// Caches an actor's row, the header of its database, and the first items of each space.
    package func prefetchActor(
        at address: ActorAddress, in partition: PartitionID
    ) throws(StoreError) -> PrefetchedActor? {
        try prefetch(in: partition) { (rows) throws(SQLiteError) in try rows.actor(at: address) }
    }

    package func prefetchActor(
        _ id: ActorID, in partition: PartitionID
    ) throws(StoreError) -> PrefetchedActor? {
        try prefetch(in: partition) { (rows) throws(SQLiteError) in try rows.actor(id) }
    }

    /// Caches about `bytesMax` bytes of an actor's items in one space, within a range of identifiers.
    package func prefetchItems(
        of actor: ActorID, in partition: PartitionID, space: ItemSpace, from first: [UInt8] = [],
        through last: [UInt8]? = nil, bytesMax: Int = .max
    ) throws(StoreError) {
        var budget = bytesMax
        var next: [UInt8]? = first
        while let start = next, budget > 0 {
            next = try prefetch(in: partition) { (rows) throws(SQLiteError) in
                try rows.items(of: actor, in: space, from: start, through: last, budget: &budget)
            }
        }
    }

    /// Whether a read could start now, because the state store is open and no other thread is using it.
    package func isAvailable(_ partition: PartitionID) -> Bool {
        CachedReads.attempt { _ = try? read(partition) { _ in true } } != nil
    }

    private func prefetch<Result: Sendable>(
        in partition: PartitionID, _ body: (Prefetch) throws(SQLiteError) -> Result?
    ) throws(StoreError) -> Result? {
        try read(partition) { (file) throws(StoreError) in
            try file.mappingErrors { () throws(SQLiteError) in try body(Prefetch(file: file)) }
        }
    }
}
