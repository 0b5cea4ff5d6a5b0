import Apus
import ApusBase
import ApusProtocol
import ApusServer
import ApusStorage
import ArgumentParser
import Foundation
import Logging
import NIOHTTP1
import Testing

@testable import ApusBackup
@testable import ApusCLI

private struct Ward: DurableActor {
    struct State: DurableState { var released: [String] = [] }
    struct Actions: Declarations {
        let release = Action<String, NoOutput> { turn, patient in turn.state.released.append(patient) }
    }

    let migrations: [SQL] = ["CREATE TABLE bill (cents, status); INSERT INTO bill VALUES (100, 'paid')"]
}

/// Calls its tenant's ward when it is deleted, which creates that ward again.
private struct Wing: DurableActor {
    func onDestroy(_ turn: inout Turn<Self>) {
        let tenant: String = turn.key.parts[0]
        turn.call(\Hospital.ward, tenant) { $0.release("PATIENT-" + tenant) }
    }
}

private struct Hospital: Registry {
    let ward: Ward = Ward()
    let wing: Wing = Wing()
}

private struct Bed: DurableActor {
    struct State: DurableState { var floor: String = "" }

    func onCreate(_ turn: inout Turn<Self>, input: Input?) { turn.state.floor = "unknown" }
}

/// A release that cannot decode the states of `Bed`, and therefore cannot index them.
private struct IndexedBed: DurableActor {
    struct State: DurableState { var floor: Int = 1 }
    struct SearchAttributes: Declarations { let floor: SearchAttribute = .init { $0.floor } }
}

private struct Beds: Registry { let bed: Bed = Bed() }
private struct IndexedBeds: Registry { let bed: IndexedBed = IndexedBed() }

@Suite("Commands that must not succeed with incomplete work", .timeLimit(.minutes(5)))
final class CompleteWorkTests {
    private let directory: String = NSTemporaryDirectory() + "apus-complete-\(UUID())"
    private var port: Int = 0
    private var folder: BackupFolder { BackupFolder(store: LocalStore(location: directory + "/backups")) }
    private var connection: NodeConnection { NodeConnection(NodeLocation(host: "127.0.0.1", port: port)) }

    deinit { try? FileManager.default.removeItem(atPath: directory) }

    private func withNode(
        _ name: String = "data", running registry: any Registry = Hospital(), _ body: () async throws -> Void
    ) async throws {
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
        let node: Node = try await Node.start(
            registry, configuration: NodeConfiguration(dataDirectory: "\(directory)/\(name)", port: 0),
            logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        ) { Issue.record($0) }
        port = node.port
        do { try await body() } catch { Issue.record(error) }
        try await node.stop()
    }

    private func succeeds(_ words: String...) async throws -> Bool { try await succeeds(words) }

    private func succeeds(_ words: [String]) async throws -> Bool {
        let parsed = try OperatorCommand.parseStrictly(words + ["--node", "127.0.0.1:\(port)"])
        var command = try #require(parsed as? any AsyncParsableCommand)
        do {
            try await command.run()
            return true
        } catch is ExitCode {
            return false
        }
    }

    private func backUp(keeping count: Int) async throws -> Bool {
        try await succeeds("backup", "create", "--to", folder.path, "--keep", "\(count)")
    }

    private func create(_ paths: String...) async throws {
        for path in paths { _ = try await connection.send(.PUT, "/v2/actors/" + path) }
    }

    private func backupsContain(_ text: String) throws -> Bool {
        try FileManager.default.subpathsOfDirectory(atPath: folder.path).contains {
            FileManager.default.contents(atPath: "\(folder.path)/\($0)")?.range(of: Data(text.utf8)) != nil
        }
    }

    @Test("A future-dated backup neither displaces a new backup nor hides it from a restore")
    func futureDatedBackupIsNotTheNewest() async throws {
        let future: String = "2999-01-01T00-00-00Z"
        try await withNode { () async throws in
            try await create("ward/a")
            let first: String = try await BackupRun(from: connection, to: folder, rate: nil).run().name
            var manifest: BackupManifest = try await folder.manifest(first)
            try FileManager.default.moveItem(
                atPath: "\(folder.path)/\(first).json", toPath: "\(folder.path)/\(future).json")
            let warnings: [String] = try await folder.restorePoint(at: nil, of: nil).report.warnings
            #expect(warnings.contains { $0.contains(future) })

            try await create("ward/b")
            #expect(try await backUp(keeping: 2))
            let query: String = "SELECT 1"
            #expect(try await !succeeds("sql", "--kind", "ward", "--from", folder.path, query))
            #expect(try await succeeds("sql", "--kind", "ward", "--from", folder.path, "--at", future, query))
            #expect(try await backUp(keeping: 2))
            let names: [String] = try await folder.backupNames()
            #expect(names.count == 2 && !names.contains(future))

            // This backup is not provably older than a new one, so it must stay.
            manifest.parts[0].position += 1_000
            try await folder.store.write(Array(JSONEncoder().encode(manifest)), to: future + ".json")
            #expect(try await !backUp(keeping: 1))
            let remaining: [String] = try await folder.backupNames()
            #expect(remaining.count == 2 && remaining.last == future)
            #expect(Set(remaining).isDisjoint(with: names))
        }
    }

    @Test("D312: a reverted directory keeps the backup of its lost changes until the operator deletes it")
    func revertedDirectoryKeepsNewerBackup() async throws {
        try await withNode { try await create("ward/a") }
        try FileManager.default.copyItem(atPath: directory + "/data", toPath: directory + "/snapshot")
        try await withNode { () async throws in
            for number in 0..<20 { try await create("ward/\(number)") }
            #expect(try await backUp(keeping: 1))
        }
        let newer: String = try await folder.backupName(at: nil)
        try await withNode("snapshot") { () async throws in
            #expect(try await !backUp(keeping: 1))
            #expect(try await folder.backupNames().first == newer)
            try await folder.store.delete(newer + ".json")
            #expect(try await backUp(keeping: 1))
            #expect(try await folder.backupNames().count == 1)
        }
    }

    @Test(
        "A job with --keep removes abandoned files before it copies, unless they may be in use",
        arguments: ["alone", "predecessor", "no --keep", "shared", "unreadable"])
    func abandonedFilesAreRemovedFirst(situation: String) async throws {
        try await withNode { () async throws in
            try await create("ward/a")
            #expect(try await backUp(keeping: 1))
            var manifest: BackupManifest = try await folder.manifest(folder.backupName(at: nil))
            let listed: [String] = manifest.files
            manifest.timeline = manifest.cluster + ".other"
            let other: String = "2001-01-01T00-00-00Z.json"
            if situation == "unreadable" { try await folder.store.write([0], to: other) }
            if ["shared", "predecessor"].contains(situation) {
                try await folder.store.write(Array(JSONEncoder().encode(manifest)), to: other)
            }
            for name in ["1-aa.pages", "1-bb.pages"] {
                try await folder.store.write([0], to: "parts/" + name)
            }
            for name in listed + ["1-aa.pages"] {
                try FileManager.default.setAttributes(
                    [.modificationDate: Date() - 90_000], ofItemAtPath: "\(folder.path)/parts/\(name)")
            }
            // A directory in the place of a file fails the copy, as a full disk does.
            let blocked: String = "\(folder.path)/parts/\(listed[0])"
            try FileManager.default.removeItem(atPath: blocked)
            try FileManager.default.createDirectory(atPath: blocked, withIntermediateDirectories: false)
            var command: [String] = ["backup", "create", "--to", folder.path, "--full"]
            if situation != "no --keep" { command += ["--keep", "1"] }
            if situation == "predecessor" { command += ["--predecessor", manifest.writer] }
            #expect(try await !succeeds(command))

            let files: Set<String> = Set(try await folder.store.list("parts").keys)
            #expect(files.isSuperset(of: listed + ["1-bb.pages"]))
            #expect(files.contains("1-aa.pages") != ["alone", "predecessor"].contains(situation))
        }
    }

    @Test("The JSON of the backup commands has the documented members")
    func backupReportsAreStable() async throws {
        func members(of report: some Encodable) throws -> Set<String> {
            let object = try JSONSerialization.jsonObject(with: Data(Payload(encoding: report).bytes))
            return Set(try #require(object as? [String: Any]).keys)
        }
        try await withNode { () async throws in
            try await create("ward/a")
            let backup: BackupRun.Outcome = try await BackupRun(from: connection, to: folder, rate: nil).run()
            let point: RestorePoint = try await folder.restorePoint(at: nil, of: nil)
            let identity: Set<String> = ["name", "cluster", "timeline", "partitions"]
            let listed: Set<String> = identity.union(["unavailablePartitions", "bytes"])
            #expect(try members(of: CreatedBackupReport(backup)) == listed.union(["copiedBytes"]))
            #expect(try members(of: BackupListReport()) == ["backups", "continuous", "unreadable"])
            #expect(try members(of: BackupListReport.OnDemand(name: point.name, point.manifest)) == listed)
            let verified = VerifiedBackupReport(point, partitionCount: 1, point.report)
            #expect(try members(of: verified) == identity.union(["damagedFiles", "warnings"]))
            try await BackupCommand.List.parse([folder.path, "--json"]).run()
            try await BackupCommand.Verify.parse([folder.path, "--json"]).run()
        }
    }

    @Test("A404: erasing a busy tenant fails or leaves no marker, also after an interrupted backup")
    func busyTenantIsErased() async throws {
        try await withNode { () async throws in
            for tenant in ["one", "two"] {
                try await create("ward/\(tenant)")
                for number in 0..<20 { try await create("wing/\(tenant),\(number)") }
            }
            #expect(try await succeeds("actors", "delete", "--key", "one/%", "--yes", "--preview"))
            _ = try await connection.get("/v2/actors/ward/one")
            try await folder.store.write(Array("PATIENT-one".utf8), to: "parts/1-aa.pages")
            #expect(try await succeeds("actors", "delete", "--key", "one/%", "--yes", "--until-gone"))
            #expect(try await succeeds("actors", "delete", "--kind", "wing", "--yes"))
            try await MessageBarrier(node: connection).wait()
            #expect(try await succeeds("backup", "create", "--to", folder.path, "--full", "--keep", "1"))
            #expect(try !backupsContain("PATIENT-one"))
            #expect(try backupsContain("PATIENT-two"))
        }
    }

    @Test("A404: a backup right after an erasure has none of the deleted actors' delivered messages")
    func deliveredMessagesAreErased() async throws {
        try await withNode { () async throws in
            for number in 0..<20 { try await create("wing/one,\(number)") }
            #expect(try await succeeds("actors", "delete", "--key", "one/%", "--yes", "--until-gone"))
            #expect(try await succeeds("backup", "create", "--to", folder.path, "--full", "--keep", "1"))
            #expect(try !backupsContain("PATIENT-one"))
        }
    }

    @Test("A backup stores the pages of a truncated file again", arguments: [".pages", ".index"])
    func truncatedFileIsNotReused(suffix: String) async throws {
        try await withNode { () async throws in
            try await create("ward/a")
            #expect(try await backUp(keeping: 1))
            for name in try await folder.store.list("parts").keys where name.hasSuffix(suffix) {
                try await folder.store.write([], to: "parts/" + name)
            }
            #expect(try await backUp(keeping: 1))
            _ = try await folder.restorePoint(at: nil, of: nil).verify()
        }
    }

    @Test("A404: a deletion by key fails if a deleted actor exists again, and skips a kept one")
    func recreatedActorFailsDeletion() async throws {
        try await withNode { () async throws in
            // Actors are deleted in batches by kind, so the ward is deleted before the last wings.
            try await create("ward/one", "ward/kept", "wing/new,1")
            for number in 0..<20 { try await create("wing/one,\(number)") }
            #expect(try await !succeeds("actors", "delete", "--key", "one/%", "--yes"))
            #expect(try await succeeds("actors", "keep", "ward", "kept"))
            #expect(try await succeeds("actors", "delete", "--key", "kept/%", "--yes", "--until-gone"))
            #expect(try await succeeds("actors", "delete", "--key", "new/%", "--yes"))
            for survivor in ["kept", "new"] { _ = try await connection.get("/v2/actors/ward/" + survivor) }
        }
    }

    @Test("A command writes through symbolic links and into a named pipe, and replaces neither")
    func specialFilesAreNotReplaced() async throws {
        func writers(to path: String) async throws -> [Bool] {
            [
                try await succeeds("runs", "save", path),
                try await succeeds("actors", "delete", "--kind", "ward", "--preview", "--plan", path),
            ]
        }
        func type(of path: String) throws -> FileAttributeType? {
            try FileManager.default.attributesOfItem(atPath: path)[.type] as? FileAttributeType
        }
        try await withNode { () async throws in
            try await create("ward/a")
            let link: String = directory + "/link"
            try FileManager.default.createSymbolicLink(atPath: link, withDestinationPath: "target")
            #expect(try await writers(to: link) == [true, true])
            #expect(try type(of: link) == .typeSymbolicLink)
            #expect(try DeletionPlan.read(directory + "/target").count == 1)

            let loop: String = directory + "/loop"
            try FileManager.default.createSymbolicLink(atPath: loop, withDestinationPath: "loop")
            #expect(try await writers(to: loop) == [false, false])

            let pipe: String = directory + "/pipe"
            try #require(mkfifo(pipe, 0o600) == 0)
            let reader = FileHandle(fileDescriptor: open(pipe, O_RDONLY | O_NONBLOCK), closeOnDealloc: true)
            #expect(try await writers(to: pipe) == [true, true])
            #expect(try type(of: pipe) != .typeRegular)
            #expect(try reader.readToEnd()?.range(of: Data("ward".utf8)) != nil)
        }
    }

    @Test("A command overwrites a file beside which it cannot create another", arguments: [1, 100_000])
    func irreplaceableFileIsOverwritten(earlierSize: Int) async throws {
        try await withNode { () async throws in
            try await create("ward/a")
            let plain: String = directory + "/plain"
            // Unlike a read-only folder, a name of the maximum length also stops the superuser.
            let longest: String = directory + "/" + String(repeating: "n", count: 255)
            try Data(count: earlierSize).write(to: URL(filePath: longest))
            #expect(try await !succeeds("runs", "save", longest, "--where", "unknown=1"))
            #expect(FileManager.default.contents(atPath: longest) == Data(count: earlierSize))
            for path in [plain, longest] {
                #expect(try await succeeds("runs", "save", path, "--status", "completed"))
            }
            let saved: Data = try #require(FileManager.default.contents(atPath: longest))
            #expect(!saved.isEmpty && saved == FileManager.default.contents(atPath: plain))
        }
    }

    @Test("An unindexed actor fails a command only if the filter can have missed it")
    func unindexedActorOutsideSelection() async throws {
        try await withNode(running: Beds()) { try await create("bed/old") }
        try await withNode(running: IndexedBeds()) { () async throws in
            try await create("bed/new")
            let file: String = directory + "/runs"
            #expect(try await !succeeds("runs", "save", file, "--status", "completed", "--where", "floor=2"))
            #expect(try await succeeds("runs", "save", file, "--status", "failed", "--where", "floor=2"))
            #expect(try await succeeds("runs", "await", "--key", "new", "--where", "floor=1"))
            #expect(try await succeeds("actors", "delete", "--key", "new", "--where", "floor=2", "--yes"))
            let plan: [String] = ["actors", "delete", "--where", "floor=1", "--plan", directory + "/plan"]
            #expect(try await succeeds(plan))
            #expect(try await succeeds(plan + ["--yes"]))
        }
    }

    @Test("A quoted word is a column for all actors of a report, or text for all")
    func quotedNameIsNotTextForSome() async throws {
        try await withNode { () async throws in
            try await create("ward/a", "ward/b")
            let alteration: String = "-- a comment\nALTER TABLE bill ADD COLUMN vat DEFAULT 19"
            #expect(try await succeeds("sql", "ward", "b", "--write", alteration))
            #expect(try await backUp(keeping: 1))
            let outcomes: [String: Bool] = [
                #"SELECT sum(cents + "vat") FROM bill WHERE status = "paid""#: false,
                #"SELECT "cents" FROM bill WHERE "status" IN ("paid", "a""`b")"#: true,
            ]
            for (sql, isValid) in outcomes {
                #expect(try await succeeds("sql", "--kind", "ward", sql) == isValid)
                #expect(try await succeeds("sql", "--kind", "ward", "--from", folder.path, sql) == isValid)
            }
            let pages = Payload(try await connection.get("/v2/actors/ward/a/export/database"))
            #expect(pages["unscrubbed"]?.boolean == true)
        }
    }

    @Test("A report does not call a kind absent if it could not read all partitions of the backup")
    func unreadPartitionHidesNoKind() async throws {
        try await withNode { () async throws in
            try await create("ward/a")
            #expect(try await backUp(keeping: 1))
        }
        let point: RestorePoint = try await folder.restorePoint(at: nil, of: nil)
        for file in point.manifest.files { try await folder.store.delete("parts/" + file) }
        var filter = ActorFilter()
        filter.kinds = ["ward"]
        let source = BackupActorSource(folder: folder, point: point)
        let gaps: [String] = try await source.forEachBatch(matching: filter, fields: []) { _ in }
        #expect(!gaps.isEmpty && gaps.allSatisfy { $0.contains("is omitted") })
    }

    @Test("D311: the backups of release 0.8 expire only if the job names their cluster")
    func backupsWithoutTimelineNeedPredecessor() async throws {
        try await withNode { () async throws in
            try await create("ward/a")
            let old: String = try await BackupRun(from: connection, to: folder, rate: nil).run().name
            var manifest: BackupManifest = try await folder.manifest(old)
            manifest.timeline = nil
            manifest.id = nil
            try await folder.store.write(Array(JSONEncoder().encode(manifest)), to: old + ".json")
            #expect(try await !backUp(keeping: 1))
            #expect(try await folder.backupNames().first == old)
            let job: [String] = ["backup", "create", "--to", folder.path, "--keep", "1"]
            #expect(try await succeeds(job + ["--predecessor", manifest.cluster]))
            #expect(try await folder.backupNames().count == 1)
        }
    }

    @Test("D314: the job of a cloned directory deletes no backup from after the copy")
    func cloneKeepsBackupsOfOriginal() async throws {
        try await withNode { () async throws in
            try await create("ward/a")
            #expect(try await backUp(keeping: 1))
        }
        try FileManager.default.copyItem(atPath: directory + "/data", toPath: directory + "/clone")
        try await withNode { () async throws in #expect(try await backUp(keeping: 1)) }
        let original: String = try await folder.backupName(at: nil)
        try await withNode("clone") { () async throws in
            // Longer logs make the original's backup look like an ancestor.
            try await create("ward/b")
            for _ in 0..<2 { #expect(try await !backUp(keeping: 1)) }
        }
        let names: [String] = try await folder.backupNames()
        #expect(names.count == 2 && names.first == original)
    }

    @Test("D314: a node without the IDs takes the backups over with one --predecessor")
    func replacedNodesTakeBackupsOver() async throws {
        try await withNode { () async throws in
            try await create("ward/a")
            for _ in 0..<2 { #expect(try await backUp(keeping: 3)) }
            let timeline: String = try await folder.manifest(folder.backupName(at: nil)).writer
            try FileManager.default.removeItem(atPath: directory + "/data/backup-lineage")
            #expect(try await !backUp(keeping: 9))
            let job: [String] = ["backup", "create", "--to", folder.path, "--keep", "9"]
            #expect(try await succeeds(job + ["--predecessor", timeline]))
            #expect(try await backUp(keeping: 1))
            #expect(try await folder.backupNames().count == 1)
        }
    }
}
