import ApusBase

@testable import ApusClusterCore

// Accessors that only tests need.

extension ClusterMap {
    /// Returns the replicas that can become the partition's owner, best first.
    func promotionCandidates(for id: PartitionID) -> [NodeIncarnation] {
        self[id].map { candidates(for: $0, owned: ownedCounts()) } ?? []
    }
}
