import ApusBase

/// Merges the turns of many records into a minimal set of writes. It keeps only the last value of each field,
/// and drops writes to items and actors that are deleted later.
struct TurnCoalescer {
    struct ItemRange {
        var space: ItemSpace
        var from: [UInt8]
        var through: [UInt8]

        func contains(_ key: ItemWrites.Key) -> Bool {
            key.space == space && !key.id.lexicographicallyPrecedes(from)
                && !through.lexicographicallyPrecedes(key.id)
        }
    }

    /// The net change of one actor. Range deletions must be written before the items.
    final class Change {
        let id: ActorID
        /// The actor's address and creation time, if one of the merged records creates the actor.
        var creation: (address: ActorAddress, time: UInt64)?
        var isDestroyed = false
        var state: [UInt8]?
        var run: [UInt8]?
        var input: [UInt8]?
        /// The new wake time. Nil leaves the wake time unchanged, and `.some(nil)` clears it.
        var wakeTime: UInt64??
        var deletedRanges: [ItemRange] = []
        var items: ItemWrites = ItemWrites()
        /// The first `.changeDatabase` operation and all later page operations, in order. They are resolved
        /// against the stored pages by `StateFile.expandPageOperations`.
        var pageOperations: [TurnOperation] = []
        /// One bit for each `ItemSpace` with a write or a deletion.
        private var touchedSpaces: UInt64 = 0

        init(id: ActorID) { self.id = id }

        /// Whether the change writes or deletes items of a space.
        func touches(_ space: ItemSpace) -> Bool { touchedSpaces & (1 << space.rawValue) != 0 }

        fileprivate func markTouched(_ space: ItemSpace) {
            assert(space.rawValue < UInt64.bitWidth, "each item space has a bit")
            touchedSpaces |= 1 << space.rawValue
        }
    }

    private var changesByActor: [ActorID: Change] = [:]

    /// Returns the merged changes, sorted by actor ID, with only the last write to each item.
    func finish() -> [Change] {
        for change in changesByActor.values { change.items.compact() }
        return changesByActor.values.sorted { $0.id < $1.id }
    }

    /// Merges the operations of the record at `position`. The encoded turn starts at offset `start` in
    /// `body`.
    mutating func add(position: LogPosition, body: [UInt8], from start: Int = 0) throws(WireError) {
        var turn = try TurnBody.Reader(body, from: start)
        var current = turn.actor.map { change(of: $0) }
        while true {
            while let current, let put = try turn.nextPut() {
                current.write(put.space, id: put.id, put.value)
            }
            guard let operation = try turn.next() else { return }
            if case .create(let address, let time) = operation {
                current = change(of: ActorID(rawValue: position.rawValue))
                current?.creation = (address, time)
            } else if case .ofPartition(let own) = operation {
                change(of: .partition).add(own)
            } else if let current {
                current.add(operation)
            } else {
                throw .invalid("the turn at position \(position.rawValue) has no actor")
            }
        }
    }

    private mutating func change(of id: ActorID) -> Change {
        if let known = changesByActor[id] { return known }
        let change = Change(id: id)
        changesByActor[id] = change
        return change
    }
}

extension TurnCoalescer.Change {
    /// Merges one operation into the change. Ignores `.create` and `.ofPartition`, which `TurnCoalescer`
    /// handles.
    func add(_ operation: TurnOperation) {
        guard !isDestroyed else { return }
        switch operation {
        case .create, .ofPartition:
            break
        case .delete(.page, _) where !pageOperations.isEmpty,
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
            write(space, id: id[...], body[...])
        case .delete(let space, let id):
            markTouched(space)
            items.append(
                ItemWrites.Write(actor: self.id, key: ItemWrites.Key(space: space, id: id[...]), body: nil))
        case .deleteRange(let space, let from, let through):
            markTouched(space)
            let range = TurnCoalescer.ItemRange(space: space, from: from, through: through)
            items.removeAll(in: range)
            if creation == nil { deletedRanges.append(range) }
        case .destroy:
            (state, run, input, wakeTime) = (nil, nil, nil, nil)
            (deletedRanges, items, pageOperations) = ([], ItemWrites(), [])
            isDestroyed = true
        }
    }

    fileprivate func write(_ space: ItemSpace, id: ArraySlice<UInt8>, _ body: ArraySlice<UInt8>) {
        guard !isDestroyed else { return }
        markTouched(space)
        if space == .page, !pageOperations.isEmpty {
            pageOperations.append(.put(space, id: Array(id), Array(body)))
        } else {
            items.append(
                ItemWrites.Write(actor: self.id, key: ItemWrites.Key(space: space, id: id), body: body))
        }
    }
}
