import ApusBase
import ApusReplicationCore
import ApusRuntime
import ApusStorage
import ApusWorkflowCore

/// An in-memory equivalent of one partition's state store.
struct PartitionRows: Equatable {
    typealias Items = [ItemSpace: [[UInt8]: [UInt8]]]

    struct Row: Equatable {
        var stored: StoredActor
        var items: Items = [:]

        /// The actor as `PartitionStore` returns it, with all state edits applied.
        var materializedActor: StoredActor {
            var whole = stored
            do { try whole.apply(StoredItem.sorted(items[.stateEdit] ?? [:])) } catch {
                // Committed edits always match the stored state, unless the host has a bug.
                preconditionFailure("the state of \(stored.address): \(error)")
            }
            return whole
        }
    }

    private(set) var rows: [ActorID: Row] = [:]
    /// The partition-level items.
    private(set) var partitionItems: Items = [:]
    private var ids: [ActorAddress: ActorID] = [:]

    func row(at address: ActorAddress) -> Row? { ids[address].flatMap { rows[$0] } }

    func items(of actor: ActorID, _ space: ItemSpace) -> [[UInt8]: [UInt8]] {
        (actor == .partition ? partitionItems : rows[actor]?.items)?[space] ?? [:]
    }

    mutating func apply(_ record: LogRecord) {
        guard let turn = DecodedTurn(record) else { return }
        apply(turn)
    }

    mutating func apply(_ turn: DecodedTurn) {
        for operation in turn.operations { apply(operation, to: turn.target(of: operation)) }
    }

    private mutating func apply(_ operation: TurnOperation, to id: ActorID) {
        switch operation {
        case .create(let address, let time):
            let stored = StoredActor(
                id: id, address: address, createdAt: time, state: nil, run: nil, input: nil, wakeAt: nil)
            rows[id] = Row(stored: stored)
            ids[address] = id
        case .set(.state, let value): rows[id]?.stored.state = value
        case .set(.run, let value): rows[id]?.stored.run = value
        case .set(.input, let value): rows[id]?.stored.input = value
        case .wake(let time): rows[id]?.stored.wakeAt = time
        case .put(let space, let item, let value): rows[id]?.items[space, default: [:]][item] = value
        case .delete(let space, let item): rows[id]?.items[space]?[item] = nil
        case .deleteRange(let space, let from, let through):
            for item in Self.keysInRange(from, through, rows[id]?.items[space]) {
                rows[id]?.items[space]?[item] = nil
            }
        case .changeDatabase(let change):
            let pages = rows[id]?.items[.page]
            guard let operations = try? PageItems.operations(for: [change], read: { pages?[$0] }) else {
                // Committed changes always match the stored pages, unless the host has a bug.
                preconditionFailure("a change does not fit the database of actor \(id.rawValue)")
            }
            for operation in operations { apply(operation, to: id) }
        case .destroy:
            if let address = rows.removeValue(forKey: id)?.stored.address, ids[address] == id {
                ids[address] = nil
            }
        case .ofPartition(.put(let space, let item, let value)):
            partitionItems[space, default: [:]][item] = value
        case .ofPartition(.delete(let space, let item)): partitionItems[space]?[item] = nil
        case .ofPartition(.deleteRange(let space, let from, let through)):
            for item in Self.keysInRange(from, through, partitionItems[space]) {
                partitionItems[space]?[item] = nil
            }
        case .ofPartition: break
        }
    }

    private static func keysInRange(
        _ from: [UInt8], _ through: [UInt8], _ items: [[UInt8]: [UInt8]]?
    ) -> [[UInt8]] {
        (items ?? [:]).keys.filter {
            !$0.lexicographicallyPrecedes(from) && !through.lexicographicallyPrecedes($0)
        }
    }
}

/// A decoded turn record.
struct DecodedTurn {
    var partition: PartitionID
    var epoch: Epoch
    var position: LogPosition
    var time: UInt64
    /// The existing actor that the record modifies, if any.
    var actor: ActorID?
    var operations: [TurnOperation]

    /// Decodes a record. Returns nil if it is not a turn, such as the first record of an epoch.
    init?(_ record: LogRecord) {
        var reader = ByteReader(record.bytes)
        guard let (journal, _) = try? JournalRecord.decode(&reader, from: record.bytes),
            journal.kind == .turn, let (actor, operations) = try? TurnBody.decode(journal.body)
        else { return nil }
        (partition, epoch, position) = (journal.partition, journal.epoch, journal.position)
        time = journal.time
        self.operations = operations
        self.actor = actor
    }

    private var createdID: ActorID { ActorID(rawValue: position.rawValue) }

    var createsActor: Bool { operations.contains { if case .create = $0 { true } else { false } } }

    /// The actor that the record creates, or else the actor that it modifies.
    var subject: ActorID { createsActor ? createdID : actor ?? createdID }

    /// The history entries that the record writes.
    var entries: [HistoryEntry] {
        operations.compactMap { operation in
            guard case .put(.history, _, let value) = operation else { return nil }
            return try? HistoryEntry.decode(value)
        }
    }

    /// Returns the actor that an operation changes. A `destroy` before a `create` applies to the replaced
    /// actor.
    func target(of operation: TurnOperation) -> ActorID {
        if case .destroy = operation { return actor ?? createdID }
        return subject
    }
}
