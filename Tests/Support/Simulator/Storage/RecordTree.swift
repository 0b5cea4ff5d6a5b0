import ApusBase
import ApusReplicationCore

/// All records that the owners of one partition have sealed, linked by their hashes. It checks the replicas'
/// decisions, which rely on epochs and positions instead.
struct RecordTree {
    private var parents: [UInt64: UInt64] = [:]
    private var lastHashes: [Epoch: UInt64] = [:]

    mutating func add(_ record: LogRecord) {
        parents[record.mark.hash] = record.previousHash
        lastHashes[record.mark.epoch] = record.mark.hash
    }

    /// Registers the log of an owner that may not have sealed a record yet.
    mutating func setEnd(_ end: LogMark, in epoch: Epoch) { lastHashes[epoch] = end.hash }

    /// Returns whether the log of the epoch's owner contains the record with this hash.
    func log(of epoch: Epoch, contains hash: UInt64) -> Bool {
        guard let last = lastHashes[epoch] else { return false }
        return sequence(first: last) { parents[$0] }.contains(hash)
    }
}
