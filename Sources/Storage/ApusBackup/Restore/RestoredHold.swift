import ApusBase
import ApusStorage

/// Decides which partitions of a restore or a recovery receive or lose their `HoldItem`.
///
/// The result is on hold in all partitions or in none, so that data from another source, or a partition
/// without data, cannot start work in a held deployment.
struct RestoredHold {
    /// Whether the result is on hold.
    let isActive: Bool
    /// The change to each partition whose source differs from the result.
    let changes: [PartitionID: TurnOperation]
    let warnings: [String]

    /// Applies `choice` to all partitions of `ring`, of which some may be `held` already. Without a choice,
    /// the result is on hold if any partition is.
    init(_ choice: HoldChoice?, held: Set<PartitionID>, ring: HashRing) {
        isActive = choice.map { $0 == .hold } ?? !held.isEmpty
        let all: Set<PartitionID> = Set((0..<ring.partitionCount).map { PartitionID($0) })
        let differing: Set<PartitionID> = isActive ? all.subtracting(held) : held
        let change: TurnOperation = isActive ? HoldItem.creation : HoldItem.deletion
        changes = Dictionary(uniqueKeysWithValues: differing.map { ($0, change) })
        warnings = isActive || held.isEmpty ? [] : [Self.clearedHoldWarning]
    }

    private static let clearedHoldWarning: String = """
        the data is from a deployment on hold, which may be a copy, and --resume has removed that hold; \
        check that you have chosen the right source before you start a node
        """

    static func heldPartitions(in files: [PartitionID: String]) throws(StoreError) -> Set<PartitionID> {
        var held: Set<PartitionID> = []
        for (partition, path) in files {
            if try isStored(in: path) { held.insert(partition) }
        }
        return held
    }

    private static func isStored(in path: String) throws(StoreError) -> Bool {
        try !StateStoreCopy(path: path).items(of: .partition, space: .hold).isEmpty
    }
}
