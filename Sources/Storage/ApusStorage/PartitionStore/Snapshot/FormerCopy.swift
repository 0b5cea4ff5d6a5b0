import ApusBase
import ApusReplicationCore

/// A copy of a partition among the files of a member's replaced store (R32).
package struct FormerCopy: Sendable {
    package let partition: PartitionID
    /// The last record in the state store or the journal, or nil if the copy must be kept in any case.
    package let lastRecord: LogMark?
    /// The folder with all files of the replaced store.
    let root: String

    /// Lists the copies of all replaced stores in `folder`.
    package static func all(in folder: String, partitionCount: Int) throws -> [FormerCopy] {
        var copies: [FormerCopy] = []
        for store in try StoreFile.fileNames(in: folder) where StoreID(store) != nil {
            let root = folder + "/" + store
            let journal = try SalvagedJournal(directory: root + "/lanes/0", partitionCount: partitionCount)
            for (number, log) in journal.logs.enumerated() {
                let home = root + "/parts/" + StateStore.name(of: PartitionID(number))
                let hasWholeLog = log.records.first?.end.position.rawValue == 1
                guard StoreFile.exists(home + "/state.db") || hasWholeLog else { continue }
                let lastRecord = try lastRecord(in: home, log)
                copies.append(FormerCopy(partition: PartitionID(number), lastRecord: lastRecord, root: root))
            }
        }
        return copies
    }

    private static func lastRecord(in home: String, _ log: SalvagedLog) throws -> LogMark? {
        guard !StoreFile.exists(home + "/" + OldCopies.disputeMarker) else { return nil }
        let ends: [LogEnd?] = [try RawStateStore(path: home + "/state.db").end, log.records.last?.end]
        let last = ends.compactMap { $0 }.max { $0.position < $1.position }
        return last.map { LogMark(position: $0.position, epoch: $0.epoch, hash: $0.hash) }
    }
}
