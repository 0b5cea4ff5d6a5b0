import ApusBase
import ApusReplicationCore

/// A copy of a partition among the files of a member's replaced store (R32).
package struct FormerCopy: Sendable {
    package let partition: PartitionID
    /// The last record in the state store or the journal, or nil if the copy must be kept in any case.
    package let lastRecord: LogMark?
    /// The last record in the state store, which is committed, or nil if it is unreadable.
    package let lastCommit: LogMark?
    /// The folder with all files of the replaced store.
    let root: String
    /// The journal's records after `lastCommit`.
    private let tail: [LogRecord]

    package var tailMarks: [LogMark] { tail.map(\.mark) }

    private init(_ partition: PartitionID, root: String, home: String, log: SalvagedLog) throws {
        self.partition = partition
        self.root = root
        let applied: LogEnd? = try RawStateStore(path: home + "/state.db").end
        let last: LogEnd? = [applied, log.records.last?.end].compactMap { $0 }.max {
            $0.position < $1.position
        }
        let isDisputed: Bool = StoreFile.exists(home + "/" + OldCopies.disputeMarker)
        lastRecord = isDisputed ? nil : last?.mark
        lastCommit = applied?.mark
        let unapplied = applied.map { end in log.records.filter { $0.end.position > end.position } } ?? []
        tail = unapplied.map { LogRecord(mark: $0.end.mark, previousHash: $0.previousHash, bytes: $0.bytes) }
    }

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
                copies.append(try FormerCopy(PartitionID(number), root: root, home: home, log: log))
            }
        }
        return copies
    }

    /// Saves the unapplied records after `position` as an `UncertainTail`, and returns its warning.
    package func saveTail(after position: LogPosition, in oldCopies: OldCopies) throws -> String? {
        guard let end = tail.last?.mark else { return nil }
        let store = try RawStateStore(path: root + "/parts/" + StateStore.name(of: partition) + "/state.db")
        let addresses: [ActorID: ActorAddress] = try store.addresses()
        let turns = try UncertainTail(tail, of: partition, after: position) { addresses[$0] }
        return try oldCopies.save(turns, endingAt: end)
    }
}
