import Apus
import ApusBase
import ApusProtocol
import ApusRuntime
import ApusServer
import Foundation
import Logging
import Testing

@testable import ApusCLI
@testable import ApusStorage

private struct Plain: DurableActor {}
private struct Kinds: Registry { let plain = Plain() }

@Suite("Importing and exporting database files", .timeLimit(.minutes(5)))
final class DatabaseFileTests {
    private let scratchDirectory = NSTemporaryDirectory() + "apus-files-\(UUID())"

    init() throws {
        try FileManager.default.createDirectory(
            atPath: scratchDirectory + "/files", withIntermediateDirectories: true)
    }

    deinit { try? FileManager.default.removeItem(atPath: scratchDirectory) }

    private func withNode(_ body: (NodeConnection, ActorAddress) async throws -> Void) async throws {
        var configuration = NodeConfiguration(dataDirectory: scratchDirectory + "/node", port: 0)
        configuration.settings.stagedPagesPerRecord = 4
        let node = try await Node.start(
            Kinds(), configuration: configuration,
            logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        ) { Issue.record($0) }
        let address = try #require(ActorAddress(path: "plain/a"))
        _ = try await node.host.perform(ActorRequest(target: address, operation: .getOrCreate(input: nil)))
        try await body(NodeConnection(NodeLocation(host: "127.0.0.1", port: node.port)), address)
        try await node.stop()
    }

    private func files() throws -> [String: Data] {
        let names = try FileManager.default.contentsOfDirectory(atPath: scratchDirectory + "/files")
        return try Dictionary(
            uniqueKeysWithValues: names.map {
                ($0, try Data(contentsOf: URL(filePath: "\(scratchDirectory)/files/\($0)")))
            })
    }

    private func text(_ sql: String, in path: String) throws -> String? {
        let connection = try Connection(path: path, create: false)
        return try withExtendedLifetime(connection) {
            let row = try connection.statement(sql)
            return try row.step() ? row.text(at: 0) : nil
        }
    }

    @Test("A file whose pages have reserved bytes, as on macOS, is imported", arguments: [1_024, 4_096])
    func fileWithReservedBytesIsImported(pageBytes: Int) async throws {
        let path = scratchDirectory + "/files/app.db"
        do {
            let program = try Connection(path: path, create: true)
            try program.execute("PRAGMA page_size = \(pageBytes)")
            try program.reserveChecksums()
            try program.execute("CREATE TABLE t (body); INSERT INTO t VALUES (randomblob(50000))")
        }
        try #require(try Data(contentsOf: URL(filePath: path))[20] > 0)
        try await withNode { node, address in
            try await node.replaceDatabase(of: address, with: try ImportSource(path: path))
            _ = try await node.query("INSERT INTO t SELECT body FROM t", on: address, write: true)
            let file = try ExportFile(path: path)
            _ = try await node.exportDatabase(of: address, write: file.write)
            try file.finish()
        }
        #expect(try text("SELECT '' || sum(length(body)) FROM t", in: path) == "100000")
        #expect(try text("PRAGMA integrity_check", in: path) == "ok")
    }

    @Test("A file of several chunks survives import, restart and export; no log is modified or left over")
    func fileSurvivesImportAndExport() async throws {
        let path = scratchDirectory + "/files/app.db"
        do {
            // Simulate a killed program, which leaves all rows in the write-ahead log.
            let program = try Connection(path: scratchDirectory + "/live.db", create: true)
            try program.execute(
                """
                PRAGMA page_size = 1024; PRAGMA journal_mode = WAL; CREATE TABLE t (n, body);
                INSERT INTO t VALUES (1, randomblob(500000))
                """)
            for suffix in ["", "-wal"] {
                try FileManager.default.copyItem(atPath: program.path + suffix, toPath: path + suffix)
            }
        }
        let before = try files()
        try await withNode { node, address in
            _ = try await node.query(
                "CREATE TABLE old (a); INSERT INTO old VALUES (zeroblob(100000))", on: address, write: true)
            try await node.replaceDatabase(of: address, with: try ImportSource(path: path))
            _ = try await node.query("UPDATE t SET n = 2", on: address, write: true)
        }
        #expect(try files() == before)
        try await withNode { node, address in
            let file = try ExportFile(path: path)
            _ = try await node.exportDatabase(of: address, write: file.write)
            try file.finish()
        }
        #expect(try Array(files().keys) == ["app.db"])
        #expect(try text("SELECT n || ' ' || length(body) FROM t", in: path) == "2 500000")
        #expect(try text("PRAGMA integrity_check", in: path) == "ok")
    }

    @Test("A dump is imported in any Unicode encoding; a damaged one is rejected with the cause")
    func dumpImportsInAnyUnicodeEncoding() async throws {
        let dump =
            "PRAGMA foreign_keys=OFF;\r\nBEGIN TRANSACTION;\nCREATE TABLE t(a);\n"
            + "INSERT INTO t VALUES('Mü;\n');\n"
        let path = scratchDirectory + "/files/dump.sql"
        try await withNode { node, address in
            for encoding in [String.Encoding.utf8, .utf16] {
                try (dump + "COMMIT;").write(toFile: path, atomically: false, encoding: encoding)
                try await node.replaceDatabase(of: address, with: try ImportSource(path: path))
                let json = try await node.query("SELECT a, 2.0 FROM t", on: address, write: false)
                let result = DatabaseText.restoringReals(in: try node.decode(from: json), from: json)
                #expect(result.rows == [[.text("Mü;\n"), .real(2)]])
            }
        }
        let damaged: [(text: String, encoding: String.Encoding, cause: String)] = [
            (dump, .utf8, "without a COMMIT"), (dump + "ROLLBACK;", .utf8, "creates no tables"),
            (dump + "COMMIT;", .isoLatin1, "not valid UTF-8 in line 4"), ("id,name\n", .utf8, "line 1"),
        ]
        for (text, encoding, cause) in damaged {
            try text.write(toFile: path, atomically: false, encoding: encoding)
            let error = #expect(throws: OperatorFailure.self) { try ImportSource(path: path) }
            #expect(error?.description.contains(cause) == true, "\(error?.description ?? "")")
        }
        for script in [[0x27, 0xFC, 0x27], Array("-- comment\rDELETE FROM t".utf8)] {
            #expect(throws: OperatorFailure.self) { try SQLScriptText.text(of: script, from: "a script") }
        }
    }
}
