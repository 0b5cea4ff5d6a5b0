#if SYSTEM_TIER
import Apus
import ApusActorCore
import ApusBase
import ApusCLI
import ApusClient
import ApusExecutor
import ApusServer
import ApusStorage
import ArgumentParser
import Foundation
import Logging
import TestSupport
import TestTiers
import Testing

@testable import ApusRuntime

private struct Cursor: Defaulted { var page: Int = 1 }

/// An actor whose key selects the type of data that it stores.
private struct Shelf<Value: Codable & Sendable & LosslessStringConvertible, Loop: Defaulted>: DurableActor {
    struct State: DurableState { var value: Value? }
    struct Queues: Declarations { let unread = Queue<Value>(), stop = Queue<Bool>() }
    struct Events: Declarations { let noted = Event<Value>(retained: 1) }
    struct Actions: Declarations { let remind = Action<Value, NoOutput> { _, _ in } }

    var migrations: [SQL] = ["CREATE TABLE books (title)"]

    func onCreate(_ turn: inout Turn<Self>, input: NoInput?) throws {
        guard let value = Value("text") else { return }
        switch turn.key.parts[0] {
        case "state": turn.state.value = value
        case "message": turn.send(value, to: \.unread)
        case "schedule": turn.schedule(after: .days(1)) { $0.remind(value) }
        // Send a message that ends the first iteration, so that the loop stores its state.
        case "loop": turn.send(false, to: \.stop)
        case "event": turn.broadcast(\.noted, value)
        case "rows": try turn.db.execute("INSERT INTO books VALUES (1), (1)")
        default: break
        }
    }

    func onWake(_ turn: inout Turn<Self>) throws { try turn.db.execute("UPDATE books SET title = title") }

    func run(_ workflow: inout Workflow<Self>) async throws {
        if workflow.key.parts == ["loop"] {
            _ = try await workflow.loop("pages", state: Loop()) { loop, _ -> LoopStep<Bool> in
                try await loop.next("stop", from: \.stop).body ? .done(true) : .again
            }
        }
        _ = try await workflow.next("stop", from: \.stop)
    }
}

private struct Original: Registry { var shelf = Shelf<String, Cursor>() }
private struct Earlier: Registry { var shelf = Shelf<String, NoState>() }
private struct Renamed: Registry {
    struct Cursor: Defaulted { var leaf: Int? }
    var shelf = Shelf<String, Cursor>()
}
private struct ChangedRegistry: Registry { var shelf = Shelf<Int, NoState>() }

private struct Till: DurableActor {
    struct State: DurableState { var fees: Int = 0 }
    struct Actions: Declarations {
        let fee = AsyncAction<NoInput, NoOutput> { context in
            if context.key.description != "idle" { try await context.turn { $0.state.fees += 1 } }
            _ = try await context.wait(within: .hours(1)) { _ in false }
        }
        let arm = Action<NoInput, NoOutput> { turn in turn.schedule(after: .milliseconds(1)) { $0.fee() } }
        let forward = Action<String, NoOutput> { turn, key in turn.call(\Tills.till, key) { $0.fee() } }
    }

    let options = ActorOptions(actionTimeout: .hours(2))
}

private struct IdempotentTill: DurableActor {
    typealias State = Till.State
    struct Actions: Declarations {
        let fee = AsyncAction<NoInput, NoOutput>(idempotent: true) { _ in }
    }
}

private struct Tills: Registry { let till = Till() }
private struct IdempotentTills: Registry { let till = IdempotentTill() }

@Suite("The deploy check against stored data", .systemTier, .timeLimit(.minutes(2)))
struct DeployCheckTests {
    private func copyData(of node: Node, through backups: String, to copy: String) async throws {
        // Save the umask to restore it later. Backup commands change it for every test in this process.
        let mask = umask(0o077)
        for arguments in [
            ["create", "--to", backups, "--node", "127.0.0.1:\(node.port)"],
            ["restore", backups, "--data", copy, "--resume"],
        ] {
            var command = try OperatorCommand.parseAsRoot(["backup"] + arguments) as? any AsyncParsableCommand
            try await command?.run()
        }
        umask(mask)
    }

    private func storeTurnAsEarlierRelease(of path: String, on host: ActorHost) async throws {
        let address: ActorAddress = try #require(ActorAddress(path: path))
        let shard: Shard = host.shard(of: address).0
        await withCheckedContinuation { (continuation: CheckedContinuation<Void, Never>) in
            shard.executor.post {
                guard let actor = shard.partition(of: address)?.actors.occupant(of: address),
                    let request = actor.parts.actions.runningActions.first?.identity?.encoded
                else { return continuation.resume() }
                let id: [UInt8] = [UInt8(request.count)] + request + [0, 1]
                actor.record([.put(.actionTurn, id: id, [1, 0, 0])]) { continuation.resume() }
            }
        }
    }

    @Test("A call or a firing whose turns release 0.11 has stored is undecided, unless it is idempotent")
    func checkReportsInterruptedActions() async throws {
        let directory = NSTemporaryDirectory() + "apus-\(UUID())"
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let node = try await Node.start(
            Tills(), configuration: NodeConfiguration(dataDirectory: directory, port: 0),
            logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        ) { Issue.record($0) }
        let client = try Client(Tills.self, node: "http://127.0.0.1:\(node.port)")
        for key in ["idle", "called"] {
            try await client.till(key).create()
            try await client.till("sender").forward(key)
        }
        try await client.till("scheduled").arm()
        for key in ["called", "scheduled"] {
            #expect(try await eventually { try await client.till(key).snapshot().state.fees == 1 })
            try await storeTurnAsEarlierRelease(of: "till/\(key)", on: node.host)
        }
        await client.close()
        let copy = "\(directory)/copy"
        try await copyData(of: node, through: "\(directory)/backups", to: copy)
        await node.simulateCrash()

        func check(_ registry: some Registry, accept: [String] = []) async throws -> DeployCheck {
            var check = DeployCheck(cluster: "\(ClusterID(high: 1, low: 2))", kinds: [])
            check.files = try FileManager.default.subpathsOfDirectory(atPath: copy)
                .filter { $0.hasSuffix(".db") }.map { "\(copy)/\($0)" }
            check.accepted = accept
            try await check.run(with: registry)
            return check
        }
        #expect(try await check(IdempotentTills()).hasPassed)
        let changed: DeployCheck = try await check(Tills())
        #expect(changed.problems.flatMap(\.examples).sorted() == ["till/called", "till/scheduled"])
        #expect(changed.undecidedCount == 2)
        #expect(try await check(Tills(), accept: ["fee"]).hasPassed)
    }

    @Test("The check reports exactly the actors whose data the new program cannot use")
    func checkReportsIncompatibleActors() async throws {
        let directory = NSTemporaryDirectory() + "apus-\(UUID())"
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let node = try await Node.start(
            Original(), configuration: NodeConfiguration(dataDirectory: directory, port: 0),
            logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        ) { Issue.record($0) }
        let client = try Client(Original.self, node: "http://127.0.0.1:\(node.port)")
        let expected: [String: String] = [
            "state": #""value" must be an integer"#, "message": #"queue "unread""#,
            "schedule": #"action "remind""#, "rows": "migration 2 of 2", "loop": #"not read "page""#,
            "event": #"event "noted""#,
        ]
        for key in expected.keys + ["healthy"] {
            try await client.shelf(key).create()
            #expect(try await eventually { try await client.shelf(key).snapshot().run?.status == "waiting" })
        }
        await client.close()
        let backups = "\(directory)/backups"
        let copy = "\(directory)/copy"
        try await copyData(of: node, through: backups, to: copy)
        try await node.stop()

        func check(
            _ registry: some Registry, isRollback: Bool = false, accept: [String] = []
        ) async throws -> DeployCheck {
            var check = DeployCheck(cluster: "\(ClusterID(high: 1, low: 2))", kinds: [])
            check.files = try FileManager.default.subpathsOfDirectory(atPath: copy)
                .filter { $0.hasSuffix(".db") }.map { "\(copy)/\($0)" }
            check.isRollback = isRollback
            check.accepted = accept
            try await check.run(with: registry)
            return check
        }
        #expect(try await check(Original()).hasPassed)
        var edited = Original()
        edited.shelf.migrations = ["CREATE TABLE books(title); -- reformatted"]
        #expect(try await check(edited).hasPassed)
        edited.shelf.migrations = ["CREATE TABLE books (title, author)"]
        let edit: String = try await check(edited).problems.first?.reason ?? ""
        try #require(edit.contains("migration 1 was edited"))
        let accepted: String = "CREATE TABLE books (title, author) \(edit.split(separator: "`")[1])"
        edited.shelf.migrations = [SQL(text: accepted, parameters: [])]
        #expect(try await check(edited).hasPassed)
        let rollback = try await check(Earlier(), isRollback: true)
        #expect(rollback.undecidedCount == 1 && rollback.problems.map(\.examples) == [["shelf/loop"]])
        #expect(rollback.problems.first?.reason.contains("let the work end first") == true)
        let emergency = try await check(Earlier(), isRollback: true, accept: ["page"])
        #expect(emergency.hasPassed && emergency.warnings?.map(\.examples) == [["shelf/loop"]])
        let renamed = try await check(Renamed(), isRollback: true, accept: ["leaf"])
        #expect(renamed.problems.map { $0.reason.hasSuffix("--accept 'page'") } == [true])
        #expect(try await check(Renamed(), isRollback: true, accept: ["page"]).hasPassed)
        let undecodable = try await check(ChangedRegistry(), isRollback: true).problems.map(\.reason)
        #expect(renamed.undecidedCount == 1 && undecodable.contains { $0.contains("later release again") })
        #expect(!undecodable.contains { $0.contains("state migration") })
        edited.shelf.migrations = Original().shelf.migrations + ["ALTER TABLE books RENAME title TO name"]
        #expect(try await check(edited).problems.map { $0.reason.contains("`onWake` throws") } == [true])
        var changed = ChangedRegistry()
        changed.shelf.migrations.append("CREATE UNIQUE INDEX titles ON books (title)")
        let result = try await check(changed)
        #expect(result.actorCount == 7 && result.incompatibleCount == 6)
        for (key, text) in expected {
            let reason = result.problems.first { $0.examples == ["shelf/\(key)"] }?.reason
            #expect(reason?.contains(text) == true, "\(key): \(result.problems)")
        }
    }
}
#endif
