import ApusBase

/// Reads of an item space that hold a bounded amount of memory, however large the space is.
extension StateFile {
    private static let selectTotalsSQL: String = """
        SELECT count(*), sum(bytes) FROM (
            SELECT length(body) AS bytes FROM item WHERE actor = ?1 AND space = ?2 AND id >= ?3 LIMIT ?4)
        """

    func itemBatch(
        from first: [UInt8], limit: Int, of actor: ActorID, space: ItemSpace
    ) throws(SQLiteError) -> ItemBatch {
        assert(space != .page && space != .blobChunk, "these spaces have their own tables")
        let rows: Statement = try select(Self.selectItemsSQL, from: first, of: actor, space: space)
        defer { rows.reset() }
        var items: [StoredItem] = []
        var byteCount: Int = 0
        while try rows.step() {
            let item = StoredItem(id: rows.blob(at: 0), body: rows.blob(at: 1))
            items.append(item)
            byteCount += item.body.count
            if items.count >= limit || byteCount >= ItemBatch.bytesMax {
                return ItemBatch(items, isFull: true)
            }
        }
        return ItemBatch(items, isFull: false)
    }

    fileprivate func itemTotals(
        from first: [UInt8], limit: Int, of actor: ActorID, space: ItemSpace
    ) throws(SQLiteError) -> ItemTotals {
        let row: Statement = try select(Self.selectTotalsSQL, from: first, of: actor, space: space)
        defer { row.reset() }
        try row.bind(Int64(limit), at: 4)
        guard try row.step() else { return ItemTotals() }
        return ItemTotals(count: Int(row.integer(at: 0)), byteCount: Int(row.integer(at: 1)))
    }

    private func select(
        _ sql: String, from first: [UInt8], of actor: ActorID, space: ItemSpace
    ) throws(SQLiteError) -> Statement {
        let rows: Statement = try connection.statement(sql)
        try rows.bind(Int64(bitPattern: actor.rawValue), at: 1)
        try rows.bind(Int64(space.rawValue), at: 2)
        try rows.bind(copying: first, at: 3)
        return rows
    }
}

extension PartitionStore {
    /// Returns up to `limit` of an actor's items in one space, starting at the identifier `first`.
    package func itemBatch(
        from first: [UInt8], limit: Int, of actor: ActorID, in partition: PartitionID, space: ItemSpace
    ) throws(StoreError) -> ItemBatch {
        try read(partition) { (file) throws(StoreError) in
            try file.mappingErrors { () throws(SQLiteError) in
                try file.itemBatch(from: first, limit: limit, of: actor, space: space)
            }
        } ?? ItemBatch([], isFull: false)
    }

    /// Measures up to `limit` of an actor's items in one space, without reading their contents.
    package func itemTotals(
        from first: [UInt8], limit: Int, of actor: ActorID, in partition: PartitionID, space: ItemSpace
    ) throws(StoreError) -> ItemTotals {
        try read(partition) { (file) throws(StoreError) in
            try file.mappingErrors { () throws(SQLiteError) in
                try file.itemTotals(from: first, limit: limit, of: actor, space: space)
            }
        } ?? ItemTotals()
    }
}
