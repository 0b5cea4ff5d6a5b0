import ApusBase

/// Maintains the `SweepList`s of a state store, so that background tasks read only the actors that are due.
///
/// Each replica derives the lists in the transactions that change its actors. Actors that predate a list are
/// added in small steps, and no list can be read until then (D240). The index exists only from format version
/// 7, because an older release would change actors without updating it.
///
/// A value caches part of the table. Discard it if its transaction is rolled back.
struct SweepIndex {
    /// The list with one row for each element of `kinds`.
    private static let kindList: Int64 = 0
    /// The list whose only row stores `buildCursor`.
    private static let cursorList: Int64 = 1
    /// Bounds the time for which a step of the build blocks the readers of an uncached file.
    static let actorsPerStep: Int = 8

    private let table: SweepTable
    /// The kinds that have ever had a retention policy. Other kinds are not listed by time.
    private var kinds: Set<String> = []
    /// The last actor that the build has visited, or nil if the lists are complete.
    private var buildCursor: ActorID?

    private var source: SweepSource { SweepSource(connection: table.connection) }
    var isComplete: Bool { buildCursor == nil }

    /// Returns nil if the file has no index.
    init?(loading table: SweepTable) throws(SQLiteError) {
        guard try table.exists() else { return nil }
        self.table = table
        kinds = Set(try table.rows(inList: Self.kindList).map(\.kind))
        buildCursor = try table.rows(inList: Self.cursorList).first?.entry.actor
    }

    init(creating table: SweepTable) throws(SQLiteError) {
        self.table = table
        try table.create()
        if try !source.actors(after: .partition, limit: 1).isEmpty { try moveCursor(to: .partition) }
        for kind in try source.kindsWithRetention() { try addKind(kind) }
    }

    /// Returns the next entries of a list, or nil if the list is incomplete.
    func entries(of list: SweepList, after last: SweepEntry?, limit: Int) throws(SQLiteError) -> [SweepEntry]?
    {
        guard isComplete else { return nil }
        if let kind = list.kind, !kinds.contains(kind) { return nil }
        let start = SweepTable.Row(list, time: last?.time ?? 0, actor: last?.actor ?? .partition)
        return try table.rows(after: start, limit: limit).map(\.entry)
    }

    // MARK: Changes

    /// Calls `write`, which stores `changes` in the other tables, and updates the lists.
    mutating func update(
        for changes: [TurnCoalescer.Change], write: () throws(SQLiteError) -> Void
    ) throws(SQLiteError) {
        if let first = changes.first, first.id == .partition, first.touches(.retention) {
            for item in first.items.all where item.key.space == .retention && !item.isDeletion {
                try addKind(String(decoding: item.key.id, as: UTF8.self))
            }
        }
        var affected: [(actor: ActorID, old: [SweepTable.Row])] = []
        for change in changes where !kinds.isEmpty && change.affectsExpiry {
            if let kind = change.creation?.address.kind.name {
                if kinds.contains(kind) { affected.append((change.id, [])) }
            } else if let old = try source.expiryRows(of: change.id, kinds: kinds) {
                affected.append((change.id, old))
            }
        }
        try write()
        for (actor, old) in affected {
            let new: [SweepTable.Row] = try source.expiryRows(of: actor, kinds: kinds) ?? []
            for row in old where !new.contains(row) { try table.delete(row) }
            for row in new where !old.contains(row) { try table.insert(row) }
        }
        for change in changes where change.id != .partition {
            for space in SweepList.listedSpaces where change.isDestroyed || change.touches(space) {
                try updateRow(of: change.id, in: space)
            }
        }
    }

    private func updateRow(of actor: ActorID, in space: ItemSpace) throws(SQLiteError) {
        let row = SweepTable.Row(.items(space), actor: actor)
        if try source.hasItems(actor, in: space) {
            try table.insert(row)
        } else {
            try table.delete(row)
        }
    }

    private mutating func addKind(_ kind: String) throws(SQLiteError) {
        guard !kinds.contains(kind) else { return }
        kinds.insert(kind)
        try table.insert(SweepTable.Row(list: Self.kindList, kind: kind))
        if try source.hasActors(of: kind) { try moveCursor(to: .partition) }
    }

    // MARK: Building

    /// Adds the next few existing actors to the lists.
    mutating func continueBuild() throws(SQLiteError) {
        guard let buildCursor else { return }
        let actors: [ActorID] = try source.actors(after: buildCursor, limit: Self.actorsPerStep)
        for actor in actors {
            for row in try source.expiryRows(of: actor, kinds: kinds) ?? [] { try table.insert(row) }
            for space in SweepList.listedSpaces { try updateRow(of: actor, in: space) }
        }
        try moveCursor(to: actors.count < Self.actorsPerStep ? nil : actors.last)
    }

    private mutating func moveCursor(to actor: ActorID?) throws(SQLiteError) {
        for row in try table.rows(inList: Self.cursorList) { try table.delete(row) }
        buildCursor = actor
        guard let actor else { return }
        try table.insert(SweepTable.Row(list: Self.cursorList, actor: Int64(bitPattern: actor.rawValue)))
    }
}

extension TurnCoalescer.Change {
    fileprivate var affectsExpiry: Bool {
        isDestroyed || run != nil || wakeTime != nil || touches(.retention)
    }
}
