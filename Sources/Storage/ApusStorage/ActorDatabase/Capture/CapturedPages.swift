import ApusBase

/// The pages that SQLite reads and writes, in three layers. A read checks the current transaction's writes,
/// then the commits that exist only in memory, and finally the stored pages in `source`.
final class CapturedPages {
    private struct Page {
        var bytes: [UInt8]
        /// The hash of `bytes`, or nil if it has not been computed yet.
        var hash: UInt64?
    }

    private struct CommittedPage {
        var page: Page
        var revision: UInt64
    }

    /// The state before the last commit, which `revertCommit` restores.
    private struct Undo {
        var pageCount: UInt32
        var entries: [UInt32: CommittedPage?] = [:]
        var truncations: [Truncation]
    }

    /// A committed truncation. Pages after `pageCount` read as zeros, even if the source still stores them.
    private struct Truncation {
        var pageCount: UInt32
        var revision: UInt64
    }

    private let source: any PageSource
    /// The number of pages after the last commit.
    private(set) var pageCount: UInt32
    /// The number of commits.
    private(set) var revision: UInt64 = 0
    private var appliedRevision: UInt64 = 0
    private var committedPages: [UInt32: CommittedPage] = [:]
    /// A small cache of pages that are already stored in `source`. It saves reads, because each commit
    /// compares a page with its previous version and recently changed pages tend to change again.
    private var recentPages: [UInt32: Page] = [:]
    private static let recentPagesMax = 8
    private var truncations: [Truncation] = []
    private var undo: Undo?

    private var dirtyPages: [UInt32: [UInt8]] = [:]
    /// The temporary file to which `dirtyPages` spills once a bulk transaction has changed
    /// `dirtyPagesInMemoryMax` pages.
    private var spool: PageSpool?
    private static let dirtyPagesInMemoryMax = 2_048
    /// The directory for pages that do not fit in memory. Nil outside a bulk transaction.
    var spillDirectory: String?
    /// The earlier versions of the database that exports are still reading.
    var snapshots: [ExportSnapshot] = []
    private lazy var identity = UInt64.random(in: .min ... .max)
    /// The page count, including the current transaction's writes.
    private(set) var pendingPageCount: UInt32
    /// The lowest page count during the current transaction.
    private var lowestPageCount: UInt32

    init(_ source: any PageSource) throws {
        self.source = source
        pageCount = try source.pageCount()
        pendingPageCount = pageCount
        lowestPageCount = pageCount
    }

    /// The number of pages that the current transaction has written.
    var dirtyPageCount: Int { spool?.count ?? dirtyPages.count }
    /// An opaque token that changes with each commit. Exports use it to detect concurrent changes.
    var version: String { "\(identity)-\(revision)" }
    /// Whether some commits exist only in memory, because they have not been applied to `source` yet.
    var hasUnappliedCommits: Bool { !committedPages.isEmpty || !truncations.isEmpty }

    // MARK: Page I/O for SQLite

    func read(_ page: UInt32, into bytes: UnsafeMutableRawBufferPointer) throws {
        if let page = dirtyPages[page] { return bytes.copyBytes(from: page) }
        if let spool, spool.contains(page) { return try spool.read(page, into: bytes) }
        guard page <= lowestPageCount else { return zero(bytes) }
        try readCommitted(page, into: bytes)
    }

    func write(_ page: UInt32, _ bytes: UnsafeRawBufferPointer) throws(DatabaseError) {
        if dirtyPages.count >= Self.dirtyPagesInMemoryMax, let spillDirectory {
            try spill(in: spillDirectory)
        }
        if let spool {
            try spool.write(page, bytes)
        } else {
            dirtyPages[page] = [UInt8](bytes)
        }
        pendingPageCount = max(pendingPageCount, page)
    }

    @discardableResult
    private func spill(in directory: String) throws(DatabaseError) -> PageSpool {
        if let spool { return spool }
        let made = PageSpool(try ScratchFile(in: directory))
        for (page, bytes) in dirtyPages { try made.write(page, bytes) }
        spool = made
        dirtyPages = [:]
        return made
    }

    /// Replaces the whole database with `pages` in the current transaction. The pages must be consecutive,
    /// starting at page 1.
    func replace(with pages: PageSpool) {
        spool = pages
        dirtyPages = [:]
        lowestPageCount = 0
        pendingPageCount = UInt32(pages.count)
    }

    func truncate(to count: UInt32) {
        for page in dirtyPages.keys where page > count { dirtyPages[page] = nil }
        spool?.truncate(after: count)
        pendingPageCount = count
        lowestPageCount = min(lowestPageCount, count)
    }

    private func readCommitted(_ page: UInt32, into bytes: UnsafeMutableRawBufferPointer) throws {
        if let page = committedPages[page]?.page ?? recentPages[page] {
            return bytes.copyBytes(from: page.bytes)
        }
        let isTruncated = truncations.contains { page > $0.pageCount }
        if isTruncated || page > pageCount { return zero(bytes) }
        if try !source.readPage(page, into: bytes) { zero(bytes) }
        // Cache page 1, because SQLite reads it several times while opening a connection.
        if page == 1 { cacheAppliedPage(page, Page(bytes: [UInt8](bytes))) }
    }

    private func readCommitted(_ page: UInt32) throws -> Page {
        var bytes = PageChange.zeros
        try bytes.withUnsafeMutableBytes { try readCommitted(page, into: $0) }
        return Page(bytes: bytes)
    }

    private func zero(_ bytes: UnsafeMutableRawBufferPointer) {
        bytes.initializeMemory(as: UInt8.self, repeating: 0)
    }

    // MARK: Commit and rollback

    /// Discards the pages written since the last commit.
    func discard() {
        dirtyPages = [:]
        spool = nil
        pendingPageCount = pageCount
        lowestPageCount = pageCount
    }

    /// Returns the written pages as a staged change instead of committing them. Reads continue to return the
    /// old content.
    func stage(in directory: String) throws(DatabaseError) -> StagedChange {
        defer { discard() }
        let pages = try spill(in: directory)
        try pages.file.requireSpace(for: pages.count * PageDelta.pageBytes / 4 * 5)
        return StagedChange(
            pages, pagesBefore: pageCount, pagesAfter: pendingPageCount, lastKeptPage: lowestPageCount)
    }

    /// Commits the written pages.
    /// - Returns: nil if the content is unchanged.
    func commit() throws -> DatabaseChange? {
        if let spool { for page in spool.pages { dirtyPages[page] = try spool.read(page) } }
        // Snapshots do not save truncated pages, so a truncation invalidates all snapshots. Their exports
        // must restart.
        if pendingPageCount < pageCount { snapshots = [] }
        var changes: [PageChange] = []
        for (page, bytes) in dirtyPages.sorted(by: { $0.key < $1.key }) {
            let old = try committedPages[page]?.page ?? recentPages[page] ?? readCommitted(page)
            if let change = PageChange(page: page, from: old.bytes, hashed: old.hash, to: bytes) {
                changes.append(change)
                if !snapshots.isEmpty { snapshots = snapshots.filter { $0.preserve(page, old.bytes) } }
            }
        }
        guard !changes.isEmpty || pendingPageCount != pageCount else {
            discard()
            return nil
        }
        let change = DatabaseChange(pagesBefore: pageCount, pagesAfter: pendingPageCount, changes: changes)
        recordCommit(change)
        return change
    }

    private func recordCommit(_ change: DatabaseChange) {
        revision += 1
        var undo = Undo(pageCount: pageCount, truncations: truncations)
        for change in change.changes {
            undo.entries[change.page] = .some(committedPages[change.page])
            recentPages[change.page] = nil
            committedPages[change.page] = dirtyPages[change.page].map {
                CommittedPage(page: Page(bytes: $0, hash: change.hashAfter), revision: revision)
            }
        }
        if change.pagesAfter < change.pagesBefore {
            recentPages = recentPages.filter { $0.key <= change.pagesAfter }
            for (page, entry) in committedPages where page > change.pagesAfter {
                undo.entries[page] = entry
                committedPages[page] = nil
            }
            truncations.append(Truncation(pageCount: change.pagesAfter, revision: revision))
        }
        self.undo = undo
        pageCount = change.pagesAfter
        discard()
    }

    /// Reverts the last commit. Only one commit can be reverted.
    /// - Returns: false if there is no commit to revert, or if the source has already applied it.
    func revertCommit() -> Bool {
        guard let undo else { return false }
        for (page, entry) in undo.entries { committedPages[page] = entry }
        truncations = undo.truncations
        pageCount = undo.pageCount
        // The undo state can contain pages that `source` has stored in the meantime. Release them again.
        markApplied(through: appliedRevision)
        self.undo = nil
        discard()
        return true
    }

    /// Releases the in-memory pages of all commits up to `revision`, because `source` now stores them.
    func markApplied(through revision: UInt64) {
        appliedRevision = revision
        if revision >= self.revision { undo = nil }
        let known = committedPages.filter { $0.value.revision <= revision }
        for (page, entry) in known {
            committedPages[page] = nil
            cacheAppliedPage(page, entry.page)
        }
        truncations.removeAll { $0.revision <= revision }
    }

    private func cacheAppliedPage(_ number: UInt32, _ page: Page) {
        if recentPages.count >= Self.recentPagesMax, let other = recentPages.keys.first(where: { $0 != 1 }) {
            recentPages[other] = nil
        }
        recentPages[number] = page
    }

    /// Empties the cache of applied pages.
    func releaseMemory() { recentPages = [:] }
}
