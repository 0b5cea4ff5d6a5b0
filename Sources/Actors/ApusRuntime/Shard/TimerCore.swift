import HeapModule

/// A priority queue with at most one deadline for each key. The caller supplies the current time.
struct TimerCore<Key: Hashable & Sendable>: Sendable {
    private struct Item: Comparable, Sendable {
        var due: UInt64
        /// Breaks ties in scheduling order, and distinguishes the current deadline from replaced ones.
        var ticket: UInt64
        var key: Key

        static func < (a: Item, b: Item) -> Bool { (a.due, a.ticket) < (b.due, b.ticket) }
        static func == (a: Item, b: Item) -> Bool { a.ticket == b.ticket }
    }

    private var heap = Heap<Item>()
    private var tickets: [Key: UInt64] = [:]
    private var nextTicket: UInt64 = 0

    /// The number of keys that have a deadline.
    var count: Int { tickets.count }

    func contains(_ key: Key) -> Bool { tickets[key] != nil }

    /// Sets or replaces the deadline of a key. The caller chooses the unit of `due`.
    mutating func schedule(_ key: Key, at due: UInt64) {
        nextTicket += 1
        tickets[key] = nextTicket
        heap.insert(Item(due: due, ticket: nextTicket, key: key))
        compactIfStale()
    }

    mutating func cancel(_ key: Key) {
        tickets[key] = nil
        compactIfStale()
    }

    /// The earliest deadline.
    mutating func nextDeadline() -> UInt64? {
        dropStale()
        return heap.min?.due
    }

    /// Removes the key with the earliest deadline, unless that deadline is after `now`.
    mutating func popDue(_ now: UInt64) -> Key? {
        // Cancelled deadlines need no lookup until they are due.
        guard let first = heap.min, first.due <= now else { return nil }
        guard let due = nextDeadline(), due <= now else { return nil }
        let key = heap.removeMin().key
        tickets[key] = nil
        return key
    }

    mutating func dropStale() {
        while let first = heap.min, tickets[first.key] != first.ticket { heap.removeMin() }
    }

    /// Rebuilds the heap when most of its items are cancelled or replaced deadlines.
    mutating func compactIfStale() {
        guard heap.count > 64, heap.count > 2 * tickets.count else { return }
        heap = Heap(heap.unordered.filter { tickets[$0.key] == $0.ticket })
    }
}
