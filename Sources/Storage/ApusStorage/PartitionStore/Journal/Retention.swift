import ApusBase

/// Tracks the journal's rows in groups of consecutive rows, and decides when a group can be deleted.
///
/// A row is needed until all its records are applied and their state stores are checkpointed. State stores do
/// not sync at commit, so a power failure can lose everything since the last checkpoint.
struct Retention {
    /// Consecutive rows that are deleted together.
    struct RowGroup: Hashable {
        var first: UInt64
        var last: UInt64
        var bytes: Int
        /// For each partition in the group, the position up to which it must be checkpointed before the group
        /// can be deleted. Zero if the partition has only epoch entries here.
        var endPositions: [PartitionID: LogPosition]

        func extends(beyond mark: DurableMark) -> Bool {
            endPositions[mark.partition, default: .zero] > mark.position
        }
    }

    private let groupBytesMax: Int
    private(set) var groups: [RowGroup] = []
    /// The total size of the retained rows.
    private(set) var bytes = 0

    init(runBytesMax: Int) { self.groupBytesMax = runBytesMax }

    /// Registers a committed row.
    /// - Parameters:
    ///   - sequence: The row's sequence number.
    ///   - count: The row's size in bytes.
    ///   - marks: The log positions in the row. Only the last position of each partition is kept.
    ///   - cuts: The row's truncations. Truncated records no longer keep earlier rows from being deleted.
    ///   - others: The partitions that have epoch entries in the row.
    mutating func add(
        sequence: UInt64, bytes count: Int, marks: [DurableMark], cuts: [DurableMark] = [],
        others: [PartitionID] = []
    ) {
        for cut in cuts {
            for index in groups.indices {
                guard let end = groups[index].endPositions[cut.partition], end > cut.position else {
                    continue
                }
                groups[index].endPositions[cut.partition] = cut.position
            }
        }
        bytes += count
        if groups.isEmpty || groups[groups.count - 1].bytes >= groupBytesMax {
            groups.append(RowGroup(first: sequence, last: sequence, bytes: 0, endPositions: [:]))
        }
        let index = groups.count - 1
        groups[index].last = sequence
        groups[index].bytes += count
        for mark in marks { groups[index].endPositions[mark.partition] = mark.position }
        for partition in others where groups[index].endPositions[partition] == nil {
            groups[index].endPositions[partition] = .zero
        }
    }

    /// Stops retaining the existing rows for a partition whose records the next row repeats.
    mutating func release(_ partition: PartitionID) {
        for index in groups.indices where groups[index].endPositions[partition] != nil {
            groups[index].endPositions[partition] = .zero
        }
    }

    /// Returns the partitions that must be checkpointed before the journal can shrink to `target` bytes.
    func partitionsToCheckpoint(target: Int, synced: (PartitionID) -> LogPosition) -> [PartitionID] {
        var left = bytes
        var found: Set<PartitionID> = []
        for run in groups.dropLast() where left > target {
            left -= run.bytes
            for (partition, end) in run.endPositions where synced(partition) < end { found.insert(partition) }
        }
        return found.sorted()
    }

    /// Removes the oldest group if it is no longer needed. The newest group is always kept, to preserve the
    /// end of the journal.
    /// - Returns: the group, whose rows may now be deleted.
    mutating func trim(synced: (PartitionID) -> LogPosition) -> RowGroup? {
        guard groups.count > 1, let run = groups.first,
            run.endPositions.allSatisfy({ synced($0.key) >= $0.value })
        else {
            return nil
        }
        groups.removeFirst()
        bytes -= run.bytes
        return run
    }
}
