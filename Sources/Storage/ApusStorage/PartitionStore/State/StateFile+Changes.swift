import ApusBase

extension StateFile {
    /// The number of rows in each multi-row INSERT. Batching helps because executing a statement costs about
    /// as much as inserting a row.
    private static let itemsPerInsert: Int = 8
    /// The multi-row INSERT. It avoids `OR REPLACE`, for which SQLite would copy each changed page to a
    /// statement journal.
    private static let insertItems: String =
        "INSERT OR IGNORE INTO item(actor, space, id, body) VALUES"
        + repeatElement("(?,?,?,?)", count: itemsPerInsert).joined(separator: ",")

    /// Writes the changes of many actors. Destroyed actors are deleted first, so that new actors can reuse
    /// their keys. The rest is written in primary key order, which touches each page once.
    /// - Parameter changes: the result of `TurnCoalescer.finish`.
    func write(_ changes: [TurnCoalescer.Change]) throws(SQLiteError) {
        for change in changes where change.isDestroyed && change.creation == nil {
            try deleteActor(Int64(bitPattern: change.id.rawValue))
        }
        var puts: [ItemWrites.Write] = []
        puts.reserveCapacity(changes.reduce(0) { $0 + $1.items.all.count })
        for change in changes where !change.isDestroyed {
            if let created = change.creation {
                try insertActor(change, address: created.address, time: created.time)
            } else {
                try updateActor(change)
            }
            let actor = Int64(bitPattern: change.id.rawValue)
            for range in change.deletedRanges { try deleteItems(range, of: actor) }
            let isStored = change.creation == nil
            // Skip deletions for a new actor, which has no stored items.
            for item in change.items.all where isStored || !item.isDeletion {
                switch item.key.space {
                case .blobChunk: try writeChunk(Array(item.key.id), item.body.map { Array($0) }, of: actor)
                case .page: try writePage(Array(item.key.id), item.body.map { Array($0) }, of: actor)
                case _ where item.isDeletion:
                    let sql = "DELETE FROM item WHERE actor = ?1 AND space = ?2 AND id = ?3"
                    try run(try connection.statement(sql), with: [item], 0..<1)
                default: puts.append(item)
                }
            }
        }
        try putItems(puts)
    }

    private func deleteActor(_ id: Int64) throws(SQLiteError) {
        try deletePages(from: [], through: PageItems.lastID, of: id)
        try detachChunks(from: [], through: [0xFF], of: id)
        for sql in ["DELETE FROM item WHERE actor = ?1", "DELETE FROM actor WHERE id = ?1"] {
            let delete = try connection.statement(sql)
            try delete.bind(id, at: 1)
            try delete.run()
        }
    }

    private func insertActor(
        _ change: TurnCoalescer.Change, address: ActorAddress, time: UInt64
    ) throws(SQLiteError) {
        let insert = try connection.statement(
            """
            INSERT INTO actor(id, kind, key, created, wake, run, state, input) \
            VALUES(?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8)
            """)
        try insert.bind(Int64(bitPattern: change.id.rawValue), at: 1)
        try insert.bind(text: address.kind.name, at: 2)
        try insert.bind(copying: KeyCoding.encode(address.key), at: 3)
        try insert.bind(Int64(clamping: time), at: 4)
        if let wake = change.wakeTime ?? nil { try insert.bind(Int64(clamping: wake), at: 5) }
        if let run = change.run { try insert.bind(copying: run, at: 6) }
        if let state = change.state { try insert.bind(copying: state, at: 7) }
        if let input = change.input { try insert.bind(copying: input, at: 8) }
        try insert.run()
    }

    /// Updates only the changed columns, because assigning `wake` would needlessly rewrite its index.
    private func updateActor(_ change: TurnCoalescer.Change) throws(SQLiteError) {
        var columns: [String] = []
        if change.wakeTime != nil { columns.append("wake = ?2") }
        if change.run != nil { columns.append("run = ?3") }
        if change.state != nil { columns.append("state = ?4") }
        if change.input != nil { columns.append("input = ?5") }
        guard !columns.isEmpty else { return }
        let update = try connection.statement(
            "UPDATE actor SET \(columns.joined(separator: ", ")) WHERE id = ?1")
        try update.bind(Int64(bitPattern: change.id.rawValue), at: 1)
        if let wake = change.wakeTime ?? nil { try update.bind(Int64(clamping: wake), at: 2) }
        if let run = change.run { try update.bind(copying: run, at: 3) }
        if let state = change.state { try update.bind(copying: state, at: 4) }
        if let input = change.input { try update.bind(copying: input, at: 5) }
        try update.run()
    }

    private func deleteItems(_ range: TurnCoalescer.ItemRange, of actor: Int64) throws(SQLiteError) {
        switch range.space {
        case .blobChunk: try detachChunks(from: range.from, through: range.through, of: actor)
        case .page: try deletePages(from: range.from, through: range.through, of: actor)
        default:
            let delete = try connection.statement(
                "DELETE FROM item WHERE actor = ?1 AND space = ?2 AND id >= ?3 AND id <= ?4")
            try delete.bind(actor, at: 1)
            try delete.bind(Int64(range.space.rawValue), at: 2)
            try delete.bind(copying: range.from, at: 3)
            try delete.bind(copying: range.through, at: 4)
            try delete.run()
        }
    }

    /// Writes items with multi-row INSERTs. After the first conflict with an existing item, falls back to one
    /// `INSERT OR REPLACE` per item.
    private func putItems(_ items: [ItemWrites.Write]) throws(SQLiteError) {
        var next = 0
        if items.count >= Self.itemsPerInsert {
            let insert = try connection.statement(Self.insertItems)
            while next + Self.itemsPerInsert <= items.count {
                try run(insert, with: items, next..<next + Self.itemsPerInsert)
                guard connection.changesCount == Self.itemsPerInsert else { break }
                next += Self.itemsPerInsert
            }
        }
        guard next < items.count else { return }
        let replace = try connection.statement(
            "INSERT OR REPLACE INTO item(actor, space, id, body) VALUES(?1, ?2, ?3, ?4)")
        for index in next..<items.count { try run(replace, with: items, index..<index + 1) }
    }

    /// Binds the items in `rows` and runs the statement. It recurses once per item, so that every borrowed
    /// buffer is still valid when the statement runs.
    private func run(
        _ statement: Statement, with items: [ItemWrites.Write], _ rows: Range<Int>
    ) throws(SQLiteError) {
        guard let last = rows.last else { return try statement.run() }
        let (item, rest) = (items[last], rows.lowerBound..<last)
        let offset = Int32(rest.count * 4)
        try statement.bind(Int64(bitPattern: item.actor.rawValue), at: offset + 1)
        try statement.bind(Int64(item.key.space.rawValue), at: offset + 2)
        try item.key.id.withUnsafeBufferPointer { id throws(SQLiteError) in
            try statement.bind(borrowing: id, at: offset + 3)
            guard let body = item.body else { return try run(statement, with: items, rest) }
            try body.withUnsafeBufferPointer { bytes throws(SQLiteError) in
                try statement.bind(borrowing: bytes, at: offset + 4)
                try run(statement, with: items, rest)
            }
        }
    }
}
