import ApusBase
import ApusStorage

/// The first message eras that a node has read from its replicas, for the upgrade to format version 11.
struct FirstEraSurvey: Sendable {
    private var readPartitions: Set<PartitionID> = []
    private var highest: MessageEra = .zero

    /// Returns the highest first era, or nil if any of `partitions` has not been read.
    func result(for partitions: [PartitionID]) -> MessageEra? {
        readPartitions.isSuperset(of: partitions) ? highest : nil
    }

    /// Reads the partitions that earlier calls have not read. This blocks on the disk.
    mutating func read(_ partitions: [PartitionID], from store: PartitionStore) {
        for partition in partitions where !readPartitions.contains(partition) {
            do throws(StoreError) {
                highest = max(highest, try store.firstEra(of: partition))
            } catch {
                // The other replicas report the era of a damaged one. The next call retries other failures.
                guard store.damage.contains(partition) else { continue }
            }
            readPartitions.insert(partition)
        }
    }
}
