#if SYSTEM_TIER
import Apus
import ApusBase
import ApusCLI
import ApusProtocol
import ApusRuntime
import ApusServer
import ApusStorage
import ApusTransport
import Foundation
import Logging
import TestSupport
import TestTiers
import Testing

@testable import ApusBackup

private struct Folder: DurableActor {
    struct Entry: Codable, Sendable {
        var word: String
        var rows: Int
    }
    struct State: DurableState { var word = "" }
    struct Actions: Declarations {
        let fill = Action<Entry, String> { turn, entry in
            turn.state.word = entry.word
            for _ in 0..<entry.rows {
                try turn.db.execute("INSERT INTO t VALUES (\(entry.word), randomblob(3000))")
            }
            return entry.word
        }
    }
    let migrations: [SQL] = ["CREATE TABLE t (word, body)"]
}

private struct Cabinet: Registry { let folder = Folder() }

@Suite("Deleted actors in backups", .systemTier, .timeLimit(.minutes(5)))
final class ErasureTests {
    private let directory = NSTemporaryDirectory() + "apus-erasure-\(UUID())"
    private var folder: BackupFolder { BackupFolder(path: directory + "/backups") }

    init() throws {
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
    }

    deinit { try? FileManager.default.removeItem(atPath: directory) }

    private func startNode(_ name: String, shipping: Bool = false) async throws -> Node {
        var configuration = NodeConfiguration(dataDirectory: "\(directory)/\(name)", port: 0)
        if shipping {
            configuration.backup = .init(destination: folder.store)
            configuration.backup?.uploadInterval = .milliseconds(50)
            configuration.backup?.baseInterval = .milliseconds(500)
        }
        let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        return try await Node.start(Cabinet(), configuration: configuration, logger: logger) {
            Issue.record($0)
        }
    }

    /// Returns the addresses of three actors of one partition, whose pages therefore share files.
    private func neighbors(on node: Node) -> [ActorAddress] {
        let addresses = (0...).lazy.compactMap { ActorAddress(path: "folder/\($0)") }
        return Array(addresses.filter { node.host.ring.partition(of: $0) == PartitionID(0) }.prefix(3))
    }

    private func fill(_ address: ActorAddress, with word: String, rows: Int, on node: Node) async throws {
        let input = Payload(#"{"word":"\#(word)","rows":\#(rows)}"#)
        _ = try await node.host.perform(
            ActorRequest(target: address, operation: .action("fill", input: input), identity: .key("first")))
    }

    /// Creates one actor that stays, and returns two to delete. The larger is freed in the background.
    private func fillNeighbors(on node: Node) async throws -> ArraySlice<ActorAddress> {
        let addresses = neighbors(on: node)
        try await fill(addresses[0], with: "STAYS", rows: 400, on: node)
        try await fill(addresses[1], with: "ERASED", rows: 1, on: node)
        try await fill(addresses[2], with: "ERASED", rows: 80, on: node)
        return addresses.dropFirst()
    }

    private func words(in files: [String]) async throws -> Set<String> {
        var found: Set<String> = []
        for file in files {
            let bytes = Data(try #require(try await folder.store.read(file)))
            found.formUnion(["STAYS", "ERASED"].filter { bytes.range(of: Data($0.utf8)) != nil })
        }
        return found
    }

    @Test("A full backup lacks a deleted actor, but a retried request to it still has no effect")
    func fullBackupLacksDeletedActor() async throws {
        let node = try await startNode("node")
        let deleted = try await fillNeighbors(on: node)
        let connection = NodeConnection(NodeLocation(host: "127.0.0.1", port: node.port))
        func backUp() async throws -> Set<String> {
            let outcome = try await BackupRun(from: connection, to: folder, rate: nil, isFull: true).run()
            return try await words(in: folder.manifest(outcome.name).files.map(folder.archive.path))
        }
        #expect(try await backUp() == ["STAYS", "ERASED"])
        for address in deleted {
            _ = try await node.host.perform(ActorRequest(target: address, operation: .destroy))
        }
        #expect(try await backUp() == ["STAYS"])
        try await node.stop()

        try await folder.restorePoint(at: nil, of: nil).restore(into: directory + "/restored", .resume)
        let restored = try await startNode("restored")
        let error = await #expect(throws: ActorError.self) {
            try await self.fill(deleted[1], with: "ERASED", rows: 1, on: restored)
        }
        #expect(error?.is(.actorDestroyed) == true)
        try await restored.stop()
    }

    @Test("D400: a base backup after a deletion shares no file that contains the deleted actor")
    func baseBackupLacksDeletedActor() async throws {
        let node = try await startNode("node", shipping: true)
        let deleted = try await fillNeighbors(on: node)
        #expect(try await wordsOfBase(withActors: 3) == ["STAYS", "ERASED"])
        for address in deleted {
            _ = try await node.host.perform(ActorRequest(target: address, operation: .destroy))
        }
        #expect(try await wordsOfBase(withActors: 1) == ["STAYS"])
        try await node.stop()
        #expect(try await folder.restorePoint(at: nil, of: nil).verify().partitionCount == 1)
    }

    private func wordsOfBase(withActors count: Int) async throws -> Set<String> {
        var files: [String] = []
        try await waitUntil("a base backup with \(count) actors", every: .milliseconds(100)) {
            guard let timeline = try await Timeline.all(in: folder.store).first,
                let part = try await Catalog(timeline).chain(of: 0, at: .max)?.newestBase?.part
            else { return false }
            files = part.files.map(timeline.archive.path)
            return part.actorCount == count
        }
        return try await words(in: files)
    }
}
#endif
