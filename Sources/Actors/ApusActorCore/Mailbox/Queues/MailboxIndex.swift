import ApusBase
import DequeModule

/// The stored order of a paged mailbox. It derives the index from the records that store and delete messages,
/// so the two always change together.
///
/// The state store lags behind memory, so every read merges the changes that the store has not applied.
struct MailboxIndex: Sendable {
    /// A message that differs between memory and the state store.
    private struct Change {
        var message: QueuedMessage?
        /// The message's entry in memory; nil if it was removed.
        var current: QueueEntry?
        /// The message's entry according to the actor's last record.
        var recorded: QueueEntry?
    }

    var storage: (any MailboxStorage)?
    /// Whether the index is maintained. Otherwise all messages are in memory.
    private(set) var isPaged: Bool = false
    /// The counters according to the actor's last record.
    private var header: MailboxHeader = MailboxHeader()
    private var changes: [UInt64: Change] = [:]
    /// For each message, the number of its changes that no record contains yet.
    private var unrecorded: [UInt64: Int] = [:]
    /// The number of the last record that contains each other change.
    private var recordNumbers: [UInt64: Int] = [:]
    /// The sorted positions of the changed messages that exist, while the mailbox is paged.
    private var changedPositions: [LaneID: Deque<LanePosition>] = [:]
    /// The number of records that have changed the index in this activation.
    private(set) var recordCount: Int = 0
    /// The approximate size of the changes in memory.
    private(set) var changedByteCount: Int = 0

    var hasUnrecordedChanges: Bool { !unrecorded.isEmpty }
    var hasUnappliedRecords: Bool { !recordNumbers.isEmpty }

    mutating func restore(_ stored: MailboxHeader) {
        header = stored
        isPaged = true
    }

    // MARK: Changing

    mutating func add(_ message: QueuedMessage, as entry: QueueEntry, replacing old: QueueEntry? = nil) {
        let recorded = changes[entry.number].map(\.recorded) ?? old
        set(entry.number, to: Change(message: message, current: entry, recorded: recorded))
        unrecorded[entry.number, default: 0] += 1
    }

    mutating func remove(_ entry: QueueEntry) {
        let recorded = changes[entry.number].map(\.recorded) ?? entry
        set(entry.number, to: Change(message: nil, current: nil, recorded: recorded))
        unrecorded[entry.number, default: 0] += 1
    }

    /// Notes that one change of a message is recorded, or needs no record.
    mutating func settleChange(of number: UInt64) {
        let remaining = unrecorded[number, default: 0] - 1
        unrecorded[number] = remaining > 0 ? remaining : nil
    }

    private mutating func set(_ number: UInt64, to change: Change?) {
        let old = changes[number]
        changes[number] = change
        changedByteCount += Self.byteCount(of: change) - Self.byteCount(of: old)
        guard isPaged else { return }
        if let entry = old?.current { changedPositions[entry.lane]?.remove(sorted: entry.position) }
        if let entry = change?.current {
            changedPositions[entry.lane, default: []].insert(sorted: entry.position)
        }
    }

    private static func byteCount(of change: Change?) -> Int {
        guard let change else { return 0 }
        return change.current?.byteCount ?? MemoryLayout<Change>.stride
    }

    // MARK: Recording

    /// Returns the operations that index the messages in memory, which must be all of the mailbox's messages.
    mutating func beginPaging(_ messages: [(QueuedMessage, QueueEntry)]) -> [TurnOperation] {
        isPaged = true
        recordCount += 1
        let pending = exchange(&changes, with: [:])
        changedByteCount = 0
        for (message, entry) in messages {
            let change = pending[entry.number] ?? Change(message: message, current: entry, recorded: entry)
            set(entry.number, to: change)
        }
        for (number, change) in pending where change.current == nil { set(number, to: change) }
        var operations: [TurnOperation] = [.deleteQueueIndex]
        for entry in changes.values.compactMap(\.recorded).sorted(by: { $0.number < $1.number }) {
            operations += index(entry)
            recordNumbers[entry.number] = recordCount
        }
        return operations
    }

    /// Notes that the next record stores a message as `entry`, or deletes it if `entry` is nil.
    /// - Returns: The changes to the index that the same record must contain.
    mutating func record(_ number: UInt64, as entry: QueueEntry?) -> [TurnOperation] {
        guard let change = changes[number] else { return [] }
        changes[number]?.recorded = entry
        settleChange(of: number)
        guard isPaged else {
            if unrecorded[number] == nil { set(number, to: nil) }
            return []
        }
        recordCount += 1
        recordNumbers[number] = recordCount
        guard change.recorded != entry else { return [] }
        var operations: [TurnOperation] = []
        if let old = change.recorded {
            header.remove(old)
            operations = old.itemIDs.map { .delete(.queueIndex, id: $0) }
        }
        if let entry { operations += index(entry) }
        return operations
    }

    private mutating func index(_ entry: QueueEntry) -> [TurnOperation] {
        header.add(entry)
        let body = entry.encoded()
        return entry.itemIDs.map { .put(.queueIndex, id: $0, body) }
    }

    mutating func storeHeader(queueNames: [UInt32: String]) -> TurnOperation {
        header.nameQueues(by: queueNames)
        guard !header.lanes.isEmpty else { return .delete(.queueIndex, id: MailboxHeader.itemID) }
        return .put(.queueIndex, id: MailboxHeader.itemID, header.encoded())
    }

    /// Forgets the changes that the state store has applied, and ends paging if no message remains.
    /// - Parameter applied: An earlier value of `recordCount`.
    mutating func discardChanges(through applied: Int) {
        let numbers = recordNumbers.filter { $0.value <= applied }.keys
        for number in numbers.sorted() {
            recordNumbers[number] = nil
            if unrecorded[number] == nil { set(number, to: nil) }
        }
        guard changes.isEmpty else { return }
        // Release the capacity, which can be large after an old backlog was indexed.
        changes = [:]
        recordNumbers = [:]
        changedPositions = [:]
        if header.lanes.isEmpty { isPaged = false }
    }

    // MARK: Reading

    /// Returns the first `limit` entries of a lane after `position`.
    func entries(in lane: LaneID, after position: LanePosition, limit: Int) -> [QueueEntry] {
        var found = unchangedEntries(under: lane.prefix, after: position.id, atLeast: limit)
        if let positions = changedPositions[lane] {
            let later = positions[positions.prefixCount { $0 <= position }...]
            found += later.prefix(limit).compactMap { changes[$0.number]?.current }
        }
        return Array(found.sorted { $0.position < $1.position }.prefix(limit))
    }

    /// Returns the `limit` entries of a queue that have the lowest numbers above `number`.
    func entries(inQueue queue: UInt32, after number: UInt64, limit: Int) -> [QueueEntry] {
        let prefix = LaneID.listPrefix(ofQueue: queue)
        var found = unchangedEntries(under: prefix, after: TurnOperation.itemID(number), atLeast: limit)
        let last = found.count >= limit ? found[limit - 1].number : .max
        for entry in changes.values.lazy.compactMap(\.current) where entry.queue == queue {
            if entry.number > number, entry.number <= last { found.append(entry) }
        }
        return Array(found.sorted { $0.number < $1.number }.prefix(limit))
    }

    func entry(_ number: UInt64, inAnyOf segments: [UInt32]) -> QueueEntry? {
        for segment in segments {
            if let entry = entry(number, inQueue: segment) { return entry }
        }
        return nil
    }

    private func entry(_ number: UInt64, inQueue queue: UInt32) -> QueueEntry? {
        if let change = changes[number] { return change.current?.queue == queue ? change.current : nil }
        let id = LaneID.listPrefix(ofQueue: queue) + TurnOperation.itemID(number)
        return read { try $0.body(of: id, in: .queueIndex).map(QueueEntry.decode) }
    }

    func message(_ number: UInt64) -> QueuedMessage? {
        if let change = changes[number] { return change.message }
        return read { storage in
            guard let body = try storage.body(of: TurnOperation.itemID(number), in: .message) else {
                throw WireError.invalid("message \(number) is in the queue index, but is not stored")
            }
            return try QueuedMessage.decode(body)
        }
    }

    /// Reads the state store until it has found `count` entries without a change in memory, or none remain.
    private func unchangedEntries(
        under prefix: [UInt8], after id: [UInt8], atLeast count: Int
    ) -> [QueueEntry] {
        let entries: [QueueEntry]? = read { storage in
            var found: [QueueEntry] = []
            var lastID = prefix + id
            var limit = count
            while found.count < count {
                let page = try storage.page(from: lastID + [0], limit: limit, in: .queueIndex)
                    .prefix { $0.id.starts(with: prefix) }
                found += try page.map { try QueueEntry.decode($0.body) }.filter { changes[$0.number] == nil }
                guard page.count == limit, let last = page.last else { break }
                lastID = last.id
                limit = max(count, min(4 * limit, 256))
            }
            return found
        }
        return entries ?? []
    }

    private func read<Value>(_ body: (any MailboxStorage) throws -> Value?) -> Value? {
        guard let storage else { return nil }
        do {
            return try body(storage)
        } catch {
            storage.didFail(with: error)
            return nil
        }
    }
}

extension TurnOperation {
    /// Deletes the index. The actor's next activation then loads all its messages, and indexes them again.
    package static let deleteQueueIndex: TurnOperation = .deleteRange(.queueIndex, from: [], through: [0xFF])
}

extension Deque<LanePosition> {
    fileprivate mutating func insert(sorted position: LanePosition) {
        insert(position, at: prefixCount { $0 < position })
    }

    fileprivate mutating func remove(sorted position: LanePosition) {
        remove(at: prefixCount { $0 < position })
    }
}
