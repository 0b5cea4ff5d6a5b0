import ApusBase
import ApusReplicationCore

/// Verifies the journal during recovery. The rows must form a hash chain. Each partition's records must also
/// form a hash chain once truncations are applied, and that chain must include or continue from the state
/// store's last applied record.
struct ChainVerifier {
    private struct Chain {
        var appliedEnd: LogEnd
        /// The partition's journaled records in order, excluding truncated ones.
        var records: [LogEnd] = []
        /// The `previousHash` of the first entry in `records`.
        var previousHash: UInt64 = 0
        /// The end of the log so far, as set by the last record or truncation. Nil if there was neither.
        var end: LogPosition?
        /// The hash at `end`, or nil if that record's row has been deleted.
        var hash: UInt64?
    }

    private var chains: [Chain]
    /// The last row's header, or nil if that row is damaged or does not exist.
    private var lastRow: BatchHeader?
    private(set) var lastSequence: UInt64 = 0
    private(set) var lastHash: UInt64 = 0
    private var isLastHashKnown: Bool = false
    private var firstSequence: UInt64?

    /// Creates a verifier. `applied` has the last record applied to each partition's state store, indexed by
    /// partition number.
    init(applied: [LogEnd]) { chains = applied.map { Chain(appliedEnd: $0) } }

    var oldestSequence: UInt64 { firstSequence ?? 1 }

    /// Returns a partition's last record in the journal, or its last applied record if the journal has none.
    func end(of partition: Int) -> LogEnd { chains[partition].records.last ?? chains[partition].appliedEnd }

    /// Returns a partition's retained records and the hash that precedes them.
    func records(of partition: Int) -> (records: [LogEnd], previousHash: UInt64) {
        (chains[partition].records, chains[partition].previousHash)
    }

    mutating func verifyRow(_ header: BatchHeader, key: UInt64) throws(StoreError) {
        guard header.sequence == key else {
            throw corruptionError("row \(key) has the sequence number \(header.sequence)")
        }
        try advance(to: key)
        if isLastHashKnown, header.previousHash != lastHash {
            throw corruptionError("row \(header.sequence) does not contain the hash of the previous row")
        }
        lastRow = header
        lastHash = header.hash
        isLastHashKnown = true
    }

    mutating func skipDamagedRow(key: UInt64) throws(StoreError) {
        try advance(to: key)
        lastRow = nil
        isLastHashKnown = false
    }

    /// Checks the last row against its summary. If that row is damaged, the next row or the witness does so.
    mutating func verify(_ summary: JournalSummary) throws(StoreError) {
        if isLastHashKnown, summary.hash != lastHash {
            throw corruptionError("it does not match its summary")
        }
        lastHash = summary.hash
        isLastHashKnown = true
    }

    private mutating func advance(to sequence: UInt64) throws(StoreError) {
        if firstSequence == nil {
            firstSequence = sequence
        } else if sequence != lastSequence &+ 1 {
            throw corruptionError("row \(lastSequence &+ 1) is missing")
        }
        lastSequence = sequence
    }

    /// Returns where the partition's entries so far leave its log, or nil if it has none.
    func endPosition(of partition: Int) -> LogPosition? { chains[partition].end }

    /// Treats the partition's entries so far as deleted.
    mutating func forget(_ partition: Int) {
        chains[partition] = Chain(appliedEnd: chains[partition].appliedEnd)
    }

    /// Returns the position and the hash that precede the partition's retained records, without relying on
    /// its state store.
    func start(of partition: Int) -> (position: LogPosition, hash: UInt64) {
        let chain = chains[partition]
        guard let first = chain.records.first else {
            return (chain.end ?? .zero, chain.hash ?? LogMark.unknownHash)
        }
        return (LogPosition(rawValue: first.position.rawValue - 1), chain.previousHash)
    }

    /// Checks that a record continues its partition's hash chain, and appends it to the chain.
    /// - Returns: `true` if the record has not been applied to the state store yet.
    mutating func verifyRecord(_ record: JournalRecord.Header, hash: UInt64) throws(StoreError) -> Bool {
        let index = try validatedIndex(record.partition)
        var place: String { "record \(record.position.rawValue) of partition \(index)" }
        guard record.position.rawValue >= 1 else { throw corruptionError("\(place) has no position") }
        if let end = chains[index].end, record.position != end.next {
            throw corruptionError("\(place) follows record \(end.rawValue)")
        }
        if let last = chains[index].hash, record.previousHash != last {
            throw corruptionError("\(place) breaks the hash chain")
        }
        if let last = chains[index].records.last, record.epoch < last.epoch {
            throw corruptionError("\(place) has an older epoch than the previous record")
        }
        if chains[index].records.isEmpty { chains[index].previousHash = record.previousHash }
        chains[index].end = record.position
        chains[index].hash = hash
        chains[index].records.append(
            LogEnd(epoch: record.epoch, position: record.position, hash: hash, time: record.time))
        return record.position > chains[index].appliedEnd.position
    }

    /// Removes the records after `position`.
    mutating func truncate(_ partition: PartitionID, after position: LogPosition) throws(StoreError) {
        let index = try validatedIndex(partition)
        if let end = chains[index].end, position > end {
            throw corruptionError(
                """
                partition \(index) is truncated after record \(position.rawValue), but ends at \
                \(end.rawValue)
                """)
        }
        if chains[index].end == position { return }
        // Clear the hash, because it belongs to the end of the log before the truncation.
        chains[index].hash = nil
        while let last = chains[index].records.last, last.position > position {
            chains[index].records.removeLast()
            // If the last removed record was the journal's first for this partition and directly follows
            // `position`, its `previousHash` is the hash at the new end of the log.
            let isFirst = chains[index].records.isEmpty && last.position == position.next
            chains[index].hash = isFirst ? chains[index].previousHash : nil
        }
        if let last = chains[index].records.last { chains[index].hash = last.hash }
        chains[index].end = position
    }

    /// Restarts the log at a snapshot's mark, and discards all earlier records.
    mutating func reset(_ partition: PartitionID, to mark: LogMark) throws(StoreError) {
        let index = try validatedIndex(partition)
        chains[index].records = []
        chains[index].previousHash = mark.hash
        chains[index].end = mark.position
        chains[index].hash = mark.hash
    }

    private func validatedIndex(_ partition: PartitionID) throws(StoreError) -> Int {
        let index = Int(partition.rawValue)
        guard index < chains.count else {
            throw corruptionError("an entry belongs to unknown partition \(index)")
        }
        return index
    }

    /// The partitions whose state store lacks records that the journal has already deleted.
    var outdatedPartitions: [Int] {
        chains.indices.filter { index in
            let chain: Chain = chains[index]
            guard let firstRetained = chain.records.first?.position ?? chain.end?.next else { return false }
            return firstRetained > chain.appliedEnd.position.next
        }
    }

    static func lossDetail(after position: LogPosition) -> String {
        position == .zero
            ? "it is missing or empty" : "it has lost the changes after record \(position.rawValue)"
    }

    /// Checks that no rows are missing at either end of the journal, and that each partition's log matches
    /// its state store. Partitions in `skipped` are not checked. Call this after the last row.
    func finish(witness: Witness, skipping skipped: Set<Int> = []) throws(StoreError) {
        if let lastRow, lastRow.oldestSequence != oldestSequence {
            throw corruptionError("it starts at row \(oldestSequence) instead of \(lastRow.oldestSequence)")
        }
        guard lastSequence >= witness.sequence else {
            throw corruptionError(
                "it ends at row \(lastSequence), but row \(witness.sequence) was acknowledged")
        }
        if lastSequence == witness.sequence, lastHash != witness.hash {
            throw corruptionError("its last row \(lastSequence) is not the one that was acknowledged")
        }
        for index in chains.indices where !skipped.contains(index) { try finish(index, chains[index]) }
    }

    private func finish(_ index: Int, _ chain: Chain) throws(StoreError) {
        guard let end = chain.end else { return }
        let applied = chain.appliedEnd.position
        guard end >= applied else {
            throw corruptionError(
                """
                partition \(index) ends at record \(end.rawValue), but records up to \(applied.rawValue) \
                were applied
                """)
        }
        guard let first = chain.records.first, first.position <= applied.next else {
            // The journal does not continue from the applied position. Accept this only if a snapshot or
            // truncation left the log ending exactly there.
            if chain.records.isEmpty, end == applied,
                chain.hash ?? chain.appliedEnd.hash == chain.appliedEnd.hash
            {
                return
            }
            throw corruptionError(
                "partition \(index) is missing records after the last applied record, \(applied.rawValue)")
        }
        if first.position == applied.next {
            guard chain.previousHash == chain.appliedEnd.hash else {
                throw corruptionError(
                    """
                    record \(first.position.rawValue) of partition \(index) does not follow the last \
                    applied record
                    """)
            }
        } else {
            guard chain.records[Int(applied.rawValue - first.position.rawValue)].hash == chain.appliedEnd.hash
            else {
                throw corruptionError(
                    "record \(applied.rawValue) of partition \(index) differs from the applied record")
            }
        }
    }

    private func corruptionError(_ detail: String) -> StoreError {
        .damaged(what: "the journal", detail: detail)
    }
}
