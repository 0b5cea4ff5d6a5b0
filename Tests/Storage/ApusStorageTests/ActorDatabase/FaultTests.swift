import ApusBase
import ApusStorage
import Testing

@Suite("Page I/O failures")
struct FaultTests {
    private static let context = TransactionContext(microseconds: 0, seed: 0)

    /// Test transactions, each of which changes several pages.
    private static let turns: [(name: String, statements: [SQL])] = [
        ("rows", ["UPDATE a SET c = 'other' WHERE b % 2 = 0", "DELETE FROM a WHERE b > 150"]),
        ("schema", ["CREATE TABLE d (e)", "INSERT INTO d SELECT b FROM a", "CREATE INDEX f ON d (e)"]),
        ("savepoint", ["SAVEPOINT s", "DELETE FROM a", "ROLLBACK TO s", "INSERT INTO a VALUES (999, 'x')"]),
        ("words", ["CREATE VIRTUAL TABLE w USING fts5 (x)", "INSERT INTO w SELECT c || b FROM a"]),
    ]

    private func content(_ database: ActorDatabase) throws -> [[SQLRow]] {
        database.begin(.read, at: Self.context)
        defer { database.rollback() }
        return [
            try database.rows("SELECT * FROM a"), try database.rows("SELECT * FROM sqlite_schema"),
            try database.rows("PRAGMA integrity_check"),
        ]
    }

    @Test("A failure of any I/O call leaves the database unchanged", arguments: turns.map(\.name))
    func failureOfEachPageCall(name: String) throws {
        let table = PageTable()
        let database = ActorDatabase(source: table)
        database.begin(at: Self.context)
        try database.execute("CREATE TABLE a (b INTEGER PRIMARY KEY, c)")
        for number in 1...200 { try database.execute("INSERT INTO a VALUES (\(number), zeroblob(200))") }
        try #require(try database.commit()).apply(to: table)
        database.markApplied(through: database.revision)
        let before = try content(database)
        let statements = try #require(Self.turns.first { $0.name == name }).statements

        func turn() throws(DatabaseError) -> DatabaseChange? {
            database.begin(at: Self.context)
            for statement in statements { try database.execute(statement) }
            return try database.commit()
        }
        var seen: Set<CaptureCall> = []
        var failing = 0
        while true {
            var calls = 0
            var failed: CaptureCall?
            database.close()
            database.faultInjector = { call in
                calls += 1
                if calls - 1 == failing { failed = call }
                return calls - 1 == failing
            }
            let result = Result { try turn() }
            database.faultInjector = nil
            guard let failed else {
                // The transaction finished before the fault was due. Each of its I/O calls has now been
                // tested, so end the loop.
                try #require(try result.get()).apply(to: table)
                break
            }
            seen.insert(failed)
            #expect(throws: DatabaseError.self, "call \(failing), \(failed)") { try result.get() }
            database.rollback()
            #expect(!database.hasUnappliedCommits)
            #expect(try content(database) == before, "call \(failing), \(failed)")
            failing += 1
        }
        #expect(failing > 20)
        #expect(seen.isSuperset(of: [.size, .read, .write, .sync]))
        #expect(try content(ActorDatabase(source: table)) != before)
    }

    @Test("Invalid pages are reported as damaged, and I/O failures as unavailable")
    func invalidPagesAreDamage() throws {
        let table = PageTable()
        table.writePage(1, [UInt8](repeating: 7, count: PageDelta.pageBytes))
        table.setPageCount(1)
        let database = ActorDatabase(source: table)
        database.begin(at: Self.context)
        let error = #expect(throws: DatabaseError.self) { try database.execute("CREATE TABLE a (b)") }
        #expect(error?.reason == .damaged)
        #expect(error?.message == "file is not a database")
        database.faultInjector = { _ in true }
        let other = #expect(throws: DatabaseError.self) { try database.execute("CREATE TABLE a (b)") }
        #expect(other?.reason == .unavailable)
    }

    @Test("An I/O failure aborts the transaction even if the actor catches the error")
    func caughtIOFailureStillAborts() throws {
        let table = PageTable()
        let database = ActorDatabase(source: table)
        database.begin(at: Self.context)
        try database.execute("CREATE TABLE a (b); CREATE TABLE c (d); INSERT INTO c VALUES (1)")
        try #require(try database.commit()).apply(to: table)
        database.markApplied(through: database.revision)
        database.close()
        database.begin(at: Self.context)
        try database.execute("INSERT INTO a VALUES (1)")
        database.faultInjector = { _ in true }
        #expect(throws: DatabaseError.self) { try database.execute("INSERT INTO c VALUES (2)") }
        database.faultInjector = nil
        let ended = #expect(throws: DatabaseError.self) { try database.execute("INSERT INTO a VALUES (3)") }
        #expect(ended?.reason == .ended)
        #expect(throws: DatabaseError.self) { try database.commit() }
        #expect(try content(database)[0].isEmpty)
    }
}
