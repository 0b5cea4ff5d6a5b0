import ApusBase
import ApusStorage
import Testing

@Suite("Memory and time of statements")
struct ResourceTests {
    private let context = TransactionContext(microseconds: 0, seed: 0)

    @Test(
        "A statement that needs too much memory fails, and the database remains usable",
        arguments: [
            """
            WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 100)
            SELECT count(*) FROM (SELECT DISTINCT zeroblob(100000) || i FROM n)
            """,
            // These statements have no loop, so they test the limit without SQLite's progress handler.
            "SELECT length(max(randomblob(3000000), randomblob(3000001)))",
            "SELECT zeroblob(3000000), zeroblob(3000001)",
        ])
    func memoryLimitIsEnforced(statement: String) throws {
        let database = ActorDatabase(source: PageTable(), limits: DatabaseLimits(memoryBytesMax: 4 << 20))
        database.begin(at: context)
        let error = #expect(throws: DatabaseError.self) { try database.rows(SQL(text: statement)) }
        #expect(error?.reason == .limit)
        #expect(error?.message.contains("4194304 bytes of memory") == true)
        database.begin(at: context)
        for _ in 0..<5 {
            #expect(try database.first(Int.self, "SELECT length(randomblob(1000000))") == 1_000_000)
        }
    }

    @Test("An isolated read sees the last commit, cannot write, and is abandoned if it cannot be interrupted")
    func isolatedReadSeesLastCommit() throws {
        let database = ActorDatabase(source: PageTable())
        database.begin(at: context)
        try database.execute("CREATE TABLE a (b); INSERT INTO a VALUES (7)")
        _ = try database.commit()
        #expect(try database.readIsolated("SELECT b FROM a").rows == [[.integer(7)]])
        let refusal = #expect(throws: DatabaseError.self) {
            try database.readIsolated("SELECT 1; DELETE FROM a")
        }
        #expect(refusal?.reason == .refused)

        let hurried = ActorDatabase(
            source: PageTable(), limits: DatabaseLimits(statementTime: .milliseconds(1)))
        let error = #expect(throws: DatabaseError.self) {
            try hurried.readIsolated(
                "SELECT instr(printf('%.1000000c', 'a'), printf('%.500000c', 'a') || 'b')")
        }
        #expect(error?.message.contains("timed out") == true)
    }
}
