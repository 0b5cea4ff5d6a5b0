import ApusBase

/// One actor's item writes in one transaction. They refer to the bytes of their records without copying.
///
/// Most items are numbered and arrive in key order, so they need neither hashing nor sorting.
struct ItemWrites {
    struct Key: Comparable {
        var space: ItemSpace
        var id: ArraySlice<UInt8>

        static func < (a: Self, b: Self) -> Bool {
            a.space == b.space ? a.id.lexicographicallyPrecedes(b.id) : a.space.rawValue < b.space.rawValue
        }
    }

    struct Write {
        var actor: ActorID
        var key: Key
        /// The item's new value, or nil to delete the item.
        var body: ArraySlice<UInt8>?
        /// How many of the pending range deletions precede this write. `ItemWrites` maintains it.
        var earlierDeletionCount: Int = 0

        /// Whether `body` is nil. A comparison with nil would copy the slice.
        var isDeletion: Bool {
            guard case .none = body else { return false }
            return true
        }
    }

    /// The writes in arrival order. After `compact()`, they are in key order, with only the last write to
    /// each item and without the writes that a later range deletion covers.
    private(set) var all: [Write] = []
    private var isSorted: Bool = true
    /// The range deletions that the next `compact()` applies, in arrival order.
    private var pendingDeletions: [TurnCoalescer.ItemRange] = []
    /// The number of writes after the last `compact()`.
    private var compactedCount: Int = 0

    mutating func append(_ write: Write) {
        if all.isEmpty {
            // Reserve capacity up front, because a workflow run usually writes several items.
            all.reserveCapacity(12)
        } else if isSorted {
            isSorted = all[all.count - 1].key < write.key
        }
        all.append(write)
        all[all.count - 1].earlierDeletionCount = pendingDeletions.count
    }

    /// Drops the earlier writes in `range`. The work is deferred, because a scan for each of many deletions
    /// would take quadratic time.
    mutating func removeAll(in range: TurnCoalescer.ItemRange) {
        pendingDeletions.append(range)
        // Waiting until the list has doubled spreads the cost of a sort over the writes that caused it.
        if all.count > 2 * compactedCount { compact() }
    }

    /// Sorts the writes, keeps only the last write to each item, and applies the range deletions.
    mutating func compact() {
        if !isSorted { sortAndDeduplicate() }
        if !pendingDeletions.isEmpty { applyDeletions() }
        compactedCount = all.count
    }

    /// The last write to an item. Call `compact` first to avoid sorting a copy.
    subscript(key: Key) -> Write? {
        var writes = self
        writes.compact()
        let index = writes.all.prefixCount { $0.key < key }
        return index < writes.all.count && writes.all[index].key == key ? writes.all[index] : nil
    }

    private mutating func sortAndDeduplicate() {
        // The sort is stable, so the writes to one item stay in order.
        all.sort { $0.key < $1.key }
        var kept = 0
        for index in all.indices where index == all.count - 1 || all[index].key != all[index + 1].key {
            all.swapAt(kept, index)
            kept += 1
        }
        all.removeLast(all.count - kept)
        isSorted = true
    }

    private mutating func applyDeletions() {
        // For each write, the index of the last deletion that covers its key.
        var lastDeletion = [Int](repeating: -1, count: all.count)
        // For each write, the next one that may be uncovered. Without it, overlaps would take quadratic time.
        var successors: [Int] = all.indices.map { $0 + 1 }
        for (number, range) in pendingDeletions.enumerated().reversed() {
            var index: Int = all.prefixCount { $0.key < Key(space: range.space, id: range.from[...]) }
            let end = all.prefixCount { $0.key <= Key(space: range.space, id: range.through[...]) }
            while index < end {
                lastDeletion[index] = max(lastDeletion[index], number)
                let next: Int = successors[index]
                successors[index] = max(next, end)
                index = next
            }
        }
        var kept = 0
        for index in all.indices where lastDeletion[index] < all[index].earlierDeletionCount {
            all[index].earlierDeletionCount = 0
            all.swapAt(kept, index)
            kept += 1
        }
        all.removeLast(all.count - kept)
        pendingDeletions.removeAll()
    }
}
