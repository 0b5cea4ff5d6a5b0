import ApusBase
import DequeModule

/// An ordered view of a partition-level item space that is too large to load. The state store lags behind the
/// log, so the view keeps its own changes in memory until the store has applied them.
package struct PagedItems: Sendable {
    package typealias Item = (id: [UInt8], body: [UInt8])
    /// Returns up to `limit` items of the state store in order, starting at the identifier `from`.
    package typealias Reader = @Sendable (_ from: [UInt8], _ limit: Int) throws -> [Item]

    private static let pageSizes: ClosedRange<Int> = 2...256
    private static let pageGrowthFactor: Int = 4
    /// Marks a deletion. No stored item has an empty body.
    private static let tombstone: [UInt8] = []

    private let space: ItemSpace
    private let read: Reader
    /// The changes since and before `earlierEnd`. A deleted item has the body `tombstone`.
    private var recent: [[UInt8]: [UInt8]] = [:]
    private var earlier: [[UInt8]: [UInt8]] = [:]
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
    mutating func set(_ id: [UInt8], to body: [UInt8]?) {
        let index = index(of: id)
        let isListed = change(of: id)?.isEmpty == false
        if body == nil, isListed { changedIDs.remove(at: index) }
        if body != nil, !isListed { changedIDs.insert(id, at: index) }
        recent[id] = body ?? Self.tombstone
        operations.append(.partitionItem(in: space, id: id, body: body))
    }

    /// Forgets the changes that the state store has applied. `end` is the last position of the log.
    package mutating func discardChanges(appliedThrough applied: LogPosition, end: LogPosition) {
        guard applied >= earlierEnd, operations.isEmpty else { return }
        // The store has applied `earlier`. Keep `recent` in its place until the store reaches `end`.
        earlier = applied >= end ? [:] : recent
        recent = [:]
        earlierEnd = end
        changedIDs = changedIDs.filter { earlier[$0] != nil }
    }

    /// Returns an item's current body, or nil if the item does not exist.
    func body(of id: [UInt8]) throws -> [UInt8]? {
        if let body = change(of: id) { return body.isEmpty ? nil : body }
        return try read(id, 1).first { $0.id == id }?.body
    }

    /// Returns the first `limit` items whose identifiers have `prefix` and do not precede `start`.
    func items(under prefix: [UInt8], from start: [UInt8]? = nil, limit: Int = 1) throws -> [Item] {
        let start = start ?? prefix
        var found = try unchangedItems(under: prefix, from: start, atLeast: limit)
        for id in changedIDs[index(of: start)...].prefix(limit) {
            guard id.starts(with: prefix) else { break }
            if let body = change(of: id) { found.append((id: id, body: body)) }
        }
        found.sort { $0.id.lexicographicallyPrecedes($1.id) }
        return Array(found.prefix(limit))
    }

    /// Reads the state store until it has found `count` items that have no change in memory, or none remain.
    private func unchangedItems(
        under prefix: [UInt8], from start: [UInt8], atLeast count: Int
    ) throws -> [Item] {
        var found: [Item] = []
        var pageStart = start
        // Most reads need one item, so begin with a small page. Larger pages then skip long runs of changes.
        var pageSize = min(count, Self.pageSizes.lowerBound)
        while found.count < count {
            let page = try read(pageStart, pageSize).filter { $0.id.starts(with: prefix) }
            found += page.filter { change(of: $0.id) == nil }
            guard page.count == pageSize, let last = page.last else { break }
            // Appending a zero byte gives the next possible identifier.
            pageStart = last.id + [0]
            pageSize = min(Self.pageGrowthFactor * pageSize, Self.pageSizes.upperBound)
        }
        return found
    }

    private func change(of id: [UInt8]) -> [UInt8]? { recent[id] ?? earlier[id] }

    /// Returns the index at which `changedIDs` contains `id`, or would contain it.
    private func index(of id: [UInt8]) -> Int { changedIDs.prefixCount { $0.lexicographicallyPrecedes(id) } }
}

extension TurnOperation {
    /// Returns the operation that stores an item of the partition, or deletes it if `body` is nil.
    package static func partitionItem(in space: ItemSpace, id: [UInt8], body: [UInt8]?) -> TurnOperation {
        guard let body else { return .ofPartition(.delete(space, id: id)) }
        return .ofPartition(.put(space, id: id, body))
    }
}
