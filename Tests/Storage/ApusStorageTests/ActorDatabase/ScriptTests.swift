import ApusBase
import ApusStorage
import Testing

@Suite("Migrations and scripts written for other tools")
struct ScriptTests {
    private static let schema: SQL = """
        CREATE TABLE author (id INTEGER PRIMARY KEY, name TEXT);
        CREATE TABLE post (author REFERENCES author ON DELETE CASCADE); CREATE TABLE junk (a);
        INSERT INTO author VALUES (1, 'ann'), (2, 'dropbox'); INSERT INTO post VALUES (1), (2);
        """
    private static let rebuildScript = """
        CREATE TABLE next (id INTEGER PRIMARY KEY, name TEXT NOT NULL);--> statement-breakpoint
        INSERT INTO next SELECT * FROM author; DROP TABLE author; ALTER TABLE next RENAME TO author;
        """

    private let database = ActorDatabase(source: PageTable())
    private let context = TransactionContext(microseconds: 0, seed: 0)

    init() throws {
        database.begin(at: context)
        try database.migrate([Self.schema])
        _ = try database.commit()
        database.beginBulk(BulkOptions(.script), at: context)
    }

    @Test(
        "A script keeps or deletes child rows as its author intends",
        arguments: [
            // These scripts have the form of the migrations that Prisma, Drizzle and Diesel generate.
            (
                """
                /* Warnings: */ PRAGMA defer_foreign_keys=ON; PRAGMA foreign_keys=OFF; \(rebuildScript)
                PRAGMA foreign_key_check; PRAGMA foreign_keys=ON; PRAGMA defer_foreign_keys=OFF;
                """, [1, 2]
            ),
            (
                "PRAGMA foreign_keys=OFF;--> statement-breakpoint\n\(rebuildScript) PRAGMA foreign_keys=ON;",
                [1, 2]
            ),
            ("\u{FEFF}-- Your SQL goes here\r\nBEGIN; \(rebuildScript) COMMIT; -- done", [1, 2]),
            ("-- This is an empty migration.\n", [1, 2]), ("", [1, 2]),
            ("PRAGMA defer_foreign_keys = ON; \(rebuildScript)", [1, 2]),
            (
                """
                PRAGMA foreign_keys=OFF;
                CREATE TABLE copy AS SELECT * FROM author; DELETE FROM author; DROP TABLE author;
                CREATE TABLE author (id INTEGER PRIMARY KEY, name); INSERT INTO author SELECT * FROM copy
                """, [1, 2]
            ),
            (
                """
                PRAGMA foreign_keys=OFF; PRAGMA legacy_alter_table=ON; ALTER TABLE author RENAME TO old;
                CREATE TABLE author (id INTEGER PRIMARY KEY, name); INSERT INTO author SELECT * FROM old;
                DROP TABLE old
                """, [1, 2]
            ),
            ("PRAGMA journal_mode=WAL; BEGIN; DELETE FROM author; ROLLBACK", [1, 2]),
            ("DELETE FROM author WHERE name = 'dropbox' -- drop it", [1]),
            ("DELETE FROM author WHERE id = 2; DROP TABLE junk", [1]),
            (
                """
                PRAGMA foreign_keys=OFF; \(rebuildScript)
                DELETE FROM post WHERE author = 2; DELETE FROM author WHERE id = 2
                """, [1]
            ),
            // Triggers and full-text indexes also change other rows, but they are not foreign key actions.
            (
                """
                \(rebuildScript) CREATE VIRTUAL TABLE names USING fts5(name);
                CREATE TRIGGER log AFTER UPDATE ON post BEGIN INSERT INTO junk VALUES (1); END;
                CREATE TRIGGER hello AFTER INSERT ON author BEGIN INSERT INTO post VALUES (new.id); END;
                INSERT INTO names SELECT name FROM author; UPDATE post SET author = author;
                INSERT INTO author VALUES (3, 'cy')
                """, [1, 2, 3]
            ),
        ], [true, false])
    func scriptKeepsOrDeletesChildRows(script: (text: String, posts: [Int]), isMigration: Bool) throws {
        let sql = SQL(text: script.text)
        if isMigration { try database.migrate([Self.schema, sql]) } else { _ = try database.runScript(sql) }
        _ = try database.commit()
        database.begin(at: context)
        #expect(try database.query(Int.self, "SELECT author FROM post") == script.posts)
        try database.execute("DELETE FROM author")
        #expect(try database.query(Int.self, "SELECT author FROM post") == [])
    }

    @Test(
        "A script that leaves dangling references or is incomplete fails",
        arguments: [
            ("PRAGMA foreign_keys=OFF; DELETE FROM author WHERE id = 2", #"row 2 of "post" references"#),
            ("DROP TABLE author", #"references a missing row of "author""#),
            (
                "PRAGMA defer_foreign_keys=ON; INSERT INTO post VALUES (9); PRAGMA defer_foreign_keys=OFF",
                "row 3"
            ),
            ("INSERT INTO post VALUES (9)", "FOREIGN KEY constraint failed"),
            ("ALTER TABLE post ADD COLUMN editor AS (9) REFERENCES author", #"row 1 of "post" references"#),
            ("BEGIN; DELETE FROM post;", "without a COMMIT"),
            ("SELECT 1;\n-- next\nDELETE FROM missing", "no such table: missing (line 3, column 1)"),
        ], [true, false])
    func invalidScriptFails(script: (text: String, message: String), isMigration: Bool) throws {
        let sql = SQL(text: script.text)
        let error = #expect(throws: DatabaseError.self) {
            if isMigration {
                try database.migrate([Self.schema, sql])
            } else {
                _ = try database.runScript(sql)
            }
        }
        #expect(error?.description.contains(script.message) == true, "\(error?.description ?? "")")
    }

    @Test(
        "A script that drops a referenced table and causes a cascade fails, and names the right form",
        arguments: [
            "DELETE FROM author WHERE id = 2; \(rebuildScript)",
            "\(rebuildScript) DELETE FROM author WHERE id = 2; INSERT INTO author (name) VALUES ('eve')",
            "\(rebuildScript) PRAGMA foreign_keys=ON; REPLACE INTO author VALUES (2, 'bo')",
            """
            CREATE TABLE copy AS SELECT * FROM author; DELETE FROM author; DROP TABLE author;
            CREATE TABLE author (id INTEGER PRIMARY KEY, name); INSERT INTO author SELECT * FROM copy
            """,
            """
            \(rebuildScript) CREATE TRIGGER purge AFTER INSERT ON junk BEGIN DELETE FROM AUTHOR; END;
            INSERT INTO junk VALUES (1)
            """,
            """
            \(rebuildScript) CREATE TABLE tree (id PRIMARY KEY, parent REFERENCES tree ON UPDATE SET NULL);
            INSERT INTO tree VALUES (1, NULL), (2, 1); UPDATE tree SET id = 3 WHERE id = 1
            """,
        ], [true, false])
    func rebuildWithCascadeFails(script: String, isMigration: Bool) throws {
        let sql = SQL(text: script)
        let error = #expect(throws: DatabaseError.self) {
            if isMigration {
                try database.migrate([Self.schema, sql])
            } else {
                _ = try database.runScript(sql)
            }
        }
        #expect(error?.message.contains("both drops a referenced table") == true)
        #expect(error?.message.contains("begin it with PRAGMA foreign_keys = OFF") == true)
    }

    @Test(
        "A migration that fails with foreign keys does not run again without them",
        arguments: [
            "INSERT INTO post VALUES (3); INSERT INTO author VALUES (3, 'c')",
            "ALTER TABLE post ADD COLUMN editor REFERENCES author DEFAULT 1",
        ])
    func failedMigrationIsNotRepeated(script: String) throws {
        let error = #expect(throws: DatabaseError.self) {
            try database.migrate([Self.schema, SQL(text: script)])
        }
        #expect(error?.message.contains("begin it with PRAGMA foreign_keys = OFF") == true)
        database.begin(at: context)
        try database.migrate([Self.schema, SQL(text: "PRAGMA foreign_keys = OFF; " + script)])
        #expect(try database.commit() != nil)
    }

    @Test("A migration's settings end with it")
    func migrationSettingsDoNotPersist() throws {
        database.begin(at: context)
        try database.migrate([
            Self.schema,
            "PRAGMA foreign_keys=OFF; INSERT INTO post VALUES (3); INSERT INTO author VALUES (3, 'c')",
            "PRAGMA legacy_alter_table=ON; PRAGMA defer_foreign_keys=ON; PRAGMA foreign_keys=OFF",
        ])
        #expect(try database.query(Int.self, "SELECT author FROM post") == [1, 2, 3])
        #expect(try database.first(Int.self, "PRAGMA legacy_alter_table") == 0)
        #expect(throws: DatabaseError.self) { try database.execute("INSERT INTO post VALUES (9)") }
        #expect(throws: DatabaseError.self) { try database.execute("COMMIT") }
    }

    @Test("A script returns the rows of every statement, and the columns of an empty result")
    func scriptReturnsRowsOfEveryStatement() throws {
        let empty = try database.runScript("SELECT name FROM author WHERE 0; -- none")
        #expect(empty.columns == ["name"] && empty.rows == [])
        let result = try database.runScript(
            "SELECT 5 AS n; SELECT 6 AS n; DELETE FROM author WHERE id = 1 RETURNING name; SELECT 1 WHERE 0"
        )
        #expect(result.earlier?.map(\.rows) == [[[.integer(5)], [.integer(6)]]])
        #expect(result.columns == ["name"] && result.rows == [[.text("ann")]] && result.changedRows == 1)
        #expect(try database.query(Int.self, "SELECT count(*) FROM post; /* one */ ; -- statement") == [1])
    }

    @Test("A trigger in the temp schema ends with its transaction")
    func tempTriggerEndsWithTransaction() throws {
        database.begin(at: context)
        try database.execute(
            "CREATE TRIGGER temp.t AFTER INSERT ON main.junk BEGIN SELECT RAISE(ABORT, 'x'); END")
        _ = try database.commit()
        database.begin(at: context)
        #expect(try database.execute("INSERT INTO junk VALUES (1)").changedRows == 1)
    }
}
