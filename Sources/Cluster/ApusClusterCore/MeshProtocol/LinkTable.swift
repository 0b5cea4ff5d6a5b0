/// Stores the links in a slot array. A `LinkID` combines a slot index with a generation, so lookups need no
/// hashing or copying, and IDs are not reused.
struct LinkTable: Sendable {
    private struct Slot {
        var generation: UInt32
        var link: Link?
    }

    private var slots: [Slot] = []
    private var freeSlots: [Int] = []
    private(set) var count = 0

    /// All link IDs, in ascending order.
    var ids: [LinkID] {
        slots.indices.filter { slots[$0].link != nil }.map { id($0) }.sorted()
    }

    func reduce<Value>(_ start: Value, _ step: (Value, Link) -> Value) -> Value {
        slots.reduce(start) { value, slot in slot.link.map { step(value, $0) } ?? value }
    }

    private func id(_ slot: Int) -> LinkID {
        LinkID(rawValue: UInt64(slots[slot].generation) << 32 | UInt64(slot))
    }

    private func slot(_ id: LinkID) -> Int? {
        let slot = Int(id.rawValue & 0xFFFF_FFFF)
        return slot < slots.count && UInt64(slots[slot].generation) == id.rawValue >> 32 ? slot : nil
    }

    mutating func insert(_ link: Link) -> LinkID {
        count += 1
        guard let slot = freeSlots.popLast() else {
            slots.append(Slot(generation: 1, link: link))
            return id(slots.count - 1)
        }
        slots[slot].generation &+= 1
        slots[slot].link = link
        return id(slot)
    }

    mutating func remove(_ id: LinkID) {
        guard let slot = slot(id), slots[slot].link != nil else { return }
        slots[slot].link = nil
        freeSlots.append(slot)
        count -= 1
    }

    /// Returns a link's phase without copying the link, which is large.
    func phase(of id: LinkID) -> Link.Phase? { slot(id).flatMap { slots[$0].link?.phase } }

    /// Changes a link in place. Returns nil if the link does not exist.
    mutating func withLink<Value>(_ id: LinkID, _ body: (inout Link) throws -> Value) rethrows -> Value? {
        guard let slot = slot(id), slots[slot].link != nil else { return nil }
        return try body(&slots[slot].link!)
    }

    /// Accesses a link in place. Use `insert` and `remove` to add or delete links. Code that runs for every
    /// frame uses `withLink`, because optional chaining through this subscript allocates a coroutine frame.
    subscript(id: LinkID) -> Link? {
        _read {
            if let slot = slot(id) { yield slots[slot].link } else { yield nil }
        }
        _modify {
            if let slot = slot(id) {
                yield &slots[slot].link
            } else {
                var none: Link?
                yield &none
            }
        }
    }
}
