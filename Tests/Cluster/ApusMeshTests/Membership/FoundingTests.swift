import ApusBase
import ApusClusterCore
import ApusStorage
import Foundation
import Testing

@testable import ApusMesh

@Suite("Bootstrapping a cluster") struct FoundingTests {
    @Test("D29: bootstrapping stores the node's identity and makes it the only voter")
    func bootstrapCreatesSoleVoter() throws {
        let scratch = TempDirectory()
        let path = scratch.subpath("n1")
        var founding = BootstrapOptions(partitionCount: 8)
        founding.settings.replicationFactor = 4
        let made: Membership
        do {
            let directory = try MemberDirectory.open(path)
            #expect(directory.membership == nil && !directory.canAdmitNodes)
            #expect(directory.storeConfiguration == nil)
            made = try directory.bootstrap(founding, profile: Sample.profile, at: Sample.now)
            #expect(directory.canAdmitNodes)
        }
        let directory = try MemberDirectory.open(path)
        let membership = try #require(directory.membership)
        #expect(membership.record == made.record && membership.record.origin == .founded)
        #expect(membership.record.node == NodeID(rawValue: 1))
        #expect(membership.peers.map(\.address) == [MeshAddress(host: "10.0.0.1", port: 7430)])
        #expect(membership.credentials.identity.cluster == made.cluster)
        #expect(directory.canAdmitNodes)

        let (_, persistent) = try ConsensusStore.open(
            directory: directory.consensusDirectory, replica: membership.replica)
        #expect(persistent.snapshot.configuration.voters == [membership.replica])
        let map = try #require(try ClusterState.decode(persistent.snapshot.state).map)
        #expect(map.constants == membership.constants && map.settings == founding.settings)
        #expect(map.partitions.allSatisfy { $0.inSync == [membership.replica] && $0.owner == nil })
        #expect(map.nodes.map(\.profile) == [Sample.profile])

        let store = try PartitionStore.open(
            try #require(directory.storeConfiguration), holding: directory.lock)
        #expect(store.identity.store == membership.record.store && store.identity.role == .member)
        #expect(store.identity.incarnation.rawValue == 0)
        try store.close()
    }

    @Test("A member's directory cannot be bootstrapped again")
    func secondBootstrapIsRejected() throws {
        let scratch = TempDirectory()
        let path = scratch.subpath("n1")
        let first = try MemberDirectory.open(path)
            .bootstrap(BootstrapOptions(partitionCount: 4), profile: Sample.profile, at: Sample.now)
        let directory = try MemberDirectory.open(path)
        expectError("already") {
            _ = try directory.bootstrap(
                BootstrapOptions(partitionCount: 4), profile: Sample.profile, at: Sample.now)
        }
        #expect(directory.membership?.record == first.record)
    }

    @Test("Bootstrapping restores a staged backup, even after an interrupted attempt")
    func bootstrapRestoresStagedBackup() throws {
        let scratch = TempDirectory()
        let (path, tables) = (scratch.subpath("n1"), scratch.subpath("tables.db"))
        try Connection(path: tables, create: true)
            .execute(
                """
                CREATE TABLE meta(id, appliedEpoch, appliedPosition, appliedHash, appliedTime);
                INSERT INTO meta VALUES(1, 1, 1, 1, 1);
                CREATE TABLE item(actor, space, id, body);
                PRAGMA user_version = 1
                """)
        let origin = StagedBackup.Origin(
            cluster: ClusterID(high: 7, low: 8),
            ring: try #require(HashRing(partitionCount: 16, seed: (1, 2))))
        try StagedBackup(directory: path).stage(origin, [PartitionID(3): tables])
        // Create the files that a crashed bootstrap attempt could have left behind.
        try FileManager.default.createDirectory(
            atPath: path + "/parts/0003", withIntermediateDirectories: true)
        try FileManager.default.copyItem(atPath: tables, toPath: path + "/parts/0003/state.db")
        #expect(throws: Never.self) {
            try StagedBackup(directory: path).stage(origin, [PartitionID(3): tables])
        }
        let membership = try MemberDirectory.open(path)
            .bootstrap(BootstrapOptions(), profile: Sample.profile, at: Sample.now)
        #expect(membership.constants.ring == origin.ring && membership.cluster == origin.cluster)
        #expect(FileManager.default.fileExists(atPath: path + "/parts/0003/state.db"))
    }

    @Test("D30: a second process cannot open a locked directory")
    func lockedDirectoryIsRejected() throws {
        let scratch = TempDirectory()
        let first = try MemberDirectory.open(scratch.subpath("n1"))
        expectError("in use by another process") { _ = try MemberDirectory.open(scratch.subpath("n1")) }
        withExtendedLifetime(first) {}
    }

    @Test("Invalid options are rejected before anything is written")
    func invalidOptionsAreRejected() throws {
        let scratch = TempDirectory()
        let directory = try MemberDirectory.open(scratch.subpath("n1"))
        var settings = BootstrapOptions(partitionCount: 4)
        settings.settings.voterTarget = 2
        let cases: [(BootstrapOptions, NodeProfile, String)] = [
            (BootstrapOptions(partitionCount: 3), Sample.profile, "power of two"),
            (settings, Sample.profile, "voters must be 1, 3 or 5"),
            (
                BootstrapOptions(partitionCount: 4),
                NodeProfile(meshAddress: "nowhere", clientAddress: "x:1"),
                "--advertise"
            ),
        ]
        for (founding, profile, sentence) in cases {
            expectError(sentence) { _ = try directory.bootstrap(founding, profile: profile, at: Sample.now) }
        }
        #expect(!FileManager.default.fileExists(atPath: scratch.subpath("n1/cluster/draft")))
        _ = try directory.bootstrap(
            BootstrapOptions(partitionCount: 4), profile: Sample.profile, at: Sample.now)
    }

    @Test("R12: a member directory with missing files is rejected and never reformatted")
    func incompleteDirectoryIsRejected() throws {
        let scratch = TempDirectory()
        _ = try MemberDirectory.open(scratch.subpath("n1"))
            .bootstrap(BootstrapOptions(partitionCount: 4), profile: Sample.profile, at: Sample.now)
        func without(_ name: String) throws -> MemberDirectory {
            let path = scratch.copy("n1", to: "copy")
            try FileManager.default.removeItem(atPath: path + "/" + name)
            return try MemberDirectory.open(path)
        }
        expectError("no cluster/member file") { _ = try without("cluster/member") }
        expectError("node.pem failed") { _ = try without("cluster/node.pem") }
        expectError("authority.key failed") { _ = try without("cluster/authority.key") }
        let directory = try without("identity")
        expectError("the identity file is missing") {
            _ = try PartitionStore.open(
                try #require(directory.storeConfiguration), holding: directory.lock)
        }
        let other = try without("control/control.db")
        expectError("is missing") {
            _ = try ConsensusStore.open(
                directory: other.consensusDirectory,
                replica: try #require(other.membership?.replica))
        }
        expectError("mode 644") {
            let path = scratch.copy("n1", to: "copy")
            chmod(path + "/cluster/authority.key", 0o644)
            _ = try MemberDirectory.open(path)
        }
    }

    @Test("R32: replacing a store resumes after a crash, and keeps the old files", arguments: 0...5)
    func replacementResumesAfterCrash(stage: Int) throws {
        let scratch = TempDirectory()
        let path: String = scratch.subpath("n1")
        let old: Membership = try MemberDirectory.open(path)
            .bootstrap(BootstrapOptions(partitionCount: 4), profile: Sample.profile, at: Sample.now)
        let record: MembershipRecord = try MemberDirectory.open(path).beginReplacement(of: old.record)
        let kept: String = "\(path)/damaged/\(old.record.store)"
        let names: [String] = ["identity", "control", "lanes", "parts"]
        try FileManager.default.createDirectory(atPath: kept + ".new", withIntermediateDirectories: true)
        for name in names.prefix(stage) { try StoreFile.rename("\(path)/\(name)", to: "\(kept).new/\(name)") }
        if stage > names.count {
            // Undo only the last step.
            try MemberDirectory.open(path).finishReplacement(of: old.record.store, with: record)
            try StoreFile.rename(path + "/cluster/member", to: path + "/cluster/replacement")
            try StoreFile.replace(path + "/cluster/member", with: MembershipFile.encode(old.record))
        }
        let directory = try MemberDirectory.open(path)
        #expect(try directory.beginReplacement(of: old.record) == record)
        try directory.finishReplacement(of: old.record.store, with: record)
        #expect(try directory.pendingReplacement() == nil)
        let replica: ReplicaID = try #require(directory.membership?.replica)
        #expect(replica != old.replica)
        let log = try ConsensusStore.open(directory: directory.consensusDirectory, replica: replica).state
        #expect(log.snapshot.state.isEmpty)
        #expect(try PartitionStore.storedIdentity(in: kept)?.store == old.record.store)
        try PartitionStore.open(try #require(directory.storeConfiguration), holding: directory.lock).close()
    }

    @Test("R32: the old copy of a partition is deleted only after the partition is fully replicated")
    func oldFilesOutliveMissingReplicas() throws {
        let scratch = TempDirectory()
        let directory = try MemberDirectory.open(scratch.subpath("n1"))
        var options = BootstrapOptions(partitionCount: 2)
        options.settings = ClusterSettings(replicationFactor: 1)
        let old: Membership = try directory.bootstrap(options, profile: Sample.profile, at: Sample.now)
        let log = try ConsensusStore.open(directory: directory.consensusDirectory, replica: old.replica).state
        var state = try ClusterState.decode(log.snapshot.state)
        for name in ["0000", "0001"] { try StoreFile.createDirectory(directory.path + "/parts/" + name) }
        let record: MembershipRecord = try directory.beginReplacement(of: old.record)
        try directory.finishReplacement(of: old.record.store, with: record)
        try StoreFile.replace(directory.damagedPath + "/notes", with: [])
        func keptPartitions(after commands: [Command]) throws -> [String] {
            _ = state.apply(ClusterEntry(time: Sample.now, commands: commands), at: state.appliedIndex + 1)
            try directory.deleteReplacedFiles(accordingTo: try #require(state.map))
            return try StoreFile.fileNames(in: "\(directory.damagedPath)/\(old.record.store)/parts").sorted()
        }
        let registration = Registration(
            cluster: old.cluster, node: record.node, store: record.store,
            lastIncarnation: Incarnation(rawValue: 0), profile: Sample.profile, formats: .newestSupported)
        let instance = NodeIncarnation(
            node: record.node, incarnation: Incarnation(rawValue: 2), store: record.store)
        #expect(try keptPartitions(after: []) == ["0000", "0001"])
        #expect(
            try keptPartitions(after: [.register(registration), .confirm(instance)]) == ["0000", "0001"])
        for (partition, expected) in [(PartitionID(0), ["0001"]), (PartitionID(1), [])] {
            let revision: Revision = try #require(state.map?[partition]?.revision)
            let promotion: Command = .forcePromote(partition, revision, to: instance, acceptsDataLoss: true)
            #expect(try keptPartitions(after: [promotion]) == expected)
        }
        #expect(try StoreFile.fileNames(in: directory.damagedPath) == ["notes"])
    }

    @Test("A single node's data directory is rejected and left unchanged")
    func singleNodeDirectoryIsRejected() throws {
        let scratch = TempDirectory()
        let store = try PartitionStore.open(StoreConfiguration(directory: scratch.subpath("n1")))
        let identity = store.identity
        try store.close()
        expectError("a single node, which cannot join a cluster") {
            _ = try MemberDirectory.open(scratch.subpath("n1"))
        }
        // A single node's directory is rejected even if it has the `draft` file of an interrupted bootstrap.
        try Data("apus-draft 1\n".utf8).write(to: URL(filePath: scratch.subpath("n1/cluster/draft")))
        expectError("a single node, which cannot join a cluster") {
            _ = try MemberDirectory.open(scratch.subpath("n1"))
        }
        let again = try PartitionStore.open(StoreConfiguration(directory: scratch.subpath("n1")))
        #expect(again.identity.store == identity.store && again.identity.incarnation.rawValue == 2)
        try again.close()
    }

    @Test("Data without an identity file is not deleted, even after an interrupted bootstrap")
    func dataWithoutIdentityIsPreserved() throws {
        let scratch = TempDirectory()
        try PartitionStore.open(StoreConfiguration(directory: scratch.subpath("n1"))).close()
        let path = scratch.subpath("n1")
        try FileManager.default.removeItem(atPath: path + "/identity")
        try FileManager.default.createDirectory(
            atPath: path + "/parts/00c7", withIntermediateDirectories: true)
        for hasDraft in [false, true] {
            if hasDraft {
                try Data("apus-draft 1\n".utf8).write(to: URL(filePath: path + "/cluster/draft"))
            }
            expectError("actor data") { _ = try MemberDirectory.open(path) }
        }
        #expect(FileManager.default.fileExists(atPath: path + "/parts/00c7"))
    }

    @Test("Bootstrapping can be retried after a crash at any stage", arguments: 0..<7)
    func bootstrapCanBeRetriedAfterCrash(_ lost: Int) throws {
        let scratch = TempDirectory()
        let first = try MemberDirectory.open(scratch.subpath("n1"))
            .bootstrap(BootstrapOptions(partitionCount: 4), profile: Sample.profile, at: Sample.now)
        // Simulate a crash during bootstrap: remove the last `lost` of these files, which are listed in
        // creation order, and restore the draft file.
        let parts = [
            "control", "lanes", "parts", "identity", "cluster/authority.key", "cluster/authority.pem",
            "cluster/node.pem", "cluster/peers",
        ]
        let path = scratch.copy("n1", to: "copy")
        for part in ["cluster/member"] + parts.suffix(lost) {
            try FileManager.default.removeItem(atPath: path + "/" + part)
        }
        let draft = "apus-draft 1\nstore \(first.record.store)\n"
        try Data(draft.utf8).write(to: URL(filePath: path + "/cluster/draft"))
        let directory = try MemberDirectory.open(path)
        #expect(directory.membership == nil)
        let second = try directory.bootstrap(
            BootstrapOptions(partitionCount: 8), profile: Sample.profile, at: Sample.now)
        #expect(second.cluster != first.cluster && second.constants.ring.partitionCount == 8)
        let (_, state) = try ConsensusStore.open(
            directory: directory.consensusDirectory, replica: second.replica)
        #expect(try ClusterState.decode(state.snapshot.state).map?.constants == second.constants)
        try PartitionStore.open(
            try #require(directory.storeConfiguration), holding: directory.lock
        ).close()
        #expect(!FileManager.default.fileExists(atPath: path + "/cluster/draft"))
    }

    @Test("R15: a draft file never causes a previously started member to be erased")
    func draftNeverErasesStartedMember() throws {
        let scratch = TempDirectory()
        let path = scratch.subpath("n1")
        do {
            let directory = try MemberDirectory.open(path)
            _ = try directory.bootstrap(
                BootstrapOptions(partitionCount: 4), profile: Sample.profile, at: Sample.now)
            let store = try PartitionStore.open(
                try #require(directory.storeConfiguration), holding: directory.lock)
            try store.recordIncarnation(Incarnation(rawValue: 2))
            try store.close()
        }
        try FileManager.default.moveItem(
            atPath: path + "/cluster/member", toPath: path + "/cluster/draft")
        expectError("no cluster/member file") { _ = try MemberDirectory.open(path) }
    }

    @Test("Voter addresses persist across restarts and can be edited manually")
    func voterAddressesPersist() throws {
        let scratch = TempDirectory()
        let path = scratch.subpath("n1")
        do {
            let directory = try MemberDirectory.open(path)
            let membership = try directory.bootstrap(
                BootstrapOptions(partitionCount: 4), profile: Sample.profile, at: Sample.now)
            let control = FakeControlPlane(try BootstrappedCluster.state(of: membership, in: directory))
            var moved = Sample.profile
            moved.meshAddress = "n1.example:9000"
            control.apply([
                .register(
                    Registration(
                        cluster: membership.cluster, node: membership.record.node,
                        store: membership.record.store, lastIncarnation: Incarnation(rawValue: 0),
                        profile: moved, formats: .newestSupported))
            ])
            let stored = StoredKnowledge(peers: membership.peers, savedMap: nil, log: nil)
            var knowledge = ClusterKnowledge(of: membership.record.node, at: nil, stored: stored)
            let record = knowledge.follow(try #require(control.map), isRegistered: true)
            try directory.save(try #require(record))
            #expect(directory.savedMap()?.map == control.map)
        }
        #expect(
            try String(contentsOfFile: path + "/cluster/peers", encoding: .utf8)
                == "apus-peers 1\n1 n1.example:9000\n")
        let edited = "\u{FEFF}apus-peers 1\r\n1\t[fe80::1]:7 \r\n \r\n2 b:8"
        try Data(edited.utf8).write(to: URL(filePath: path + "/cluster/peers"))
        #expect(
            try MemberDirectory.open(path).membership?.peers.map { "\($0.node.rawValue) \($0.address)" }
                == ["1 [fe80::1]:7", "2 b:8"])
    }
}
