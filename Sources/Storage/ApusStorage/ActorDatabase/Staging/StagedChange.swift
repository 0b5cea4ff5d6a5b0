import ApusBase

/// A finished transaction that is too large for one record, and is therefore stored as a series of records.
/// See `StagingMarker` for the protocol.
///
/// `@unchecked Sendable`: the thread that ran the transaction hands it over once and keeps no reference.
package final class StagedChange: @unchecked Sendable {
    private let spool: PageSpool
    /// The last page that the transaction did not truncate. Later pages contain zeros unless the transaction
    /// rewrote them.
    private let lastKeptPage: UInt32
    private var marker: StagingMarker
    /// The number of the next page to write, or 0 until the marker has been written.
    private var nextPage: UInt32 = 0

    init(_ spool: PageSpool, pagesBefore: UInt32, pagesAfter: UInt32, lastKeptPage: UInt32) {
        self.spool = spool
        self.lastKeptPage = lastKeptPage
        marker = StagingMarker(isCommitted: false, pagesBefore: pagesBefore, pagesAfter: pagesAfter)
    }

    /// Returns the operations that stage up to `pagesMax` more pages. Returns nil once all pages are staged
    /// and only `commitOperations()` remains.
    package func nextRecord(pagesMax: Int) throws(DatabaseError) -> [TurnOperation]? {
        var operations: [TurnOperation] = []
        if nextPage == 0 {
            // The first record writes the `StagingMarker` and the old page count, because the state store
            // needs a page count before it stores pages.
            operations = stateOperations(pageCount: marker.oldPageCount)
            nextPage = 1
        }
        while nextPage <= marker.newPageCount, operations.count < pagesMax {
            let page = nextPage
            nextPage += 1
            let isReplacement = page <= marker.oldPageCount
            let id = PageItems.id(of: isReplacement ? StagingMarker.shadowBase + page : page)
            if spool.contains(page) {
                operations.append(.put(.page, id: id, try spool.read(page)))
            } else if isReplacement, page > lastKeptPage {
                operations.append(.put(.page, id: id, PageChange.zeros))
            }
        }
        return operations.isEmpty ? nil : operations
    }

    /// The operations that make the change take effect. They must be in one record, after all others.
    package func commitOperations() -> [TurnOperation] {
        marker.isCommitted = true
        return stateOperations(pageCount: marker.newPageCount)
    }

    private func stateOperations(pageCount: UInt32) -> [TurnOperation] {
        [
            .put(.page, id: PageItems.countID, TurnOperation.itemID(UInt64(pageCount))),
            .put(.page, id: StagingMarker.id, marker.encoded()),
        ]
    }
}
