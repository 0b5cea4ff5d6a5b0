import ApusBase

/// Keeps one version of a database readable during an export, by saving each page before it is overwritten.
final class ExportSnapshot {
    let version: String
    let pageCount: UInt32
    /// The time of the last read, in microseconds since 1970.
    var lastUse: UInt64 = 0
    private let savedPages: PageSpool

    init(version: String, pageCount: UInt32, scratchDirectory: String) throws(DatabaseError) {
        self.version = version
        self.pageCount = pageCount
        savedPages = PageSpool(try ScratchFile(in: scratchDirectory))
    }

    /// Saves the content of a page that is about to change.
    /// - Returns: false if the snapshot can no longer be read.
    func preserve(_ page: UInt32, _ bytes: [UInt8]) -> Bool {
        guard page <= pageCount, !savedPages.contains(page) else { return true }
        return (try? savedPages.write(page, bytes)) != nil
    }

    /// The page as it was in the snapshot, or nil if it has not changed since.
    func savedPage(_ page: UInt32) throws(DatabaseError) -> [UInt8]? {
        guard savedPages.contains(page) else { return nil }
        return try savedPages.read(page)
    }
}
