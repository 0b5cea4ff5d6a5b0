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

        /// Whether `body` is nil. A comparison with nil would copy the slice.
        var isDeletion: Bool { if case .none = body { true } else { false } }
    }

    /// The writes in arrival order. After `compact()`, they are in key order, with only the last write to
    /// each item.
    private(set) var all: [Write] = []
    private var isCompact: Bool = true
    /// The lowest number of writes since the last sort.
    private var lowestCount: Int = 0

    mutating func append(_ write: Write) {
        if all.isEmpty {
            // Reserve capacity up front, because a workflow run usually writes several items.
            all.reserveCapacity(12)
        } else if isCompact {
            isCompact = all[all.count - 1].key < write.key
        }
        all.append(write)
    }

    mutating func removeAll(where isRemoved: (Write) -> Bool) {
        // Repeated writes to one item lengthen every scan, so drop them. Waiting until the list has doubled
        // spreads the cost of a sort over the writes that caused it.
        if all.count > 2 * lowestCount { compact() }
        all.removeAll(where: isRemoved)
        lowestCount = min(lowestCount, all.count)
    }

    /// Sorts the writes, and keeps only the last write to each item.
    mutating func compact() {
        guard !isCompact else { return }
        // The sort is stable, so the writes to one item stay in order.
        all.sort { $0.key < $1.key }
        var kept = 0
        for index in all.indices where index == all.count - 1 || all[index].key != all[index + 1].key {
            all.swapAt(kept, index)
            kept += 1
        }
        all.removeLast(all.count - kept)
        lowestCount = kept
        isCompact = true
    }

    /// The last write to an item. Call `compact` first to avoid a linear search.
    subscript(key: Key) -> Write? {
        guard isCompact else { return all.last { $0.key == key } }
        var (low, high) = (0, all.count)
        while low < high {
            let middle = (low + high) / 2
            if all[middle].key < key { low = middle + 1 } else { high = middle }
        }
        return low < all.count && all[low].key == key ? all[low] : nil
    }
}
