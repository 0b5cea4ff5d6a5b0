import ApusBase
import ApusClusterCore
import ApusMesh
import Testing

@testable import ApusCluster

/// Builds successive partition maps of a small cluster by applying commands.
struct MapHistory {
    static let ring = HashRing(partitionCount: 2, seed: (1, 2))!
    static let cluster = ClusterID(high: 1, low: 1)

    private var state = ClusterState()
    private var index: UInt64 = 0

    /// Creates a cluster with only node 1, which owns no partitions yet.
    init(partitions: HashRing = ring) throws {
        let constants = ClusterConstants(cluster: Self.cluster, ring: partitions, formats: .newestSupported)
        try run(
            .initialize(
                constants, ClusterSettings(replicationFactor: 2), store: Self.store(1), Self.profile(1)))
        try run(.confirm(try instance(1)))
    }

    private static func store(_ node: UInt64) -> StoreID { StoreID(high: 1, low: node) }
    private static func profile(_ node: UInt64) -> NodeProfile {
        NodeProfile(meshAddress: "m\(node):1", clientAddress: "c\(node):1")
    }

    var map: ClusterMap { get throws { try #require(state.map) } }

    func instance(_ node: UInt64) throws -> NodeIncarnation {
        try #require(try map[NodeID(rawValue: node)]).instance
    }

    private mutating func run(_ command: Command) throws {
        index += 1
        let entry = ClusterEntry(time: Timestamp(rawValue: index), commands: [command])
        switch try #require(state.apply(entry, at: index).outcomes.first) {
        case .accepted, .registered: break
        case let outcome: Issue.record("\(command): \(outcome)")
        }
    }

    mutating func join(_ node: UInt64) throws {
        try run(
            .register(
                Registration(
                    cluster: Self.cluster, node: nil, store: Self.store(node),
                    lastIncarnation: Incarnation(rawValue: 0), profile: Self.profile(node),
                    formats: .newestSupported)))
        try run(.confirm(try instance(node)))
    }

    private func partition(_ number: Int) throws -> PartitionState { try map.partitions[number] }

    mutating func promote(_ number: Int, to node: UInt64) throws {
        try run(.promote(PartitionID(number), try partition(number).revision, to: try instance(node)))
    }

    /// Adds an in-sync replica of the partition on `node`.
    mutating func replicate(_ number: Int, to node: UInt64) throws {
        let replica = try instance(node).replica
        try run(.addLearner(PartitionID(number), try partition(number).revision, replica))
        let now = try partition(number)
        try run(.changeInSync(PartitionID(number), now.epoch, now.revision, .add(try instance(node))))
    }

    mutating func declareDown(_ node: UInt64) throws {
        try run(.nodeDown(NodeID(rawValue: node), try instance(node).incarnation, .operator))
    }
}

extension NodeIncarnation {
    fileprivate var replica: ReplicaID { ReplicaID(node: node, store: store) }
}
