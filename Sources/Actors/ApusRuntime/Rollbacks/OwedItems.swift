import ApusActorData
import ApusBase
import ApusStorage
import ApusWorkflowCore

/// Reads an actor's owed rollbacks a few at a time, because each can have a large input and result.
struct OwedItems {
    enum Change: Equatable {
        case put([UInt8])
        case deleted
    }

    private static let itemsPerRead: Int = 16

    let storage: any ActorStorage
    /// The number in the run's record, plus those added by `include`. Most actors owe nothing, and need no
    /// read.
    private(set) var count: UInt64
    /// The changes that the state store may lack, by ID.
    var changes: [UInt64: Change] = [:]

    func storedState(of id: UInt64) throws -> Change {
        try storage.item(TurnOperation.itemID(id), in: .owedRollback).map(Change.put) ?? .deleted
    }

    func contains(_ id: UInt64) throws -> Bool {
        guard count > 0 else { return false }
        return try (changes[id] ?? storedState(of: id)) != .deleted
    }

    /// Adds the rollbacks that are not stored yet to this view, without writing them.
    mutating func include(_ rollbacks: [OwedRollback]) {
        for owed in rollbacks {
            changes[owed.id] = .put(owed.encoded())
            count += 1
        }
    }

    func work() throws -> [OwedWork] {
        var work: [OwedWork] = []
        try scan { owed in
            work.append(owed.work)
            return .more
        }
        return work
    }

    /// Visits the rollbacks in the order of their IDs.
    func scan(after start: UInt64 = 0, _ visit: (OwedRollback) throws -> ScanStep) throws {
        guard count > 0 else { return }
        var changedIDs: ArraySlice<UInt64> = changes.keys.filter { $0 > start }.sorted()[...]
        var last: UInt64 = start
        while last < .max {
            let first: [UInt8] = TurnOperation.itemID(last + 1)
            var page: [UInt64: Change] = [:]
            let batch = try storage.itemBatch(from: first, limit: Self.itemsPerRead, in: .owedRollback)
            for item in batch.items {
                last = try TurnOperation.itemNumber(item.id)
                page[last] = .put(item.body)
            }
            if batch.nextID == nil { last = .max }
            while let id = changedIDs.first, id <= last {
                page[id] = changes[id]
                changedIDs.removeFirst()
            }
            for case (_, .put(let value)) in page.sorted(by: { $0.key < $1.key }) {
                let step: ScanStep = try visit(OwedRollback.decode(value))
                if step == .stop { return }
            }
        }
    }
}
