import ApusBase

/// The conditions on one node that hinder repairs, as it reports them to every other member.
package struct NodeReport: Hashable, Sendable {
    /// The largest size that a report contains. Sums over all nodes then cannot overflow.
    package static let bytesMax: Int = 1 << 50
    /// The largest number of partitions in each list, which keeps a report small.
    package static let listedPartitionsMax: Int = 256

    /// The number of in-sync replicas at the time when the sizes were measured.
    package var replicaCount: Int = 0
    /// The size of the node's replicas.
    package var dataBytes: Int = 0
    /// The disk space that new replicas may use.
    package var spareBytes: Int = NodeReport.bytesMax
    /// The partitions whose snapshots or records do not fit on the node's disk.
    package var rejectedPartitions: [PartitionID] = []
    /// The running nodes that the node cannot reach.
    package var lostPeers: [NodeID] = []
    /// The number of partitions whose state store is damaged on the node.
    package var damagedCount: Int = 0
    /// The number of damaged state stores that were replaced since the node started.
    package var repairedCount: Int = 0
    /// The first of the partitions that `damagedCount` counts.
    package var damagedPartitions: [PartitionID] = []
    /// The number of copies that the node has set aside (R212). `FormatStatus` encodes it, from format
    /// version 7.
    package var setAsideCount: Int = 0
    /// The first partitions that differ from another replica. `FormatStatus` encodes them from format 7.
    package var differingPartitions: [PartitionID] = []

    package init() {}
}

extension NodeReport: WireValue {
    package init(from reader: inout ByteReader) throws(WireError) {
        replicaCount = try reader.count("replicas", limit: 65_536)
        dataBytes = try reader.count("data size", limit: Self.bytesMax)
        spareBytes = try reader.count("spare size", limit: Self.bytesMax)
        rejectedPartitions = try reader.values("rejected partitions", limit: Self.listedPartitionsMax)
        lostPeers = try reader.values("lost peers", limit: ClusterMap.nodesMax)
        damagedCount = try reader.count("damaged replicas", limit: 65_536)
        repairedCount = try reader.count("repaired replicas", limit: Self.bytesMax)
        damagedPartitions = try reader.values("damaged partitions", limit: Self.listedPartitionsMax)
    }

    package func encode(into writer: inout ByteWriter) {
        for number in [replicaCount, dataBytes, spareBytes] { writer.varint(number) }
        writer.values(rejectedPartitions)
        writer.values(lostPeers)
        for number in [damagedCount, repairedCount] { writer.varint(number) }
        writer.values(damagedPartitions)
    }
}
