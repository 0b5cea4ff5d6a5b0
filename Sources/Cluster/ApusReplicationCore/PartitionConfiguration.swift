import ApusBase

/// The part of the partition map that one partition's replicas need.
package struct PartitionConfiguration: Hashable, Sendable {
    package var epoch: Epoch
    /// The revision of the partition's entry. Changes of the in-sync set are conditional on it.
    package var revision: UInt64
    /// The process that may append in this epoch, or nil if the partition has no owner (R11).
    package var owner: NodeIncarnation?
    /// The replicas that have synced every committed record (R2, R12). The list is sorted and includes the
    /// owner.
    package var inSync: [ReplicaID]
    /// Replicas that are catching up.
    package var learners: [ReplicaID]
    /// The replicas that are down, on a replaced disk, or no longer needed. The owner removes them from the
    /// in-sync set and does not add them back. This list can change while `revision` stays the same.
    package var leavingReplicas: [ReplicaID]
    /// The replicas on slow nodes. They leave like `leavingReplicas`, but only while the other members can
    /// commit (D47). This list can also change while `revision` stays the same.
    package var bypassedReplicas: [ReplicaID] = []
    /// The in-sync replicas that cannot respond because their node has replaced its disk.
    package var replacedReplicas: [ReplicaID]
    /// The minimum number of in-sync replicas needed to commit. This cluster-wide setting can change while
    /// `revision` stays the same.
    package var inSyncMin: Int
    /// The number of forced promotions of the partition.
    package var dataLossGeneration: UInt32 = 0

    package init(
        epoch: Epoch, revision: UInt64, owner: NodeIncarnation?, inSync: [ReplicaID],
        learners: [ReplicaID] = [],
        leaving: [ReplicaID] = [], replaced: [ReplicaID] = [], inSyncMin: Int = 1
    ) {
        self.epoch = epoch
        self.revision = revision
        self.owner = owner
        self.inSync = inSync
        self.learners = learners
        self.leavingReplicas = leaving
        self.replacedReplicas = replaced
        self.inSyncMin = inSyncMin
    }
}

/// An owner's request to change the in-sync set. The control plane applies it only if the epoch and revision
/// still match (R2, R8).
package struct MembershipRequest: Hashable, Sendable {
    package var partition: PartitionID
    package var epoch: Epoch
    package var revision: UInt64
    package var change: InSyncChange
}
