import Apus
import ApusBase
import ApusClusterCore
import ApusGateway
import ApusProtocol
import ApusServer
import ApusStorage
import ArgumentParser
import Foundation
import Logging
import NIOHTTP1
import TestTiers
import Testing

@testable import ApusBackup
@testable import ApusCLI
@testable import ApusMesh

private struct Note: DurableActor {
    struct State: DurableState { var text = "" }
    func run(_ workflow: inout Workflow<Self>) async throws {}
}

private struct Notes: Registry { let note = Note() }

@Suite("Backups include tokens and preserve other clusters' files", .timeLimit(.minutes(5)))
final class BackupSafetyTests {
    private let scratchDirectory = NSTemporaryDirectory() + "apus-backup-safety-\(UUID())"
    private var folder: BackupFolder { BackupFolder(path: scratchDirectory + "/backups") }

    init() throws { try LocalStore(location: folder.path).create() }

    deinit { try? FileManager.default.removeItem(atPath: scratchDirectory) }

    private func start(_ name: String) async throws -> (node: Node, connection: NodeConnection) {
        let node = try await Node.start(
            Notes(), configuration: NodeConfiguration(dataDirectory: "\(scratchDirectory)/\(name)", port: 0),
            logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        ) { Issue.record($0) }
        return (node, NodeConnection(NodeLocation(host: "127.0.0.1", port: node.port)))
    }

    private func restore(to name: String, _ options: String...) async throws {
        try await BackupCommand.Restore.parse(
            [folder.path, "--data", "\(scratchDirectory)/\(name)", "--resume"] + options
        ).run()
    }

    /// Writes a manifest and a one-byte partition file without starting a node, and returns the partition
    /// file's name.
    private func writeFakeBackup(_ name: String, cluster: String, position: UInt64) throws -> String {
        let part = BackupManifest.Part(partition: 0, position: position, hash: "1", bytes: 1)
        let manifest = BackupManifest(release: "", cluster: cluster, partitions: 1, seed: "", parts: [part])
        try JSONEncoder().encode(manifest).write(to: URL(filePath: "\(folder.path)/\(name).json"))
        try Data([0]).write(to: URL(filePath: "\(folder.path)/parts/\(part.mainFile)"))
        return part.mainFile
    }

    @Test("Access tokens are restored on a single node and in a bootstrapped cluster")
    func accessTokensAreRestored() async throws {
        var table = AccessTable()
        table.add(
            AccessGrant(
                digest: Array(repeating: 7, count: AccessGrant.digestBytes), name: "shop", scopes: .call,
                createdAt: Timestamp(rawValue: 1)))
        try await start("first").node.stop()
        try Data(table.encoded()).write(to: URL(filePath: scratchDirectory + "/first/access"))
        let first = try await start("first")
        #expect(try await BackupRun(from: first.connection, to: folder, rate: nil).run().hasAccessTokens)
        try await first.node.stop()

        try await restore(to: "single")
        let single = try await start("single")
        #expect(try await single.connection.send(.POST, "/backup/tokens") == table.encoded())
        try await single.node.stop()

        try await restore(to: "member")
        let directory = try MemberDirectory.open(scratchDirectory + "/member")
        let profile = NodeProfile(meshAddress: "127.0.0.1:1", clientAddress: "127.0.0.1:2")
        let membership = try directory.bootstrap(
            BootstrapOptions(), profile: profile, at: Timestamp(rawValue: 2))
        let (_, stored) = try ConsensusStore.open(
            directory: directory.consensusDirectory, replica: membership.replica)
        #expect(try ClusterState.decode(stored.snapshot.state).map?.access == table)
    }

    @Test("A backup without a session ID is rejected, and does not block the next one")
    func backupNeedsSessionID() async throws {
        let (node, connection) = try await start("first")
        for step in ["hold", "done"] {
            await #expect(throws: OperatorFailure.self) {
                try await connection.send(.POST, "/backup/" + step)
            }
        }
        _ = try await connection.send(.POST, "/backup/hold", Payload(encoding: "next").bytes)
        try await node.stop()
    }

    #if SYSTEM_TIER
    @Test(
        "A backup takes over an expired lease, and the former holder can no longer end the lease", .systemTier
    )
    func expiredLeaseIsTakenOver() async throws {
        let (node, connection) = try await start("first")
        _ = try await connection.send(.POST, "/backup/hold", Payload(encoding: "killed").bytes)
        await #expect(throws: OperatorFailure.self) {
            try await connection.send(.POST, "/backup/end", Payload(encoding: "other").bytes)
        }
        _ = try await BackupRun(from: connection, to: folder, rate: nil).run()
        await #expect(throws: OperatorFailure.self) {
            try await connection.send(.POST, "/backup/done", Payload(encoding: "killed").bytes)
        }
        try await node.stop()
    }
    #endif

    @Test("No node starts after a failed restore, and a partial backup is restored only on request")
    func failedRestoreBlocksStartup() async throws {
        let (node, connection) = try await start("first")
        var manifest = try await folder.manifest(
            BackupRun(from: connection, to: folder, rate: nil).run().name)
        try await node.stop()
        manifest.unavailable = [3]
        _ = try await folder.save(manifest)
        await #expect(throws: ExitCode.self) { try await self.restore(to: "data") }
        await #expect(throws: StoreError.self) { try await self.start("data") }
        #expect(throws: MembershipError.self) { try MemberDirectory.open(self.scratchDirectory + "/data") }
        try await restore(to: "data", "--accept-data-loss")
        try await start("data").node.stop()

        try Data().write(to: URL(filePath: folder.path + "/2001-01-01T00-00-00Z.json"))
        await #expect(throws: ExitCode.self) { try await BackupCommand.List.parse([self.folder.path]).run() }
    }

    @Test("Retention deletes only the cluster's own backups, and no table of a backup in progress")
    func retentionDeletesOnlyOwnBackups() async throws {
        let names = (1...4).map { "2027-01-0\($0)T00-00-00Z" }
        let files = try zip(names, ["a", "b", "b", "b"]).enumerated().map { index, backup in
            try writeFakeBackup(backup.0, cluster: backup.1, position: UInt64(index))
        }
        for (file, age) in [("1-aa.pages", 60.0), ("1-bb.pages", 200_000), ("notes.txt", 200_000)] {
            let path = "\(folder.path)/parts/\(file)"
            try Data([0]).write(to: URL(filePath: path))
            try FileManager.default.setAttributes([.modificationDate: Date() - age], ofItemAtPath: path)
        }
        try await BackupRetention(in: folder, of: "b").prune(toNewest: 2)
        #expect(try await folder.backupNames() == [names[0], names[2], names[3]])
        let left = try FileManager.default.contentsOfDirectory(atPath: folder.path + "/parts")
        #expect(Set(left) == [files[0], files[2], files[3], "1-aa.pages", "notes.txt"])
        #expect(try await folder.backupName(at: nil, of: "a") == names[0])
    }

    @Test("Backups within one second do not replace each other, and none has a future name")
    func rapidBackupsAreKept() async throws {
        var names: [String] = []
        for cluster in ["a", "a", "a", "b"] {
            let manifest = BackupManifest(release: "0", cluster: cluster, partitions: 1, seed: "0", parts: [])
            names.append(try await folder.save(manifest))
            #expect(names.last! <= Date().formatted(.iso8601).replacing(":", with: "-"))
        }
        #expect(try await folder.backupNames() == names)
    }

    @Test("A restore from a folder with several clusters needs --cluster")
    func sharedFolderNeedsClusterFlag() async throws {
        let (node, connection) = try await start("first")
        let made = try await BackupRun(from: connection, to: folder, rate: nil).run()
        try await node.stop()
        _ = try writeFakeBackup("2001-01-01T00-00-00Z", cluster: "other", position: 1)
        await #expect(throws: ExitCode.self) { try await self.restore(to: "data") }
        try await restore(to: "data", "--cluster", String(made.cluster.prefix(6)))
        #expect(
            try StagedBackup(directory: scratchDirectory + "/data").origin()?.cluster
                == ClusterID(made.cluster))
    }

    @Test(
        "A URL is not treated as a folder", arguments: ["GS://b", "s3:/b", "file:///b", ""])
    func urlIsNotTreatedAsFolder(path: String) {
        #expect(throws: (any Error).self) { try BackupCommand.Create.parse(["--to", path]) }
        #expect(throws: (any Error).self) { try BackupCommand.List.parse([path]) }
    }

    @Test("A folder name may contain a colon", arguments: ["./s3:/b", "/mnt/a://b", "daily:1"])
    func folderNameMayContainColon(path: String) { #expect(LocalStore.validationError(for: path) == nil) }

    @Test("An actor whose key ends in a route name, such as history, is routed correctly")
    func keyMayEndInRouteWords() throws {
        let words = ["history", "actions", "queues", "database", "events", "await", "query"] + Steering.names
        for parts in words.flatMap({ [[$0], ["u", $0], ["u", $0, "x1"], [$0, $0, $0]] }) {
            let address = ActorAddress(kind: try ActorKind("note"), key: try ActorKey(parts))
            let requests: [(String, String, OperationDefinition)] = [
                ("GET", "", .describe), ("DELETE", "", .destroy), ("GET", "/history", .history),
                ("POST", "/pause", Steering(.pause(reason: "")).definition), ("POST", "/await", .awaitRun),
                ("POST", "/database/query", DatabaseRequest(.query, Payload("{}")).definition),
                ("POST", "/actions/a", .action),
            ]
            for (method, suffix, verb) in requests {
                let path = address.requestPath + suffix
                // In the short form, an encoded letter keeps a key part from being read as a route.
                let later: [String] = parts.dropFirst().map { part in
                    "%" + String(Array(part.utf8)[0], radix: 16) + part.dropFirst()
                }
                let shortPath: String = "/actors/note/" + ([parts[0]] + later).joined(separator: "/")
                for uri in [path, shortPath + suffix] {
                    #expect(
                        try HTTPRoute(method: method, uri: uri)
                            == .actor(address, verb, verb == .action ? ["name": "a"] : [:]))
                }
            }
        }
    }
}
