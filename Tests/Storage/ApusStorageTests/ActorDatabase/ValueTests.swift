import ApusBase
import ApusStorage
import Foundation
import Testing

@Suite("Values in and out of SQL")
struct ValueTests {
    private let database = ActorDatabase(source: PageTable())

    init() {
        // The transaction's time is 2023-11-14 22:13:20.123 UTC.
        database.begin(at: TransactionContext(microseconds: 1_700_000_000_123_456, seed: 7))
    }

    private func check<Value: Codable & Equatable>(_ value: Value, is type: String) throws {
        #expect(try database.first(String.self, "SELECT typeof(\(value))") == type, "\(value)")
        #expect(try database.query(Value.self, "SELECT \(value)") == [value])
        #expect(try database.query(Value?.self, "SELECT \(value) UNION ALL SELECT NULL") == [value, nil])
        let row = try database.first(Row<Value>.self, "SELECT \(value) AS value, NULL AS absent")
        #expect(row?.value == value)
        #expect(row?.absent == nil)
    }

    private struct Row<Value: Codable>: Codable {
        var value: Value
        var absent: Value?
    }

    private enum Role: String, Codable { case user, assistant }
    private enum Level: Int, Codable { case low = 1, high }
    private enum Shape: Codable, Equatable { case circle(radius: Double), point }
    private struct Place: Codable, Hashable {
        var name: String
        var since: Date
        var tags: [String]
        var bytes: Data
        var price: Decimal
    }
    private struct Deadline: Codable, Equatable {
        var date: Date
        init(_ date: Date) { self.date = date }
        init(from decoder: any Decoder) throws { date = try decoder.singleValueContainer().decode(Date.self) }
        func encode(to encoder: any Encoder) throws {
            var container = encoder.singleValueContainer()
            try container.encode(date)
        }
    }

    @Test("Values round-trip as native SQLite types or as JSON")
    func valuesRoundTrip() throws {
        let date = Date(timeIntervalSince1970: 1_700_000_000.25)
        try check(42, is: "integer")
        try check(Int64.min, is: "integer")
        try check(UInt8(200), is: "integer")
        try check(true, is: "integer")
        try check(2.5, is: "real")
        try check(Float(0.1), is: "real")
        try check(Double.infinity, is: "real")
        try check("o'neill \u{0} ü", is: "text")
        try check("", is: "text")
        try check(Data([0, 1, 255]), is: "blob")
        try check(Data(), is: "blob")
        try check([UInt8]([7, 8]), is: "blob")
        try check(date, is: "text")
        try check(Deadline(date), is: "text")
        try check(UUID(), is: "text")
        try check(URL(string: "https://example.org/a?b=c"), is: "text")
        try check(try #require(Decimal(string: "12345678901234567890.123456789")), is: "text")
        try check(Role.assistant, is: "text")
        try check(Level.high, is: "integer")
        try check([1, 2, 3], is: "text")
        let scores = ["a": [1.5]]
        #expect(
            try database.first(Row<[String: [Double]]>.self, "SELECT \(scores) AS value, 1 AS x")?.value
                == scores)
        #expect(
            try database.query([String: Int].self, "SELECT 1 AS one, 2 AS two") == [["one": 1, "two": 2]])
    }

    @Test("Nested values are JSON, which SQLite's functions read")
    func nestedValuesAreJSON() throws {
        let place = Place(
            name: "here", since: Date(timeIntervalSince1970: 86_400.5), tags: ["x"], bytes: Data([1]),
            price: 2.5)
        let row = try database.first(Row<Place>.self, "SELECT \(place) AS value, NULL AS absent")
        #expect(row?.value == place)
        #expect(
            try database.first(String.self, "SELECT json_extract(\(place), '$.since')")
                == "1970-01-02 00:00:00.500")
        for shape in [Shape.point, .circle(radius: 2)] {
            #expect(try database.first(Row<Shape>.self, "SELECT \(shape) AS value, 1 AS x")?.value == shape)
        }
        let ids = [3, 5]
        try database.execute("CREATE TABLE a (b); INSERT INTO a VALUES (3), (4), (5)")
        let found = try database.query(
            Int.self, "SELECT b FROM a WHERE b IN (SELECT value FROM json_each(\(ids)))")
        #expect(found == ids)
    }

    @Test("Interpolated values are always bound as parameters")
    func interpolatedValuesAreBound() throws {
        try database.execute("CREATE TABLE people (name TEXT)")
        let name = "x'); DROP TABLE people; --"
        try database.execute("INSERT INTO people VALUES (\(name))")
        let condition: SQL = "name = \(name)"
        #expect(
            try database.query(String.self, "SELECT name FROM people WHERE \(condition) LIMIT \(1)") == [name]
        )
        let statement: SQL = "SELECT \(1), \("two")"
        #expect(statement.text == "SELECT ?, ?")
        #expect(statement.parameters == [.integer(1), .text("two")])
    }

    @Test("Multiple statements consume their parameters in order")
    func statementsBindParametersInOrder() throws {
        let result = try database.execute(
            """
            CREATE TABLE a (b, c); -- the first
            INSERT INTO a VALUES (\(1), \(2));
            INSERT INTO a VALUES (\(3), \(4)), (5, 6);
            """)
        #expect(result.changedRows == 3)
        #expect(result.lastRowID == 3)
        #expect(try database.query(Int.self, "SELECT b + c FROM a") == [3, 7, 11])
        #expect(try database.query(Int.self, "INSERT INTO a VALUES (7, 8) RETURNING b * c") == [56])
        try database.execute("DELETE FROM a WHERE b = 7")
        #expect(throws: DatabaseError.self) { try database.execute("DELETE FROM a \u{0} WHERE b = 7") }
        #expect(try database.execute("CREATE INDEX i ON a (b)").changedRows == 0)
        #expect(try database.execute("UPDATE a SET b = 0").changedRows == 3)
        #expect(try database.execute("DELETE FROM a WHERE b = 1").changedRows == 0)
    }

    @Test("Dates are decoded from SQLite's text formats and from Unix time")
    func datesDecodeFromTextAndUnixTime() throws {
        let expected = Date(timeIntervalSince1970: 1_700_000_000)
        for text in [
            "2023-11-14 22:13:20", "2023-11-14T22:13:20Z", "2023-11-15 00:13:20.000+02:00",
            "2023-11-14 20:43:20-01:30",
        ] {
            #expect(try database.first(Date.self, "SELECT \(text)") == expected, "\(text)")
        }
        #expect(try database.first(Date.self, "SELECT 1700000000") == expected)
        #expect(try database.first(String.self, "SELECT datetime(\(expected))") == "2023-11-14 22:13:20")
        for seconds in [-62_167_219_200.0, -0.001, 951_782_400, 4_107_542_400, 253_402_300_799] {
            let date = Date(timeIntervalSince1970: seconds)
            #expect(try database.first(Date.self, "SELECT strftime('%Y-%m-%d %H:%M:%f', \(date))") == date)
        }
        for text in ["2023-02-29", "2023-13-01", "now", "2023-11-14 25:00", ""] {
            #expect(throws: DatabaseError.self, "\(text)") {
                try database.first(Date.self, "SELECT \(text)")
            }
        }
    }

    @Test("Time and random functions use the transaction's time and seed")
    func functionsUseTransactionTimeAndSeed() throws {
        #expect(try database.first(String.self, "SELECT datetime('now')") == "2023-11-14 22:13:20")
        #expect(try database.first(String.self, "SELECT CURRENT_TIMESTAMP") == "2023-11-14 22:13:20")
        #expect(try database.first(String.self, "SELECT strftime('%f', 'now')") == "20.123")
        func draw(_ seed: UInt64) throws -> [SQLValue] {
            database.begin(at: TransactionContext(microseconds: 0, seed: seed))
            try database.execute("CREATE TABLE a (b, c DEFAULT (random()))")
            try database.execute("INSERT INTO a (b) VALUES (randomblob(20))")
            return try database.rows("SELECT b, c, random() FROM a")[0].values
        }
        #expect(try draw(1) == draw(1))
        #expect(try draw(1) != draw(2))
    }
}
