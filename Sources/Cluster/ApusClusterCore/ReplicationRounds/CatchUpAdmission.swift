import ApusBase
import ApusReplicationCore

/// Drops the appends for this node's learners that would fill its disk (D112). The owner treats them as lost,
/// and keeps probing. In-sync replicas are never affected.
package struct CatchUpAdmission: Sendable {
    private enum Role { case inSync, returningLearner, newLearner }

    private let node: NodeID
    /// The partitions whose records were all in the journal when the node started.
    private let journalOnly: Set<PartitionID>
    /// This node's role in each of its partitions. Nil before the first map.
    private var roles: [PartitionID: Role]?
    package private(set) var hasLearners: Bool = false
    /// The size of the admitted records that have not been passed to the store yet.
    private var admittedBytes: Int = 0

    /// Creates the value for a node that starts with these log ends, which are indexed by partition.
    package init(node: NodeID, logEnds: [LogPosition], store: some ReplicaSpace) {
        self.node = node
        let nonEmpty: [PartitionID] = logEnds.indices.filter { logEnds[$0] > .zero }.map { PartitionID($0) }
        journalOnly = Set(nonEmpty.filter { store.appliedPosition(of: $0) == .zero })
    }

    package mutating func applyMap(_ map: ClusterMap, store: some ReplicaSpace) {
        var current: [PartitionID: Role] = [:]
        for (number, state) in map.partitions.enumerated() where state.includes(node) {
            let partition = PartitionID(number)
            if state.learners.contains(where: { $0.node == node }) {
                current[partition] = learnerRole(in: partition, store)
            } else {
                current[partition] = .inSync
            }
        }
        roles = current
        hasLearners = current.values.contains { $0 != .inSync }
    }

    private func learnerRole(in partition: PartitionID, _ store: some ReplicaSpace) -> Role {
        guard let roles else { return .returningLearner }
        if let previous = roles[partition] { return previous == .inSync ? .returningLearner : previous }
        // A returning node is absent from the partition until the planner adds it again, so the maps do not
        // show whether it has a replica.
        let hasReplica: Bool = store.appliedPosition(of: partition) > .zero || journalOnly.contains(partition)
        return hasReplica ? .returningLearner : .newLearner
    }

    /// Returns the frame without the appends that do not fit.
    package mutating func filter(_ frame: ReplicationFrame, store: some ReplicaSpace) -> ReplicationFrame {
        let rejected = store.partitionsLackingSpace()
        let admitted = frame.groups.filter { group in
            guard case .append(let append) = group.message, let role = roles?[group.partition],
                role != .inSync
            else { return true }
            // Ignore probes too, or the owner would keep sending the same data.
            if rejected.contains(group.partition) { return false }
            if append.records.isEmpty { return true }
            let byteCount = append.records.reduce(admittedBytes) { $0 + $1.bytes.count }
            let fits = store.admitsRecords(
                of: group.partition, byteCount: byteCount, isNewReplica: role == .newLearner)
            if fits { admittedBytes = byteCount }
            return fits
        }
        return ReplicationFrame(admitted)
    }

    package mutating func didPassRecordsToStore() { admittedBytes = 0 }
}
