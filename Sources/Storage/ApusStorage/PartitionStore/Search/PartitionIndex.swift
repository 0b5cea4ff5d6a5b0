import ApusBase

/// Reads the search index of one partition, from any thread.
///
/// Each call reads a consistent state of the partition, but the state can change between calls.
package protocol PartitionIndex: Sendable {
    /// Returns the counts and the entries of `actors`, read from the same state of the partition.
    func counts(with actors: [ActorID]) throws(StoreError) -> (counts: IndexCounts, entries: [IndexEntry])
    /// Returns up to `limit` postings from each range. All ranges must have the same actor kind.
    func postings(in ranges: [IndexRange], isDescending: Bool, limit: Int) throws(StoreError) -> [[Posting]]
    /// Returns the index entries of `actors`, omitting actors that do not exist.
    func entries(of actors: [ActorID], withAttributes: Bool) throws(StoreError) -> [IndexEntry]
    /// Returns the actors of a kind that may have queued messages.
    func actorsWithMessages(of kind: String) throws(StoreError) -> [ActorID]
    /// Returns up to `limit` items of an actor, starting at the identifier `first`.
    func items(
        from first: [UInt8], limit: Int, of actor: ActorID, in space: ItemSpace
    ) throws(StoreError) -> [StoredItem]
}

extension PartitionIndex {
    package func postings(in range: IndexRange, limit: Int = .max) throws(StoreError) -> [Posting] {
        try postings(in: [range], isDescending: false, limit: limit).first ?? []
    }
}

/// The index in a partition's state store.
struct StoredIndex: PartitionIndex {
    let stateStores: StateStoreSet
    let stateStore: StateStore

    func counts(with actors: [ActorID]) throws(StoreError) -> (counts: IndexCounts, entries: [IndexEntry]) {
        defer { stateStores.closeIdle() }
        return try stateStore.indexCounts(with: actors) ?? (IndexCounts(), [])
    }

    func postings(in ranges: [IndexRange], isDescending: Bool, limit: Int) throws(StoreError) -> [[Posting]] {
        guard !ranges.allSatisfy(\.isEmpty) else { return ranges.map { _ in [] } }
        return try read { (table) throws(SQLiteError) in
            try ranges.map { (range) throws(SQLiteError) in
                try table.postings(in: range, isDescending: isDescending, limit: limit)
            }
        }
    }

    func entries(of actors: [ActorID], withAttributes: Bool) throws(StoreError) -> [IndexEntry] {
        guard !actors.isEmpty else { return [] }
        return try read { (table) throws(SQLiteError) in
            try table.entries(of: actors, withAttributes: withAttributes)
        }
    }

    func actorsWithMessages(of kind: String) throws(StoreError) -> [ActorID] {
        try postings(in: .queued(of: kind)).map(\.actor)
    }

    func items(
        from first: [UInt8], limit: Int, of actor: ActorID, in space: ItemSpace
    ) throws(StoreError) -> [StoredItem] {
        defer { stateStores.closeIdle() }
        return try stateStore.read { (file) throws(StoreError) in
            try file.items(from: first, through: nil, of: actor, space: space, limit: limit)
        } ?? []
    }

    private func read<Element: Sendable>(
        _ body: (SearchTable) throws(SQLiteError) -> [Element]
    ) throws(StoreError) -> [Element] {
        defer { stateStores.closeIdle() }
        return try stateStore.read { (file) throws(StoreError) in
            try file.mappingErrors { () throws(SQLiteError) in try body(SearchTable(file.connection)) }
        } ?? []
    }
}

extension PartitionStore {
    /// The partition's search index; nil if its state store is empty or older than format version 3.
    package func index(of partition: PartitionID) throws(StoreError) -> (any PartitionIndex)? {
        defer { applier.storeSet.closeIdle() }
        let tables = applier.storeSet[Int(partition.rawValue)]
        return try tables.indexCounts(with: []) == nil
            ? nil : StoredIndex(stateStores: applier.storeSet, stateStore: tables)
    }
}
