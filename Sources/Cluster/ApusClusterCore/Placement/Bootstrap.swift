import ApusBase

/// The stage of a new cluster that was bootstrapped for several nodes and is not fully replicated yet. Such a
/// cluster commits no record on fewer replicas than it will have in normal operation (R22).
package enum Bootstrap: Hashable, Sendable {
    /// The partitions get no owner until running nodes hold all shares of a restore. No timeout ends this
    /// stage (R24). The cluster then awaits `nodeCount` nodes.
    case awaitingShares(ShareHolders, nodeCount: Int)
    /// The partitions get no owner until `count` nodes have joined. `hasData` is true if the nodes hold a
    /// restored backup.
    case awaitingNodes(count: Int, hasData: Bool)
    /// The partitions are placed, and each needs `replicaCount` in-sync replicas to commit.
    case replicating(replicaCount: Int)
}

extension ClusterMap {
    /// The number of in-sync replicas that a commit requires. It exceeds the setting during the bootstrap.
    package var inSyncMin: Int {
        switch bootstrap {
        case nil: settings.inSyncMin
        case .awaitingShares(_, let count)?, .awaitingNodes(let count, _)?, .replicating(let count)?:
            max(settings.inSyncMin, min(count, settings.replicationFactor))
        }
    }

    /// Whether the bootstrap can end, because every partition has an owner and all its replicas.
    var hasFinishedReplicating: Bool {
        guard case .replicating(let count)? = bootstrap else { return false }
        let needed: Int = min(count, settings.replicationFactor)
        return partitions.allSatisfy { $0.owner != nil && $0.inSync.count >= needed }
    }
}

extension Transition {
    /// Starts the bootstrap of a cluster of `count` nodes. It is rejected once any partition was planned or
    /// owned.
    mutating func awaitNodes(count: Int, hasData: Bool) throws(CommandRejection) {
        guard map.formatVersion >= .v5, 2...ClusterMap.nodesMax ~= count else {
            throw .invalid
        }
        guard map.bootstrap == nil,
            map.partitions.allSatisfy({ $0.epoch.rawValue == 0 && $0.targets.isEmpty })
        else { throw .alreadyInitialized }
        changeBootstrap(to: .awaitingNodes(count: count, hasData: hasData))
    }

    /// Sets the first targets of all partitions. A partition that was neither restored nor ever owned has no
    /// records, so all its targets are in sync without a transfer (R23).
    mutating func placePartitions(
        _ assignments: [TargetAssignment], _ version: MapVersion
    ) throws(CommandRejection) {
        guard case .awaitingNodes(_, let hasData)? = map.bootstrap else { throw .alreadyInitialized }
        guard let replicaCount = assignments.map(\.nodes.count).min(), replicaCount > 0 else {
            throw .invalid
        }
        try setTargets(assignments, version)
        for assignment in assignments where !hasData && map[assignment.partition]?.epoch.rawValue == 0 {
            let replicas: [ReplicaID] = assignment.nodes.sorted().compactMap { map[$0]?.replica }
            changePartition(Int(assignment.partition.rawValue)) {
                $0.inSync = replicas
                $0.learners = []
            }
        }
        pruneFormerDisks()
        changeBootstrap(to: .replicating(replicaCount: replicaCount))
    }
}

extension Bootstrap: WireValue {
    package init(from reader: inout ByteReader) throws(WireError) {
        let tag: UInt8 = try reader.byte()
        let count: Int = Int(clamping: try reader.varint())
        guard count <= ClusterMap.nodesMax else { throw .invalid("a bootstrap for \(count) nodes") }
        switch tag {
        case 1: self = .awaitingNodes(count: count, hasData: try reader.bool())
        case 2: self = .replicating(replicaCount: count)
        case 3: self = .awaitingShares(try ShareHolders(from: &reader), nodeCount: count)
        default: throw .unknown(what: "bootstrap stage", value: UInt64(tag))
        }
    }

    package func encode(into writer: inout ByteWriter) {
        switch self {
        case .awaitingNodes(let count, let hasData):
            writer.byte(1)
            writer.varint(count)
            writer.bool(hasData)
        case .replicating(let count):
            writer.byte(2)
            writer.varint(count)
        case .awaitingShares(let holders, let count):
            writer.byte(3)
            writer.varint(count)
            holders.encode(into: &writer)
        }
    }
}
