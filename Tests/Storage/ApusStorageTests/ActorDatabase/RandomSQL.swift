#if SYSTEM_TIER
import ApusBase

/// Generates random statements on a few tables. Many fail because of a missing table or a constraint.
struct RandomSQL {
    var random: SplitMix64

    init(seed: UInt64) { random = SplitMix64(seed: seed) }

    mutating func number(_ range: ClosedRange<Int>) -> Int { Int.random(in: range, using: &random) }
    mutating func randomBool(_ percent: Int) -> Bool { number(1...100) <= percent }
    private mutating func pick(_ texts: [String]) -> String { texts[number(0...texts.count - 1)] }

    private mutating func table() -> String { "t\(number(0...3))" }

    private mutating func value() -> String {
        switch number(0...9) {
        case 0: "NULL"
        case 1: "\(number(-5...5)).25"
        case 2: "zeroblob(\(number(0...20_000)))"
        case 3: "x'" + (0..<number(0...3_000)).map { _ in Self.hex[Int(random.next() % 256)] }.joined() + "'"
        case 4: "replace(hex(zeroblob(\(number(1...3_000)))), '00', 'word ')"
        default: "\(number(0...60))"
        }
    }

    private static let hex = (0..<256).map { byte in
        let digits = String(byte, radix: 16)
        return digits.count == 1 ? "0" + digits : digits
    }

    mutating func statement() -> String {
        switch number(0...99) {
        case 0..<8: definition()
        case 8..<11: removal()
        case 11..<14: alteration()
        case 14..<24: savepoint()
        case 24..<30: fullText()
        case 30..<32: "PRAGMA application_id = \(number(0...99))"
        case 32..<34: pick(["SELECT FROM", "INSERT INTO nowhere VALUES (1)", "ANALYZE", "REINDEX"])
        case 34..<60: insertion()
        case 60..<65: bulkInsertion()
        case 65..<85: "UPDATE \(table()) SET \(pick(["a", "b", "c"])) = \(value()) WHERE \(condition())"
        default: "DELETE FROM \(table()) WHERE \(condition())"
        }
    }

    private mutating func condition() -> String {
        let number = number(0...60)
        return pick([
            "a = \(number)", "a > \(number) AND c IS NOT NULL", "b IN (SELECT a FROM \(table()))",
            "a % 7 = \(number % 7)", "length(b) > \(number * 50)",
        ])
    }

    private mutating func definition() -> String {
        let name = table()
        let other = table()
        let key = number(0...9)
        return pick([
            "CREATE TABLE IF NOT EXISTS \(name) (id INTEGER PRIMARY KEY, a, b, c)",
            "CREATE TABLE \(name) (id INTEGER PRIMARY KEY AUTOINCREMENT, a UNIQUE, b, c DEFAULT 5)",
            "CREATE TABLE \(name) (a, b, c, PRIMARY KEY (a, c)) WITHOUT ROWID",
            "CREATE TABLE \(name) (id INTEGER PRIMARY KEY, a REFERENCES \(other) ON DELETE CASCADE, b, c)",
            "CREATE TABLE \(name) (a NOT NULL CHECK (a <> 13), b, c, d AS (typeof(b)) STORED)",
            "CREATE INDEX IF NOT EXISTS i\(key) ON \(name) (b, a)",
            "CREATE UNIQUE INDEX i\(key) ON \(name) (c) WHERE a > 40",
            "CREATE VIEW IF NOT EXISTS v\(key) AS SELECT a, count(*) AS n FROM \(name) GROUP BY a",
            """
            CREATE TRIGGER IF NOT EXISTS r\(key) AFTER INSERT ON \(name) WHEN new.a % 3 = 0 BEGIN
                UPDATE \(other) SET c = new.a WHERE a = new.a;
                SELECT RAISE(ABORT, 'not this one') WHERE new.a = 21;
            END
            """,
            """
            CREATE TRIGGER IF NOT EXISTS r\(key) BEFORE DELETE ON \(name) BEGIN
                DELETE FROM \(other) WHERE a = old.a;
            END
            """,
            "CREATE VIRTUAL TABLE IF NOT EXISTS words USING fts5 (a, b)",
        ])
    }

    private mutating func removal() -> String {
        let key = number(0...9)
        return pick([
            "DROP TABLE IF EXISTS \(table())", "DROP INDEX IF EXISTS i\(key)",
            "DROP TRIGGER IF EXISTS r\(key)",
            "DROP VIEW IF EXISTS v\(key)", "DROP TABLE IF EXISTS words",
        ])
    }

    private mutating func alteration() -> String {
        let column = "x\(number(0...3))"
        return pick([
            "ALTER TABLE \(table()) ADD COLUMN \(column) DEFAULT 'new'",
            "ALTER TABLE \(table()) DROP COLUMN \(column)",
            "ALTER TABLE \(table()) RENAME COLUMN \(column) TO x\(number(0...3))",
            "ALTER TABLE \(table()) RENAME TO \(table())",
        ])
    }

    private mutating func savepoint() -> String {
        pick(["SAVEPOINT s", "SAVEPOINT s", "ROLLBACK TO s", "RELEASE s"])
    }

    private mutating func fullText() -> String {
        pick([
            "INSERT INTO words SELECT a, 'some ' || a || ' words' FROM \(table()) ORDER BY a, c LIMIT 50",
            "DELETE FROM words WHERE words MATCH '\(number(0...60))'",
            "UPDATE words SET a = 'other words' WHERE rowid % 3 = 0",
            "INSERT INTO words (words) VALUES ('optimize')",
        ])
    }

    private mutating func insertion() -> String {
        let verb = pick([
            "INSERT", "INSERT", "INSERT", "INSERT OR REPLACE", "INSERT OR IGNORE", "INSERT OR FAIL",
        ])
        // INSERT OR ROLLBACK is rare, because a conflict aborts the whole transaction.
        let rows = (0..<number(1...3)).map { _ in "(\(value()), \(value()), \(value()))" }
        return (randomBool(2) ? "INSERT OR ROLLBACK" : verb) + " INTO \(table()) (a, b, c) VALUES "
            + rows.joined(separator: ", ")
    }

    private mutating func bulkInsertion() -> String {
        """
        WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < \(number(1...300)))
        INSERT OR IGNORE INTO \(table()) (a, b, c) SELECT i, 'row ' || i, i * \(number(1...9)) FROM n
        """
    }
}
#endif
