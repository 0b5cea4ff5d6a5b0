import ApusBase

/// Merges the turns of many records into a minimal set of writes. It keeps only the last value of each field,
/// and drops writes to items and actors that are deleted later.
struct TurnCoalescer {
    struct ItemKey: Hashable, Comparable {
        var space: UInt8
        var id: [UInt8]

        /// Hashes the ID in one call, which is faster than `Array`'s element-by-element hashing.
        func hash(into hasher: inout Hasher) { id.withUnsafeBytes { hasher.combine(bytes: $0) } }

        static func < (a: Self, b: Self) -> Bool {
            a.space == b.space ? a.id.lexicographicallyPrecedes(b.id) : a.space < b.space
        }
    }

    struct ItemRange: Hashable {
        var space: UInt8
        var from: [UInt8]
        var through: [UInt8]

        func contains(_ key: ItemKey) -> Bool {
            key.space == space && !key.id.lexicographicallyPrecedes(from)
                && !through.lexicographicallyPrecedes(key.id)
        }
    }

    /// The net change of one actor. Range deletions must be written before the items.
    struct Change {
        var id: ActorID
        /// The actor's address and creation time if these records create it. The state store then has no rows
        /// for it yet.
        var creation: (address: ActorAddress, time: UInt64)?
        var isDestroyed = false
        var state: [UInt8]?
        var run: [UInt8]?
        var input: [UInt8]?
        /// The new wake time. Nil leaves the wake time unchanged, and `.some(nil)` clears it.
        var wakeTime: UInt64??
        var deletedRanges: [ItemRange] = []
        /// The items to write. A nil value deletes the item.
        var items: [ItemKey: [UInt8]?] = [:]
        /// Database changes and all later page operations, in order. They depend on stored pages, so
        /// `StateFile` converts them to items.
        var pageOperations: [TurnOperation] = []

        init(id: ActorID) { self.id = id }
    }

    private(set) var changes: [Change] = []
    private var indexByActor: [ActorID: Int] = [:]

    /// Adds the turn of the record at `position`.
    /// - Parameter start: where the turn begins in `body`.
    mutating func add(position: LogPosition, body: [UInt8], from start: Int = 0) throws(WireError) {
        var turn = try TurnBody.Reader(body, from: start)
        var index = turn.actor.map { self.index(of: $0) }
        while let operation = try turn.next() {
            if case .create(let address, let time) = operation {
                let id = ActorID(rawValue: position.rawValue)
                let made = self.index(of: id)
                changes[made].creation = (address, time)
                index = made
            } else if case .ofPartition(let own) = operation {
                changes[self.index(of: .partition)].add(own)
            } else if let index {
                changes[index].add(operation)
            } else {
                throw .invalid("the turn at position \(position.rawValue) has no actor")
            }
        }
    }

    private mutating func index(of id: ActorID) -> Int {
        if let known = indexByActor[id] { return known }
        indexByActor[id] = changes.count
        changes.append(Change(id: id))
        return changes.count - 1
    }
}

extension TurnCoalescer.Change {
    /// - Precondition: `operation` is not `.create` or `.ofPartition`, which `TurnCoalescer` handles.
    mutating func add(_ operation: TurnOperation) {
        guard !isDestroyed else { return }
        switch operation {
        case .create, .ofPartition:
            break
        case .put(.page, _, _) where !pageOperations.isEmpty, .delete(.page, _) where !pageOperations.isEmpty,
            .deleteRange(.page, _, _) where !pageOperations.isEmpty, .changeDatabase:
            pageOperations.append(operation)
        case .set(.state, let value):
            state = value
        case .set(.run, let value):
            run = value
        case .set(.input, let value):
            input = value
        case .wake(let time):
            wakeTime = .some(time)
        case .put(let space, let id, let body):
            // A run usually writes several items. Reserving capacity avoids three rehashes.
            if items.isEmpty { items.reserveCapacity(12) }
            items[TurnCoalescer.ItemKey(space: space.rawValue, id: id)] = body
        case .delete(let space, let id):
            let key = TurnCoalescer.ItemKey(space: space.rawValue, id: id)
            if creation == nil { items.updateValue(nil, forKey: key) } else { items[key] = nil }
        case .deleteRange(let space, let from, let through):
            let range = TurnCoalescer.ItemRange(space: space.rawValue, from: from, through: through)
            let covered = items.keys.filter { range.contains($0) }
            for key in covered { items[key] = nil }
            if creation == nil { deletedRanges.append(range) }
        case .destroy:
            let end = (id: id, created: creation)
            self = TurnCoalescer.Change(id: end.id)
            creation = end.created
            isDestroyed = true
        }
    }
}
