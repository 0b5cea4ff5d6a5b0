import ApusBase
import ApusStorage

/// An in-memory substitute for the pages in a state store.
final class PageTable: PageStore {
    var pages: [UInt32: [UInt8]] = [:]
    var count: UInt32 = 0

    func pageCount() -> UInt32 { count }

    func readPage(_ page: UInt32, into bytes: UnsafeMutableRawBufferPointer) -> Bool {
        guard let found = pages[page] else { return false }
        bytes.copyBytes(from: found)
        return true
    }

    func writePage(_ page: UInt32, _ bytes: [UInt8]) { pages[page] = bytes }

    func setPageCount(_ count: UInt32) {
        self.count = count
        for page in pages.keys where page > count { pages[page] = nil }
    }
}
