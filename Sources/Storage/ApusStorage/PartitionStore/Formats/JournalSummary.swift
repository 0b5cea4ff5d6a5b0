import ApusBase
import ApusReplicationCore

/// The end, the epochs and the promised epoch of every partition's log as of one journal row.
///
/// A damaged row does not reveal its partitions. A later summary proves whether the state stores have applied
/// its records, and replaces its control entries (D211). The encoding is a journal row of control entries,
/// whose `sequence` and `previousHash` are the number and the hash of the summarized row.
package struct JournalSummary: Hashable, Sendable {
    static let fileName: String = "summary"

    let sequence: UInt64
    let hash: UInt64
    let entries: [ControlEntry]

    package init(sequence: UInt64, hash: UInt64, entries: [ControlEntry]) {
        self.sequence = sequence
        self.hash = hash
        self.entries = entries
    }

    package func encoded() -> [UInt8] {
        var row = [UInt8](repeating: 0, count: BatchHeader.byteCount)
        for entry in entries { row += entry.encoded() }
        _ = BatchHeader.seal(
            &row, entryCount: entries.count, sequence: sequence, oldest: 0, previousHash: hash)
        return row
    }

    package static func decode(_ bytes: [UInt8]) throws(WireError) -> JournalSummary {
        let header = try BatchHeader.decode(bytes)
        var reader = try ByteReader(bytes, in: BatchHeader.byteCount..<bytes.count)
        var entries: [ControlEntry] = []
        for _ in 0..<header.entryCount { entries.append(try ControlEntry.decode(&reader)) }
        try reader.finish()
        return JournalSummary(sequence: header.sequence, hash: header.previousHash, entries: entries)
    }

    /// Returns each partition's log.
    func logs() -> [PartitionID: LogOutline] {
        var logs: [PartitionID: LogOutline] = [:]
        for entry in entries {
            switch entry.kind {
            case .truncate(let end): logs[entry.partition] = LogOutline(end: end, epochs: [])
            case .epochStart(let start): logs[entry.partition]?.epochs.append(start)
            case .adopt, .reset: break
            }
        }
        return logs
    }
}
