import ApusBase

/// The facts about a node's disk that `CatchUpAdmission` needs. The store and the simulator provide them.
package protocol ReplicaSpace {
    func appliedPosition(of partition: PartitionID) -> LogPosition
    /// Returns the partitions that were recently rejected, and still do not fit.
    func partitionsLackingSpace() -> [PartitionID]
    /// Returns whether records of this size fit. An existing replica may use more of the disk than a new one.
    func admitsRecords(of partition: PartitionID, byteCount: Int, isNewReplica: Bool) -> Bool
}
