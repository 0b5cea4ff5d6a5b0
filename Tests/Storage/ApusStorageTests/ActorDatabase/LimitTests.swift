import ApusBase
import ApusStorage
import CApusSQLite
import Testing

@Suite("Restrictions, limits and errors of an actor's database")
struct LimitTests {
    private static let context = TransactionContext(microseconds: 0, seed: 0)

    private func open(_ limits: DatabaseLimits = DatabaseLimits()) throws -> ActorDatabase {
        let database = ActorDatabase(source: PageTable(), limits: limits)
        database.begin(at: Self.context)
        try database.execute("CREATE TABLE a (b UNIQUE NOT NULL, c REFERENCES a (b))")
        // Commit once, so that the tests run with the internal BEGIN and COMMIT statements already cached.
        #expect(try database.commit() != nil)
        database.begin(at: Self.context)
        return database
    }

    @Test(
        "A forbidden statement is rejected with an explanation, and the transaction continues",
        arguments: [
            ("ATTACH 'other.db' AS other", "an actor has a single database"),
            ("DETACH main", "an actor has a single database"),
            ("SELECT load_extension('x')", "load_extension is not available"),
            ("BEGIN", "each turn is a transaction"), ("COMMIT", "each turn is a transaction"),
            ("ROLLBACK", "use SAVEPOINT"),
            ("PRAGMA journal_mode = WAL", "PRAGMA journal_mode cannot be set"),
            ("PRAGMA locking_mode = NORMAL", "PRAGMA locking_mode cannot be set"),
            ("PRAGMA cache_spill = ON", "PRAGMA cache_spill cannot be set"),
            ("PRAGMA writable_schema = ON", "PRAGMA writable_schema cannot be set"),
            ("PRAGMA foreign_keys = OFF", "foreign keys are always enforced"),
            ("SELECT * FROM pragma_journal_mode('WAL')", ""), ("VACUUM", "cannot VACUUM"),
            ("VACUUM INTO 'file'", "cannot VACUUM"),
        ])
    func rejectsForbiddenStatements(statement: String, sentence: String) throws {
        let database = try open()
        let error = #expect(throws: DatabaseError.self) { try database.execute(SQL(text: statement)) }
        #expect(error?.description.contains(sentence) == true, "\(error?.description ?? "")")
        #expect(error?.statement == statement)
        try database.execute("INSERT INTO a VALUES (1, NULL)")
        #expect(try database.commit() != nil)
    }

    @Test(
        "Read-only pragmas and pragmas stored in the database are allowed",
        arguments: [
            "PRAGMA table_info(a)", "PRAGMA index_list('a')", "PRAGMA page_count", "PRAGMA journal_mode",
            "SELECT * FROM pragma_table_info('a')", "PRAGMA application_id = 7", "PRAGMA optimize",
            "PRAGMA defer_foreign_keys = ON", "PRAGMA foreign_key_check", "PRAGMA integrity_check",
        ])
    func safePragmasAreAllowed(statement: String) throws { try open().execute(SQL(text: statement)) }

    @Test("Errors include the statement, the position and SQLite's message")
    func errorsIncludeStatement() throws {
        let database = try open()
        func failure(_ statement: SQL) -> DatabaseError? {
            #expect(throws: DatabaseError.self) { try database.execute(statement) }
        }
        // SQLite reports error offsets only from version 3.38. Before that, the offset is the start of the
        // statement.
        let hasOffsets = sqlite3_libversion_number() >= 3_038_000
        let position = hasOffsets ? " (line 2, column 3)" : ""
        #expect(
            failure("SELECT b,\n  nmae FROM a")?.description
                == "no such column: nmae\(position), in: SELECT b,\n  nmae FROM a")
        #expect(failure("SELECT 1; SELECT 2 FRM a")?.offset == (hasOffsets ? 23 : 10))
        try database.execute("INSERT INTO a VALUES (1, NULL)")
        let constraint = failure("INSERT INTO a VALUES (\(1), NULL)")
        #expect(constraint?.reason == .constraint)
        #expect(constraint?.code == 2067)
        #expect(constraint?.message == "UNIQUE constraint failed: a.b")
        #expect(failure("INSERT INTO a VALUES (2, 9)")?.message == "FOREIGN KEY constraint failed")
        #expect(failure("SELECT '\(1)'")?.message.contains("do not put quotes") == true)
        #expect(failure("SELECT ?")?.message.contains("do not put quotes") == true)
        #expect(failure("SELECT \(Double.nan)")?.message == "nan cannot be stored by SQLite")
        #expect(failure("SELECT \(UInt64.max)")?.reason == .value)
        #expect(failure(" -- nothing")?.message == "the statement is empty")
    }

    private struct Person: Codable {
        var name: String
        var age: Int
    }

    @Test("A decoding error names the column")
    func decodingErrorNamesColumn() throws {
        let database = try open()
        func failure(_ statement: SQL) -> String? {
            (#expect(throws: DatabaseError.self) { try database.query(Person.self, statement) })?.message
        }
        #expect(
            failure("SELECT 'x' AS name")?.contains("no column \"age\"; its columns are \"name\"") == true)
        #expect(
            failure("SELECT 'x' AS name, 'y' AS age")?.contains(
                "the column \"age\" contains TEXT, which cannot be decoded as Int")
                == true)
        #expect(failure("SELECT 'x' AS name, NULL AS age")?.contains("contains NULL") == true)
        let error = #expect(throws: DatabaseError.self) { try database.query(Int.self, "SELECT 1, 2") }
        #expect(error?.message.contains("requires one column, but the result has 2") == true)
        #expect(throws: DatabaseError.self) { try database.query(Int.self, "SELECT 1; SELECT 2") }
    }

    @Test("Exceeding a limit reports that limit, and the database remains usable")
    func exceededLimitIsReported() throws {
        let limits = DatabaseLimits(
            databaseBytesMax: 400_000, changedBytesMax: 200_000, resultRowsMax: 10, resultBytesMax: 50_000,
            valueBytesMax: 100_000, statementTime: .milliseconds(50))
        let database = try open(limits)
        let endless = "WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) "
        func failure(_ text: String) -> String {
            database.begin(at: Self.context)
            let error = #expect(throws: DatabaseError.self) {
                _ = try database.rows(SQL(text: text))
                _ = try database.commit()
            }
            #expect(error?.reason == .limit)
            return error?.message ?? ""
        }
        #expect(failure(endless + "SELECT i FROM n").contains("more than 10 rows"))
        #expect(failure("SELECT zeroblob(60000)").contains("more than 50000 bytes"))
        #expect(failure(endless + "SELECT sum(i) FROM n").contains("timed out after 0.05 seconds"))
        #expect(failure(endless + "INSERT INTO a SELECT i % 9, 1 FROM n WHERE i < 0").contains("timed out"))
        #expect(failure("SELECT zeroblob(100001)").contains("limit of 100000 bytes"))
        #expect(failure("SELECT randomblob(100001)").contains("limit of 100000 bytes"))
        let many = "INSERT INTO a SELECT zeroblob(90000) || value, NULL FROM json_each('[1,2]')"
        #expect(failure(many).contains("200000 bytes of changed pages"))
        let tooMany = "INSERT INTO a SELECT zeroblob(90000) || value, NULL FROM json_each('[1,2,3,4,5]')"
        #expect(failure(tooMany).contains("limit of 400000 bytes"))
        database.begin(at: Self.context)
        #expect(try database.query(Int.self, "SELECT count(*) FROM a") == [0])
        try database.execute("INSERT INTO a VALUES (1, NULL)")
        #expect(try database.commit() != nil)
    }

    @Test("A read-only transaction rejects writes")
    func readTransactionRejectsWrites() throws {
        let database = try open()
        database.begin(.read, at: Self.context)
        for statement: SQL in ["INSERT INTO a VALUES (1, 1)", "DROP TABLE a", "PRAGMA application_id = 3"] {
            let error = #expect(throws: DatabaseError.self) { try database.execute(statement) }
            #expect(error?.message == "the database is read-only here")
        }
        #expect(try database.query(Int.self, "SELECT count(*) FROM a") == [0])
    }

    @Test("A temporary table is dropped when its transaction ends")
    func tempTableEndsWithTransaction() throws {
        let database = try open()
        try database.execute("CREATE TEMP TABLE t (x); INSERT INTO t VALUES (1)")
        #expect(try database.query(Int.self, "SELECT x FROM t") == [1])
        #expect(try database.commit() == nil)
        database.begin(at: Self.context)
        #expect(throws: DatabaseError.self) { try database.rows("SELECT x FROM t") }
    }

    @Test("ON CONFLICT ROLLBACK aborts the whole transaction")
    func conflictRollbackAbortsTransaction() throws {
        let database = try open()
        try database.execute("INSERT INTO a VALUES (1, NULL)")
        #expect(throws: DatabaseError.self) {
            try database.execute("INSERT OR ROLLBACK INTO a VALUES (1, 1)")
        }
        let error = #expect(throws: DatabaseError.self) {
            try database.execute("INSERT INTO a VALUES (2, NULL)")
        }
        #expect(error?.reason == .ended)
        #expect(throws: DatabaseError.self) { try database.commit() }
        #expect(!database.isInTransaction)
    }

    @Test("A deferred foreign key violation fails the commit")
    func deferredViolationFailsCommit() throws {
        let database = try open()
        try database.execute("PRAGMA defer_foreign_keys = ON; INSERT INTO a VALUES (1, 5)")
        let error = #expect(throws: DatabaseError.self) { try database.commit() }
        #expect(error?.reason == .constraint)
        database.begin(at: Self.context)
        #expect(try database.query(Int.self, "SELECT count(*) FROM a") == [0])
    }
}
