import ApusBase
import ApusRuntime
import ApusStorage
import Synchronization

/// An in-memory `HostStore` for tests, which commits and applies each record immediately. It is thread-safe.
///
/// It can simulate a crash after a chosen number of records, and then stores and acknowledges nothing more.
/// It traps if the host violates an invariant of the log.
package final class MemoryStore: HostStore {
    struct Row {
        var stored: StoredActor
        var items: [ItemSpace: [[UInt8]: [UInt8]]] = [:]

        /// The actor with its state deltas applied, as `PartitionStore` would return it.
        var materializedActor: StoredActor {
            var whole = stored
            do {
                try whole.apply(StoredItem.sorted(items[.stateEdit] ?? [:]))
            } catch {
                invariantViolated("the state of \(stored.address): \(error)")
            }
            return whole
        }
    }

    struct Tables {
        var logEnds: [PartitionID: LogEnd] = [:]
        var rows: [PartitionID: [ActorID: Row]] = [:]
        /// The items that belong to a partition rather than to an actor.
        var partitionItems: [PartitionID: [ItemSpace: [[UInt8]: [UInt8]]]] = [:]
        var usedSpaces: Set<ItemSpace> = []
    }

    struct MutableState {
        var tables = Tables()
        var recordCount = 0
        var crashAfter: Int?
        var isCrashed = false
        var formatVersion = FormatVersion.current
        var onEvents: (@Sendable ([PartitionEvent]) -> Void)?
        var onApplied: (@Sendable ([DurableMark]) -> Void)?
        var onCrash: [@Sendable () -> Void] = []
        var afterRecords: (@Sendable (Int, [[UInt8]]) -> Void)?
    }

    let mutableState = Mutex(MutableState())
    package let identity: StoreIdentity

    /// Creates an empty store.
    /// - Parameter crashAfter: The number of turn records to store before a simulated crash, or nil for no
    ///   crash.
    /// - Parameter partitions: The partition count, which must be a power of two.
    package init(crashAfter: Int? = nil, partitions: Int = 4, id: StoreID = StoreID(high: 3, low: 4)) {
        guard let ring = HashRing(partitionCount: partitions, seed: (1, 2)) else {
            invariantViolated("\(partitions) is a power of two")
        }
        identity = StoreIdentity(
            cluster: ClusterID(high: 1, low: 2), node: NodeID(rawValue: 1), store: id,
            incarnation: Incarnation(rawValue: 1), ring: ring)
        mutableState.withLock { $0.crashAfter = crashAfter }
    }

    init(copying tables: Tables, of old: MemoryStore, crashAfter: Int?) {
        identity = old.identity
        let version = old.formatVersion
        mutableState.withLock { live in
            live.tables = tables
            live.formatVersion = version
            live.crashAfter = crashAfter
        }
    }

    /// Returns a copy of the store that simulates a restart, and crashes after `crashAfter` more turn
    /// records.
    package func reopened(crashAfter: Int?) -> MemoryStore {
        MemoryStore(copying: mutableState.withLock { $0.tables }, of: self, crashAfter: crashAfter)
    }

    /// Returns a copy of the store that simulates a restart. If the store has not crashed yet, the copy
    /// continues the `crashAfter` countdown.
    package func reopened() -> MemoryStore {
        let (tables, left) = mutableState.withLock { live in
            (live.tables, live.isCrashed ? nil : live.crashAfter.map { $0 - live.recordCount })
        }
        return MemoryStore(copying: tables, of: self, crashAfter: left)
    }

    /// Whether the store crashed at its `crashAfter` limit.
    package var hasReachedCrashPoint: Bool {
        mutableState.withLock { $0.isCrashed && $0.recordCount == $0.crashAfter }
    }

    package var isCrashed: Bool { mutableState.withLock { $0.isCrashed } }
    /// The number of turn records stored since the store was opened.
    package var recordCount: Int { mutableState.withLock { $0.recordCount } }

    /// Simulates a crash now. All later records are dropped.
    package func crash() {
        let crashed = mutableState.withLock { live in
            defer { live.onCrash = [] }
            live.isCrashed = true
            return live.onCrash
        }
        for body in crashed { body() }
    }

    /// Calls `body` with ``recordCount`` and the stored records after each append, before the host learns of
    /// the commit.
    package func afterEachRecord(_ body: @escaping @Sendable (Int, [[UInt8]]) -> Void) {
        mutableState.withLock { $0.afterRecords = body }
    }

    package func onCrash(_ body: @escaping @Sendable () -> Void) {
        let isLate = mutableState.withLock { live in
            if !live.isCrashed { live.onCrash.append(body) }
            return live.isCrashed
        }
        if isLate { body() }
    }

    // MARK: HostStore

    package var formatVersion: FormatVersion {
        get { mutableState.withLock { $0.formatVersion } }
        set { mutableState.withLock { $0.formatVersion = newValue } }
    }

    package var backlogBytes: Int { 0 }
    package func logEnd(of partition: PartitionID) -> LogEnd {
        mutableState.withLock { $0.tables.logEnds[partition] ?? .empty }
    }

    package var startsEmptyLogs: Bool { false }

    package func start(
        onEvents: @escaping @Sendable ([PartitionEvent]) -> Void,
        onFailure: @escaping @Sendable (StoreError) -> Void
    ) {
        mutableState.withLock { $0.onEvents = onEvents }
        onEvents(
            (0..<identity.ring.partitionCount).flatMap { number -> [PartitionEvent] in
                let end = logEnd(of: PartitionID(number))
                let epoch = Epoch(rawValue: end.epoch.rawValue + 1)
                return [
                    .lead(PartitionID(number), epoch, after: end), .serve(PartitionID(number), epoch),
                ]
            })
    }

    package func confirmRead(_ partition: PartitionID, _ reply: @escaping @Sendable (Bool) -> Void) {
        reply(true)
    }

    package func setOnApplied(_ handler: @escaping @Sendable ([DurableMark]) -> Void) {
        mutableState.withLock { $0.onApplied = handler }
    }

    package func append(_ records: [SealedRecord]) {
        let (kept, notify, crashed) = mutableState.withLock { live in
            var kept: [DurableMark] = []
            var crashed: [@Sendable () -> Void] = []
            for record in records where !live.isCrashed {
                if live.recordCount == live.crashAfter, Self.isTurn(record) {
                    live.isCrashed = true
                    crashed = live.onCrash
                    live.onCrash = []
                } else {
                    live.tables.apply(record)
                    if Self.isTurn(record) { live.recordCount += 1 }
                    kept.append(DurableMark(partition: record.partition, position: record.position))
                }
            }
            return (kept, live.onEvents, crashed)
        }
        if !kept.isEmpty {
            mutableState.withLock { $0.afterRecords }?(recordCount, records.prefix(kept.count).map(\.bytes))
            notify?(kept.map { .committed($0.partition, $0.position) })
            mutableState.withLock { $0.onApplied }?(kept)
        }
        for body in crashed { body() }
    }

    private static func isTurn(_ record: SealedRecord) -> Bool {
        record.bytes[1] == JournalRecord.Kind.turn.rawValue
    }

    package func appliedPosition(of partition: PartitionID) -> LogPosition { logEnd(of: partition).position }
    package func requestApply(_ partitions: [PartitionID]) {}

    package func actor(at address: ActorAddress, in partition: PartitionID) -> StoredActor? {
        mutableState.withLock {
            $0.tables.rows[partition]?.values.first { $0.stored.address == address }?.materializedActor
        }
    }

    package func actor(_ id: ActorID, in partition: PartitionID) -> StoredActor? {
        mutableState.withLock { $0.tables.rows[partition]?[id]?.materializedActor }
    }

    package func items(of actor: ActorID, in partition: PartitionID, space: ItemSpace) -> [StoredItem] {
        mutableState.withLock { live in
            let items =
                actor == .partition
                ? live.tables.partitionItems[partition] : live.tables.rows[partition]?[actor]?.items
            return StoredItem.sorted(items?[space] ?? [:])
        }
    }

    package func items(
        from first: [UInt8], limit: Int, of actor: ActorID, in partition: PartitionID, space: ItemSpace
    ) -> [StoredItem] {
        let items = mutableState.withLock { live in
            actor == .partition
                ? live.tables.partitionItems[partition]?[space]
                : live.tables.rows[partition]?[actor]?.items[space]
        }
        return StoredItem.page(of: items ?? [:], from: first, limit: limit)
    }

    package func item(
        _ id: [UInt8], of actor: ActorID, in partition: PartitionID, space: ItemSpace
    ) -> [UInt8]? {
        mutableState.withLock { live in
            actor == .partition
                ? live.tables.partitionItems[partition]?[space]?[id]
                : live.tables.rows[partition]?[actor]?.items[space]?[id]
        }
    }

    package func wakeTimes(in partition: PartitionID) -> [(id: ActorID, wakeAt: UInt64)] {
        let rows = mutableState.withLock { $0.tables.rows[partition] ?? [:] }
        return rows.values.compactMap { row in
            row.stored.wakeAt.map { (id: row.stored.id, wakeAt: $0) }
        }.sorted { ($0.wakeAt, $0.id) < ($1.wakeAt, $1.id) }
    }

    package func actors(
        in partition: PartitionID, kind: String?, limit: Int, after: ActorAddress?
    ) -> [StoredActor] {
        let rows = mutableState.withLock { $0.tables.rows[partition] ?? [:] }
        var found: [StoredActor] = []
        for stored in rows.values.map(\.materializedActor) {
            if let kind, stored.address.kind.name != kind { continue }
            if let after, stored.address <= after { continue }
            found.append(stored)
        }
        return found.sorted { $0.address < $1.address }
    }

    package func close() {}
}

extension MemoryStore.Tables {
    mutating func apply(_ sealed: SealedRecord) {
        var reader = ByteReader(sealed.bytes)
        guard let (record, hash) = try? JournalRecord.decode(&reader, from: sealed.bytes) else {
            invariantViolated("a record that was just written reads back")
        }
        guard record.body.count <= JournalRecord.bodyBytesMax else {
            invariantViolated("records keep their size limit")
        }
        let end = logEnds[record.partition] ?? .empty
        guard record.position == end.position.next else {
            invariantViolated("positions have no gap: \(record.position) after \(end)")
        }
        guard record.previousHash == end.hash else {
            invariantViolated("the hash chain at \(record.position)")
        }
        guard record.epoch >= end.epoch else { invariantViolated("epochs never go back") }
        guard record.time >= end.time else { invariantViolated("time never goes back") }
        logEnds[record.partition] = LogEnd(
            epoch: record.epoch, position: record.position, hash: hash, time: record.time)
        guard record.kind == .turn else { return }
        guard let (actor, operations) = try? TurnBody.decode(record.body) else {
            invariantViolated("a body that was just written reads back")
        }
        let made = ActorID(rawValue: record.position.rawValue)
        var id = actor ?? made
        for operation in operations {
            if case .create = operation { id = made }
            perform(operation, on: id, in: record.partition)
        }
    }

    private mutating func perform(_ operation: TurnOperation, on id: ActorID, in partition: PartitionID) {
        switch operation {
        case .create(let address, let time):
            rows[partition, default: [:]][id] = MemoryStore.Row(
                stored: StoredActor(
                    id: id, address: address, createdAt: time, state: nil, run: nil, input: nil, wakeAt: nil))
        case .set(.state, let value): rows[partition]?[id]?.stored.state = value
        case .set(.run, let value): rows[partition]?[id]?.stored.run = value
        case .set(.input, let value): rows[partition]?[id]?.stored.input = value.isEmpty ? nil : value
        case .wake(let time): rows[partition]?[id]?.stored.wakeAt = time
        case .put(let space, let item, let value):
            usedSpaces.insert(space)
            rows[partition]?[id]?.items[space, default: [:]][item] = value
        case .delete(let space, _), .deleteRange(let space, _, _):
            usedSpaces.insert(space)
            if var items = rows[partition]?[id]?.items {
                Self.delete(operation, from: &items)
                rows[partition]?[id]?.items = items
            }
        case .changeDatabase(let change):
            let pages = rows[partition]?[id]?.items[.page]
            guard let operations = try? PageItems.operations(for: [change], read: { pages?[$0] }) else {
                invariantViolated("a change does not fit the database of actor \(id.rawValue)")
            }
            for operation in operations { perform(operation, on: id, in: partition) }
        case .destroy: rows[partition]?[id] = nil
        case .ofPartition(.put(let space, let item, let value)):
            partitionItems[partition, default: [:]][space, default: [:]][item] = value
        case .ofPartition(let deletion):
            Self.delete(deletion, from: &partitionItems[partition, default: [:]])
        }
    }

    private static func delete(
        _ operation: TurnOperation, from items: inout [ItemSpace: [[UInt8]: [UInt8]]]
    ) {
        switch operation {
        case .delete(let space, let item): items[space]?[item] = nil
        case .deleteRange(let space, let from, let through):
            for item in (items[space] ?? [:]).keys
            where !item.lexicographicallyPrecedes(from) && !through.lexicographicallyPrecedes(item) {
                items[space]?[item] = nil
            }
        default: invariantViolated("\(operation) deletes no item")
        }
    }
}

/// Stops the test because the named invariant was violated.
private func invariantViolated(_ what: String) -> Never {
    // This indicates a bug, and the store's contents can no longer be trusted.
    preconditionFailure(what)
}
