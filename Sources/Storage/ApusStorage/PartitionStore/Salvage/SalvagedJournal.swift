import ApusBase
import ApusReplicationCore

/// The records that remain in a journal that may be damaged.
///
/// Each row has its own checksum and sequence number, so the rows are collected from all pages and all frames
/// of the write-ahead log, without relying on the structure of the file.
struct SalvagedJournal {
    private typealias Row = (header: BatchHeader, bytes: [UInt8])

    /// The logs, indexed by partition.
    private(set) var logs: [SalvagedLog]
    /// A description of each problem found.
    private(set) var faults: [String] = []
    /// Whether the witness is intact, without which a loss of the last rows is undetected.
    let hasWitness: Bool
    /// Whether the journal has ever deleted rows.
    let isTrimmed: Bool

    init(directory: String, partitionCount: Int) throws {
        logs = Array(repeating: SalvagedLog(), count: partitionCount)
        let rows: [UInt64: Row] = try Self.readRows(directory + "/journal.db")
        let witness = Witness(try RawFile(path: directory + "/witness").read(0..<Witness.byteCount))
        hasWitness = witness != nil
        if witness == nil {
            faults.append(
                "the witness is missing or damaged, so a loss at the end of the journal would be undetected")
        }
        let newest: BatchHeader? = rows.keys.max().flatMap { rows[$0]?.header }
        var expected: UInt64 = newest?.oldestSequence ?? 1
        isTrimmed = expected > 1
        let summaryFile = try RawFile(path: directory + "/" + JournalSummary.fileName)
        let summary: JournalSummary? = try? JournalSummary.decode(summaryFile.read(0..<summaryFile.byteCount))
        // Free pages can still contain deleted rows.
        for (sequence, row) in rows.filter({ $0.key >= expected }).sorted(by: { $0.key < $1.key }) {
            if sequence > expected { recordLoss(of: expected...sequence - 1) }
            adopt(summary, ifOfRow: sequence &- 1, hash: row.header.previousHash)
            try add(row)
            expected = sequence + 1
        }
        if let witness, witness.sequence >= expected {
            recordLoss(of: expected...witness.sequence)
        } else if witness == nil, newest == nil {
            recordLoss("all rows of the journal are missing or damaged")
        }
        if let witness, witness.sequence &+ 1 >= expected {
            adopt(summary, ifOfRow: witness.sequence, hash: witness.hash)
        }
    }

    /// Replaces the lost rows' knowledge of where each log ends by a later summary (D211).
    private mutating func adopt(_ summary: JournalSummary?, ifOfRow sequence: UInt64, hash: UInt64) {
        guard let summary, summary.sequence == sequence, summary.hash == hash else { return }
        let outlines: [PartitionID: LogOutline] = summary.logs()
        for number in logs.indices where !logs[number].isEndCertain {
            logs[number].restrict(to: outlines[PartitionID(number)] ?? LogOutline(end: .zero, epochs: []))
        }
    }

    private static func readRows(_ path: String) throws -> [UInt64: Row] {
        var pages = try RawPages(path: path)
        pages.overlay(pages.frames.filter(\.isCurrent))
        var rows: [UInt64: Row] = [:]
        func collectRows(on page: [UInt8]?) throws {
            guard let page, let node = RawNode(page), node.isLeaf, node.hasRowIDs else { return }
            for index in 0..<node.cellCount {
                guard let key = node.rowID(index), rows[UInt64(bitPattern: key)] == nil,
                    let bytes = try node.row(index, in: pages)?.bytes(1), BatchHeader.isIntact(bytes)
                else { continue }
                do {
                    let header = try BatchHeader.decode(bytes)
                    rows[header.sequence] = (header, bytes)
                } catch { throw StoreError.unreadableRow(bytes, sequence: UInt64(bitPattern: key), error) }
            }
        }
        for frame in pages.frames.reversed() { try collectRows(on: frame.page) }
        // Also read the pages that the log has replaced.
        let file = try RawFile(path: path)
        for start in stride(from: RawPages.pageBytes, to: file.byteCount, by: RawPages.pageBytes) {
            try collectRows(on: file.read(start..<start + RawPages.pageBytes))
        }
        return rows
    }

    private mutating func recordLoss(of rows: ClosedRange<UInt64>) {
        if rows.lowerBound == rows.upperBound {
            recordLoss("row \(rows.lowerBound) of the journal is damaged")
        } else {
            recordLoss("rows \(rows.lowerBound) to \(rows.upperBound) of the journal are damaged")
        }
    }

    mutating func recordLoss(_ fault: String) {
        faults.append(fault)
        for number in logs.indices { logs[number].recordLostRow() }
    }

    private mutating func add(_ row: Row) throws(StoreError) {
        do {
            try RowEntries.forEach(row.bytes, row.header) { entry in
                switch entry {
                case .record(let header, let hash, let bytes):
                    logs[try index(of: header.partition)].append(header, hash: hash, Array(row.bytes[bytes]))
                case .control(let control):
                    logs[try index(of: control.partition)].apply(control.kind)
                }
            }
        } catch { throw .unreadableRow(row.bytes, sequence: row.header.sequence, error) }
    }

    private func index(of partition: PartitionID) throws(WireError) -> Int {
        guard partition.rawValue < logs.count else {
            throw .invalid("unknown partition \(partition.rawValue)")
        }
        return Int(partition.rawValue)
    }
}
