import ApusIdentifiers

/// The actors that a shard has in memory, by address, with a cursor that visits them in turn for eviction.
///
/// Every operation is O(1). The actors are stored in a dense array, so the eviction order is independent of
/// the hash order: evicting in hash order leaves the remaining keys clustered, and lookups become linear.
struct LiveActors {
    private var indices: [ActorAddress: Int] = [:]
    private(set) var values: [LiveActor] = []
    private var cursor = 0

    var count: Int { values.count }
    var isEmpty: Bool { values.isEmpty }
    var keys: some Sequence<ActorAddress> { values.lazy.map(\.address) }

    subscript(address: ActorAddress) -> LiveActor? {
        get { indices[address].map { values[$0] } }
        set {
            guard let newValue else { return remove(address) }
            if let index = indices[address] {
                values[index] = newValue
            } else {
                indices[address] = values.count
                values.append(newValue)
            }
        }
    }

    private mutating func remove(_ address: ActorAddress) {
        guard let index = indices.removeValue(forKey: address), let last = values.popLast(),
            index < values.count
        else { return }
        values[index] = last
        indices[last.address] = index
    }

    /// Advances the cursor and returns the next actor to consider for eviction.
    mutating func nextEvictionCandidate() -> LiveActor? {
        guard !values.isEmpty else { return nil }
        if cursor >= values.count { cursor = 0 }
        defer { cursor += 1 }
        return values[cursor]
    }
}
