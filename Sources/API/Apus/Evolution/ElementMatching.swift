/// Determines which elements of a JSON array after a turn correspond to which elements before it.
///
/// JSON has no object identity, so elements are matched by heuristics, most reliable first: equal content,
/// equal `id`, equal shared properties, similarity, and position.
struct ElementMatching {
    /// The old index of each new element; nil for an inserted element.
    private(set) var oldIndices: [Int?]
    private var unmatchedOld: Set<Int>

    init(from old: [[UInt8]], to new: [[UInt8]]) {
        oldIndices = Array(repeating: nil, count: new.count)
        unmatchedOld = Set(old.indices)
        if old.count == new.count {
            for index in new.indices where old[index] == new[index] { pair(index, index) }
        }
        pairEqual({ old[$0] }, { new[$0] })
        guard !unmatchedOld.isEmpty, oldIndices.contains(nil) else { return }

        let (before, after) = (old.map(JSONContainer.init), new.map(JSONContainer.init))
        pairEqual({ before[$0]?["id"] }, { after[$0]?["id"] })
        // An old element whose `id` has no match was removed, so exclude it from the weaker rules.
        unmatchedOld = unmatchedOld.filter { before[$0]?["id"] == nil }
        let names = Set(before.flatMap { $0?.names ?? [] }).intersection(after.flatMap { $0?.names ?? [] })
            .sorted()
        // Compare only the shared properties, because a new release may have added others.
        let shared = { (element: JSONContainer?) -> [UInt8]? in
            element?.names == nil ? nil : names.flatMap { (element?[$0] ?? []) + [0] }
        }
        pairEqual({ shared(before[$0]) }, { shared(after[$0]) })
        pairBySimilarity(before, after)
        pairByPosition()
    }

    private mutating func pair(_ old: Int, _ new: Int) {
        if oldIndices[new] == nil, unmatchedOld.remove(old) != nil { oldIndices[new] = old }
    }

    /// Pairs unmatched elements that have equal keys, in order.
    private mutating func pairEqual(_ oldKey: (Int) -> [UInt8]?, _ newKey: (Int) -> [UInt8]?) {
        var candidates = Dictionary(grouping: unmatchedOld.sorted(by: >), by: oldKey)
        for index in oldIndices.indices where oldIndices[index] == nil {
            if let key = newKey(index), let old = candidates[key]?.popLast() { pair(old, index) }
        }
    }

    /// Pairs the old and new elements that share the most property values. Considers only property values
    /// that occur exactly once in each array, such as a unique name.
    private mutating func pairBySimilarity(_ before: [JSONContainer?], _ after: [JSONContainer?]) {
        func owners(_ elements: [JSONContainer?]) -> [[UInt8]: [Int]] {
            var owners: [[UInt8]: [Int]] = [:]
            for case (let index, let element?) in elements.enumerated() {
                for (name, value) in zip(element.names ?? [], element.values) {
                    owners[value + [0] + name.utf8, default: []].append(index)
                }
            }
            return owners.filter { $0.value.count == 1 }
        }
        guard !unmatchedOld.isEmpty else { return }
        let newOwners = owners(after)
        var scores: [[Int]: Int] = [:]
        for (member, old) in owners(before) {
            // Strings identify an element better than counters and flags do.
            let weight = member.first == UInt8(ascii: "\"") ? 3 : 1
            if let new = newOwners[member] { scores[old + new, default: 0] += weight }
        }
        let ranked = scores.map { [-$1, abs($0[0] - $0[1])] + $0 }.sorted { $0.lexicographicallyPrecedes($1) }
        for entry in ranked { pair(entry[2], entry[3]) }
    }

    /// Pairs each remaining new element with the old element that follows the previous match, if that element
    /// is unmatched. Such an element is assumed to have been edited in place.
    private mutating func pairByPosition() {
        var next = 0
        for index in oldIndices.indices {
            pair(next, index)
            if let source = oldIndices[index] { next = source + 1 }
        }
    }
}
