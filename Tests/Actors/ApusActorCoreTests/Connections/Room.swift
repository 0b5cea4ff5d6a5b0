import ApusActorCore
import ApusBase
import ApusProtocol

/// A test fixture that combines one actor's `ConnectionTable` and `PresenceFeed` with in-memory storage.
struct Room {
    private(set) var table = ConnectionTable()
    var feed = PresenceFeed(ConnectionTable())
    var eventsMax = 4_096
    private var items: [[UInt8]: [UInt8]] = [:]
    private var lastID: UInt64 = 0

    mutating func runTurn(_ body: (inout ConnectionDraft) throws -> Void) rethrows {
        var draft = ConnectionDraft(table)
        try body(&draft)
        for change in draft.changes { apply(change) }
        if let trim = table.trimChange(keeping: eventsMax) { apply(trim) }
    }

    @discardableResult
    mutating func join(_ user: String, presence: String = "0") throws -> ConnectionRecord {
        lastID += 1
        let key = ConnectionKey(id: ConnectionID(rawValue: lastID), number: 1)
        var record = ConnectionRecord(key, user: user, since: Timestamp(rawValue: 0))
        record.presence = Array(presence.utf8)
        try runTurn { draft in
            record = draft.beginAccepting(record)
            try draft.accept(record)
        }
        return record
    }

    /// Rebuilds the in-memory state from the stored items, as a new owner does.
    mutating func reload() throws {
        let sorted = items.sorted { $0.key.lexicographicallyPrecedes($1.key) }
        table = try ConnectionTable(items: sorted.map { ($0.key, $0.value) })
        feed = PresenceFeed(table)
    }

    private mutating func apply(_ change: ConnectionChange) {
        if case .put(let record) = change {
            feed.markChanged(record, replacing: table.openRecords[record.id])
        }
        table.apply(change)
        switch change.operation {
        case .put(_, let id, let value): items[id] = value
        case .delete(_, let id): items[id] = nil
        case .deleteRange(_, let first, let last):
            items = items.filter {
                $0.key.lexicographicallyPrecedes(first) || last.lexicographicallyPrecedes($0.key)
            }
        default: break
        }
    }
}

/// A simulated client that tracks the events and presence updates that its connection receives.
struct RoomClient {
    let record: ConnectionRecord
    private var cursor: ConnectionCursor
    private var position: String?
    private(set) var events: [String] = []
    private(set) var presence: [String: String] = [:]
    private(set) var gapCount: Int = 0
    private(set) var snapshotCount: Int = 0
    private(set) var largestValue: Int = 0

    init(_ record: ConnectionRecord, in room: Room, after position: String? = nil) {
        self.record = record
        cursor = ConnectionCursor(record, after: position, in: room.table, presence: room.feed)
    }

    mutating func resume(in room: Room) {
        cursor = ConnectionCursor(record, after: position, in: room.table, presence: room.feed)
    }

    mutating func read(_ room: inout Room, limit: Int = .max) throws {
        for _ in 0..<limit {
            guard let bytes = cursor.next(in: room.table, &room.feed)?.bytes else { return }
            position = cursor.takePosition(in: room.table)
            largestValue = max(largestValue, bytes.count)
            let members = try JSONSlice.members(of: bytes.span)
            if members["type"]?.string(in: bytes.span) == "gap" { gapCount += 1 }
            if let payload = members["payload"] { events.append(payload.payload(in: bytes.span).text) }
            if members["reset"] != nil {
                presence = [:]
                snapshotCount += 1
            }
            guard let users = members["users"]?.payload(in: bytes.span).bytes else { continue }
            for (user, value) in try JSONSlice.members(of: users.span) {
                presence[user] = value.payload(in: users.span).text
            }
            for user in members["left"]?.strings(in: bytes.span) ?? [] { presence[user] = nil }
        }
    }
}
