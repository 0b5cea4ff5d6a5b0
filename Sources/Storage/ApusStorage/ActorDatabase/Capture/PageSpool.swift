import ApusBase

/// A set of database pages, stored in a sparse temporary file. An in-memory bitmap tracks which pages are
/// present.
final class PageSpool {
    let file: ScratchFile
    private(set) var count = 0
    private var presenceBitmap: [UInt64] = []

    /// Wraps a file that already contains the first `pageCount` pages.
    init(_ file: ScratchFile, pageCount: UInt32 = 0) {
        self.file = file
        for page in 0..<pageCount { insert(page + 1) }
    }

    /// The page numbers in ascending order.
    var pages: some Sequence<UInt32> { (0..<UInt32(presenceBitmap.count * 64)).lazy.filter(contains) }

    func contains(_ page: UInt32) -> Bool {
        Int(page / 64) < presenceBitmap.count
            && presenceBitmap[Int(page / 64)] & (1 << UInt64(page % 64)) != 0
    }

    func read(_ page: UInt32, into bytes: UnsafeMutableRawBufferPointer) throws(DatabaseError) {
        try file.read(into: bytes, at: Self.offset(of: page))
    }

    func read(_ page: UInt32) throws(DatabaseError) -> [UInt8] {
        try file.read(PageDelta.pageBytes, at: Self.offset(of: page))
    }

    func write(_ page: UInt32, _ bytes: UnsafeRawBufferPointer) throws(DatabaseError) {
        try file.write(bytes, at: Self.offset(of: page))
        insert(page)
    }

    func write(_ page: UInt32, _ bytes: [UInt8]) throws(DatabaseError) {
        try file.write(bytes, at: Self.offset(of: page))
        insert(page)
    }

    /// Removes the pages after `last`.
    func truncate(after last: UInt32) {
        for page in stride(from: last + 1, to: UInt32(presenceBitmap.count * 64), by: 1) where contains(page)
        {
            presenceBitmap[Int(page / 64)] &= ~(1 << UInt64(page % 64))
            count -= 1
        }
    }

    private func insert(_ page: UInt32) {
        guard !contains(page) else { return }
        while presenceBitmap.count <= Int(page / 64) { presenceBitmap.append(0) }
        presenceBitmap[Int(page / 64)] |= 1 << UInt64(page % 64)
        count += 1
    }

    private static func offset(of page: UInt32) -> Int { Int(page - 1) * PageDelta.pageBytes }
}
