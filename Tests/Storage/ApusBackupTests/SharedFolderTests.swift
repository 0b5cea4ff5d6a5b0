import ApusBase
import ApusClient
import ApusProtocol
import ApusServer
import ApusStorage
import ArgumentParser
import Foundation
import Logging
import Synchronization
import Testing

@testable import ApusBackup
@testable import ApusCLI

@Suite("A deployment and its copy in one backup folder", .timeLimit(.minutes(5)))
final class SharedFolderTests {
    private struct Deployment {
        let node: Node
        let client: Client<Notebook>
        var connection: NodeConnection { NodeConnection(NodeLocation(host: "127.0.0.1", port: node.port)) }

        func write(_ text: String) async throws { _ = try await client.note("a").write(text) }
        func read() async throws -> String { try await client.note("a").read() }

        func stop() async throws {
            await client.close()
            try await node.stop()
        }
    }

    private let directory = NSTemporaryDirectory() + "apus-shared-folder-\(UUID())"
    private var folder: BackupFolder { BackupFolder(path: directory + "/backups") }

    init() throws {
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
    }

    deinit { try? FileManager.default.removeItem(atPath: directory) }

    private func start(_ name: String) async throws -> Deployment {
        let node = try await Node.start(
            Notebook(), configuration: NodeConfiguration(dataDirectory: "\(directory)/\(name)", port: 0),
            logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        ) { Issue.record($0) }
        return Deployment(
            node: node, client: try Client(Notebook.self, node: "http://127.0.0.1:\(node.port)"))
    }

    private func backUp(
        _ deployment: Deployment, keeping count: Int? = nil, predecessors: [String] = []
    ) async throws -> BackupRun.Outcome {
        let policy = count.map { BackupRetention.Policy(count: $0, predecessors: predecessors) }
        let run = try await BackupRun(from: deployment.connection, to: folder, rate: nil, keeping: policy)
        let outcome = try await run.run()
        try await run.finish(outcome)
        return outcome
    }

    /// Starts production with one backup, and a copy that is restored from it.
    private func startBoth() async throws -> (production: Deployment, staging: Deployment, BackupRun.Outcome)
    {
        let production = try await start("production")
        try await production.write("real")
        let first = try await backUp(production)
        try await folder.restorePoint(at: nil, of: nil).restore(into: directory + "/staging", .resume)
        let staging = try await start("staging")
        try await staging.write("test data")
        return (production, staging, first)
    }

    private func restoreActor(in deployment: Deployment, _ options: String...) async throws {
        let node = ["--node", "\(deployment.connection.location)"]
        let command = try ActorsCommand.Restore.parse(
            ["note", "a", "--from", folder.path, "--yes"] + node + options)
        try await command.run()
    }

    @Test("D311: --keep deletes another deployment's backups only if it is named as a predecessor")
    func copyKeepsBackupsOfOriginal() async throws {
        let (production, staging, first) = try await startBoth()
        let own = try await backUp(staging, keeping: 1)
        #expect(own.cluster == first.cluster && own.writer != first.writer)
        #expect(try await folder.backupNames() == [first.name, own.name])

        let warning = try await folder.restorePoint(at: nil, of: nil).verify().report.warnings.joined()
        #expect(warning.contains(first.writer) && warning.contains("this one is from \(own.writer)"))
        let chosen = try await folder.restorePoint(at: nil, of: first.writer)
        #expect(try await chosen.verify().report.warnings == [] && chosen.name == first.name)

        // Once both have written side by side, the copy is never chosen by default.
        let original = try await backUp(production)
        #expect(try await folder.restorePoint(at: nil, of: nil).name == original.name)
        _ = try await backUp(staging)
        await #expect(throws: OperatorFailure.self) { try await self.folder.restorePoint(at: nil, of: nil) }

        let last = try await backUp(staging, keeping: 1, predecessors: [first.writer])
        #expect(try await folder.backupNames() == [last.name])
        try await production.stop()
        try await staging.stop()
    }

    @Test("D311: the restore of an actor and its undo use no data of a copy")
    func originalRestoresItsOwnData() async throws {
        let (production, staging, _) = try await startBoth()
        let copied = try await backUp(staging)
        try await production.write("newer")
        try await restoreActor(in: production)
        #expect(try await production.read() == "real")
        await #expect(throws: (any Error).self) { try await self.restoreActor(in: staging, "--undo") }
        try await restoreActor(in: staging)
        try await restoreActor(in: production, "--undo")
        #expect(try await production.read() == "newer")

        try await restoreActor(in: production, "--cluster", copied.writer)
        #expect(try await production.read() == "test data")
        try await production.write("replaced again")
        try await restoreActor(in: production, "--undo", "--cluster", copied.writer)
        #expect(try await production.read() == "test data")
        try await production.stop()
        try await staging.stop()
    }

    @Test("D311: a saved copy expires once its own deployment has no older backup")
    func savedCopiesExpireWithTheirBackups() async throws {
        let store = MemoryBackupStore()
        func time(ofDay day: Int) throws -> UInt64 {
            try #require(RestorePoint.parseTime("2027-01-\(day)T00:00:00Z"))
        }
        for (day, timeline) in [(10, "c.2"), (14, "c.1")] {
            let manifest = BackupManifest(
                release: "", cluster: "c", partitions: 1, seed: "", parts: [], timeline: timeline)
            store.write(try Array(JSONEncoder().encode(manifest)), to: "2027-01-\(day)T00-00-00Z.json")
        }
        func copy(_ day: Int, of timeline: String) throws -> String {
            "ab-\(try time(ofDay: day) / 1_000)_\(timeline).actor"
        }
        let kept: [String] = try [copy(15, of: "c.1"), copy(12, of: "c.2"), "notes.txt"]
        let unnamed: [String] = ["ab-1.actor", "ab-0_before_c.1_1", "ab.unfinished"]
        for file in try kept + unnamed + [copy(12, of: "c.1"), copy(12, of: "c.3")] {
            store.write([0], to: "replaced/" + file)
            let modified = Date(timeIntervalSince1970: Double(try time(ofDay: 12) / 1_000_000))
            store.files.withLock { $0["replaced/" + file]?.modifiedAt = modified }
        }
        try await ReplacedImages.expire(before: time(ofDay: 14), in: store)
        #expect(Set(store.list("replaced").keys) == Set(kept + unnamed))
        store.files.withLock { $0["2027-01-10T00-00-00Z.json"] = nil }
        try await ReplacedImages.expire(before: time(ofDay: 14), in: store)
        #expect(Set(store.list("replaced").keys) == [kept[0], "notes.txt"])
    }

    @Test("--keep deletes a saved copy together with the last backup from before it")
    func keepDeletesSavedCopies() async throws {
        let production = try await start("production")
        try await production.write("real")
        _ = try await backUp(production)
        try await restoreActor(in: production)
        _ = try await backUp(production, keeping: 2)
        #expect(try await folder.store.list("replaced").count == 1)
        _ = try await backUp(production, keeping: 2)
        #expect(try await folder.store.list("replaced").isEmpty)
        try await production.stop()
    }

    @Test("The copy that an earlier release saved has a name, and precedes all new copies")
    func earlierCopiesRemainReadable() async throws {
        let store = MemoryBackupStore()
        let address = try #require(ActorAddress(path: "note/a"))
        let images = ReplacedImages(of: address, writer: "c.1", folder: BackupFolder(store: store))
        let hash = String(XXH64.hash(Array("c.1/note/a".utf8)), radix: 16)
        store.write(ActorImage().encoded(), to: "replaced/\(hash)-1.actor")
        let earlier = try #require(try await images.copy(named: nil))
        #expect(try await images.image(of: earlier) == ActorImage())
        let saved = try await images.save(ActorImage(), isUndo: false, staysParked: false)
        #expect(try await images.copy(named: nil) == saved)
        #expect(try await images.copy(named: "saved-1") == earlier)
    }

    @Test("An export that fails before its first actor can be repeated with the same folder")
    func failedExportCanBeRepeated() async throws {
        let production = try await start("production")
        try await production.write("real")
        let arguments = [directory + "/export", "--node", "\(production.connection.location)", "--kind"]
        await #expect(throws: (any Error).self) {
            try await ActorsCommand.Export.parse(arguments + ["misspelled"]).run()
        }
        try await ActorsCommand.Export.parse(arguments + ["note"]).run()
        #expect(
            try String(contentsOfFile: directory + "/export/actors.jsonl", encoding: .utf8).contains("real"))
        try await production.stop()
    }

    @Test("D311: pruning never changes the backups or the unlisted files of other writers", arguments: 1...20)
    func pruningAffectsOnlyItsWriter(seed: Int) async throws {
        var random = SplitMix64(seed: UInt64(seed))
        let store = MemoryBackupStore()
        let folder = BackupFolder(store: store)
        // The first writer stands for an earlier release, which records no timeline.
        let timelines: [String?] = [nil, "c.1", "c.12"]
        var expected: [String: [String]] = [:]
        for day in 10..<28 {
            // Consecutive backups share a file.
            let position = UInt64(day / 3)
            let part = BackupManifest.Part(partition: 0, position: position, hash: "1", bytes: 1)
            let manifest = BackupManifest(
                release: "", cluster: "c", partitions: 1, seed: "", parts: [part],
                timeline: timelines[Int.random(in: 0..<3, using: &random)])
            let name = "2027-01-\(day)T00-00-00Z"
            store.write([0], to: "parts/" + part.mainFile)
            store.write(try Array(JSONEncoder().encode(manifest)), to: name + ".json")
            store.write([0], to: "parts/1-aa.pages")
            store.files.withLock { $0["parts/1-aa.pages"]?.modifiedAt = .distantPast }
            let count = Int.random(in: 1...3, using: &random)
            try await BackupRetention(in: folder, of: manifest.writer).prune(toNewest: count)

            expected[manifest.writer] = (expected[manifest.writer, default: []] + [name]).suffix(count)
            #expect(try await folder.backupNames() == expected.values.joined().sorted())
            let needed = try await folder.backups().flatMap { try $0.manifest.get().files }
            #expect(Set(needed).isSubset(of: store.list("parts").keys))
            let isShared = expected.keys.contains { $0 != "c" && $0 != manifest.writer }
            #expect(store.names.contains("parts/1-aa.pages") == isShared)
        }
    }

    @Test("D311: backups that finish at the same time get different names")
    func concurrentBackupsAreKept() async throws {
        try await folder.store.create()
        let timelines = ["c.1", "c.2", "c.3"]
        _ = try await timelines.mapConcurrently { [folder] timeline in
            try await folder.save(
                BackupManifest(
                    release: "", cluster: "c", partitions: 1, seed: "", parts: [], timeline: timeline))
        }
        #expect(try await folder.writers() == timelines)
        #expect(try await folder.store.list("parts").isEmpty)
    }
}
