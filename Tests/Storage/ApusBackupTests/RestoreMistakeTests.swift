import ApusBase
import ApusClient
import ApusMesh
import ApusProtocol
import ApusServer
import ApusStorage
import ArgumentParser
import Foundation
import Logging
import Testing

@testable import ApusBackup
@testable import ApusCLI

@Suite("Mistakes and interruptions during a restore", .timeLimit(.minutes(5)))
final class RestoreMistakeTests {
    private let scratch: String = NSTemporaryDirectory() + "apus-restore-mistakes-\(UUID())"
    private var backups: String { scratch + "/backups" }
    private var data: String { scratch + "/data" }
    private var plan: String { scratch + "/plan" }

    init() throws { try StoreFile.createDirectory(scratch) }

    deinit { try? FileManager.default.removeItem(atPath: scratch) }

    private func backUp() async throws {
        try await Notebook.serve(scratch + "/original", backingUpTo: BackupFolder(path: backups)) {
            try await $0.note("a").write("kept")
        }
    }

    private func restore(_ arguments: [String]) async throws {
        let choice: [String] = arguments.contains("--share") ? [] : ["--resume"]
        try await BackupCommand.Restore.parse(arguments + choice + ["--data", data]).run()
    }

    private func diagnosis() throws -> String {
        try DirectoryDiagnosis(of: data).lines.joined(separator: "\n")
    }

    @Test("A failed restore or a plan leaves a finished restore usable")
    func finishedRestoreSurvives() async throws {
        try await backUp()
        try await restore([backups])
        let mistakes: [[String]] = [
            [scratch + "/typo"], [backups, "--at", "soon"], [backups, "--plan", plan, "--share", "1"],
            [backups, "--plan", plan, "--shares", "1"],
        ]
        for mistake in mistakes {
            await #expect(throws: ExitCode.self) { try await self.restore(mistake) }
            #expect(try StagedBackup(directory: data).origin() != nil)
        }
        try await restore([backups, "--plan", plan, "--shares", "2"])
        // A killed restore leaves its downloads behind.
        let downloads: String = try StagedBackup(directory: data).makeDownloadDirectory()
        try await Notebook.serve(data) { client in
            let text: String = try await client.note("a").read()
            #expect(text == "kept")
        }
        #expect(!StoreFile.exists(downloads))
    }

    @Test("The doctor advises finishing an unfinished restore, and starting a share in a cluster")
    func doctorKnowsRestores() async throws {
        try await backUp()
        try await restore([backups, "--plan", plan, "--shares", "2"])
        let unfinished: String = try diagnosis()
        #expect(unfinished.contains("will not start until a restore"))
        #expect(!unfinished.contains("apus salvage") && !unfinished.contains("configuration"))
        try await restore([backups, "--plan", plan, "--share", "2"])
        let staged: String = try diagnosis()
        #expect(staged.contains("share 2 of 2") && staged.contains("--mesh"))
    }

    @Test("A restored cluster that never serves affects no later restore")
    func abandonedRestoreLeavesNoTimeline() async throws {
        let history = try await BackupHistory()
        history.advance(seconds: 1)
        try await history.write(0)
        try await history.ship()
        history.advance(seconds: 1)
        let abandoned: ContinuousBackup = history.start(0, in: history.folder, origin: 1)
        try await history.ship([abandoned])
        abandoned.stop()
        let found = try await history.restore(from: history.folder)
        #expect(found.records == history.model && found.report.warnings.isEmpty)

        // A timeline that has served is not ignored, even if only its marker remains.
        let served: ContinuousBackup = history.start(0, in: history.folder, origin: 2)
        try await history.ship([served])
        history.serve(0, on: served)
        try await history.ship([served])
        served.stop()
        for name in history.folder.names where name.contains(served.timeline.name + "/") {
            history.folder.delete(name)
        }
        await #expect(throws: OperatorFailure.self) { try await history.restore(from: history.folder) }
        let accepted = try await history.restore(from: history.folder, accepting: true)
        #expect(accepted.records == history.model)
    }

    @Test("The audit log shows a backup as done only if it is complete")
    func auditLogShowsOutcome() async throws {
        let node = try await Node.start(
            Notebook(), configuration: NodeConfiguration(dataDirectory: data, port: 0),
            logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        ) { Issue.record($0) }
        let connection = NodeConnection(NodeLocation(host: "127.0.0.1", port: node.port))
        for step in [BackupAPI.pauseDelivery, BackupAPI.end] {
            _ = try await connection.send(step.request(json: Payload(encoding: "failed").bytes))
        }
        _ = try await BackupRun(from: connection, to: BackupFolder(path: backups), rate: nil).run()
        let page = try await connection.fetch(NodeAPI.audit.request(with: ["limit": "10"]))
        let entries: [String] = page.entries.map { "\($0.command) \($0.result)" }
        #expect(entries.sorted() == ["backup done", "backup started", "backup started"])
        try await node.stop()
    }

    @Test("A node whose data cannot join a cluster is not advised to join one")
    func adviceDependsOnData() async throws {
        try await backUp()
        try await restore([backups])
        let directories: [MemberDirectory] = [
            try MemberDirectory.open(data), try MemberDirectory.open(scratch + "/original") { _, _ in },
        ]
        for directory in directories {
            let error: ActorError = ClusterAdministrator.notMemberError(for: directory)
            #expect(error.is(.notMember) && !error.message.contains("cluster join"))
        }
    }
}
