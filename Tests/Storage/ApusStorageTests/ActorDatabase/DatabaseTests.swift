import ApusBase
import ApusStorage
import Testing

@Suite("Actor database transactions")
struct DatabaseTests {
    private let table = PageTable()
    private let context = TransactionContext(microseconds: 1_700_000_000_123_456, seed: 7)

    /// Runs a transaction and applies its change to the page table.
    @discardableResult
    private func runTurn(
        _ database: ActorDatabase, _ body: (ActorDatabase) throws -> Void
    ) throws -> DatabaseChange? {
        database.begin(at: context)
        try body(database)
        guard let change = try database.commit() else { return nil }
        try change.apply(to: table)
        database.markApplied(through: database.revision)
        return change
    }

    private func read<Row: Decodable>(
        _ type: Row.Type, _ sql: SQL, from database: ActorDatabase
    ) throws -> [Row] {
        database.begin(.read, at: context)
        defer { database.rollback() }
        return try database.query(type, sql)
    }

    @Test("Statements that differ only in how an accent is encoded are two statements, as in SQLite")
    func statementsAreComparedByBytes() throws {
        let database = ActorDatabase(source: table)
        #expect(try read(String.self, "SELECT hex('\u{E9}')", from: database) == ["C3A9"])
        #expect(try read(String.self, "SELECT hex('e\u{301}')", from: database) == ["65CC81"])
    }

    @Test("A commit returns a change that another instance can read once it is applied")
    func commitSurvivesReopening() throws {
        let database = ActorDatabase(source: table)
        try runTurn(database) {
            try $0.execute("CREATE TABLE messages (id INTEGER PRIMARY KEY, content TEXT NOT NULL)")
            let result = try $0.execute("INSERT INTO messages (content) VALUES (\("hello")), ('you')")
            #expect(result.changedRows == 2)
            #expect(result.lastRowID == 2)
        }
        #expect(!database.hasUnappliedCommits)
        let again = ActorDatabase(source: table)
        again.begin(.read, at: context)
        #expect(try again.query(String.self, "SELECT content FROM messages ORDER BY id") == ["hello", "you"])
        #expect(try again.commit() == nil)
    }

    @Test("A one-row update in a large table encodes to less than 200 bytes")
    func smallUpdateEncodesCompactly() throws {
        let database = ActorDatabase(source: table)
        try runTurn(database) {
            try $0.execute("CREATE TABLE counters (name TEXT PRIMARY KEY, value INT, note TEXT)")
            for index in 0..<500 { try $0.execute("INSERT INTO counters VALUES (\("n\(index)"), 0, 'x')") }
        }
        let change = try runTurn(database) {
            let result = try $0.execute("UPDATE counters SET value = value + 7 WHERE name = 'n77'")
            #expect(result.changedRows == 1)
        }
        #expect(try #require(change).encoded().count < 200)
        #expect(try runTurn(database) { try $0.execute("UPDATE counters SET value = value") } == nil)
    }

    @Test("A rolled-back transaction has no effect")
    func rollbackDiscardsChanges() throws {
        let database = ActorDatabase(source: table)
        try runTurn(database) { try $0.execute("CREATE TABLE a (b); INSERT INTO a VALUES (1)") }
        let before = table.pages
        database.begin(at: context)
        try database.execute("INSERT INTO a VALUES (2)")
        try database.execute("CREATE TABLE c (d)")
        database.rollback()
        #expect(!database.hasUnappliedCommits)
        #expect(try read(Int.self, "SELECT b FROM a", from: database) == [1])
        #expect(try read(Int.self, "SELECT count(*) FROM sqlite_schema", from: database) == [1])
        #expect(table.pages == before)
    }

    @Test("Unapplied commits are read from memory, and the last one can be reverted")
    func lastCommitCanBeReverted() throws {
        let database = ActorDatabase(source: table)
        var changes: [DatabaseChange?] = []
        for statement: SQL in ["CREATE TABLE a (b)", "INSERT INTO a VALUES (1)", "INSERT INTO a VALUES (2)"] {
            database.begin(at: context)
            try database.execute(statement)
            changes.append(try database.commit())
        }
        #expect(table.count == 0)
        #expect(database.revertCommit())
        #expect(!database.revertCommit())
        database.begin(at: context)
        #expect(try database.query(Int.self, "SELECT b FROM a") == [1])
        try database.execute("INSERT INTO a VALUES (3)")
        changes[2] = try database.commit()
        for change in changes { try change?.apply(to: table) }
        let again = ActorDatabase(source: table)
        again.begin(.read, at: context)
        #expect(try again.query(Int.self, "SELECT b FROM a") == [1, 3])
    }

    @Test("A change is rejected if the stored page differs from its base")
    func rejectsMismatchedBasePage() throws {
        let database = ActorDatabase(source: table)
        try runTurn(database) { try $0.execute("CREATE TABLE a (b)") }
        database.begin(at: context)
        try database.execute("INSERT INTO a VALUES (1)")
        let change = try #require(try database.commit())
        let page = try #require(change.changes.first?.page)
        table.pages[page]?[4000] ^= 1
        #expect(throws: PageChangeError.oldHashMismatch(page)) { try change.apply(to: table) }
    }

    @Test("VACUUM is a separate commit that shrinks the database")
    func vacuumShrinksDatabase() throws {
        let database = ActorDatabase(source: table)
        try runTurn(database) {
            try $0.execute("CREATE TABLE a (b); INSERT INTO a VALUES (zeroblob(200000)), ('last')")
        }
        try runTurn(database) { try $0.execute("DELETE FROM a WHERE length(b) > 10") }
        #expect(table.count > 40)
        let change = try #require(try database.vacuum(at: context))
        try change.apply(to: table)
        #expect(table.count < 5)
        #expect(try read(String.self, "SELECT b FROM a", from: database) == ["last"])
    }

    @Test("A migration that rebuilds a table keeps its child rows, and fails if it orphans any")
    func tableRebuildKeepsChildRows() throws {
        let database = ActorDatabase(source: table)
        var migrations: [SQL] = [
            "CREATE TABLE chats (id INTEGER PRIMARY KEY, name TEXT)",
            "CREATE TABLE messages (chat INTEGER REFERENCES chats ON DELETE CASCADE, text TEXT)",
        ]
        try runTurn(database) { try $0.migrate(migrations) }
        try runTurn(database) {
            try $0.execute(
                "INSERT INTO chats VALUES (1, 'a'); INSERT INTO messages VALUES (1, 'x'), (1, 'y')")
        }
        migrations.append(
            """
            CREATE TABLE new (id INTEGER PRIMARY KEY, name TEXT NOT NULL);
            INSERT INTO new SELECT * FROM chats; DROP TABLE chats; ALTER TABLE new RENAME TO chats
            """)
        try runTurn(database) { try $0.migrate(migrations) }
        #expect(try read(String.self, "SELECT text FROM messages", from: database) == ["x", "y"])
        // Check that foreign keys are enforced again after the migration.
        #expect(throws: DatabaseError.self) {
            try runTurn(database) { try $0.execute("INSERT INTO messages VALUES (2, 'z')") }
        }
        database.rollback()
        let wrong = migrations + ["DROP TABLE chats"]
        database.begin(at: context)
        let error = #expect(throws: DatabaseError.self) { try database.migrate(wrong) }
        #expect(error?.reason == .constraint)
        database.rollback()
        #expect(try read(Int.self, "PRAGMA user_version", from: database) == [3])
    }

    @Test("A rejected import leaves the database unchanged")
    func rejectedImportChangesNothing() throws {
        let database = ActorDatabase(source: table)
        try runTurn(database) { try $0.execute("CREATE TABLE a (b); INSERT INTO a VALUES (1)") }
        var file = try database.page(1) + database.page(2)
        // Corrupt byte 21 of the SQLite header (the maximum payload fraction), which must be 64.
        file[21] = 99
        #expect(try database.receive(.init(offset: 0, size: file.count, bytes: file)))
        database.beginBulk(BulkOptions(.migration), at: context)
        #expect(throws: DatabaseError.self) { try database.replaceWithUpload(migrations: []) }
        database.rollback()
        #expect(try read(Int.self, "SELECT b FROM a", from: database) == [1])
    }
}
