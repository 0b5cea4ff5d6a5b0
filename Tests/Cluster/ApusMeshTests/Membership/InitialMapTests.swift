import ApusBase
import ApusClusterCore
import ApusProtocol
import ApusStorage
import Foundation
import Testing

@testable import ApusMesh

@Suite("The first partition map of a cluster") struct InitialMapTests {
    private let scratch: TempDirectory = TempDirectory()
    private let network: FakeNetwork = FakeNetwork()

    private func node(_ number: Int = 1) throws -> ClusterAdministrator {
        ClusterAdministrator(
            directory: try MemberDirectory.open(scratch.subpath("n\(number)")),
            profile: Sample.profile(number),
            caller: network, mapTimeout: .zero
        ) { Sample.now }
    }

    private func initialize(_ node: ClusterAdministrator, _ body: String) async throws -> ClusterState {
        _ = try await node.perform(.initialize, Payload(body))
        return try BootstrappedCluster.state(of: try #require(node.directory.membership), in: node.directory)
    }

    private func era(_ value: UInt64) -> MessageEra {
        MessageEra(of: Epoch(rawValue: value + 1), first: .zero)
    }

    /// Stages a backup in a node's directory. `eras` has the latest message era of each non-empty partition.
    private func stage(
        on number: Int = 1, settings: String? = nil, share: Int? = nil, eras: [Int: UInt64] = [:]
    ) throws {
        var tables: [PartitionID: String] = [:]
        for (partition, value) in eras {
            let path: String = scratch.subpath("state-\(partition).db")
            try StoreFile.replace(
                path, with: StagedBackup.emptyStateStore(scratchDirectory: NSTemporaryDirectory()))
            let connection = try Connection(verifying: path)
            let insert = try connection.statement(
                "INSERT INTO item(actor, space, id, body) VALUES(0, \(ItemSpace.outbox.rawValue), ?, ?)")
            try insert.bind(
                copying: [1, 0, 0, 0, 2] + TurnOperation.itemID(era(value).number(after: 0)), at: 1)
            try insert.bind(copying: [1] as [UInt8], at: 2)
            try insert.run()
            try connection.checkpoint(emptying: true)
            tables[PartitionID(partition)] = path
        }
        let ring: HashRing = try #require(HashRing(partitionCount: 4, seed: (1, 2)))
        var origin = StagedBackup.Origin(
            cluster: ClusterID(high: 1, low: 2), ring: ring, settings: settings.map { Array($0.utf8) })
        origin.share = share.flatMap { RestoreShare(plan: 7, number: $0, count: 2) }
        try StagedBackup(directory: scratch.subpath("n\(number)")).stage(origin, tables)
    }

    @Test(
        "By default, a write needs two of three replicas",
        arguments: [
            (#"{"nodes":3}"#, 3, 2), (#"{"nodes":3,"inSyncMin":1}"#, 3, 1),
            (#"{"replicationFactor":1}"#, 1, 1),
            (#"{"nodes":3,"replicationFactor":2}"#, 2, 1), (#"{"replicationFactor":2,"inSyncMin":2}"#, 2, 2),
            (#"{"nodes":5,"replicationFactor":5}"#, 5, 2),
        ])
    func defaultsPutWritesOnTwoDisks(body: String, factor: Int, minimum: Int) async throws {
        let map: ClusterMap = try #require(await initialize(node(), body).map)
        #expect(map.settings.replicationFactor == factor)
        #expect(map.settings.inSyncMin == minimum)
    }

    @Test(
        "Fewer than three nodes need a replication factor",
        arguments: [("{}", 1), (#"{"nodes":2}"#, 2), (#"{"inSyncMin":1}"#, 1)])
    func smallClusterNeedsFactor(body: String, nodeCount: Int) async throws {
        let node: ClusterAdministrator = try node()
        await expectError("--replication-factor \(nodeCount)") { _ = try await initialize(node, body) }
        #expect(node.directory.membership == nil)
    }

    @Test("A cluster with fewer nodes than its in-sync minimum explains why it is unavailable")
    func missingNodesAreExplained() async throws {
        let map: ClusterMap = try #require(await initialize(node(), #"{"replicationFactor":3}"#).map)
        #expect(map.missingNodesAdvice?.contains("until it has 2 nodes") == true)
    }

    @Test("A restored cluster keeps its settings", arguments: ["{}", #"{"nodes":3}"#])
    func restoredClusterKeepsSettings(body: String) async throws {
        try stage(settings: #"{"replicationFactor":2,"inSyncMin":1,"voters":5}"#)
        let map: ClusterMap = try #require(await initialize(node(), body).map)
        #expect(map.settings == ClusterSettings(replicationFactor: 2, inSyncMin: 1, voterTarget: 5))
    }

    @Test("Restored settings with which one node cannot commit need another replication factor")
    func restoredMinimumNeedsItsNodes() async throws {
        try stage(settings: #"{"replicationFactor":3,"inSyncMin":2,"voters":5}"#)
        let node: ClusterAdministrator = try node()
        await expectError("--replication-factor 1") { _ = try await initialize(node, "{}") }
        let map: ClusterMap = try #require(await initialize(node, #"{"replicationFactor":1}"#).map)
        #expect(map.settings == ClusterSettings(replicationFactor: 1, inSyncMin: 1, voterTarget: 5))
    }

    @Test("W250: the map has the highest message era of the restored data")
    func bootstrapStoresHighestEra() async throws {
        try stage(eras: [0: 3, 1: 12, 3: 5])
        #expect(try await initialize(node(), #"{"nodes":3}"#).map?.firstEra == era(12))
    }

    @Test("W250: a node that joins with a share raises the first era")
    func shareRaisesEra() async throws {
        try stage(on: 1, share: 1, eras: [0: 3])
        try stage(on: 2, share: 2, eras: [3: 12])
        let first: ClusterAdministrator = try node(1)
        let control = FakeControlPlane(try await initialize(first, #"{"nodes":3}"#))
        try control.start(NodeID(rawValue: 1))
        first.attach(control)
        network.add(first, at: "10.0.0.1:7420")
        #expect(control.map?.firstEra == era(3))

        let created: TokensDocument.Token = try ClusterAdministrator.decode(
            await first.perform(.createToken, Payload("{}")))
        _ = try await node(2).join("10.0.0.1:7420", with: JoinToken(text: created.token ?? ""))
        #expect(control.map?.firstEra == era(12))
    }
}
