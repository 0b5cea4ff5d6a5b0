/// Provides the pages of an actor's database, from the state store or from memory.
package protocol PageSource: AnyObject {
    /// Returns the number of pages, which is 0 for a database that was never written.
    func pageCount() throws -> UInt32

    /// Copies a page into `bytes`, which must hold `PageDelta.pageBytes` bytes.
    /// - Returns: False if the page was never written or has been truncated.
    func readPage(_ page: UInt32, into bytes: UnsafeMutableRawBufferPointer) throws -> Bool
}

/// A writable page source, to which committed changes are applied.
package protocol PageStore: PageSource {
    /// Replaces a page, or adds it.
    func writePage(_ page: UInt32, _ bytes: [UInt8]) throws
    /// Sets the page count and deletes any pages beyond it.
    func setPageCount(_ count: UInt32) throws
}

extension DatabaseChange {
    /// Applies the change. The caller must use a single transaction and roll it back on error.
    /// - Throws: A `PageChangeError`, or an error from the store.
    package func apply(to store: some PageStore) throws {
        for change in changes {
            // Pages beyond the old end of the database were truncated and are treated as zeros.
            let old = change.page <= pagesBefore ? try store.page(change.page) : nil
            try store.writePage(change.page, try change.applied(to: old))
        }
        try store.setPageCount(pagesAfter)
    }
}

extension PageSource {
    /// Returns a copy of the page, or nil if it does not exist.
    package func page(_ page: UInt32) throws -> [UInt8]? {
        var pageExists = false
        let bytes = try [UInt8](unsafeUninitializedCapacity: PageDelta.pageBytes) { buffer, count in
            buffer.initialize(repeating: 0)
            pageExists = try readPage(page, into: UnsafeMutableRawBufferPointer(buffer))
            count = PageDelta.pageBytes
        }
        return pageExists ? bytes : nil
    }
}
