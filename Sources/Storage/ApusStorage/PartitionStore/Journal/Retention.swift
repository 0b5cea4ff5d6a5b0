import ApusBase

/// Tracks the journal's rows in groups of consecutive rows, and decides when a group can be deleted.
///
/// A row is needed until all its records are applied and their state stores are checkpointed. State stores do
/// not sync at commit, so a power failure can lose everything since the last checkpoint.
struct Retention {
    /// Consecutive rows that are deleted together.
    struct Run: Hashable {
        var first: UInt64
        var last: UInt64
        var bytes: Int
        var rows: Int { Int(last - first) + 1 }
        /// Each partition's highest untruncated position, or zero if it has only epoch entries in these rows.
        var ends: [PartitionID: LogPosition]
    }

    private let runBytesMax: Int
    private(set) var runs: [Run] = []
    /// The total size of the retained rows.
    private(set) var bytes = 0

    init(runBytesMax: Int) { self.runBytesMax = runBytesMax }

    /// Registers a committed row, described as in `BatchBuilder`. The last mark of each partition wins.
    /// Records that `cuts` removes from earlier rows no longer need to be applied.
    mutating func add(
        sequence: UInt64, bytes count: Int, marks: [DurableMark], cuts: [DurableMark] = [],
        others: [PartitionID] = []
    ) {
        for cut in cuts {
            for index in runs.indices {
                guard let end = runs[index].ends[cut.partition], end > cut.position else { continue }
                runs[index].ends[cut.partition] = cut.position
            }
        }
        bytes += count
        if runs.isEmpty || runs[runs.count - 1].bytes >= runBytesMax {
            runs.append(Run(first: sequence, last: sequence, bytes: 0, ends: [:]))
        }
        let index = runs.count - 1
        runs[index].last = sequence
        runs[index].bytes += count
        for mark in marks { runs[index].ends[mark.partition] = mark.position }
        for partition in others where runs[index].ends[partition] == nil {
            runs[index].ends[partition] = .zero
        }
    }

    /// Returns the partitions that must be checkpointed before the journal can shrink to `target` bytes.
    func pinning(target: Int, synced: (PartitionID) -> LogPosition) -> [PartitionID] {
        var left = bytes
        var found: Set<PartitionID> = []
        for run in runs.dropLast() where left > target {
            left -= run.bytes
            for (partition, end) in run.ends where synced(partition) < end { found.insert(partition) }
        }
        return found.sorted()
    }

    /// Removes the oldest group if it is no longer needed. The newest group is always kept, to preserve the
    /// end of the journal.
    /// - Returns: the group, whose rows may now be deleted.
    mutating func trim(synced: (PartitionID) -> LogPosition) -> Run? {
        guard runs.count > 1, let run = runs.first, run.ends.allSatisfy({ synced($0.key) >= $0.value }) else {
            return nil
        }
        runs.removeFirst()
        bytes -= run.bytes
        return run
    }
}
