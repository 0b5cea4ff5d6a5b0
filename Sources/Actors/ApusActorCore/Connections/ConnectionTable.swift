import ApusBase
import ApusProtocol
import DequeModule

/// One change to an actor's connections. It is written in the turn's record, and affects clients only after
/// that record commits.
package enum ConnectionChange: Hashable, Sendable {
    /// Adds, updates or ends a connection.
    case put(ConnectionRecord)
    /// Deletes an ended connection whose `onDisconnect` has run.
    case remove(ordinal: UInt64)
    case append(ConnectionEvent)
    case trim(through: UInt64)
    /// A transient signal, which is delivered but not stored.
    case signal(Payload, to: Recipients)
    /// Makes the clients with this subject or token name resume their connections, which `authorize` must
    /// allow. It is not stored.
    case reauthorize(caller: String)

    /// Returns the storage ID of a connection. The first byte distinguishes connections from events, which
    /// share the same item space.
    private static func recordID(_ ordinal: UInt64) -> [UInt8] { [0] + TurnOperation.itemID(ordinal) }
    private static func eventID(_ number: UInt64) -> [UInt8] { [1] + TurnOperation.itemID(number) }

    package var operation: TurnOperation? {
        switch self {
        case .put(let record): .put(.connection, id: Self.recordID(record.ordinal), record.encoded())
        case .remove(let ordinal): .delete(.connection, id: Self.recordID(ordinal))
        case .append(let event): .put(.connection, id: Self.eventID(event.number), event.encoded())
        case .trim(let last): .deleteRange(.connection, from: Self.eventID(0), through: Self.eventID(last))
        case .signal, .reauthorize: nil
        }
    }

    /// An upper bound on the encoded size of `operation`, in bytes.
    package var byteCount: Int {
        switch self {
        case .put(let record): 32 + record.encoded().count
        case .append(let event): 32 + event.byteCount
        case .remove, .trim: 48
        case .signal, .reauthorize: 0
        }
    }
}

/// The connections of one actor, and the replay log of the events that were sent to them.
package struct ConnectionTable: Sendable {
    package private(set) var openRecords: [ConnectionID: ConnectionRecord] = [:]
    /// Connections that have ended but whose `onDisconnect` has not run yet.
    package private(set) var endedRecords: Deque<ConnectionRecord> = []
    package private(set) var events: Deque<ConnectionEvent> = []
    package private(set) var lastEvent: UInt64 = 0
    private(set) var lastOrdinal: UInt64 = 0
    private(set) var lastPresenceRevision: UInt64 = 0
    private(set) var idsByUser: [ExactString: Set<ConnectionID>] = [:]
    private(set) var idsByTag: [ExactString: Set<ConnectionID>] = [:]
    private var eventBytes = 0
    /// The `valueBytes` of all open connections.
    private(set) var valueBytes: Int = 0

    package init() {}

    /// Restores the table from the actor's stored `ItemSpace.connection` items, which must be sorted by ID.
    package init(items: some Sequence<(id: [UInt8], body: [UInt8])>) throws(WireError) {
        for (id, body) in items { try restore(id: id, body: body) }
    }

    /// Loads the next stored item, in the order of their IDs.
    package mutating func restore(id: [UInt8], body: [UInt8]) throws(WireError) {
        guard id.first == 1 else {
            apply(.put(try ConnectionRecord.decode(body)))
            return
        }
        let event = try ConnectionEvent.decode(body)
        guard events.last.map({ $0.number + 1 == event.number }) ?? true else {
            throw .invalid("the replay log of an actor's connections has a gap")
        }
        apply(.append(event))
    }

    /// Whether any connection is open or waits for `onDisconnect`.
    package var hasRecords: Bool { !openRecords.isEmpty || !endedRecords.isEmpty }

    package subscript(key: ConnectionKey) -> ConnectionRecord? {
        openRecords[key.id].flatMap { $0.key == key ? $0 : nil }
    }

    /// Returns why a client cannot use the connection. If the replay log has no `closed` entry for it,
    /// returns `replaced` if its session has another connection, and `timedOut` otherwise. That includes an
    /// open connection with other claims, because released clients connect again only after `timedOut`.
    package func closureReason(for key: ConnectionKey) -> DisconnectReason {
        for event in events.reversed() {
            if case .closed(key.id, key.number, _, let reason) = event.content { return reason }
        }
        guard let current = openRecords[key.id] else { return .timedOut }
        return current.key == key ? .timedOut : .replaced
    }

    /// The user's presence: the value that one of the user's connections has set most recently.
    package func presence(of user: String) -> [UInt8]? {
        idsByUser[user]?.lazy.compactMap { openRecords[$0] }.filter { $0.presence != nil }
            .max { $0.presenceRevision < $1.presenceRevision }?.presence
    }

    /// Returns a connection's resume position after an event. The event's checksum is included only for its
    /// recipients, because other clients could use it to guess the content.
    func position(after number: UInt64, of ordinal: UInt64) -> String {
        guard let event = storedEvent(number), case .value(_, let recipients) = event.content,
            recipients.contains(ordinal)
        else { return String(number) }
        return event.position
    }

    /// Returns whether a client's resume position is valid for this log. If the event has been trimmed, its
    /// checksum is accepted without verification.
    func containsPosition(_ position: String, after number: UInt64, of ordinal: UInt64) -> Bool {
        guard number <= lastEvent else { return false }
        if position == String(number) || position == self.position(after: number, of: ordinal) { return true }
        return storedEvent(number) == nil && position.hasPrefix("\(number).")
    }

    private func storedEvent(_ number: UInt64) -> ConnectionEvent? {
        guard let first = events.first?.number, number >= first, number - first < events.count else {
            return nil
        }
        return events[Int(number - first)]
    }

    /// Returns the oldest stored event whose number is greater than `number`.
    func event(after number: UInt64) -> ConnectionEvent? {
        guard let first = events.first?.number, let last = events.last?.number, number < last else {
            return nil
        }
        return events[number < first ? 0 : Int(number + 1 - first)]
    }

    // MARK: Changes

    package mutating func apply(_ change: ConnectionChange) {
        switch change {
        case .put(let record): put(record)
        case .remove(let ordinal):
            if let index = endedRecords.firstIndex(where: { $0.ordinal == ordinal }) {
                endedRecords.remove(at: index)
            }
        case .append(let event):
            events.append(event)
            eventBytes += event.byteCount
            lastEvent = max(lastEvent, event.number)
        case .trim(let last):
            while let first = events.first, first.number <= last {
                eventBytes -= events.removeFirst().byteCount
            }
        case .signal, .reauthorize: break
        }
    }

    private mutating func put(_ record: ConnectionRecord) {
        lastOrdinal = max(lastOrdinal, record.ordinal)
        lastEvent = max(lastEvent, record.startEventNumber)
        lastPresenceRevision = max(lastPresenceRevision, record.presenceRevision)
        if let old = openRecords[record.id], old.ordinal == record.ordinal {
            openRecords[record.id] = nil
            valueBytes -= old.valueBytes
            Self.remove(old.id, from: old.user, in: &idsByUser)
            for tag in old.tags { Self.remove(old.id, from: tag, in: &idsByTag) }
        }
        guard record.disconnectReason == nil else { return endedRecords.append(record) }
        let replaced: ConnectionRecord? = openRecords.updateValue(record, forKey: record.id)
        valueBytes += record.valueBytes - (replaced?.valueBytes ?? 0)
        idsByUser[record.user.exact, default: []].insert(record.id)
        for tag in record.tags { idsByTag[tag.exact, default: []].insert(record.id) }
    }

    private static func remove(
        _ id: ConnectionID, from name: String, in index: inout [ExactString: Set<ConnectionID>]
    ) {
        index[name]?.remove(id)
        if index[name]?.isEmpty == true { index[name] = nil }
    }

    /// Returns a change that trims the replay log to `eventsMax` events and to its size limit, or clears the
    /// log if no client needs it. Returns nil if there is nothing to delete.
    package func trimChange(keeping eventsMax: Int) -> ConnectionChange? {
        guard let last = events.last else { return nil }
        if openRecords.isEmpty {
            // No connection is open, so delete the whole log, unless it ends with a `closed` entry that its
            // client may still need.
            guard case .closed = last.content else { return .trim(through: last.number) }
        }
        // Keep at least the last event, so that event numbering continues from it when the actor is next
        // loaded.
        var count = 0
        var bytes = eventBytes
        while count < events.count - 1,
            events.count - count > eventsMax || bytes > ConnectionLimits.replayBytesMax
        {
            bytes -= events[count].byteCount
            count += 1
        }
        return count == 0 ? nil : .trim(through: events[count - 1].number)
    }
}
