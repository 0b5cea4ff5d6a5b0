import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore

/// Collects one page of matches, plus one extra match to detect whether another page follows.
///
/// Once the page is full, its last match limits how much of each remaining partition must be read.
struct PageCollector {
    let sort: ActorSort
    let capacity: Int
    private let cursor: SearchPosition?
    private(set) var positions: [SearchPosition] = []

    init(_ search: ActorSearch) {
        sort = search.sort
        capacity = search.limit + 1
        cursor = search.cursor
    }

    private var bound: SearchPosition? { positions.count == capacity ? positions.last : nil }

    mutating func add(_ entry: IndexEntry) {
        guard let value = value(of: entry) else { return }
        let position = SearchPosition(value: value, address: entry.address)
        guard cursor.map({ sort.precedes($0, position) }) ?? true,
            bound.map({ sort.precedes(position, $0) }) ?? true
        else { return }
        let index: Int = positions.prefixCount { sort.precedes($0, position) }
        // Ignore a duplicate, which occurs if an actor is destroyed and recreated during the search.
        guard index == positions.count || positions[index] != position else { return }
        positions.insert(position, at: index)
        if positions.count > capacity { positions.removeLast() }
    }

    private func value(of entry: IndexEntry) -> [UInt8]? {
        switch sort.field {
        case .key: []
        case .created: IndexRange.value(ofTime: entry.createdAt)
        case .since: IndexRange.value(ofTime: entry.run.statusChangedAt)
        case .attribute(let name): entry.attributes?[name].first?.bytes
        }
    }

    /// Returns the part of a kind's index that can still contribute to the page: after the cursor and, once
    /// the page is full, before its last match.
    func window(of kind: String) -> IndexRange {
        func edge(_ position: SearchPosition, isLower: Bool) -> [UInt8] {
            let other = position.address.kind.name
            guard kind == other else {
                return kind > other ? position.value : position.value + IndexRange.end
            }
            return position.value + KeyCoding.encode(position.address.key) + (isLower ? [0] : [])
        }
        let (first, last) = sort.isDescending ? (bound, cursor) : (cursor, bound)
        return IndexRange.keys(of: kind).clipped(
            from: first.map { edge($0, isLower: true) } ?? [],
            to: last.map { edge($0, isLower: false) } ?? IndexRange.end)
    }
}
