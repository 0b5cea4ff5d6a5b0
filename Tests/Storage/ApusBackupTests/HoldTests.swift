import Apus
import ApusBase
import ApusExecutor
import ApusMesh
import ApusProtocol
import ApusRuntime
import ApusServer
import ApusStorage
import ArgumentParser
import Foundation
import Logging
import TestTiers
import Testing

@testable import ApusBackup
@testable import ApusCLI

/// Charges a customer after an hour.
private struct Trial: DurableActor {
    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.sleep("trial", for: .seconds(3_600))
        try await workflow.step("charge") {}
    }
}

private struct Mailer: DurableActor {
    struct State: DurableState { var mails = 0 }
    struct Actions: Declarations {
        let subscribe = Action<NoInput, NoOutput> { (turn, _) -> Void in
            turn.schedule(after: .seconds(60)) { $0.mail() }
        }
        let mail = Action<NoInput, NoOutput> { (turn, _) -> Void in turn.state.mails += 1 }
        let forward = Action<String, NoOutput> { (turn, key) -> Void in
            turn.call(\Shop.mailer, key) { $0.mail() }
        }
        let delegate = Action<String, NoOutput> { (turn, key) -> Void in
            turn.call(\Shop.mailer, key) { $0.hang() }
        }
        let hang = AsyncAction<NoInput, NoOutput> { (_, _) -> Void in
            try await Task.sleep(for: .seconds(3_600))
        }
    }
}

private struct Visitor: DurableActor {
    struct Queues: Declarations { let visits = Queue<Int>() }

    let retention = RetentionPolicy(idle: .seconds(3_600))
    var webhooks: [Webhook<Self>] {
        [Webhook("visit", to: \.visits, signature: .custom { _ in true }) { _ in nil }]
    }
}

private struct Shop: Registry {
    let trial = Trial()
    let mailer = Mailer()
    let visitor = Visitor()
}

@Suite("A restore with --hold", .timeLimit(.minutes(5)))
final class HoldTests {
    private let directory = NSTemporaryDirectory() + "apus-hold-\(UUID())"
    private let clock = ManualClock()
    private var folder: BackupFolder { BackupFolder(path: directory + "/backups") }

    init() throws {
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
    }

    deinit { try? FileManager.default.removeItem(atPath: directory) }

    private func start(_ name: String, backsUp: Bool = false) async throws -> Node {
        var configuration = NodeConfiguration(
            dataDirectory: "\(directory)/\(name)", port: 0, settings: HostSettings(stepStopTimeout: .zero))
        configuration.clock = clock
        if backsUp { configuration.backup = .init(destination: folder.store) }
        let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        return try await Node.start(Shop(), configuration: configuration, logger: logger) { Issue.record($0) }
    }

    private func connection(to node: Node) -> NodeConnection {
        NodeConnection(NodeLocation(host: "127.0.0.1", port: node.port))
    }

    @discardableResult
    private func perform(
        _ operation: ActorRequest.Operation, on path: String, _ node: Node
    ) async throws -> Payload? {
        let address = try #require(ActorAddress(path: path))
        switch try await node.host.perform(ActorRequest(target: address, operation: operation)) {
        case .document(let json), .output(let json): return json
        default: return nil
        }
    }

    private func describe(_ path: String, _ node: Node) async -> ActorDocument? {
        let json: Payload? = try? await perform(.describe, on: path, node)
        return json.flatMap { try? JSONDecoder().decode(ActorDocument.self, from: Data($0.bytes)) }
    }

    private func wait(on node: Node, until condition: () async -> Bool) async throws {
        while await !condition() {
            // A delivery that has raced with the release is repeated after a delay.
            clock.advance(by: .milliseconds(5))
            node.host.clockDidAdvance()
            try await Task.sleep(for: .milliseconds(5))
        }
    }

    /// Advances the time, and waits until the node has no work left.
    private func advance(_ node: Node, by time: Duration) async throws {
        clock.advance(by: time)
        for _ in 0..<3 {
            node.host.clockDidAdvance()
            try await wait(on: node) { await !node.host.activity().isBusy && !node.host.isStarting }
        }
    }

    /// Backs up a sleeping run, a schedule, a stored call, a message in transit and an actor that can expire.
    private func backUpPendingWork() async throws {
        let node = try await start("production", backsUp: true)
        for path in ["trial/a", "trial/b", "visitor/a"] {
            try await perform(.getOrCreate(input: nil), on: path, node)
        }
        // A run that has not reached its sleep is backed up as interrupted, and a hold rejects its cancel.
        for path in ["trial/a", "trial/b"] {
            try await wait(on: node) { await describe(path, node)?.run?.status == .sleeping }
        }
        try await perform(.action("subscribe", input: .null), on: "mailer/scheduled", node)
        try await perform(.action("delegate", input: Payload(#""called""#)), on: "mailer/sender", node)
        try await wait(on: node) { await describe("mailer/called", node) != nil }
        _ = await node.host.pauseIncomingMessages(for: .seconds(3_600))
        try await perform(.action("forward", input: Payload(#""recipient""#)), on: "mailer/sender", node)
        try #require(await node.backup?.flush(within: .seconds(120)) == true)
        await node.simulateCrash()
    }

    private func webhookStatus(on node: Node) async throws -> Int {
        let caller = SeedHTTPCaller(caFile: nil)
        return try await caller.post([], to: "/webhooks/visitor/visit", at: "127.0.0.1:\(node.port)").status
    }

    private func expectNoWork(on node: Node) async throws {
        try await advance(node, by: .seconds(3 * 3_600))
        let status = try await connection(to: node).fetch(NodeAPI.status.request())
        #expect(status.hold == HoldAPI.notice)
        #expect([status.wakes, status.creations, status.steps, status.messagesReceived] == [0, 0, 0, 0])
        #expect(try await webhookStatus(on: node) == 503)
        #expect(await describe("visitor/a", node) != nil)
        #expect(await describe("mailer/scheduled", node)?.schedules?.count == 1)
    }

    private func releaseAndExpectAllWork(on node: Node) async throws {
        _ = try await connection(to: node).fetch(HoldAPI.release.request())
        #expect(try await connection(to: node).fetch(NodeAPI.status.request()).hold == nil)
        #expect(try await webhookStatus(on: node) == 200)
        try await wait(on: node) { await describe("trial/a", node)?.run?.status == .completed }
        try await wait(on: node) { await describe("mailer/called", node)?.awake == true }
        for path in ["mailer/scheduled", "mailer/recipient"] {
            try await wait(on: node) { await describe(path, node)?.state?["mails"]?.integer == 1 }
        }
        // The retention period starts with the release.
        #expect(await describe("visitor/a", node)?.expiresAt != nil)
        clock.advance(by: .seconds(2 * 3_600))
        try await wait(on: node) { await describe("visitor/a", node) == nil }
    }

    @Test("An erasure during a hold advises releasing the hold")
    func erasureDuringHoldAdvisesRelease() async throws {
        try await backUpPendingWork()
        try await BackupCommand.Restore.parse([folder.path, "--data", directory + "/copy", "--hold"]).run()
        let node = try await start("copy")
        let command = try ActorsCommand.Delete.parse(["--key", "nobody/%", "--until-gone", "--yes"])
        let failure = await #expect(throws: OperatorFailure.self) {
            try await command.run(on: self.connection(to: node))
        }
        #expect("\(String(describing: failure))".contains("apus backup release"))
        try await node.stop()
    }

    @Test("D310: nothing starts during a hold, also after a crash, and everything starts after its release")
    func holdStopsAllWorkUntilRelease() async throws {
        try await backUpPendingWork()
        try await BackupCommand.Restore.parse([folder.path, "--data", directory + "/copy", "--hold"]).run()
        var node = try await start("copy")
        try await expectNoWork(on: node)
        await node.simulateCrash()
        node = try await start("copy")
        try await expectNoWork(on: node)

        let task = try #require(ActorAddress(task: "any"))
        let work = ActorRequest(target: task, operation: .job(.work(worker: "w", slots: 1)))
        let rejection = await #expect(throws: ActorError.self) { try await node.host.perform(work) }
        #expect(rejection?.message == HoldAPI.notice)
        for path in ["mailer/scheduled", "mailer/new"] {
            let error = await #expect(throws: ActorError.self) {
                try await self.perform(.action("mail", input: .null), on: path, node)
            }
            #expect(error?.message == HoldAPI.notice)
        }
        #expect(await describe("trial/a", node)?.run?.explanation?.contains("--hold") == true)
        // SQL leaves these actors in memory without their code.
        for path in ["trial/a", "trial/b", "mailer/scheduled", "mailer/called"] {
            let query = DatabaseRequest(.query, Payload(#"{"sql":"SELECT 42"}"#))
            #expect(try await perform(.database(query), on: path, node)?.text.contains("42") == true)
        }
        try await perform(.steer(Steering(.cancel(rollback: false), by: "ada")), on: "trial/b", node)

        try await releaseAndExpectAllWork(on: node)
        #expect(await describe("trial/b", node)?.run?.status == .cancelled)
        #expect(try await connection(to: node).fetch(NodeAPI.status.request()).steps == 1)
        await node.simulateCrash()
        node = try await start("copy")
        let outcome = try await connection(to: node).fetch(HoldAPI.release.request())
        #expect(outcome.message == "the deployment is not on hold")
        await node.simulateCrash()
    }

    #if SYSTEM_TIER
    @Test("D310: the work of a held deployment survives a backup and a salvage", .systemTier)
    func holdSurvivesBackupAndSalvage() async throws {
        try await backUpPendingWork()
        try await folder.restorePoint(at: nil, of: nil).restore(into: directory + "/first", .hold)
        var node = try await start("first")
        let second = BackupFolder(path: directory + "/second-backups")
        _ = try await BackupRun(from: connection(to: node), to: second, rate: nil).run()
        await node.simulateCrash()
        try await second.restorePoint(at: nil, of: nil).restore(into: directory + "/second", .hold)
        #expect(try DirectoryDiagnosis(of: directory + "/second").lines.joined().contains("--hold"))
        try await start("second").stop()
        #expect(try DirectoryDiagnosis(of: directory + "/second").lines.joined().contains("--hold"))
        try await SalvageCommand.parse([directory + "/second", "--data", directory + "/third", "--hold"])
            .run()

        node = try await start("third")
        try await expectNoWork(on: node)
        try await releaseAndExpectAllWork(on: node)
        await node.simulateCrash()
    }
    #endif
}
