import Foundation

/// Writes the `JournalSummary`. An intact journal does not need it, so it is synced only while the journal
/// has a damaged row, and a failed write is not an error.
struct SummaryFile {
    private static let intervalMin: Duration = .seconds(2)
    /// Limits the cost with many partitions and epochs.
    private static let bytesPerSecondMax: Int = 16 << 10

    private let path: String
    /// The last row that may be damaged, if damage was found.
    private var neededThrough: UInt64?
    /// The last row that this process has summarized.
    private(set) var sequence: UInt64 = 0
    private(set) var nextWriteAt: Duration = .zero

    init(path: String, neededThrough: UInt64?) {
        self.path = path
        self.neededThrough = neededThrough
    }

    /// Requires a new write, and makes all writes durable until the journal has deleted `row`.
    mutating func protect(through row: UInt64) {
        neededThrough = row
        sequence = 0
    }

    mutating func write(_ summary: JournalSummary, oldestSequence: UInt64, now: Duration) {
        let bytes = summary.encoded()
        sequence = summary.sequence
        nextWriteAt = now + max(Self.intervalMin, .seconds(bytes.count / Self.bytesPerSecondMax))
        if let neededThrough, neededThrough >= oldestSequence {
            try? StoreFile.replace(path, with: bytes)
        } else {
            try? writeWithoutSync(bytes)
        }
    }

    /// Creates a new file, because ext4 flushes a file that replaces another by truncation or renaming.
    private func writeWithoutSync(_ bytes: [UInt8]) throws(StoreError) {
        try StoreFile.remove(path)
        let descriptor = try StoreFile.open(path, O_WRONLY | O_CREAT | O_CLOEXEC)
        defer { StoreFile.close(descriptor) }
        try StoreFile.writeAll(descriptor, bytes, at: 0, path: path)
    }
}
