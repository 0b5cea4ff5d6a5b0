import ApusBase
import DequeModule

/// An ordered view of a partition-level item space that is too large to load. The state store lags behind the
/// log, so the view keeps its own changes in memory until the store has applied them.
package struct PagedItems: Sendable {
    package typealias Item = (id: [UInt8], body: [UInt8])
    /// Returns up to `limit` items of the state store in order, starting at the identifier `from`.
    package typealias Reader = @Sendable (_ from: [UInt8], _ limit: Int) throws -> [Item]

    private let space: ItemSpace
    private let read: Reader
    /// The changes since and before `earlierEnd`. An empty body is a deletion.
    private var recent: [[UInt8]: [UInt8]] = [:], earlier: [[UInt8]: [UInt8]] = [:]
    private var earlierEnd: LogPosition = .zero
    /// The sorted identifiers of the changed items that exist.
    private var changedIDs: Deque<[UInt8]> = []
    /// The changes that the owner must move to the partition's next record.
    package var operations: [TurnOperation] = []

    package init(_ space: ItemSpace, read: @escaping Reader) {
        self.space = space
        self.read = read
    }

    package var changeCount: Int { recent.count + earlier.count }

    /// Stores an item, or deletes it if `body` is nil.
    mutating func set(_ id: [UInt8], _ body: [UInt8]?) {
        let index = index(of: id)
        let isListed = change(of: id)?.isEmpty == false
        if body == nil, isListed { changedIDs.remove(at: index) }
        if body != nil, !isListed { changedIDs.insert(id, at: index) }
        recent[id] = body ?? []
        operations.append(.ofPartition(body.map { .put(space, id: id, $0) } ?? .delete(space, id: id)))
    }

    /// Forgets the changes that the state store has applied. `end` is the last position of the log.
    package mutating func discardChanges(appliedThrough applied: LogPosition, end: LogPosition) {
        guard applied >= earlierEnd, operations.isEmpty else { return }
        earlier = applied >= end ? [:] : recent
        recent = [:]
        earlierEnd = end
        changedIDs = changedIDs.filter { earlier[$0] != nil }
    }

    func body(of id: [UInt8]) throws -> [UInt8]? {
        if let body = change(of: id) { return body.isEmpty ? nil : body }
        return try read(id, 1).first { $0.id == id }?.body
    }

    /// Returns the first `limit` items whose identifiers have `prefix` and do not precede `start`.
    func items(under prefix: [UInt8], from start: [UInt8]? = nil, limit: Int = 1) throws -> [Item] {
        var (found, next, size): ([Item], [UInt8], Int) = ([], start ?? prefix, min(limit, 2))
        let changed = changedIDs[index(of: next)...].prefix(limit).prefix { $0.starts(with: prefix) }
        while found.count < limit {
            let page: [Item] = try read(next, size).filter { $0.id.starts(with: prefix) }
            found += page.filter { change(of: $0.id) == nil }
            guard page.count == size, let last = page.last else { break }
            next = last.id + [0]
            size = min(4 * size, 256)
        }
        found += changed.map { ($0, change(of: $0) ?? []) }
        return Array(found.sorted { $0.id.lexicographicallyPrecedes($1.id) }.prefix(limit))
    }

    private func change(of id: [UInt8]) -> [UInt8]? { recent[id] ?? earlier[id] }

    private func index(of id: [UInt8]) -> Int { changedIDs.prefixCount { $0.lexicographicallyPrecedes(id) } }
}
