import ApusBase
import ApusWorkflowCore

/// Derives the rows of a `SweepIndex` from the other tables of a state store. It never reads actor states.
struct SweepSource {
    let connection: Connection

    /// Returns the kinds whose last use the partition tracks.
    func kindsWithRetention() throws(SQLiteError) -> [String] {
        try retentionItems(of: .partition).map { String(decoding: $0.id, as: UTF8.self) }
    }

    func actors(after last: ActorID, limit: Int) throws(SQLiteError) -> [ActorID] {
        let rows: Statement = try statement("SELECT id FROM actor WHERE id > ?1 ORDER BY id", last)
        defer { rows.reset() }
        var actors: [ActorID] = []
        while actors.count < limit, try rows.step() {
            actors.append(ActorID(rawValue: UInt64(bitPattern: rows.integer(at: 0))))
        }
        return actors
    }

    func hasActors(of kind: String) throws(SQLiteError) -> Bool {
        let row: Statement = try connection.statement("SELECT 1 FROM actor WHERE kind = ?1")
        defer { row.reset() }
        try row.bind(text: kind, at: 1)
        return try row.step()
    }

    func hasItems(_ actor: ActorID, in space: ItemSpace) throws(SQLiteError) -> Bool {
        let row: Statement = try statement("SELECT 1 FROM item WHERE actor = ?1 AND space = ?2", actor)
        defer { row.reset() }
        try row.bind(Int64(space.rawValue), at: 2)
        return try row.step()
    }

    /// Returns an actor's rows in the lists `lastUse` and `endOfRun`, or nil unless `kinds` has its kind.
    func expiryRows(of actor: ActorID, kinds: Set<String>) throws(SQLiteError) -> [SweepTable.Row]? {
        let header: Statement = try statement(
            "SELECT kind, created, wake, run FROM actor WHERE id = ?1", actor)
        defer { header.reset() }
        guard try header.step() else { return nil }
        let kind: String = header.text(at: 0)
        guard kinds.contains(kind) else { return nil }
        guard let run = try? RunRecord.decode(header.blob(at: 3)) else { return [] }
        let wake = WakeTime(stored: header.optionalInteger(at: 2).map(StateFile.decodeWakeTime))
        guard run.canExpire(wakingAt: wake) else { return [] }

        let statusTime: UInt64 = max(UInt64(clamping: header.integer(at: 1)), run.statusChangedAt)
        var lastUse: UInt64 = statusTime
        for item in try retentionItems(of: actor) {
            guard item.id == RetentionItem.lastUseID else { return [] }
            // With an invalid item, the actor is examined early, and that examination reports the error.
            if let time = try? RetentionItem.decode(item.body) { lastUse = max(lastUse, time) }
        }
        var rows = [SweepTable.Row(.lastUse(kind: kind, run.status), time: lastUse, actor: actor)]
        if run.status.hasEnded {
            rows.append(SweepTable.Row(.endOfRun(kind: kind, run.status), time: statusTime, actor: actor))
        }
        return rows
    }

    private func retentionItems(of actor: ActorID) throws(SQLiteError) -> [StoredItem] {
        let rows: Statement = try statement(
            "SELECT id, body FROM item WHERE actor = ?1 AND space = ?2", actor)
        defer { rows.reset() }
        try rows.bind(Int64(ItemSpace.retention.rawValue), at: 2)
        var items: [StoredItem] = []
        while try rows.step() { items.append(StoredItem(id: rows.blob(at: 0), body: rows.blob(at: 1))) }
        return items
    }

    private func statement(_ sql: String, _ actor: ActorID) throws(SQLiteError) -> Statement {
        let statement: Statement = try connection.statement(sql)
        try statement.bind(Int64(bitPattern: actor.rawValue), at: 1)
        return statement
    }
}
