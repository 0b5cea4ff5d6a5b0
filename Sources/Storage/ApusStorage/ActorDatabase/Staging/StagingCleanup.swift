import ApusBase

/// Produces the records that complete a committed `StagedChange` or remove an uncommitted one. After an
/// interruption it can start again from the stored marker.
package struct StagingCleanup: Sendable {
    /// Reads the stored `.page` items between two identifiers, inclusive.
    package typealias PageReader = (_ from: [UInt8], _ through: [UInt8]) throws -> [(
        id: [UInt8], body: [UInt8]
    )]

    private let isCommitted: Bool
    /// The page numbers whose shadow items (staged replacement pages) have not been processed yet.
    private var shadowedPages: Range<UInt32>
    /// Pages past the end of the database that may still be stored.
    private var surplusPages: Range<UInt32>
    private var isFinished = false

    package init(_ marker: StagingMarker) {
        isCommitted = marker.isCommitted
        shadowedPages = 1..<min(marker.oldPageCount, marker.newPageCount) + 1
        let pageCount = marker.isCommitted ? marker.newPageCount : marker.oldPageCount
        surplusPages = pageCount + 1..<max(marker.oldPageCount, marker.newPageCount) + 1
    }

    /// Returns the operations of the next cleanup record, or nil if cleanup is complete. The last record
    /// deletes the marker.
    package mutating func nextRecord(pagesMax: Int, read: PageReader) throws -> [TurnOperation]? {
        var operations = [TurnOperation]()
        var pages = 0
        while pages < pagesMax, let range = Self.take(pagesMax, from: &shadowedPages) {
            let from = PageItems.id(of: StagingMarker.shadowBase + range.lowerBound)
            let through = PageItems.id(of: StagingMarker.shadowBase + range.upperBound)
            let shadows = try read(from, through)
            guard !shadows.isEmpty else { continue }
            for shadow in shadows where isCommitted {
                let page = try TurnOperation.itemNumber(shadow.id) - UInt64(StagingMarker.shadowBase)
                operations.append(.put(.page, id: TurnOperation.itemID(page), shadow.body))
            }
            operations.append(.deleteRange(.page, from: from, through: through))
            pages += shadows.count
        }
        if !operations.isEmpty { return operations }
        // Delete surplus pages in batches, because one large deletion would block the state store for
        // seconds.
        if let range = Self.take(pagesMax, from: &surplusPages) {
            let from = PageItems.id(of: range.lowerBound)
            let through = PageItems.id(of: range.upperBound)
            return [.deleteRange(.page, from: from, through: through)]
        }
        defer { isFinished = true }
        return isFinished ? nil : [.delete(.page, id: StagingMarker.id)]
    }

    private static func take(_ count: Int, from pages: inout Range<UInt32>) -> ClosedRange<UInt32>? {
        guard !pages.isEmpty else { return nil }
        let end = pages.lowerBound + UInt32(min(count, pages.count))
        defer { pages = end..<pages.upperBound }
        return pages.lowerBound...(end - 1)
    }
}
