/// Reads the rows that remain in the B-trees of a damaged SQLite file, and reports the keys that it cannot
/// vouch for.
final class RawTrees {
    /// Ranges of `RawRow.key` in which rows may be missing.
    typealias Gaps = [ClosedRange<Int64>]

    /// The parent of each B-tree page, which SQLite maintains for incremental vacuum.
    struct PointerMap {
        var roots: [Int] = []
        var children: [Int: [Int]] = [:]
        var isComplete: Bool = true
    }

    /// The progress of one traversal.
    private struct Walk {
        let hasRowIDs: Bool
        let visit: (RawRow) throws -> Void
        var visitedPages: Set<Int> = []
        var gaps: Gaps = []
        var lastKey: Int64 = .min
        var isInGap: Bool = false

        mutating func reach(_ key: Int64) {
            if isInGap { gaps.append(min(lastKey, key)...max(lastKey, key)) }
            isInGap = false
            lastKey = key
        }
    }

    static let everything: Gaps = [Int64.min...Int64.max]
    /// SQLite's own limit.
    private static let depthMax: Int = 20
    /// SQLite never uses the page at 1 GiB.
    private static let lockPage: Int = (1 << 30) / RawPages.pageBytes + 1

    let pages: RawPages
    private var knownPointerMap: PointerMap?

    init(_ pages: RawPages) { self.pages = pages }

    /// Visits the complete rows of a tree in the order of their keys.
    @discardableResult
    func forEachRow(under root: Int, hasRowIDs: Bool, _ visit: (RawRow) throws -> Void) throws -> Gaps {
        try withoutActuallyEscaping(visit) { visit in
            var walk = Walk(hasRowIDs: hasRowIDs, visit: visit)
            try descend(to: root, depth: 0, &walk)
            walk.reach(.max)
            return walk.gaps
        }
    }

    func node(_ number: Int) throws(StoreError) -> RawNode? {
        try pages.page(number).flatMap { RawNode($0, isFirst: number == 1) }
    }

    private func descend(to number: Int, depth: Int, _ walk: inout Walk) throws {
        guard depth < Self.depthMax, walk.visitedPages.insert(number).inserted else {
            walk.isInGap = true
            return
        }
        guard let node = try node(number), node.hasRowIDs == walk.hasRowIDs else {
            return try descend(toChildrenOf: number, depth: depth, &walk)
        }
        for index in 0..<node.cellCount {
            if !node.isLeaf { try descend(to: node.child(index), depth: depth + 1, &walk) }
            guard node.isLeaf || !node.hasRowIDs else { continue }
            guard let row = try node.row(index, in: pages) else {
                walk.isInGap = true
                continue
            }
            walk.reach(row.key)
            if row.isComplete { try walk.visit(row) } else { walk.gaps.append(row.key...row.key) }
        }
        if !node.isLeaf { try descend(to: node.child(node.cellCount), depth: depth + 1, &walk) }
    }

    /// Continues below an unreadable page. In a tree without row IDs, that page had a row between each two of
    /// its children.
    private func descend(toChildrenOf number: Int, depth: Int, _ walk: inout Walk) throws {
        let map: PointerMap = try pointerMap()
        var children: [(first: Int64, last: Int64, page: Int)] = []
        for child in map.children[number] ?? [] {
            var first: Int64?
            var probe = Walk(hasRowIDs: walk.hasRowIDs, visit: { first = first ?? $0.key })
            probe.visitedPages = walk.visitedPages
            try descend(to: child, depth: depth + 1, &probe)
            if let first, probe.gaps.isEmpty, !probe.isInGap {
                children.append((first, probe.lastKey, child))
            } else {
                // The child's place among its siblings is uncertain.
                walk.gaps += Self.everything
                children.append((probe.lastKey, probe.lastKey, child))
            }
        }
        let hasAllRows: Bool = walk.hasRowIDs && map.isComplete && !children.isEmpty
        for child in children.sorted(by: <) {
            if !hasAllRows { walk.isInGap = true }
            try descend(to: child.page, depth: depth + 1, &walk)
        }
        if !hasAllRows { walk.isInGap = true }
    }

    /// Reads the pointer map. A file without checksums counts as having none, because it may be absent.
    func pointerMap() throws(StoreError) -> PointerMap {
        if let knownPointerMap { return knownPointerMap }
        // The number of pages is certain only if the first page is intact.
        var map = PointerMap(isComplete: try pages.page(1) != nil)
        let entryCount: Int = pages.usableBytes / 5
        for start in stride(from: 2, through: pages.hasChecksums ? pages.count : 0, by: entryCount + 1) {
            let mapPage: Int = start == Self.lockPage ? start + 1 : start
            guard let entries = try pages.page(mapPage) else {
                map.isComplete = false
                continue
            }
            for number in stride(from: mapPage + 1, through: min(start + entryCount, pages.count), by: 1) {
                let offset: Int = 5 * (number - mapPage - 1)
                let parent: Int = entries.bigEndian(at: offset + 1, count: 4) ?? 0
                if entries[offset] == 1 { map.roots.append(number) }
                if entries[offset] == 5 { map.children[parent, default: []].append(number) }
            }
        }
        knownPointerMap = map
        return map
    }
}

extension [ClosedRange<Int64>] {
    func covers(_ key: Int64) -> Bool { contains { $0.contains(key) } }
}
