import ApusBase
import Foundation
import Testing

@testable import ApusStorage

@Suite("Erasing deleted rows from an SQLite file")
final class PageScrubberTests {
    private let path: String = NSTemporaryDirectory() + "apus-scrub-\(UUID())"

    deinit { unlink(path) }

    private func erase() throws {
        let descriptor = open(path, O_RDWR)
        defer { close(descriptor) }
        try DeletedRows.erase(in: path, descriptor: descriptor)
    }

    private func contains(_ text: String) throws -> Bool {
        try Data(contentsOf: URL(filePath: path)).range(of: Data(text.utf8)) != nil
    }

    private func texts(_ sql: String) throws -> [String] {
        let connection = try Connection(path: path, create: false)
        return try withExtendedLifetime(connection) {
            let rows = try connection.statement(sql)
            var texts: [String] = []
            while try rows.step() { texts.append(rows.text(at: 0)) }
            return texts
        }
    }

    private func write(_ sql: String, reservesBytes: Bool = false) throws {
        let connection = try Connection(path: path, create: true)
        if reservesBytes { try connection.reserveChecksums() }
        try connection.execute("PRAGMA secure_delete=OFF; PRAGMA synchronous=OFF; \(sql)")
    }

    @Test("D400: no deleted byte remains, and no row or rowid changes", arguments: 1...8)
    func onlyDeletedContentChanges(seed: UInt64) throws {
        var random = SplitMix64(seed: seed)
        var sql = seed.isMultiple(of: 2) ? "PRAGMA auto_vacuum=INCREMENTAL;" : ""
        sql += "CREATE TABLE t (body); CREATE INDEX i ON t (body);"
        sql += "CREATE TABLE w (body PRIMARY KEY) WITHOUT ROWID; BEGIN;"
        for number in 0..<400 {
            let table = Bool.random(using: &random) ? "t" : "w"
            let word = Bool.random(using: &random) ? "kept" : "GONE"
            let count = [3, 30, 250, 1_015, 1_020, 3_000].randomElement(using: &random) ?? 1
            let body = "\(random.next()) " + String(repeating: word, count: count + number % 7)
            sql += "INSERT INTO \(table) VALUES ('\(body)');"
            if number % 60 == 39 {
                sql += "DELETE FROM t WHERE body GLOB '*GONE'; DELETE FROM w WHERE body GLOB '*GONE';"
            }
        }
        try write(sql + "COMMIT", reservesBytes: seed > 4)
        let allRows =
            "SELECT rowid || body FROM t UNION ALL SELECT body FROM t INDEXED BY i UNION ALL SELECT * FROM w"
        let before = try texts(allRows)
        try #require(try contains("GONE") && !before.joined().contains("GONE"))

        try erase()
        #expect(try !contains("GONE"))
        #expect(try texts(allRows) == before)
        #expect(try texts("PRAGMA integrity_check") == ["ok"])
    }

    @Test("A full-text index loses the words of deleted rows, and still finds the others")
    func fullTextIndexIsMerged() throws {
        try write(
            """
            CREATE VIRTUAL TABLE "my ""notes""\" USING FTS5(text);
            INSERT INTO "my ""notes""\" VALUES ('visible'), ('confidential');
            DELETE FROM "my ""notes""\" WHERE rowid = 2
            """)
        try erase()
        #expect(try !contains("onfidential"))
        #expect(try texts(#"SELECT text FROM "my ""notes""" ('visible')"#) == ["visible"])
    }

    @Test("A full-text index is merged if its name has a combining mark after a quote")
    func fullTextIndexWithMarkedQuoteIsMerged() throws {
        let name = "[a\"\u{301}]"
        try write("CREATE VIRTUAL TABLE \(name) USING fts5(text); INSERT INTO \(name) VALUES ('secret')")
        try write("DELETE FROM \(name)")
        try erase()
        #expect(try !contains("ecret"))
    }

    @Test(
        "An R-tree loses the cells of deleted rows, and keeps the others", arguments: ["rtree", "rtree_i32"])
    func spatialIndexIsErased(module: String) throws {
        // In a node, these IDs begin with the letters GONE.
        let deletedIDs: String = "(0x474F4E45 << 32)"
        try write(
            """
            CREATE VIRTUAL TABLE places USING \(module)(id, south, north, west, east, +name);
            WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 400)
            INSERT INTO places SELECT i + (i % 3 = 1) * \(deletedIDs), i, i + 1, -i, 0, 'name' FROM n;
            DELETE FROM places WHERE id > \(deletedIDs)
            """)
        let rows: String = "SELECT printf('%d %d %d %s', id, north, west, name) FROM places WHERE south > 0"
        let before: [String] = try texts(rows)
        try #require(try contains("GONE"))
        try erase()
        #expect(try !contains("GONE"))
        #expect(try texts(rows) == before)
        #expect(try texts("SELECT rtreecheck('places')") == ["ok"])
    }

    @Test("A freelist with a cycle is an error")
    func damagedFreelistIsRejected() throws {
        try write("CREATE TABLE t (a); INSERT INTO t VALUES (zeroblob(50000)); DELETE FROM t")
        var bytes = try Data(contentsOf: URL(filePath: path))
        let trunk = Int(bytes[35])
        bytes[(trunk - 1) * 4_096 + 3] = UInt8(trunk)
        try bytes.write(to: URL(filePath: path))
        #expect(throws: StoreError.self) { try self.erase() }
    }
}
