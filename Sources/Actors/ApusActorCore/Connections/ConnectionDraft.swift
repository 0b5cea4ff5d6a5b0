import ApusBase
import ApusProtocol

/// A selection of an actor's connections, such as the recipients of an event.
///
/// ```swift
/// turn.broadcast(\.notice, "\(user) joined", to: .others)
/// ```
public enum ConnectionAudience: Hashable, Sendable {
    /// Every connection.
    case all
    /// Every connection except the sender's. The sender's other tabs and devices are included.
    case others
    /// The connection of the client whose request started the turn, if it has one.
    case sender
    /// The connection with the given ID.
    case connection(ConnectionID)
    /// Every connection of the given user.
    case user(String)
    /// Every connection that has the given tag.
    case tag(String)
}

/// Collects one turn's changes to an actor's connections. Reads return the `ConnectionTable` as modified by
/// these changes.
package struct ConnectionDraft: Sendable {
    private let table: ConnectionTable
    private var editedRecords: [ConnectionID: ConnectionRecord] = [:]
    /// The connections to which this turn has assigned a user or tag. Lookups need this because the table's
    /// indexes do not include the turn's changes.
    private var addedToAudience: [ConnectionAudience: Set<ConnectionID>] = [:]
    /// The new connection for which `onConnect` is running. It can receive events, but `records(in:)` omits
    /// it until it is accepted.
    private var joiningRecord: ConnectionRecord?
    private var output: [ConnectionChange] = []
    private var lastEvent: UInt64
    private var lastPresenceRevision: UInt64
    private var removedOrdinals: Set<UInt64> = []
    /// The growth of `ConnectionTable.valueBytes` in this turn.
    private var addedBytes: Int = 0
    private let senderID: ConnectionID?
    package private(set) var count: Int

    /// Creates a draft without changes. `session` and `subject` are the client session and authenticated
    /// subject of the request that started the turn. They determine `sender`.
    package init(_ table: ConnectionTable, session: ConnectionID? = nil, subject: String? = nil) {
        self.table = table
        lastEvent = table.lastEvent
        lastPresenceRevision = table.lastPresenceRevision
        count = table.openRecords.count
        senderID = session.flatMap { table.openRecords[$0]?.key.subject?.exact == subject?.exact ? $0 : nil }
    }

    // MARK: Reading

    package subscript(id: ConnectionID) -> ConnectionRecord? {
        (editedRecords[id] ?? table.openRecords[id]).flatMap { $0.disconnectReason == nil ? $0 : nil }
    }

    package var sender: ConnectionRecord? { senderID.flatMap { self[$0] } }

    /// The open connections of an audience, oldest first.
    package func records(in audience: ConnectionAudience) -> [ConnectionRecord] {
        func records(_ ids: Set<ConnectionID>?, _ matches: (ConnectionRecord) -> Bool) -> [ConnectionRecord] {
            (ids ?? []).union(addedToAudience[audience] ?? []).compactMap { self[$0] }.filter(matches)
                .sorted { $0.ordinal < $1.ordinal }
        }
        switch audience {
        case .all: return records(Set(table.openRecords.keys).union(editedRecords.keys)) { _ in true }
        case .others:
            return records(Set(table.openRecords.keys).union(editedRecords.keys)) { $0.id != senderID }
        case .sender: return sender.map { [$0] } ?? []
        case .connection(let id): return self[id].map { [$0] } ?? []
        case .user(let user): return records(table.idsByUser[user.exact]) { $0.user.exact == user.exact }
        case .tag(let tag):
            return records(table.idsByTag[tag.exact]) { $0.tags.contains { $0.exact == tag.exact } }
        }
    }

    /// Returns the notice for the users of an audience, who can have subscriptions without a connection.
    package func accessNotice(for audience: ConnectionAudience, caller: RequestContext?) -> AccessNotice {
        var names: [String?] = []
        switch audience {
        case .all, .others: return .everyone
        case .sender: names = [caller?.subject ?? caller?.name]
        case .user(let user): names = [user]
        case .connection(let id): names = [id.description]
        case .tag: break
        }
        for record in records(in: audience) {
            names += [record.key.subject ?? record.user, record.id.description]
        }
        return .callers(names.compactMap { $0 })
    }

    /// Resolves an audience to its recipients, or returns nil if the audience is empty.
    private func recipients(_ audience: ConnectionAudience) -> Recipients? {
        let own = (joiningRecord ?? sender)?.ordinal
        let total = count + (joiningRecord == nil ? 0 : 1)
        switch audience {
        case .all: return total > 0 ? .all(except: nil) : nil
        case .others: return total > (own == nil ? 0 : 1) ? .all(except: own) : nil
        case .sender: return own.map { .only([$0]) }
        case .connection(let id) where id == joiningRecord?.id: return own.map { .only([$0]) }
        default:
            let ordinals = records(in: audience).map(\.ordinal)
            return ordinals.isEmpty ? nil : .only(ordinals)
        }
    }

    // MARK: Changing

    /// Assigns a new connection its ordinal before `onConnect` runs, and returns the updated record. The
    /// client's session must have no open connection. Call `accept` if `onConnect` succeeds.
    package mutating func beginAccepting(_ record: ConnectionRecord) -> ConnectionRecord {
        var record = record
        record.ordinal = table.lastOrdinal + 1
        record.startEventNumber = lastEvent
        joiningRecord = record
        return record
    }

    package mutating func accept(_ record: ConnectionRecord) throws(ActorError) {
        try store(record, replacing: nil)
        joiningRecord = nil
        count += 1
    }

    /// Stores the user, tags, state and presence of a connection. Does nothing if it has ended.
    package mutating func update(_ record: ConnectionRecord) throws(ActorError) {
        guard let old = self[record.id], old.key == record.key else { return }
        try store(record, replacing: old)
    }

    private mutating func store(
        _ record: ConnectionRecord, replacing old: ConnectionRecord?
    )
        throws(ActorError)
    {
        try record.checkLimits()
        let growth: Int = record.valueBytes - (old?.valueBytes ?? 0)
        if growth > 0 {
            try ActorError.checkSize(
                table.valueBytes + addedBytes + growth, "the data of the actor's connections",
                limit: ConnectionLimits.valueBytesMax)
        }
        addedBytes += growth
        var record = record
        record.presenceRevision = old?.presenceRevision ?? 0
        if record.presence != old?.presence {
            lastPresenceRevision += 1
            record.presenceRevision = lastPresenceRevision
        }
        let hasNewUser = record.user.exact != old?.user.exact
        let newTags = Set(record.tags.map(\.exact)).subtracting(old?.tags.map(\.exact) ?? [])
        guard record != old || hasNewUser || !newTags.isEmpty else { return }
        editedRecords[record.id] = record
        if hasNewUser { addedToAudience[.user(record.user), default: []].insert(record.id) }
        for tag in newTags { addedToAudience[.tag(tag.text), default: []].insert(record.id) }
    }

    package mutating func send(
        event: String, _ payload: [UInt8], to audience: ConnectionAudience
    )
        throws(ActorError)
    {
        try ConnectionLimits.checkSize(ofEvent: event, payload)
        guard let recipients = recipients(audience) else { return }
        append(.value(ConnectionValue.event(event, payload), to: recipients))
    }

    package mutating func send(
        signal: String, _ payload: [UInt8], to audience: ConnectionAudience
    )
        throws(ActorError)
    {
        let value = try ConnectionValue.signal(signal, payload, from: nil)
        if let recipients = recipients(audience) { output.append(.signal(value, to: recipients)) }
    }

    /// Closes the connections in `audience` at the actor's request, and records `message` for their clients.
    package mutating func close(_ audience: ConnectionAudience, message: String) throws(ActorError) {
        try ActorError.checkSize(
            message.utf8.count, "the reason for closing a connection", limit: ConnectionLimits.reasonBytesMax)
        for record in records(in: audience) {
            append(
                .closed(
                    record.id, number: record.key.number, ordinal: record.ordinal, .closedByActor(message)))
            end(record.id, .closedByActor(message))
        }
    }

    /// Requests a new authorization of the connections that a caller has opened under another `user`.
    package mutating func reauthorize(caller: String) {
        if count > 0 { output.append(.reauthorize(caller: caller)) }
    }

    package mutating func end(_ id: ConnectionID, _ reason: DisconnectReason) {
        guard var record = self[id] else { return }
        record.disconnectReason = reason
        editedRecords[id] = record
        count -= 1
    }

    /// Deletes an ended connection. The deletion commits atomically with the turn that runs its
    /// `onDisconnect`.
    package mutating func remove(_ record: ConnectionRecord) { removedOrdinals.insert(record.ordinal) }

    /// Ends all connections of an actor that is being destroyed.
    /// - Returns: The connections whose `onDisconnect` has not run.
    package mutating func endAll() -> [ConnectionRecord] {
        for record in records(in: .all) { end(record.id, .actorDestroyed) }
        return table.endedRecords.filter { !removedOrdinals.contains($0.ordinal) }
            + editedRecords.values.sorted { $0.ordinal < $1.ordinal }
    }

    private mutating func append(_ content: ConnectionEvent.Content) {
        lastEvent += 1
        output.append(.append(ConnectionEvent(number: lastEvent, content)))
    }

    package var changes: [ConnectionChange] {
        editedRecords.values.sorted { $0.ordinal < $1.ordinal }.map { .put($0) } + output
            + removedOrdinals.sorted().map { .remove(ordinal: $0) }
    }
}

extension ConnectionLimits {
    /// Applies the size limit of every event, whether subscribers or connections receive it.
    package static func checkSize(ofEvent name: String, _ payload: [UInt8]) throws(ActorError) {
        guard payload.count > eventBytesMax else { return }
        var error: ActorError = .tooLarge("the event \"\(name)\"", limit: eventBytesMax)
        error.metadata["what"] = "event"
        throw error
    }
}
