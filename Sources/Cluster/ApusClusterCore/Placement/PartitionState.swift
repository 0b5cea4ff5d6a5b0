import ApusBase

/// A partition's entry in the map: its epoch, owner and replicas.
package struct PartitionState: Hashable, Sendable {
    /// The maximum number of replicas of one partition, including learners.
    package static let replicasMax = 8

    /// The ownership epoch, which increases each time an owner is assigned. It is 0 before the first owner.
    package internal(set) var epoch = Epoch(rawValue: 0)
    /// A counter that is incremented on every change to this entry.
    package internal(set) var revision = Revision(rawValue: 0)
    /// The process that may append records in this epoch, or nil if the partition has no owner. An owner
    /// loses the partition when it restarts, replaces its disk or is declared down.
    package internal(set) var owner: NodeIncarnation?
    /// The replicas that have every committed record. Sorted by node, with at most one per node, and never
    /// empty.
    package internal(set) var inSync: [ReplicaID]
    /// The replicas that are catching up, sorted by node.
    package internal(set) var learners: [ReplicaID] = []
    /// The nodes that should hold replicas, with the intended owner first. Empty before the first plan.
    package internal(set) var targets: [NodeID] = []
    /// The number of forced promotions in which an operator accepted data loss.
    package internal(set) var dataLossGeneration: UInt32 = 0

    var isFull: Bool { inSync.count + learners.count >= Self.replicasMax }

    package func includes(_ node: NodeID) -> Bool { inSync.includes(node) || learners.includes(node) }

    /// Compares two entries of one partition by epoch, and then by revision.
    package func isNewer(than other: Self) -> Bool {
        (epoch, revision) > (other.epoch, other.revision)
    }
}

extension PartitionState: WireValue {
    package init(from reader: inout ByteReader) throws(WireError) {
        epoch = try Epoch(from: &reader)
        revision = try Revision(from: &reader)
        owner = try reader.optionalValue()
        inSync = try reader.values("in-sync set", limit: Self.replicasMax)
        learners = try reader.values("learners", limit: Self.replicasMax)
        targets = try reader.values("targets", limit: ClusterSettings.replicationFactorMax)
        let generation = try reader.varint()
        guard let short = UInt32(exactly: generation) else { throw .integerOverflow }
        dataLossGeneration = short
    }

    package func encode(into writer: inout ByteWriter) {
        writer.fields(epoch, revision)
        writer.optionalValue(owner)
        writer.values(inSync)
        writer.values(learners)
        writer.values(targets)
        writer.varint(UInt64(dataLossGeneration))
    }
}
