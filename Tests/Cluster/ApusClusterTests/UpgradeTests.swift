#if SYSTEM_TIER
import ApusBase
import ApusClusterCore
import ApusMesh
import ApusProtocol
import ApusRuntime
import ApusStorage
import TestTiers
import Testing

@testable import ApusCluster

@Suite("Members of a cluster with different releases", .systemTier, .serialized)
struct UpgradeTests {
    private final class RunningCluster {
        let lab: ClusterLab
        var members: [Int: ClusterMember] = [:]
        var hosts: [Int: RecordingHost] = [:]

        init(_ lab: ClusterLab) { self.lab = lab }

        func start(_ number: Int, keeping: FormatVersion = .current) async throws {
            members[number] = try await lab.start(
                number,
                configure: { $0.automaticFormatVersion = keeping },
                host: { store, _ in
                    let host = RecordingHost(store)
                    hosts[number] = host
                    return host
                })
        }

        /// Waits until every member has a matching map, and returns the newest of those maps.
        @discardableResult
        func waitForMap(
            _ what: String, where isMatch: @escaping @Sendable (ClusterMap) -> Bool
        ) async throws -> ClusterMap {
            var maps: [ClusterMap] = []
            for mapCache in members.values.map(\.control.maps) {
                maps.append(try await withTimeout(what) { await mapCache.first(where: isMatch) })
            }
            return try #require(maps.max { $0.version < $1.version })
        }

        var markedVersions: [FormatVersion?] { members.values.map(\.replicas.store.markedVersion) }

        func stop() async {
            for number in members.keys.sorted() { await members[number]?.abandon() }
        }
    }

    @Test("Every member raises its format version once no node keeps the older one")
    func versionRisesAtEveryMember() async throws {
        let cluster = RunningCluster(try ClusterLab(formatVersion: .v10))
        try await cluster.start(1)
        try await cluster.start(2)
        try await cluster.start(3, keeping: .v10)
        let map = try await cluster.waitForMap("three nodes") { ClusterLab.isSettled($0, nodes: 3) }
        let first = try #require(cluster.members[1])
        let old = try #require(map[ClusterLab.node(3)])
        try await withTimeout("the third node's release") {
            while await first.formats.upgrade.release(of: old) == .unknown { await Task.yield() }
        }
        #expect(cluster.markedVersions == [.v10, .v10, .v10] && first.control.maps.formatVersion == .v10)
        #expect(cluster.hosts[1]?.store.formatVersion == .v10)

        await cluster.members[3]?.abandon()
        try await cluster.start(3)
        try await cluster.waitForMap("the newest version") { $0.formatVersion == .current }
        #expect(cluster.markedVersions == [.current, .current, .current])
        #expect(cluster.hosts.values.allSatisfy { $0.store.formatVersion == .current })
        await cluster.stop()
    }

    @Test("W250: the upgrade to version 11 adds the first era of the members' data to the map")
    func upgradeStoresFirstEra() async throws {
        let cluster = RunningCluster(try ClusterLab(formatVersion: .v10))
        let era = MessageEra(of: Epoch(rawValue: 13), first: .zero)
        let folder: String = cluster.lab.path(1) + "/parts/0002"
        try StoreFile.createDirectory(folder)
        try StoreFile.replace(
            folder + "/state.db", with: StagedBackup.emptyStateStore(scratchDirectory: folder))
        do {
            let connection = try Connection(verifying: folder + "/state.db")
            try connection.execute("INSERT INTO item VALUES(0, \(ItemSpace.outbox.rawValue), x'00', x'010C')")
            try connection.checkpoint(emptying: true)
        }
        for number in 1...3 { try await cluster.start(number) }
        let map = try await cluster.waitForMap("version 11") { $0.formatVersion >= .v11 }
        #expect(map.firstEra == era)
        #expect(cluster.hosts.values.allSatisfy { $0.store.firstEra == era })
        await cluster.stop()
    }

    @Test("An error with too many metadata entries is truncated instead of rejected")
    func errorWithMoreMetadataThanPeerDecodesStillArrives() throws {
        let metadata = Dictionary(uniqueKeysWithValues: (0..<300).map { ("field-\($0)", "invalid") })
        let sent = ActorError("invalid", "many fields", group: "user", metadata: metadata)
        let answer = try PeerResponse.decode(PeerResponse(id: 1, body: .failure(sent)).encoded())
        guard case .failure(let received) = answer.body else { throw ClusterLab.Failure.setup }
        #expect(received.code == "invalid" && received.metadata.count == PeerResponse.metadataMax)
    }

    @Test("A record larger than a frame is replicated")
    func recordLargerThanFrameIsReplicated() async throws {
        let settings = ClusterSettings(replicationFactor: 2, inSyncMin: 2)
        let cluster = RunningCluster(try ClusterLab(members: 2, partitions: 1, settings: settings))
        try await cluster.start(1)
        try await cluster.start(2)
        let map = try await cluster.waitForMap("two replicas") { ClusterLab.isSettled($0, nodes: 2) }
        let partition = PartitionID(0)
        let owner = Int(try #require(map[partition]?.owner).node.rawValue)
        let host = try #require(cluster.hosts[owner])
        let follower = try #require(cluster.members[3 - owner]).replicas.store
        let address = try ActorAddress(kind: ActorKind("large"), key: ActorKey(["a"]))
        let state = [UInt8](repeating: 7, count: 17 << 20)
        let isWhole = try await withTimeout("the follower's replica") {
            while await host.write(address, state, to: partition) == .notOwner {
                try await Task.sleep(for: .milliseconds(50))
            }
            while true {
                if let actor = try follower.actor(at: address, in: partition) { return actor.state == state }
                try await Task.sleep(for: .milliseconds(20))
            }
        }
        #expect(isWhole)
        await cluster.stop()
    }
}
#endif
