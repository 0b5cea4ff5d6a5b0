import ApusBase
import ApusReplicationCore

extension JournalRows {
    /// Reads the records after `position` in order, up to `bytesMax` bytes. The first record is returned even
    /// if it is larger.
    /// - Returns: nil if some of the records have been deleted from the journal.
    func records(
        of partition: PartitionID, after position: LogPosition, bytesMax: Int
    ) throws(StoreError) -> [LogRecord]? {
        guard let spans = index.spans(partition, after: position) else { return nil }
        var found: [LogRecord] = []
        var bytes = 0
        for span in spans {
            for record in try records(of: partition, in: span) where record.mark.position > position {
                bytes += record.bytes.count
                if bytes > bytesMax, !found.isEmpty { return found }
                found.append(record)
            }
        }
        return found
    }

    /// Reads the partition's records after the last one that is deleted or unreadable. Throws if a usable
    /// state store has not checkpointed an unreadable record.
    func remainingRecords(of partition: PartitionID) throws(StoreError) -> [LogRecord] {
        var found: [LogRecord] = []
        for span in index.spans(partition) {
            do {
                found += try records(of: partition, in: span)
            } catch {
                let isCheckpointed = applier.withSyncedPositions { $0(partition) >= span.last }
                guard isCheckpointed || applier.storeSet.damage.contains(partition) else { throw error }
                found = []
            }
        }
        return found
    }

    /// Returns a partition's records in one row, excluding those truncated by that row or a later one.
    private func records(
        of partition: PartitionID, in span: LogIndex.Span
    ) throws(StoreError) -> [LogRecord] {
        var found: [LogRecord] = []
        try replayRow(span.sequence, of: partition, onto: &found)
        return found.filter { $0.mark.position >= span.first && $0.mark.position <= span.last }
    }

    /// Reads a partition's records after `start` without the index, which a single node may lack.
    func records(after start: DurableMark, in groups: [Retention.RowGroup]) throws(StoreError) -> [LogRecord]
    {
        var found: [LogRecord] = []
        for group in groups where group.extends(beyond: start) {
            for sequence in group.first...group.last {
                try replayRow(sequence, of: start.partition, onto: &found)
            }
        }
        return found.filter { $0.mark.position > start.position }
    }

    private func replayRow(
        _ sequence: UInt64, of partition: PartitionID, onto found: inout [LogRecord]
    ) throws(StoreError) {
        let row = try rowCache.row(sequence, now: now) { () throws(StoreError) in
            guard let row = try journal.row(sequence) else {
                throw .damaged(what: "the journal", detail: "row \(sequence) is missing")
            }
            return row
        }
        for piece in row.entries[partition] ?? [] {
            switch piece {
            case .record(let mark, let previousHash, let bytes):
                found.append(
                    LogRecord(mark: mark, previousHash: previousHash, bytes: Array(row.bytes[bytes])))
            case .truncate(let last): found.removeAll { $0.mark.position > last }
            case .reset: found = []
            }
        }
    }
}
