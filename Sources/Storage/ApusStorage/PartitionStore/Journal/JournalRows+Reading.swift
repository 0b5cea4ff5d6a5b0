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

    /// Returns a partition's records in one row, excluding those truncated by that row or a later one.
    private func records(
        of partition: PartitionID, in span: LogIndex.Span
    ) throws(StoreError) -> [LogRecord] {
        let row = try rowCache.row(span.sequence, now: now) { () throws(StoreError) in
            guard let row = try journal.row(span.sequence) else {
                throw .damaged(what: "the journal", detail: "row \(span.sequence) is missing")
            }
            return row
        }
        var found: [LogRecord] = []
        for piece in row.entries[partition] ?? [] {
            switch piece {
            case .record(let mark, let previousHash, let bytes):
                guard mark.position <= span.last else { continue }
                found.append(
                    LogRecord(mark: mark, previousHash: previousHash, bytes: Array(row.bytes[bytes])))
            case .truncate(let last): found.removeAll { $0.mark.position > last }
            case .reset: found = []
            }
        }
        return found.filter { $0.mark.position >= span.first && $0.mark.position <= span.last }
    }
}
