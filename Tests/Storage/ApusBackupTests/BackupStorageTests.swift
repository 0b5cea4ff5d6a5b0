#if SYSTEM_TIER
import Apus
import ApusClient
import ApusServer
import ArgumentParser
import Foundation
import Logging
import TestSupport
import TestTiers
import Testing

@testable import ApusBackup
@testable import ApusCLI
@testable import ApusS3

private struct Archivist: DurableActor {
    struct State: DurableState {
        var count = 0
        var text = ""
    }
    struct Actions: Declarations {
        let count = Query<Int> { $0.state.count }
        let add = Action<Int, NoOutput> { turn, amount in turn.state.count += amount }
        let write = Action<String, NoOutput> { turn, text in turn.state.text = text }
    }
}

private struct Library: Registry { let archivist = Archivist() }

@Suite("Backups in folders and buckets", .systemTier, .timeLimit(.minutes(5)))
final class BackupStorageTests {
    enum Storage { case folder, bucket }

    /// The S3 server needs Python.
    static let storages: [Storage] = TestTier.choose(quick: [.folder], system: [.folder, .bucket])

    private let scratchDirectory = NSTemporaryDirectory() + "apus-backup-storage-\(UUID())"

    init() throws {
        try FileManager.default.createDirectory(atPath: scratchDirectory, withIntermediateDirectories: true)
    }

    deinit { try? FileManager.default.removeItem(atPath: scratchDirectory) }

    /// Returns the URL of a new backup destination, the command-line options to access it, and its
    /// `BackupFolder`.
    private func open(
        _ storage: Storage, prefix: String = "backups", secret: String = "test-secret"
    ) async throws -> (url: String, options: [String], folder: BackupFolder) {
        guard storage == .bucket else {
            return (scratchDirectory + "/backups", [], BackupFolder(path: scratchDirectory + "/backups"))
        }
        let options = try await S3Server.shared.options(
            credentialsFile: scratchDirectory + "/credentials", secret: secret)
        let url = "s3://\(prefix)/\(UUID())/a b+ü&=%41/"
        return (url, options, try S3Options.parse(options).folder(at: url, environment: [:]))
    }

    private func withNode<Value>(
        _ name: String = "data", _ body: (NodeConnection, Client<Library>) async throws -> Value
    ) async throws -> Value {
        let node = try await Node.start(
            Library(),
            configuration: NodeConfiguration(dataDirectory: "\(scratchDirectory)/\(name)", port: 0),
            logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        ) { Issue.record($0) }
        let client = try Client(Library.self, node: "http://127.0.0.1:\(node.port)")
        let result: Result<Value, any Error>
        do {
            result = .success(
                try await body(NodeConnection(.init(host: "127.0.0.1", port: node.port)), client))
        } catch { result = .failure(error) }
        await client.close()
        try await node.stop()
        return try result.get()
    }

    private func runCommand(_ arguments: [String]) async throws {
        var command = try #require(try OperatorCommand.parseAsRoot(arguments) as? any AsyncParsableCommand)
        try await command.run()
    }

    /// Writes enough text to actor `a` to fill about 100 distinct database pages, and adds 1 to its counter.
    private func fill(_ client: Client<Library>) async throws {
        try await client.archivist("a").write((0..<70_000).map(String.init).joined(separator: " "))
        try await client.archivist("a").add(1)
    }

    /// Renames a backup to an earlier time, so that another backup in the same second does not replace it.
    private func rename(_ name: String, to older: String, in folder: BackupFolder) async throws {
        try await folder.store.write(
            #require(try await folder.store.read(name + ".json")), to: older + ".json")
        try await folder.store.delete(name + ".json")
    }

    private func restoredCount(_ arguments: [String]) async throws -> Int {
        let name = UUID().uuidString
        try await runCommand(
            ["backup", "restore", "--resume"] + arguments + ["--data", "\(scratchDirectory)/\(name)"])
        return try await withNode(name) { try await $1.archivist("a").count() }
    }

    @Test("The attributes of one file equal its entry in a listing", arguments: storages)
    func attributesEqualListing(storage: Storage) async throws {
        let store = try await open(storage).folder.store
        try await store.write([1, 2, 3], to: "parts/whole")
        try await store.write([], to: "parts/empty")
        let listed = try #require(try await store.list("parts")["whole"])
        #expect(try await store.attributes(of: "parts/whole") == listed)
        #expect(try await store.attributes(of: "parts/empty")?.bytes == 0)
        #expect(try await store.attributes(of: "parts/absent") == nil)
    }

    @Test("A backup stores only changed pages, and every backup restores", arguments: storages)
    func backupStoresOnlyChangedPages(storage: Storage) async throws {
        let (url, options, folder) = try await open(storage, prefix: "backups/flaky")
        let newest: BackupRun.Outcome = try await withNode { node, client in
            try await fill(client)
            let first = try await BackupRun(from: node, to: folder, rate: nil).run()
            try await rename(first.name, to: "2001-01-01T00-00-00Z", in: folder)
            try await client.archivist("a").add(1)
            let second = try await BackupRun(from: node, to: folder, rate: nil).run()
            #expect(second.copiedBytes > 0 && second.copiedBytes < first.copiedBytes / 4)

            let restore = ["actors", "restore", "archivist", "a", "--yes", "--from", url] + options
            try await runCommand(restore + ["--node", "\(node.location)", "--at", "2001-01-01"])
            #expect(try await client.archivist("a").count() == 1)
            try await runCommand(restore + ["--node", "\(node.location)", "--undo"])
            #expect(try await client.archivist("a").count() == 2)
            return second
        }
        try await runCommand(["backup", "list", url] + options)
        #expect(try await restoredCount([url, "--at", "2001-01-01"] + options) == 1)
        var retention = BackupRetention(in: folder, of: newest.writer)
        retention.ownership = BackupOwnership(writer: newest.writer, lineages: newest.lineages)
        try await retention.prune(toNewest: 1)
        let names = try await folder.backupNames()
        try #require(names.count == 1)
        let listed = try await folder.manifest(names[0]).parts.flatMap(\.files)
        #expect(Set(try await folder.store.list("parts").keys) == Set(listed))
        try await runCommand(["backup", "verify", url] + options)
        #expect(try await restoredCount([url] + options) == 2)
    }

    @Test("Damaged pages and missing packs are detected, and a new backup repairs them")
    func fullBackupRepairsDamage() async throws {
        let (url, _, folder) = try await open(.folder)
        try await withNode { node, client in
            try await fill(client)
            let create = ["backup", "create", "--to", url, "--node", "\(node.location)"]
            func newest() async throws -> (part: BackupManifest.Part, pack: String) {
                let part = try #require(try await folder.manifest(folder.backupName(at: nil)).parts.first)
                return (part, "parts/" + part.packFile(try #require(part.packs?.first)))
            }
            try await runCommand(create)
            let (part, pack) = try await newest()
            // Corrupt a stored value, which SQLite's integrity check cannot detect.
            var bytes = try #require(try await folder.store.read(pack))
            bytes[bytes.count / 2 + 100] ^= 1
            try await folder.store.write(bytes, to: pack)
            let failure = await #expect(throws: OperatorFailure.self) {
                try await folder.archive.load(part, into: self.scratchDirectory)
            }
            #expect(failure?.description.contains("\(pack) is damaged") == true)
            await #expect(throws: ExitCode.self) { try await self.restoredCount([url]) }
            try await runCommand(create + ["--full"])
            try await runCommand(["backup", "verify", url])

            try await folder.store.delete(newest().pack)
            await #expect(throws: ExitCode.self) { try await self.runCommand(["backup", "verify", url]) }
            try await runCommand(create)
            #expect(try await restoredCount([url]) == 1)
        }
    }

    @Test(
        "A backup of manifest format 1 restores, and later backups can follow it", arguments: storages
    )
    func firstManifestFormatRestores(storage: Storage) async throws {
        let (url, options, folder) = try await open(storage)
        try await withNode { node, client in
            try await fill(client)
            let source = BackupFolder(path: scratchDirectory + "/source")
            let new = try await source.manifest(BackupRun(from: node, to: source, rate: nil).run().name)
            let part = try #require(new.parts.first)
            let file = try await source.archive.load(part, into: scratchDirectory)
            try await folder.store.create()
            try await folder.store.write(
                file.read(pages: Array(0..<part.bytes / 4_096)),
                to: "parts/\(part.partition)-\(part.position)-\(part.hash).db")
            let manifest = """
                {"cluster":"\(new.cluster)","format":1,"partitions":256,"parts":[{"bytes":\(part.bytes),\
                "hash":"\(part.hash)","partition":\(part.partition),"position":\(part.position)}],\
                "release":"0.2.0","seed":"\(new.seed)"}
                """
            try await folder.store.write(Array(manifest.utf8), to: "2001-01-01T00-00-00Z.json")
            #expect(try await restoredCount([url] + options) == 1)
            try await client.archivist("a").add(1)
            let create = ["backup", "create", "--to", url, "--keep", "1", "--node", "\(node.location)"]
            await #expect(throws: ExitCode.failure) { try await self.runCommand(create + options) }
            // The old backup names no deployment, so only the operator can decide that it is this one's.
            #expect(try await folder.backupNames().first == "2001-01-01T00-00-00Z")
            try await runCommand(create + ["--predecessor", new.cluster] + options)
        }
        #expect(try await folder.store.list("parts").keys.allSatisfy { !$0.hasSuffix(".db") })
        #expect(try await restoredCount([url] + options) == 2)
    }

    @Test("A listing spans several pages, and a range read returns the requested bytes")
    func listingContinuesAcrossPages() async throws {
        let store = try await open(.bucket).folder.store
        let names = (0..<60).map { "file-\($0)" }
        _ = try await names.mapConcurrently { try await store.write([1, 2, 3], to: "parts/" + $0) }
        let files = try await store.list("parts")
        #expect(files.mapValues(\.bytes) == Dictionary(uniqueKeysWithValues: names.map { ($0, 3) }))
        #expect(try await store.list("").isEmpty)
        #expect(try await store.read("parts/file-0", range: 1..<9) == [2, 3])
        #expect(try await store.read("parts/file-0", range: 3..<9) == [])
        #expect(try await store.read("parts/absent") == nil)
    }

    @Test(
        "A rejected backup reports its cause, and leaves the node ready for the next one",
        arguments: [
            ("backups", "wrong", "check the S3 credentials"),
            ("absent", "test-secret", "create the bucket absent"),
            ("backups/full", "test-secret", "s3:PutObject"),
        ])
    func rejectedBackupNamesCause(prefix: String, secret: String, advice: String) async throws {
        let folder = try await open(.bucket, prefix: prefix, secret: secret).folder
        try await withNode { node, client in
            try await client.archivist("a").add(1)
            let failure = await #expect(throws: OperatorFailure.self) {
                try await BackupRun(from: node, to: folder, rate: nil).run()
            }
            #expect(failure?.description.contains(advice) == true, "\(String(describing: failure))")
            #expect(
                try await BackupRun(from: node, to: open(.folder).folder, rate: nil).run().partitionCount == 1
            )
        }
    }
}
#endif
