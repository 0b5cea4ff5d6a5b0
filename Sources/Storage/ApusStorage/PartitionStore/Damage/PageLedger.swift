import CApusVFS
import Foundation

/// The checksums that checkpoints have written to a state store's pages. The verifying VFS maintains them,
/// and rejects an outdated page, which a disk returns after it has dropped a write (D270).
///
/// The ledger is saved at a graceful stop, after damage, and when the scan finds its store idle. The saved
/// file is deleted before the next checkpoint. Without it, the ledger starts empty and accepts every page.
package final class PageLedger {
    /// The offset of the `meta` table's only page.
    private static let stampOffset: Int = 2 * RawPages.pageBytes

    let entries: UnsafeMutablePointer<apus_ledger> = .allocate(capacity: 1)

    init() { entries.initialize(to: apus_ledger()) }

    /// Loads the ledger of a closed state store, unless it is unreadable or the store has been replaced.
    convenience init(savedBeside store: String) {
        self.init()
        guard let bytes = try? StoreFile.read(Self.path(beside: store)),
            let saved = try? SavedLedger.decode(bytes), saved.stamp == (try? Self.stamp(of: store))
        else { return }
        for index in saved.checksums.indices.reversed() {
            apus_ledger_set(entries, UInt32(index), saved.checksums[index])
        }
    }

    deinit {
        free(entries.pointee.checksums)
        entries.deallocate()
    }

    var isEmpty: Bool { entries.pointee.count == 0 }

    /// Returns false if a checkpoint has written other contents to this page, counted from 1.
    func accepts(_ page: [UInt8], number: Int) -> Bool {
        apus_ledger_accepts(entries, UInt32(clamping: number - 1), RawPages.claimedChecksum(of: page))
    }

    /// Saves the ledger of a closed state store, unless no checkpoint has followed the last save.
    func save(beside store: String) throws(StoreError) {
        let path: String = Self.path(beside: store)
        guard !isEmpty, !StoreFile.exists(path) else { return }
        let checksums = UnsafeBufferPointer(
            start: entries.pointee.checksums, count: Int(entries.pointee.count))
        let saved = SavedLedger(stamp: try Self.stamp(of: store), checksums: Array(checksums))
        try StoreFile.replace(path, with: saved.encoded(), syncName: false)
    }

    /// Durably deletes the saved ledger. Call it before the database file changes.
    static func removeSaved(beside store: String) throws(StoreError) {
        guard try StoreFile.isPresent(path(beside: store)) else { return }
        try StoreFile.remove(path(beside: store))
        try StoreFile.syncDirectory(StoreFile.parent(of: store))
    }

    private static func path(beside store: String) -> String { StoreFile.parent(of: store) + "/ledger" }

    private static func stamp(of store: String) throws(StoreError) -> UInt32 {
        let page: [UInt8] = try RawFile(path: store).read(stampOffset..<stampOffset + RawPages.pageBytes)
        return RawPages.claimedChecksum(of: page)
    }
}
