#if SYSTEM_TIER
import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import ApusStorage
import Foundation
import TestTiers
import Testing

@testable import WorkflowTrials

private struct Archives: Registry {
    var archive = Archive()
    init() {}
    init(_ migrations: [SQL]) { archive.more = migrations }
}

private struct Archive: DurableActor {
    struct Actions: Declarations {
        /// Adds rows of one page each.
        let fill = Action<Int, NoOutput> { turn, count in
            for _ in 0..<count { try turn.db.execute("INSERT INTO items VALUES (1, printf('%.3000c', 'x'))") }
        }
        let total = Query<Int> { try $0.db.first(Int.self, "SELECT total(n) FROM items") ?? 0 }
    }

    var more: [SQL] = []
    var migrations: [SQL] { ["CREATE TABLE items (n INTEGER, text TEXT)"] + more }
    var options = ActorOptions()
}

extension HarnessNode {
    fileprivate func sendDatabaseRequest(
        _ command: DatabaseRequest.Command, _ json: String, key: String = "a"
    ) async throws -> String {
        do {
            let request = DatabaseRequest(command, Payload(json))
            guard case .output(let response) = try await perform("archive", key, .database(request)) else {
                return ""
            }
            return response.text
        } catch let error as ActorError { return "\(error.group).\(error.code)" }
    }

    /// Restarts the node with a limit of one page per record, so that a nine-page change is staged across
    /// several records.
    fileprivate func deployWithSmallRecords(_ migrations: [SQL] = []) throws {
        configure { $0.stagedPagesPerRecord = 1 }
        try deploy(Archives(migrations))
    }

    /// Returns the sum of column `n`, the result of SQLite's integrity check, and the number of leftover
    /// items in the actor's page storage.
    fileprivate func inspect(_ key: String = "a") async throws -> [String] {
        let total = try await call("archive", key, "total")
        let integrity = try await sendDatabaseRequest(.query, #"{"sql":"PRAGMA integrity_check"}"#, key: key)
        let address = ActorAddress(kind: try ActorKind("archive"), key: try ActorKey([key]))
        let partition = store.identity.ring.partition(of: address)
        let actor = try #require(store.actor(at: address, in: partition))
        let items = store.items(of: actor.id, in: partition, space: .page)
        return [
            total, integrity, "\(items.count - 1 - Int(try PageItems.decodePageCount(items.first?.body)))",
        ]
    }
}

@Suite("Migrations, imports and external SQL", .systemTier)
struct LargeDatabaseChangeTests {
    private static let integrityOKResponse = #"{"columns":["integrity_check"],"rows":[["ok"]]}"#

    @Test(
        "A migration that spans many records takes effect exactly once, after a crash at any record")
    func largeMigrationAppliesOnce() async throws {
        let (seen, _) = try await WorkflowHarness { _ in Archives() }.run { node in
            _ = try await node.call("archive", "a", "fill", "6")
            try node.deployWithSmallRecords(["UPDATE items SET n = n + 1; CREATE INDEX i ON items (text)"])
            return try await node.inspect()
        }
        #expect(seen == ["12", Self.integrityOKResponse, "0"])
    }

    @Test(
        "An import and a script that span many records take effect exactly once, after a crash at any record")
    func largeImportAndScriptApplyOnce() async throws {
        let (seen, _) = try await WorkflowHarness { _ in Archives() }.run { node in
            try node.deployWithSmallRecords()
            _ = try await node.call("archive", "source", "fill", "9")
            _ = try await node.call("archive", "a", "fill", "2")
            let file = try await node.sendDatabaseRequest(.read, #"{"offset":0}"#, key: "source")
            return [
                try await node.sendDatabaseRequest(.replace, file),
                try await node.sendDatabaseRequest(
                    .query, #"{"sql":"UPDATE items SET n = n + 1","write":true}"#),
            ] + (try await node.inspect())
        }
        #expect(
            seen == [
                #"{"received":45056}"#, #"{"changedRows":9,"lastRowId":0}"#, "18", Self.integrityOKResponse,
                "0",
            ])
    }

    @Test("An actor does not hibernate between the chunks of an import")
    func importKeepsActorAwake() async throws {
        let seen = try await WorkflowHarness { _ in Archives() }.runWithoutCrashes { node in
            _ = try await node.call("archive", "source", "fill", "3")
            try await node.create("archive", "a")
            let json = try await node.sendDatabaseRequest(.read, #"{"offset":0}"#, key: "source")
            let file = [UInt8](
                try JSONDecoder().decode(DatabaseDocuments.Chunk.self, from: Data(json.utf8)).bytes)
            for offset in stride(from: 0, to: file.count, by: 4_096) {
                let piece = DatabaseDocuments.Chunk(
                    offset: offset, size: file.count, bytes: Array(file[offset..<offset + 4_096]))
                _ = try await node.sendDatabaseRequest(
                    .replace, String(decoding: try JSONEncoder().encode(piece), as: UTF8.self))
                _ = try await node.call("archive", "source", "total")
            }
            return try await node.inspect()
        }
        #expect(seen == ["3", Self.integrityOKResponse, "0"])
    }

    @Test("Releasing an actor retries its failed migration and reports any new failure", arguments: [2, 12])
    func releaseRetriesFailedMigration(rows: Int) async throws {
        let seen = try await WorkflowHarness { _ in Archives() }.runWithoutCrashes { node in
            _ = try await node.call("archive", "a", "fill", "\(rows)")
            try node.deployWithSmallRecords(["UPDATE items SET n = n + 1; CREATE UNIQUE INDEX i ON items (n)"]
            )
            return [
                try await node.errorCode("archive", "a", .action("total", input: .null)) ?? "",
                try await node.manage("archive", "a", .release),
                try await node.sendDatabaseRequest(
                    .query, #"{"sql":"UPDATE items SET n = -rowid","write":true}"#),
                try await node.manage("archive", "a", .release),
            ] + (try await node.inspect())
        }
        #expect(
            seen == [
                "actor.database_unreadable", "actor.database_unreadable",
                #"{"changedRows":\#(rows),"lastRowId":0}"#, "done", "\(-rows * (rows - 1) / 2)",
                Self.integrityOKResponse,
                "0",
            ])
    }

    @Test("A new actor whose migration fails is rejected with the same error as an existing one")
    func failedMigrationRejectsNewActor() async throws {
        let (seen, _, _) = try await WorkflowHarness { _ in Archives(["CREATE TABEL wrong (a)"]) }.run(.live)
        { node in
            try await node.errorCode("archive", "a", .action("total", input: .null))
        }
        #expect(seen == "actor.database_unreadable")
    }

    @Test("External SQL keeps reals apart from integers, and returns columns and RETURNING rows")
    func externalSQLReturnsTypedRows() async throws {
        let (seen, _, _) = try await WorkflowHarness { _ in Archives() }.run(.live) { node in
            _ = try await node.call("archive", "a", "fill", "1")
            var seen: [String] = []
            for query in [
                #"{"sql":"SELECT 5 / ? AS a, 5 / ? AS b, ? AS c, ? AS d","parameters":[2.0,2,3e0,true]}"#,
                #"{"sql":"SELECT ?","parameters":[9223372036854775808]}"#,
                #"{"sql":"SELECT n FROM items WHERE 0; -- none"}"#,
                #"{"sql":"DELETE FROM items RETURNING n","write":true}"#,
            ] { seen.append(try await node.sendDatabaseRequest(.query, query)) }
            return seen
        }
        #expect(
            seen == [
                #"{"columns":["a","b","c","d"],"rows":[[2.5,2,3.0,1]]}"#, "actor.validation_error",
                #"{"columns":["n"],"rows":[]}"#,
                #"{"changedRows":1,"columns":["n"],"lastRowId":0,"rows":[[1]]}"#,
            ])
    }

    @Test("Slow migrations and external reads do not count against the turn timeout")
    func slowStatementsDoNotTimeOutTurn() async throws {
        let count =
            "WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM c LIMIT 1500000) "
            + "SELECT max(i) AS n FROM c"
        let (seen, _, _) = try await WorkflowHarness { _ in Archives() }.run(.live) { node in
            try await node.create("archive", "a")
            var archives = Archives([SQL(text: count)])
            archives.archive.options = ActorOptions(turnTimeout: .milliseconds(200))
            try node.deploy(archives)
            return try await node.sendDatabaseRequest(.query, #"{"sql":"\#(count)"}"#)
        }
        #expect(seen == #"{"columns":["n"],"rows":[[1500000]]}"#)
    }
}
#endif
