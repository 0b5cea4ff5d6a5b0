import ApusBase

/// The SQLite table that stores a partition's search index. See `IndexRange` for the layout of its terms.
///
/// The index is updated in the same transaction as the actor data. It exists only from format version 3,
/// because an older release would change actors without updating the index.
struct SearchTable {
    /// The table's name. Increment its suffix when the derivation of terms changes, to force a rebuild.
    private static let name = "search1"
    /// The number of actors that are indexed together. It bounds the memory for sorting while the index is
    /// built.
    private static let actorsPerBatch = 20_000

    private static let attributesSQL = """
        (SELECT body FROM item WHERE actor = ?1 AND space = \(ItemSpace.attributes.rawValue) AND id = x'00')
        """
    private static let entryWithoutAttributes =
        "SELECT kind, key, created, run, NULL FROM actor WHERE id = ?1"
    private static let entryWithAttributes =
        "SELECT kind, key, created, run, \(attributesSQL) FROM actor WHERE id = ?1"
    private static let entryWithoutRun =
        "SELECT kind, key, created, NULL, \(attributesSQL) FROM actor WHERE id = ?1"
    private static let termQueries = ["", " DESC"].map {
        "SELECT term, actor FROM \(name) WHERE term >= ?1 AND term < ?2 ORDER BY term\($0)"
    }
    private static let keyQueries = ["", " DESC"].map {
        "SELECT key, id FROM actor WHERE kind = ?3 AND key >= ?1 AND key < ?2 ORDER BY key\($0)"
    }
    private static let insertSQL = "INSERT OR REPLACE INTO \(name) VALUES(?1, ?2)"
    private static let deleteSQL = "DELETE FROM \(name) WHERE term = ?1"

    /// The columns of an actor from which its terms are derived.
    struct Row {
        var terms: IndexTerms
        var createdAt: UInt64
        var run: [UInt8]?
        var attributes: [UInt8]?
    }

    private let connection: Connection

    init(_ connection: Connection) { self.connection = connection }

    func exists() throws(SQLiteError) -> Bool {
        try connection.integer("SELECT 1 FROM sqlite_schema WHERE name = '\(Self.name)'") != nil
    }

    // MARK: Reading

    func postings(in range: IndexRange, isDescending: Bool, limit: Int) throws(SQLiteError) -> [Posting] {
        guard !range.isEmpty else { return [] }
        let prefix = range.field == .key ? [] : range.prefix
        let rows = try connection.statement(
            (range.field == .key ? Self.keyQueries : Self.termQueries)[isDescending ? 1 : 0])
        defer { rows.reset() }
        try rows.bind(copying: prefix + range.lower, at: 1)
        try rows.bind(copying: prefix + range.upper, at: 2)
        if range.field == .key { try rows.bind(text: range.kind, at: 3) }
        var postings: [Posting] = []
        while postings.count < limit, try rows.step() {
            var suffix = rows.blob(at: 0)
            suffix.removeFirst(min(prefix.count, suffix.count))
            postings.append(
                Posting(suffix: suffix, actor: ActorID(rawValue: UInt64(bitPattern: rows.integer(at: 1)))))
        }
        return postings
    }

    func row(of actor: ActorID, withRun: Bool, withAttributes: Bool) throws(SQLiteError) -> Row? {
        let sql =
            switch (withAttributes, withRun) {
            case (false, _): Self.entryWithoutAttributes
            case (true, true): Self.entryWithAttributes
            case (true, false): Self.entryWithoutRun
            }
        let row = try connection.statement(sql)
        defer { row.reset() }
        try row.bind(Int64(bitPattern: actor.rawValue), at: 1)
        guard try row.step() else { return nil }
        return Row(
            terms: IndexTerms(kind: row.text(at: 0), key: row.blob(at: 1)),
            createdAt: UInt64(clamping: row.integer(at: 2)), run: withRun ? row.optionalBlob(at: 3) : nil,
            attributes: row.optionalBlob(at: 4))
    }

    func entries(of actors: [ActorID], withAttributes: Bool) throws(SQLiteError) -> [IndexEntry] {
        var entries: [IndexEntry] = []
        for id in actors {
            guard let row = try row(of: id, withRun: true, withAttributes: withAttributes),
                let kind = try? ActorKind(row.terms.kind), let key = KeyCoding.decode(row.terms.key)
            else { continue }
            let actor = StoredActor(
                id: id, address: ActorAddress(kind: kind, key: key), createdAt: row.createdAt, state: nil,
                run: row.run, input: nil, wakeAt: nil)
            if let entry = IndexEntry(actor, attributes: row.attributes) { entries.append(entry) }
        }
        return entries
    }

    func hasMessages(_ actor: ActorID) throws(SQLiteError) -> Bool {
        let row = try connection.statement("SELECT 1 FROM item WHERE actor = ?1 AND space = ?2")
        defer { row.reset() }
        try row.bind(Int64(bitPattern: actor.rawValue), at: 1)
        try row.bind(Int64(ItemSpace.message.rawValue), at: 2)
        return try row.step()
    }

    /// Returns the identifiers of an actor's items in `ItemSpace.attention`.
    func attentionItems(of actor: ActorID) throws(SQLiteError) -> [[UInt8]] {
        let rows = try connection.statement("SELECT id FROM item WHERE actor = ?1 AND space = ?2")
        defer { rows.reset() }
        try rows.bind(Int64(bitPattern: actor.rawValue), at: 1)
        try rows.bind(Int64(ItemSpace.attention.rawValue), at: 2)
        var identifiers: [[UInt8]] = []
        while try rows.step() { identifiers.append(rows.blob(at: 0)) }
        return identifiers
    }

    /// Counts the actors of each kind by run status and by attribute signature.
    func counts() throws(SQLiteError) -> IndexCounts {
        var counts = IndexCounts()
        try forEachPrefix(of: .status) { kind, rest in
            let status = String(decoding: rest.prefix { $0 != 0 }, as: UTF8.self)
            return (.status(status, of: kind), { counts.add($0, status: status, of: kind) })
        }
        try forEachPrefix(of: .signature) { kind, rest in
            let signature = rest.prefix(8).reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
            return (.signature(signature, of: kind), { counts.add($0, signature: signature, of: kind) })
        }
        return counts
    }

    /// Counts the terms of each distinct prefix in a field.
    /// - Parameter parse: returns the range that contains a term, and a callback for that range's term count.
    private func forEachPrefix(
        of field: IndexRange.Field, _ parse: (String, ArraySlice<UInt8>) -> (IndexRange, (Int) -> Void)
    ) throws(SQLiteError) {
        let next = try connection.statement(Self.termQueries[0])
        let count = try connection.statement(
            "SELECT count(*) FROM \(Self.name) WHERE term >= ?1 AND term < ?2")
        defer { for statement in [next, count] { statement.reset() } }
        var lower = [field.rawValue]
        while true {
            try next.bind(copying: lower, at: 1)
            try next.bind(copying: [field.rawValue + 1], at: 2)
            guard try next.step() else { return }
            let term = next.blob(at: 0)
            next.reset()
            let kind = term.dropFirst().prefix { $0 != 0 }
            let (range, add) = parse(String(decoding: kind, as: UTF8.self), term.dropFirst(kind.count + 2))
            try count.bind(copying: range.prefix, at: 1)
            try count.bind(copying: range.prefix + IndexRange.end, at: 2)
            if try count.step() { add(Int(count.integer(at: 0))) }
            count.reset()
            // Continue after this range. Always advance past the current term, so that a corrupt term cannot
            // cause an endless loop.
            lower = range.prefix + IndexRange.end
            if !term.lexicographicallyPrecedes(lower) { lower = term + [0] }
        }
    }

    // MARK: Writing

    /// Creates the table, and indexes all actors.
    func build() throws(SQLiteError) {
        try connection.execute(
            "CREATE TABLE \(Self.name)(term BLOB PRIMARY KEY, actor INTEGER NOT NULL) WITHOUT ROWID")
        let rows = try connection.statement("SELECT id FROM actor")
        var actors: [ActorID] = []
        while try rows.step() { actors.append(ActorID(rawValue: UInt64(bitPattern: rows.integer(at: 0)))) }
        for start in stride(from: 0, to: actors.count, by: Self.actorsPerBatch) {
            var update = IndexUpdate(self)
            for actor in actors[start...].prefix(Self.actorsPerBatch) { try update.add(existing: actor) }
            try update.write()
        }
    }

    /// Deletes and inserts terms. Deletions come first, because a new actor can reuse a destroyed actor's
    /// key.
    func write(deleting old: [[UInt8]], inserting new: [(term: [UInt8], actor: ActorID)]) throws(SQLiteError)
    {
        let delete = try connection.statement(Self.deleteSQL)
        let insert = try connection.statement(Self.insertSQL)
        for term in old.sorted(by: { $0.lexicographicallyPrecedes($1) }) {
            try delete.bind(copying: term, at: 1)
            try delete.run()
        }
        for (term, actor) in new.sorted(by: { $0.term.lexicographicallyPrecedes($1.term) }) {
            try insert.bind(Int64(bitPattern: actor.rawValue), at: 2)
            try term.withUnsafeBufferPointer { term throws(SQLiteError) in
                try insert.bind(borrowing: term, at: 1)
                try insert.run()
            }
        }
    }
}
