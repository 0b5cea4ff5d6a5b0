import ApusBase
import ApusReplicationCore

/// One partition's log as recovered from the journal. It is the input to `Replica.init`.
package struct RecoveredLog: Hashable, Sendable {
    /// The position, epoch and hash of each record in the journal, and the start of each epoch. Record
    /// contents are not included.
    package var tail: LogTail
    /// The highest epoch that was adopted or appears in a record (R18).
    package var promisedEpoch: Epoch
    /// The last position in the state store or, if that is damaged, before the journal's records. All
    /// records up to it are committed.
    package var appliedPosition: LogPosition

    /// Builds the log from the journal's `records`, which must be contiguous and start no later than the
    /// position after `applied`. `previousHash` is the hash of the record before the first. `epochs` must be
    /// in ascending order.
    init(
        applied: LogEnd, records: [LogEnd], previousHash: UInt64,
        epochs: [EpochStart], promised: Epoch
    ) {
        self.promisedEpoch = promised
        self.appliedPosition = applied.position
        var rest = records[...]
        var base = LogMark(position: applied.position, epoch: applied.epoch, hash: applied.hash)
        if let first = records.first, first.position <= applied.position {
            let position = LogPosition(rawValue: first.position.rawValue - 1)
            if position == .zero {
                base = .origin
            } else if let start = epochs.last(where: { $0.firstPosition <= position }) {
                base = LogMark(position: position, epoch: start.epoch, hash: previousHash)
            } else {
                // The epoch of the preceding record is unknown, so start the `LogTail` at the first record in
                // the journal instead.
                base = LogMark(position: first.position, epoch: first.epoch, hash: first.hash)
                rest = rest.dropFirst()
            }
        }
        tail = LogTail(base: base, epochs: epochs.filter { $0.firstPosition <= base.position })
        var hash = base.hash
        for record in rest {
            let mark = LogMark(position: record.position, epoch: record.epoch, hash: record.hash)
            tail.append(LogRecord(mark: mark, previousHash: hash, bytes: []))
            hash = record.hash
        }
    }
}
