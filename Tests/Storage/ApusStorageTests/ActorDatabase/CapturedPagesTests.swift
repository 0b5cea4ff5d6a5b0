import ApusBase
import Testing

@testable import ApusStorage

@Suite("Captured pages")
struct CapturedPagesTests {
    private let table = PageTable()

    private func write(_ pages: CapturedPages, _ numbers: [UInt32], _ byte: UInt8) throws {
        for page in numbers {
            try [UInt8](repeating: byte, count: PageDelta.pageBytes).withUnsafeBytes {
                try pages.write(page, $0)
            }
        }
    }

    private func firstByte(_ pages: CapturedPages, _ page: UInt32) throws -> UInt8 {
        var bytes = [UInt8](repeating: 99, count: PageDelta.pageBytes)
        try bytes.withUnsafeMutableBytes { try pages.read(page, into: $0) }
        return bytes[0]
    }

    @Test(
        "A truncated page reads as zeros after regrowth, before and after the commits are applied")
    func regrownPageReadsAsZeros() throws {
        let pages = try CapturedPages(table)
        try write(pages, [1, 2, 3, 4, 5], 7)
        try #require(try pages.commit()).apply(to: table)
        pages.markApplied(through: 1)

        pages.truncate(to: 2)
        let cut = try #require(try pages.commit())
        #expect(cut.changes.isEmpty)
        try write(pages, [5], 8)
        let growth = try #require(try pages.commit())
        // Page 4 must read as zeros, although the page table still has its contents from before the
        // truncation.
        #expect(table.pages[4]?.first == 7)
        #expect(try firstByte(pages, 4) == 0)
        try write(pages, [4], 9)
        let last = try #require(try pages.commit())
        for change in [cut, growth, last] { try change.apply(to: table) }
        pages.markApplied(through: 4)
        #expect(!pages.hasUnappliedCommits)
        #expect(try (1...5).map { try firstByte(pages, $0) } == [7, 7, 0, 9, 8])
    }

    @Test("Reverting a commit restores the pages that it truncated")
    func revertRestoresTruncatedPages() throws {
        let pages = try CapturedPages(table)
        try write(pages, [1, 2, 3], 7)
        _ = try pages.commit()
        try write(pages, [2], 5)
        pages.truncate(to: 2)
        _ = try pages.commit()
        #expect(pages.revertCommit())
        #expect(pages.pageCount == 3)
        #expect(try (1...3).map { try firstByte(pages, $0) } == [7, 7, 7])
    }

    @Test("Reverting a commit does not retain pages that were applied in the meantime")
    func revertDropsAppliedPages() throws {
        let pages = try CapturedPages(table)
        try write(pages, [1], 7)
        let first = try #require(try pages.commit())
        try write(pages, [1], 8)
        _ = try pages.commit()
        try first.apply(to: table)
        pages.markApplied(through: 1)
        #expect(pages.revertCommit())
        #expect(!pages.hasUnappliedCommits)
        #expect(try firstByte(pages, 1) == 7)
    }

    @Test("Discarded writes have no effect")
    func discardedWritesHaveNoEffect() throws {
        let pages = try CapturedPages(table)
        try write(pages, [1, 2], 7)
        pages.discard()
        #expect(try pages.commit() == nil)
        #expect(pages.pendingPageCount == 0)
    }
}
