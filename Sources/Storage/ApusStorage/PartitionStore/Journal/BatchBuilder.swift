import ApusBase

/// Builds one journal row of limited size, and tracks the last position of each partition in it.
struct BatchBuilder {
    private let bytesMax: Int
    private let entriesMax: Int
    /// The row's bytes: space reserved for the header, followed by the encoded entries.
    private(set) var row: [UInt8]
    private(set) var entryCount = 0
    /// The last position per partition, in the order in which the partitions first appeared.
    private(set) var marks: [DurableMark] = []
    /// The row's truncations and resets, which also invalidate records in earlier rows.
    private(set) var truncations: [DurableMark] = []
    /// The partitions that have epoch entries in the row.
    private(set) var epochPartitions: [PartitionID] = []
    private var markIndexByPartition: [Int32]

    init(partitionCount: Int, bytesMax: Int, entriesMax: Int) {
        self.bytesMax = bytesMax
        self.entriesMax = entriesMax
        row = [UInt8](repeating: 0, count: BatchHeader.byteCount)
        row.reserveCapacity(bytesMax + BatchHeader.byteCount)
        markIndexByPartition = [Int32](repeating: -1, count: partitionCount)
    }

    /// Adds the entry, or returns false if the row is full. An empty row accepts an entry of any size.
    mutating func add(_ entry: JournalEntry) -> Bool {
        guard hasRoom(entry.byteCount) else { return false }
        addIgnoringLimit(entry)
        return true
    }

    /// Adds the entry even if the row is full.
    mutating func addIgnoringLimit(_ entry: JournalEntry) {
        entryCount += 1
        switch entry {
        case .record(let record):
            row.append(contentsOf: record.bytes)
            updateMark(record.partition, record.position)
        case .control(let control):
            row.append(contentsOf: control.encoded())
            guard let position = control.end else { return epochPartitions.append(control.partition) }
            truncations.append(DurableMark(partition: control.partition, position: position))
            updateMark(control.partition, position)
        }
    }

    /// Returns whether the row appends to, truncates or resets the partition's log.
    func hasPosition(of partition: PartitionID) -> Bool { markIndexByPartition[Int(partition.rawValue)] >= 0 }

    private func hasRoom(_ bytes: Int) -> Bool {
        let size = row.count - BatchHeader.byteCount + bytes
        return entryCount == 0 || (size <= bytesMax && entryCount < entriesMax)
    }

    private mutating func updateMark(_ partition: PartitionID, _ position: LogPosition) {
        let index = Int(partition.rawValue)
        if markIndexByPartition[index] < 0 {
            markIndexByPartition[index] = Int32(marks.count)
            marks.append(DurableMark(partition: partition, position: position))
        } else {
            marks[Int(markIndexByPartition[index])].position = position
        }
    }

    mutating func seal(sequence: UInt64, oldest: UInt64, previousHash: UInt64) -> BatchHeader {
        BatchHeader.seal(
            &row, entryCount: entryCount, sequence: sequence, oldest: oldest, previousHash: previousHash)
    }

    /// Clears the builder so that it can be reused for the next row.
    mutating func removeAll() {
        for mark in marks { markIndexByPartition[Int(mark.partition.rawValue)] = -1 }
        marks.removeAll(keepingCapacity: true)
        truncations.removeAll(keepingCapacity: true)
        epochPartitions.removeAll(keepingCapacity: true)
        row.removeLast(row.count - BatchHeader.byteCount)
        // Shrink the buffer if a very large record has enlarged it.
        if row.capacity > 4 * (bytesMax + BatchHeader.byteCount) { row = Array(row) }
        entryCount = 0
    }
}
