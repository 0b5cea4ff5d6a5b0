import ApusBase

@testable import ApusClusterCore

// Accessors that only tests need.

extension ClusterMap {
    /// Returns the replicas that can become the partition's owner, best first.
    func promotionCandidates(for id: PartitionID) -> [NodeIncarnation] {
        self[id].map { candidates(for: $0, owned: ownedCounts()) } ?? []
    }
}

extension Raft {
    /// The last index that the local snapshot includes.
    var snapshotIndex: Index { snapshot.position.index }

    /// The last index that is synced on this replica.
    var durableIndex: Index { persistence.durableIndex }

    /// Returns the term of an entry, or nil if the entry is compacted or does not exist.
    func term(at index: Index) -> Term? { log.term(at: index) }
}

extension Plan {
    /// The commands of the plan in the order in which they can be applied as one entry.
    var commands: [Command] {
        (assignments.isEmpty ? [] : [.setTargets(assignments, mapVersion)]) + moves.map(\.command)
    }
}
