/// A dictionary that iterates in insertion order, and removes any entry in amortized constant time.
struct OrderedTable<Key: Hashable, Value> {
    /// The entries in insertion order. Removal leaves a gap; the array is compacted when gaps are the
    /// majority.
    private var entries: [(key: Key, value: Value)?] = []
    private var indices: [Key: Int] = [:]

    var count: Int { indices.count }
    var isEmpty: Bool { indices.isEmpty }
    var values: [Value] { entries.compactMap { $0?.value } }

    subscript(key: Key) -> Value? { indices[key].flatMap { entries[$0]?.value } }

    /// Adds an entry at the end, and removes an earlier entry with the same key.
    mutating func append(_ value: Value, forKey key: Key) {
        if let earlier = indices.updateValue(entries.count, forKey: key) { entries[earlier] = nil }
        entries.append((key, value))
    }

    @discardableResult
    mutating func removeValue(forKey key: Key) -> Value? {
        guard let index = indices.removeValue(forKey: key) else { return nil }
        let value = entries[index].take()?.value
        if entries.count > 2 * indices.count {
            entries.removeAll { $0 == nil }
            for (index, entry) in entries.enumerated() { if let entry { indices[entry.key] = index } }
        }
        return value
    }

    mutating func updateEach(_ body: (inout Value) -> Void) {
        for index in entries.indices {
            guard var entry = entries[index].take() else { continue }
            body(&entry.value)
            entries[index] = entry
        }
    }
}
