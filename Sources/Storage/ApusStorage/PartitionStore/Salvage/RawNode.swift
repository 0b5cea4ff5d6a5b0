/// One page of an SQLite B-tree. It accepts any bytes, and never reads outside the page.
struct RawNode {
    /// Whether the tree is keyed by row ID. Such a tree stores rows only in its leaves.
    let hasRowIDs: Bool
    let isLeaf: Bool
    let cellCount: Int
    private let page: [UInt8]
    private let headerOffset: Int

    /// Returns nil if the bytes are not a B-tree page. The first page of a file begins with the file header.
    init?(_ page: [UInt8], isFirst: Bool = false) {
        headerOffset = isFirst ? 100 : 0
        let type: UInt8 = page[headerOffset]
        guard [2, 5, 10, 13].contains(type), let count = page.bigEndian(at: headerOffset + 3, count: 2),
            count < page.count / 4
        else { return nil }
        self.page = page
        hasRowIDs = type == 5 || type == 13
        isLeaf = type >= 10
        cellCount = count
    }

    private func offset(ofCell index: Int) -> Int {
        page.bigEndian(at: headerOffset + (isLeaf ? 8 : 12) + 2 * index, count: 2) ?? page.count
    }

    /// Returns the child to the left of a cell, or the last child if `index` is `cellCount`.
    func child(_ index: Int) -> Int {
        page.bigEndian(at: index == cellCount ? headerOffset + 8 : offset(ofCell: index), count: 4) ?? 0
    }

    /// Returns a cell's row ID without reading its row.
    func rowID(_ index: Int) -> Int64? {
        var offset: Int = offset(ofCell: index)
        return RawRow.varint(in: page, at: &offset).flatMap { _ in RawRow.varint(in: page, at: &offset) }
    }

    /// Reads a cell's row, which is incomplete if one of its overflow pages is unreadable.
    func row(_ index: Int, in pages: RawPages) throws(StoreError) -> RawRow? {
        var offset: Int = offset(ofCell: index) + (isLeaf ? 0 : 4)
        guard let size = RawRow.varint(in: page, at: &offset).flatMap({ Int32(exactly: $0) }), size >= 0
        else {
            return nil
        }
        let rowID: Int64? = hasRowIDs ? RawRow.varint(in: page, at: &offset) : nil
        let total = Int(size)
        let localEnd: Int = offset + localBytes(of: total, usable: pages.usableBytes)
        guard localEnd <= pages.usableBytes else { return nil }
        var payload = Array(page[offset..<localEnd])
        var next: Int? = page.bigEndian(at: localEnd, count: 4)
        var visited: Set<Int> = []
        while payload.count < total, let number = next, visited.insert(number).inserted,
            let overflow = try pages.page(number)
        {
            payload += overflow[4..<pages.usableBytes].prefix(total - payload.count)
            next = overflow.bigEndian(at: 0, count: 4)
        }
        return RawRow(payload, rowID: rowID)
    }

    /// Returns how much of a payload SQLite stores in the cell itself.
    private func localBytes(of total: Int, usable: Int) -> Int {
        let most: Int = hasRowIDs ? usable - 35 : (usable - 12) * 64 / 255 - 23
        guard total > most else { return total }
        let least: Int = (usable - 12) * 32 / 255 - 23
        let fillingPages: Int = least + (total - least) % (usable - 4)
        return fillingPages <= most ? fillingPages : least
    }
}
