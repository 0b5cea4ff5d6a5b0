import ApusBase
import ApusReplicationCore

/// A cache of parsed journal rows. A row contains records of many partitions, so a lagging node requests the
/// same row once per partition. Only the journal thread uses it.
final class RowCache {
    enum Entry {
        case record(LogMark, previousHash: UInt64, bytes: Range<Int>)
        case truncate(after: LogPosition)
        case reset
    }

    /// A row with verified checksums.
    struct Row {
        var bytes: [UInt8]
        var entries: [PartitionID: [Entry]] = [:]
        var byteCount: Int { bytes.count + entries.values.reduce(0) { $0 + $1.count * 64 } }
    }

    private let bytesMax: Int
    private var rows: [UInt64: Row] = [:]
    /// The sequence numbers of the cached rows, for FIFO eviction. FIFO suffices because rows are read
    /// sequentially.
    private var evictionOrder: [UInt64] = []
    private var bytes = 0
    private var lastUse = Duration.zero

    init(bytesMax: Int) { self.bytesMax = bytesMax }

    var isEmpty: Bool { rows.isEmpty }

    /// Returns the cached row, or loads it with `read`.
    func row(
        _ sequence: UInt64, now: Duration, read: () throws(StoreError) -> [UInt8]
    ) throws(StoreError) -> Row {
        lastUse = now
        if let row = rows[sequence] { return row }
        let row: Row
        do { row = try Self.parseRow(try read()) } catch let error as StoreError { throw error } catch {
            throw .damaged(what: "the journal", detail: "row \(sequence): \(error)")
        }
        while let oldest = evictionOrder.first, bytes + row.byteCount > bytesMax {
            evictionOrder.removeFirst()
            bytes -= rows.removeValue(forKey: oldest)?.byteCount ?? 0
        }
        rows[sequence] = row
        evictionOrder.append(sequence)
        bytes += row.byteCount
        return row
    }

    /// Empties the cache if it has been unused for `idle`.
    func performMaintenance(after idle: Duration, now: Duration) {
        guard !rows.isEmpty, now >= lastUse + idle else { return }
        rows = [:]
        evictionOrder = []
        bytes = 0
    }

    private static func parseRow(_ bytes: [UInt8]) throws -> Row {
        var row = Row(bytes: bytes)
        try RowEntries.forEach(bytes, try BatchHeader.decode(bytes)) { entry in
            switch entry {
            case .record(let record, let hash, let range):
                let mark = LogMark(position: record.position, epoch: record.epoch, hash: hash)
                row.entries[record.partition, default: []].append(
                    .record(mark, previousHash: record.previousHash, bytes: range))
            case .control(let control):
                switch control.kind {
                case .truncate(let last):
                    row.entries[control.partition, default: []].append(.truncate(after: last))
                case .reset: row.entries[control.partition, default: []].append(.reset)
                case .adopt, .epochStart: return
                }
            }
        }
        return row
    }
}
