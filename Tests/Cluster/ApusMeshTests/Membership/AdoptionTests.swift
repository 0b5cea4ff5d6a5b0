import ApusBase
import ApusClusterCore
import ApusProtocol
import ApusStorage
import Foundation
import Testing

@testable import ApusMesh

@Suite("Adopting a single node's directory") struct AdoptionTests {
    private let scratch = TempDirectory()

    private static func openSingleNode(_ path: String) throws -> StoreIdentity {
        var configuration = StoreConfiguration(directory: path)
        configuration.partitionCount = 4
        let store = try PartitionStore.open(configuration)
        try IdentityCopy.save(store.identity, in: path)
        try store.close()
        return store.identity
    }

    private static func stager(_ single: StoreIdentity) -> SingleNodeAdoption.Stager {
        { _, target in
            try StagedBackup(directory: target).stage(.init(cluster: single.cluster, ring: single.ring), [:])
        }
    }

    @discardableResult
    private static func bootstrap(_ directory: MemberDirectory) throws -> Membership {
        try directory.bootstrap(BootstrapOptions(), profile: Sample.profile, at: Sample.now)
    }

    @Test("D321: a crash after any step leaves the single node or the member, and init can be repeated")
    func crashLeavesOldNodeOrMember() throws {
        for count in 0... {
            let path = scratch.subpath("n\(count)")
            let single = try Self.openSingleNode(path)
            let adoption = SingleNodeAdoption(of: path)
            let steps = try adoption.prepare { target in
                try Self.stager(single)(DirectoryLock(directory: path), target)
                try Self.bootstrap(MemberDirectory.open(target))
            }
            for step in steps.prefix(count) { try adoption.perform(step) }
            let isCommitted = steps.prefix(count).contains(.commit)
            #expect(((try? Self.openSingleNode(path)) == nil) == isCommitted)

            let directory = try MemberDirectory.open(path, adoptingWith: Self.stager(single))
            #expect(directory.awaitsAdoption == !isCommitted)
            let membership = try directory.membership ?? Self.bootstrap(directory)
            #expect(membership.cluster == single.cluster && membership.constants.ring == single.ring)
            #expect(directory.canAdmitNodes && !directory.awaitsAdoption)
            let names = try StoreFile.fileNames(in: path).sorted()
            #expect(names == ["cluster", "control", "identity", "identity.lock", "lanes", "parts"])
            _ = try ConsensusStore.open(directory: directory.consensusDirectory, replica: membership.replica)
            try PartitionStore.open(try #require(directory.storeConfiguration), holding: directory.lock)
                .close()
            if count == steps.count { break }
        }
    }

    @Test("A failed copy, a linked folder and a join leave the single node unchanged")
    func rejectionsChangeNothing() async throws {
        let path = scratch.subpath("n1")
        let single = try Self.openSingleNode(path)
        do {
            let directory = try MemberDirectory.open(path) { lock, target in
                try Self.stager(single)(lock, target)
                throw MembershipError.invalid("the disk is full")
            }
            expectError("whose data was not changed: the disk is full") { try Self.bootstrap(directory) }
            #expect(!StoreFile.exists(path + "/adoption.incomplete"))
            let authority = try ClusterAuthority(cluster: single.cluster, at: Sample.now)
            await expectError("run `apus cluster init` on this node") {
                _ = try await directory.join(
                    with: JoinToken(for: authority.certificate), at: "a:1", profile: Sample.profile,
                    over: UnusedSeed())
            }
            try StoreFile.rename(path + "/parts", to: scratch.subpath("parts"))
            try FileManager.default.createSymbolicLink(
                atPath: path + "/parts", withDestinationPath: scratch.subpath("parts"))
            expectError("parts is a link or a mount point") { try Self.bootstrap(directory) }
        }
        #expect(try Self.openSingleNode(path).store == single.store)
    }

    @Test("A partition count that the data overrides is reported", arguments: [nil, 4, 32])
    func ignoredPartitionCountIsReported(requested: Int?) async throws {
        let path = scratch.subpath("n1")
        let directory = try MemberDirectory.open(path, adoptingWith: Self.stager(Self.openSingleNode(path)))
        let node = ClusterAdministrator(
            directory: directory, profile: Sample.profile, caller: UnusedSeed(), mapTimeout: .zero
        ) { Sample.now }
        let before: ClusterDocument = try ClusterAdministrator.decode(await node.perform(.describe, .null))
        #expect(before.awaitsAdoption == true && before.hasData == true)
        let request = try ClusterAdministrator.json(
            ClusterRequest.Initialize {
                $0.partitions = requested
                $0.replicationFactor = 1
            })
        let after: ClusterDocument = try ClusterAdministrator.decode(await node.perform(.initialize, request))
        #expect(after.partitions == 4 && after.awaitsAdoption == nil)
        #expect(after.message?.contains("was ignored, because the existing data has 4") == (requested == 32))
    }

    private struct UnusedSeed: SeedCaller {
        func post(_ body: [UInt8], to path: String, at seed: String) async throws -> SeedReply {
            Issue.record("the node contacted the seed")
            return SeedReply(status: 500, body: [])
        }
    }
}
