import ApusBase
import ApusStorage

/// Decides which partitions of a restore or a recovery receive a `HoldItem`.
///
/// The result is on hold in all partitions or in none, so that data from another source, or a partition
/// without data, cannot start work in a held deployment.
struct RestoredHold {
    /// Whether the result is on hold.
    let isActive: Bool
    /// The partitions that need the item.
    let additions: [PartitionID]

    /// Holds all partitions of `ring` if that is requested, or if one of the state stores is on hold.
    init(isRequested: Bool, files: [PartitionID: String], ring: HashRing) throws(StoreError) {
        self.init(isRequested: isRequested, held: try Self.heldPartitions(in: files), ring: ring)
    }

    /// Holds all partitions of `ring` if that is requested, or if some are `held` already.
    init(isRequested: Bool, held: Set<PartitionID>, ring: HashRing) {
        isActive = isRequested || !held.isEmpty
        let all: [PartitionID] = (0..<ring.partitionCount).map { PartitionID($0) }
        additions = isActive ? all.filter { !held.contains($0) } : []
    }

    static func heldPartitions(in files: [PartitionID: String]) throws(StoreError) -> Set<PartitionID> {
        var held: Set<PartitionID> = []
        for (partition, path) in files {
            if try isStored(in: path) { held.insert(partition) }
        }
        return held
    }

    /// Returns whether the directory has a backup that was restored with a hold.
    static func isStaged(in directory: String) -> Bool {
        let path: String = StagedBackup(directory: directory).path(of: PartitionID(0))
        // A recovery reports an unreadable source itself.
        return StoreFile.exists(path) && (try? isStored(in: path)) == true
    }

    private static func isStored(in path: String) throws(StoreError) -> Bool {
        try !StateStoreCopy(path: path).items(of: .partition, space: .hold).isEmpty
    }
}
