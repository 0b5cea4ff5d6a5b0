import ApusBase
import ApusStorage
import Foundation
import Testing

@Suite("Dangling references in a turn")
struct DanglingReferenceTests {
    private let database = ActorDatabase(source: PageTable())
    private let context = TransactionContext(microseconds: 0, seed: 0)

    init() throws {
        database.begin(at: context)
        try database.execute(
            """
            CREATE TABLE member (name); CREATE UNIQUE INDEX names ON member (name);
            CREATE TABLE credit (member REFERENCES member (name));
            INSERT INTO member VALUES ('ada'); INSERT INTO credit VALUES ('ada')
            """)
        _ = try database.commit()
        database.begin(at: context)
    }

    private func committedCredits() throws -> [String] {
        database.begin(at: context)
        return try database.query(String.self, "SELECT member FROM credit")
    }

    @Test(
        "Deferred checks cannot be turned off",
        arguments: [
            "PRAGMA defer_foreign_keys = OFF", "pragma main.DEFER_foreign_keys(0)",
            "EXPLAIN PRAGMA defer_foreign_keys = no", "PRAGMA defer_foreign_keys = 256",
            "PRAGMA defer_foreign_keys = ''",
        ])
    func deferredChecksStay(statement: String) throws {
        try database.execute("PRAGMA defer_foreign_keys = ON; INSERT INTO credit VALUES ('bob')")
        let error = #expect(throws: DatabaseError.self) { try database.execute(SQL(text: statement)) }
        #expect(error?.reason == .refused)
        #expect(throws: DatabaseError.self) { try database.commit() }
        #expect(try committedCredits() == ["ada"])
    }

    @Test("A failed statement leaves no row, even if an earlier turn ran it with deferred checks")
    func failedStatementLeavesNoRow() throws {
        func credit(_ name: String) throws { try database.execute("INSERT INTO credit VALUES (\(name))") }
        try database.execute("PRAGMA defer_foreign_keys = ON")
        try credit("bob")
        try database.execute("INSERT INTO member VALUES ('bob')")
        _ = try database.commit()
        database.begin(at: context)
        #expect(throws: DatabaseError.self) { try credit("eve") }
        _ = try database.commit()
        #expect(try committedCredits() == ["ada", "bob"])
    }

    @Test(
        "A change of the schema that leaves a dangling reference fails the commit",
        arguments: [
            "DROP INDEX names; DROP TABLE member",
            "DROP INDEX names; ALTER TABLE member ADD COLUMN age; ALTER TABLE member DROP COLUMN name",
            "ALTER TABLE credit ADD COLUMN payer AS ('bob') REFERENCES member (name)",
        ])
    func schemaChangeIsChecked(statements: String) throws {
        try database.execute(SQL(text: statements))
        #expect(throws: DatabaseError.self) { try database.commit() }
        database.begin(at: context)
        #expect(try database.rows("PRAGMA foreign_key_check").isEmpty)
    }

    @Test(
        "A change of the schema that keeps all references commits",
        arguments: ["ALTER TABLE member RENAME TO person", "DELETE FROM credit; DROP TABLE member"])
    func harmlessSchemaChangeCommits(statements: String) throws {
        try database.execute(SQL(text: statements))
        #expect(try database.commit() != nil)
    }

    @Test("A file with a dangling reference is not imported")
    func importIsChecked() throws {
        var file: [UInt8] = try (1...4).flatMap { try database.page($0) }
        // The last page holds the credit.
        let name: Range<Int> = try #require(file.ranges(of: Array("ada".utf8)).last)
        file.replaceSubrange(name, with: Array("bob".utf8))
        let chunk = DatabaseDocuments.Chunk(offset: 0, size: file.count, version: "v", bytes: file)
        #expect(try database.receive(chunk))
        database.beginBulk(BulkOptions(.migration), at: context)
        let error = #expect(throws: DatabaseError.self) { try database.replaceWithUpload(migrations: []) }
        #expect(error?.message.contains(#"row 1 of "credit" references a missing row"#) == true)
        #expect(try committedCredits() == ["ada"])
    }
}
