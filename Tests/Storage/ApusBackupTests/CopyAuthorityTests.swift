import ApusBase
import ApusClient
import ApusProtocol
import ApusServer
import ApusStorage
import ArgumentParser
import Foundation
import Logging
import Testing

@testable import ApusBackup
@testable import ApusCLI

@Suite("The authority with which a copy starts", .timeLimit(.minutes(5)))
final class CopyAuthorityTests {
    private let scratch: String = NSTemporaryDirectory() + "apus-copy-authority-\(UUID())"
    private var backups: String { scratch + "/backups" }
    private var original: String { scratch + "/original" }

    init() throws { try StoreFile.createDirectory(scratch) }

    deinit { try? FileManager.default.removeItem(atPath: scratch) }

    private func run(_ arguments: [String]) async throws {
        var command = try #require(try OperatorCommand.parseAsRoot(arguments) as? any AsyncParsableCommand)
        try await command.run()
    }

    private func backUp(_ directory: String, to folder: String, writing: Bool = true) async throws {
        var configuration = NodeConfiguration(dataDirectory: directory, port: 0)
        configuration.partitionCount = 4
        let node = try await Node.start(
            Notebook(), configuration: configuration,
            logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        ) { Issue.record($0) }
        if writing {
            let client = try Client(Notebook.self, node: "http://127.0.0.1:\(node.port)")
            _ = try await client.note("a").write("kept")
            await client.close()
        }
        let connection = NodeConnection(NodeLocation(host: "127.0.0.1", port: node.port))
        _ = try await BackupRun(from: connection, to: BackupFolder(path: folder), rate: nil).run()
        try await node.stop()
    }

    /// Returns the commands that write a directory from the backup folder or the data directory.
    private func commands(restoring folder: String, recovering directory: String) -> [[String]] {
        // Without a partition map, a recovery cannot prove that a single node's data is complete.
        let recovery: [String] = ["cluster", "recover", directory, "--accept-data-loss"]
        return [["backup", "restore", folder], ["salvage", directory], recovery]
    }

    private func isOnHold(_ directory: String) throws -> Bool {
        let staged = StagedBackup(directory: directory)
        let ring: HashRing = try #require(try staged.origin()).ring
        let paths = (0..<ring.partitionCount).map { (PartitionID($0), staged.path(of: PartitionID($0))) }
        let files = Dictionary(uniqueKeysWithValues: paths.filter { StoreFile.exists($0.1) })
        return try !RestoredHold.heldPartitions(in: files).isEmpty
    }

    @Test("A command that writes a directory needs exactly one of --hold and --resume")
    func choiceIsRequired() throws {
        func accepts(_ arguments: [String]) -> Bool { (try? OperatorCommand.parseAsRoot(arguments)) != nil }
        let plan: [String] = ["backup", "restore", backups, "--plan", scratch + "/plan"]
        let data: [String] = ["--data", scratch + "/copy"]
        for command in commands(restoring: backups, recovering: original) + [plan + ["--shares", "2"]] {
            #expect(!accepts(command + data) && !accepts(command + data + ["--hold", "--resume"]))
            #expect(accepts(command + data + ["--hold"]) && accepts(command + data + ["--resume"]))
        }
        let share: [String] = plan + ["--share", "1"] + data
        #expect(accepts(share) && !accepts(share + ["--hold"]) && !accepts(share + ["--resume"]))
        #expect(accepts(["cluster", "recover", original]))
    }

    @Test("D310: --resume removes the hold of the source")
    func resumeClearsInheritedHold() async throws {
        try await backUp(original, to: backups)
        let held: String = scratch + "/held"
        try await run(["backup", "restore", backups, "--data", held, "--hold"])
        #expect(try isOnHold(held))
        let heldBackups: String = scratch + "/held-backups"
        try await backUp(held, to: heldBackups, writing: false)
        for command in commands(restoring: heldBackups, recovering: held) {
            let copy: String = scratch + "/" + command[0]
            try await run(command + ["--data", copy, "--resume"])
            #expect(try !isOnHold(copy), "\(command)")
        }
        try await Notebook.serve(scratch + "/backup") { try await $0.note("a").write("changed") }

        let share: String = scratch + "/share"
        let planned: [String] = [
            "backup", "restore", heldBackups, "--data", share, "--plan", scratch + "/plan",
        ]
        try await run(planned + ["--shares", "2", "--resume"])
        try await run(planned + ["--share", "1"])
        #expect(try !isOnHold(share))
    }

    @Test("A directory with foreign files is rejected, and stays unchanged")
    func foreignFilesAreRejected() async throws {
        try await backUp(original, to: backups)
        let files: FileManager = .default
        for folder in ["notes/2027", "named/restore/photos", "volume/lost+found", "volume/.snapshot"] {
            try files.createDirectory(atPath: scratch + "/" + folder, withIntermediateDirectories: true)
        }
        for command in commands(restoring: backups, recovering: original) {
            for target in [backups, scratch + "/notes", scratch + "/named"] {
                let before: [String]? = files.subpaths(atPath: target)
                await #expect(throws: ExitCode.self) {
                    try await self.run(command + ["--data", target, "--resume"])
                }
                #expect(files.subpaths(atPath: target) == before)
            }
            // Each command replaces the unused result of the previous one.
            try await run(command + ["--data", scratch + "/volume", "--resume"])
        }
    }
}
