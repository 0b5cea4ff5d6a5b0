import Apus
import ApusBase
import ApusProtocol
import ApusStorage
import Foundation
import Testing

@testable import ApusActorData
@testable import ApusExecutor
@testable import ApusRuntime
@testable import WorkflowTrials

private struct Logbook: DurableActor {
    struct State: DurableState {
        var wakeCount = 0
        var due = Date(timeIntervalSinceReferenceDate: 804_589_200.25)
        var note = #""1E+000\"#
    }
    struct Queues: Declarations { let inbox = Queue<String>() }
    struct Actions: Declarations {
        let execute = Action<String, NoOutput> { turn, sql in try turn.db.execute(SQL(text: sql)) }
    }

    var options = ActorOptions()
    var migrations: [SQL] = ["CREATE TABLE entry (text)"]
    var retention: RetentionPolicy = .forever

    func onWake(_ turn: inout Turn<Self>) { turn.state.wakeCount += 1 }
}

private struct Plain: DurableActor {
    struct Queues: Declarations { let inbox = Queue<String>() }
    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.sleep("rest", for: .days(1))
    }
}

private struct Logbooks: Registry {
    var logbook = Logbook()
    let plain = Plain()

    init() {}
    init(_ change: (inout Logbook) -> Void) { change(&logbook) }
}

extension HarnessNode {
    fileprivate func execute(_ sql: String, on key: String = "a") async throws {
        _ = try await call("logbook", key, "execute", Payload(encoding: sql).text)
    }

    fileprivate func read(_ read: some ReadOperation, _ kind: String = "logbook") async throws -> Payload {
        guard case .document(let json) = try await perform(kind, "a", .read(read)) else { return .null }
        return json
    }

    fileprivate func chunk(at offset: Int = 0, version: String? = nil) async throws -> DatabaseDocuments.Chunk
    {
        let json = try await read(ExportDatabaseChunk(offset: offset, version: version))
        return try JSONDecoder().decode(DatabaseDocuments.Chunk.self, from: Data(json.bytes))
    }

    fileprivate func waitForHibernation() async throws {
        try await waitFor("hibernation") { try await !describe("logbook", "a").isAwake }
    }
}

@Suite("Reads of reports and exports", .timeLimit(.minutes(5)))
struct ExportReadTests {
    @Test("A query sees every acknowledged row, cannot write, and tells an absent database from an empty one")
    func queryIsCurrentAndReadOnly() async throws {
        let (seen, _) = try await WorkflowHarness { _ in Logbooks() }.run { node in
            try await node.execute("INSERT INTO entry VALUES (2.0)")
            try await node.create("plain", "a")
            let write = ExportRows(sql: "DELETE FROM entry")
            return [
                try await node.errorCode("logbook", "a", .read(write)) ?? "",
                try await node.read(ExportRows(sql: "SELECT text FROM entry")).text,
                try await node.read(ExportRows(sql: "SELECT 1"), "plain").text,
                try await node.errorCode("logbook", "absent", .read(write)) ?? "",
            ]
        }
        #expect(
            seen == ["database.refused", #"{"columns":["text"],"rows":[[2.0]]}"#, "{}", "actor.not_found"])
    }

    @Test(
        "A400: a query reads the key, state and run status, also without a database",
        arguments: [true, false])
    func queryReadsActorRow(isHibernated: Bool) async throws {
        let harness = WorkflowHarness { _ in Logbooks() }
        _ = try await harness.run(isHibernated ? .hibernatedAtEveryWait : .live) { node in
            try await node.execute("INSERT INTO entry VALUES ('one')")
            try await node.create("plain", "a")
            try await node.waitFor("the sleep") { try await node.describe("plain", "a").status == "sleeping" }
            if isHibernated {
                try await node.waitForHibernation()
                try await node.waitFor("hibernation") { try await !node.describe("plain", "a").isAwake }
            }
            let state = ExportRows(
                sql: "SELECT json_extract(state, '$.wakeCount') > 0, text FROM Apus_Actor, entry")
            for _ in 0..<2 { #expect(try await node.read(state)["rows"]?.text == #"[[1,"one"]]"#) }
            let due = ExportRows(sql: "SELECT json_extract(state, '$.due', '$.note') FROM apus_actor")
            let texts = try JSONDecoder().decode(
                DatabaseDocuments.Result.self, from: Data(try await node.read(due).bytes))
            #expect(texts.rows == [[.text(#"["2026-07-01 09:00:00.250","\"1E+000\\"]"#)]])
            let run = ExportRows(sql: #"SELECT json_extract(key, '$[0]'), status FROM "apus_actor""#)
            #expect(try await node.read(run, "plain")["rows"]?.text == #"[["a","sleeping"]]"#)
            let write = ExportRows(sql: "UPDATE apus_actor SET state = '{}'")
            #expect(try await node.errorCode("logbook", "a", .read(write)) == "database.refused")
            #expect(try await node.read(ExportRows(sql: "SELECT 'apus_actor'"), "plain").text == "{}")
            return true
        }
    }

    @Test("A400: the reads neither wake an actor nor postpone its expiry", arguments: [true, false])
    func readsDoNotWakeOrRenew(isHibernated: Bool) async throws {
        let harness = WorkflowHarness { _ in Logbooks { $0.retention = RetentionPolicy(idle: .days(30)) } }
        _ = try await harness.run(isHibernated ? .hibernatedAtEveryWait : .live) { node in
            try await node.execute("INSERT INTO entry VALUES (1)")
            _ = try await node.settle("logbook", "a")
            if isHibernated { try await node.waitForHibernation() }
            let before = try await node.perform("logbook", "a", .describe)
            node.clock.advance(by: .days(10))
            _ = try await node.read(ExportRows(sql: "SELECT * FROM entry"))
            _ = try await node.read(ExportContents(after: nil))
            #expect(try await node.chunk().size == 8_192)
            #expect(try await node.perform("logbook", "a", .describe) == before)
            return true
        }
    }

    @Test("A400: the chunks of a hibernated actor's database have one version until the actor wakes")
    func versionEndsWithActivation() async throws {
        _ = try await WorkflowHarness { _ in Logbooks() }.run(.hibernatedAtEveryWait) { node in
            try await node.execute("INSERT INTO entry VALUES (randomblob(1000000))")
            try await node.waitForHibernation()
            let first = try await node.chunk()
            let second = try await node.chunk(at: first.bytes.count, version: first.version)
            #expect(second.version == first.version && !second.bytes.isEmpty)

            try await node.execute("UPDATE entry SET text = randomblob(1000000)")
            try await node.waitForHibernation()
            let stale = try await node.chunk(at: first.bytes.count, version: first.version)
            #expect(stale.version != first.version && stale.bytes.isEmpty)
            return true
        }
    }

    @Test("The pages of an actor's contents have each message once")
    func contentsArePaged() async throws {
        let bodies = (0..<40).map { "\($0)" + String(repeating: "x", count: 60_000) }
        let seen = try await WorkflowHarness { _ in Logbooks() }.runWithoutCrashes { node in
            for body in bodies { try await node.send("plain", "a", "inbox", "\"\(body)\"") }
            var pages: [[String]] = []
            var cursor: String?
            repeat {
                let page = try await node.read(ExportContents(after: cursor), "plain")
                pages.append(page["contents"]?.elements?.compactMap { $0["value"]?["body"]?.string } ?? [])
                cursor = page["next"]?.string
            } while cursor != nil
            #expect(try await node.errorCode("plain", "a", .read(ExportContents(after: "?"))) != nil)
            return pages
        }
        #expect(seen.count == 3)
        #expect(Array(seen.joined()) == bodies)
    }

    @Test("Every space with an actor's values is exported")
    func everySpaceIsClassified() {
        let exportedElsewhere: Set<ItemSpace> = [.page, .blobChunk, .stateEdit, .schedule, .attributes]
        let bookkeeping: Set<ItemSpace> = [
            .completion, .deduplication, .retention, .trace, .migration, .attention, .queueIndex,
        ]
        let others = Set(ItemSpace.allCases).subtracting(ActorContents.spaces)
            .subtracting(exportedElsewhere).subtracting(bookkeeping)
        #expect(
            others.filter { !$0.isPartitionLevel } == [], "export the space in ActorContents, or list it here"
        )
    }

    @Test("Only a kind with secureDelete overwrites its deleted rows", arguments: [true, false])
    func secureDeleteOverwritesRows(isOn: Bool) async throws {
        let harness = WorkflowHarness { _ in Logbooks { $0.options.secureDelete = isOn } }
        let hasRemains = try await harness.runWithoutCrashes { node in
            try await node.execute(
                "INSERT INTO entry VALUES ('secret'), (printf('%.9000c', 'x') || 'secret')")
            try await node.execute("DELETE FROM entry WHERE text GLOB '*secret'")
            return try await node.chunk().bytes.range(of: Data("secret".utf8)) != nil
        }
        #expect(hasRemains == !isOn)
    }

    @Test("Databases migrate in the background, and a failure stays visible after every restart")
    func databasesMigrateInBackground() async throws {
        let index: SQL = "CREATE UNIQUE INDEX once ON entry (text)"
        _ = try await WorkflowHarness { _ in Logbooks() }.run(.hibernatedAtEveryWait) { node in
            try await node.execute("INSERT INTO entry VALUES (1)")
            try await node.execute("INSERT INTO entry VALUES (1), (1)", on: "duplicates")
            try await node.waitForHibernation()
            var next = Logbooks { $0.migrations.append(index) }
            for isInBackground in [true, false, false] {
                next.logbook.options.updatesDatabaseInBackground = isInBackground
                try node.deploy(next)
                try await node.waitFor("the migrations") {
                    node.clock.advance(by: .milliseconds(10))
                    let version = try await node.read(ExportRows(sql: "PRAGMA user_version"))["rows"]?.text
                    let reason = try await node.describe("logbook", "duplicates").reason
                    return version == "[[2]]" && reason.contains("UNIQUE constraint failed")
                }
            }
            return true
        }
    }
}
