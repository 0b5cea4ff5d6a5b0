import ApusBase

extension StateFile {
    private static let columns = "id, kind, key, created, wake, run, state, input"
    /// The columns of an actor without its state and input, which may be large and are stored last in the
    /// row.
    private static let headColumns = "id, kind, key, created, wake, run, NULL, NULL"

    static let selectActorSQL = "SELECT \(columns) FROM actor WHERE kind = ?1 AND key = ?2"
    static let selectActorByIDSQL: String = "SELECT \(columns) FROM actor WHERE id = ?1"
    static let selectItemsSQL =
        "SELECT id, body FROM item WHERE actor = ?1 AND space = ?2 AND id >= ?3 ORDER BY id"
    private static let selectHeaderSQL: String = "SELECT \(headColumns) FROM actor WHERE id = ?1"

    /// Precompiles the two statements that load an actor, so that no request waits for their compilation.
    func prepareLoadStatements() throws(StoreError) {
        try mappingErrors { () throws(SQLiteError) in
            for text in [Self.selectActorSQL, Self.selectItemsSQL] { _ = try connection.statement(text) }
        }
    }

    func actor(at address: ActorAddress) throws(StoreError) -> StoredActor? {
        let row = try mappingErrors { () throws(SQLiteError) in
            let row = try connection.statement(Self.selectActorSQL)
            try row.bind(text: address.kind.name, at: 1)
            try row.bind(copying: KeyCoding.encode(address.key), at: 2)
            return row
        }
        return try actors(row).first
    }

    func actor(_ id: ActorID, withState: Bool = true) throws(StoreError) -> StoredActor? {
        let row = try mappingErrors { () throws(SQLiteError) in
            let row = try connection.statement(withState ? Self.selectActorByIDSQL : Self.selectHeaderSQL)
            try row.bind(Int64(bitPattern: id.rawValue), at: 1)
            return row
        }
        return try actors(row).first
    }

    /// Lists actors in address order. With `withState: false`, omits their state and input.
    func actors(
        kind: String?, limit: Int, after: ActorAddress?, withState isWhole: Bool = true
    ) throws(StoreError) -> [StoredActor] {
        let rows = try mappingErrors { () throws(SQLiteError) in
            let condition =
                kind == nil ? "(kind, key) > (?1, ?2)" : "kind = ?4 AND (kind, key) > (?1, ?2)"
            let rows = try connection.statement(
                """
                SELECT \(isWhole ? Self.columns : Self.headColumns) FROM actor WHERE \(condition) \
                ORDER BY kind, key LIMIT ?3
                """)
            try rows.bind(text: after?.kind.name ?? "", at: 1)
            try rows.bind(copying: after.map { KeyCoding.encode($0.key) } ?? [], at: 2)
            try rows.bind(Int64(limit), at: 3)
            if let kind { try rows.bind(text: kind, at: 4) }
            return rows
        }
        return try actors(rows)
    }

    func items(of actor: ActorID, space: ItemSpace) throws(StoreError) -> [StoredItem] {
        try items(from: [], through: nil, of: actor, space: space)
    }

    /// Returns up to `limit` of an actor's items in an inclusive range of identifiers. In the `.page` space,
    /// `limit` is ignored and the whole range is returned.
    func items(
        from: [UInt8], through: [UInt8]?, of actor: ActorID, space: ItemSpace, limit: Int = .max
    ) throws(StoreError) -> [StoredItem] {
        try mappingErrors { () throws(SQLiteError) in
            guard space != .page else {
                return try pageItems(from: from, through: through ?? PageItems.lastID, of: actor)
            }
            let rows = try connection.statement(Self.selectItemsSQL)
            defer { rows.reset() }
            try rows.bind(Int64(bitPattern: actor.rawValue), at: 1)
            try rows.bind(Int64(space.rawValue), at: 2)
            try rows.bind(copying: from, at: 3)
            var items: [StoredItem] = []
            while items.count < limit, try rows.step() {
                let id = rows.blob(at: 0)
                if let through, through.lexicographicallyPrecedes(id) { break }
                let body = rows.blob(at: 1)
                items.append(StoredItem(id: id, body: space == .blobChunk ? try chunk(at: body) ?? [] : body))
            }
            return items
        }
    }

    func item(_ id: [UInt8], of actor: ActorID, space: ItemSpace) throws(StoreError) -> [UInt8]? {
        try mappingErrors { () throws(SQLiteError) in
            guard space != .page else {
                return try pageItems(from: id, through: id, of: actor).first?.body
            }
            let row = try connection.statement(
                "SELECT body FROM item WHERE actor = ?1 AND space = ?2 AND id = ?3")
            try row.bind(Int64(bitPattern: actor.rawValue), at: 1)
            try row.bind(Int64(space.rawValue), at: 2)
            try row.bind(copying: id, at: 3)
            defer { row.reset() }
            guard try row.step() else { return nil }
            return space == .blobChunk ? try chunk(at: row.blob(at: 0)) : row.blob(at: 0)
        }
    }

    func wakeTimes() throws(StoreError) -> [(id: ActorID, wakeAt: UInt64)] {
        try mappingErrors { () throws(SQLiteError) in
            let rows = try connection.statement(
                "SELECT id, wake FROM actor WHERE wake IS NOT NULL ORDER BY wake, id")
            defer { rows.reset() }
            var times: [(id: ActorID, wakeAt: UInt64)] = []
            while try rows.step() {
                let id = ActorID(rawValue: UInt64(bitPattern: rows.integer(at: 0)))
                times.append((id, Self.decodeWakeTime(rows.integer(at: 1))))
            }
            return times
        }
    }

    /// Converts a stored wake time. `UInt64.max`, which means "wake when the node next starts", is stored as
    /// `Int64.max`, because SQLite's integers are signed.
    static func decodeWakeTime(_ stored: Int64) -> UInt64 {
        stored == .max ? .max : UInt64(clamping: stored)
    }

    private func actors(_ rows: Statement) throws(StoreError) -> [StoredActor] {
        defer { rows.reset() }
        var actors: [StoredActor] = []
        while try mappingErrors({ () throws(SQLiteError) in try rows.step() }) {
            let id = ActorID(rawValue: UInt64(bitPattern: rows.integer(at: 0)))
            actors.append(
                StoredActor(
                    id: id, address: try address(rows, of: id),
                    createdAt: UInt64(clamping: rows.integer(at: 3)),
                    state: rows.optionalBlob(at: 6), run: rows.optionalBlob(at: 5),
                    input: rows.optionalBlob(at: 7),
                    wakeAt: rows.optionalInteger(at: 4).map(Self.decodeWakeTime)))
        }
        for index in actors.indices where actors[index].mayHaveStateEdits {
            let id = actors[index].id
            let edits = try items(of: id, space: .stateEdit)
            do { try actors[index].apply(edits) } catch {
                throw .damaged(what: errorSubject, detail: "the state of actor \(id.rawValue): \(error)")
            }
        }
        return actors
    }

    /// Decodes an actor's address from columns 1 (kind) and 2 (key) of the current row.
    private func address(_ rows: Statement, of id: ActorID) throws(StoreError) -> ActorAddress {
        guard let kind = try? ActorKind(rows.text(at: 1)), let key = KeyCoding.decode(rows.blob(at: 2)) else {
            throw .damaged(what: errorSubject, detail: "the address of actor \(id.rawValue) is invalid")
        }
        return ActorAddress(kind: kind, key: key)
    }
}
