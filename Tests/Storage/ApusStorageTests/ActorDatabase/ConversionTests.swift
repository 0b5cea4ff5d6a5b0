import ApusBase
import ApusStorage
import Foundation
import Testing

@Suite("Conversion between SQLite values and Swift types")
struct ConversionTests {
    private let database = ActorDatabase(source: PageTable())

    init() { database.begin(at: TransactionContext(microseconds: 0, seed: 0)) }

    private struct Settings: Codable, Equatable {
        var theme: String?
        var size: Int?
    }
    private enum Level: Int, Codable { case low = 1, high }
    private enum Role: String, Codable { case user }

    private static let uuid = "E16F45D0-1619-4AAF-8B2E-C1035397BF1B"

    /// Test cases for reading SQL values. `results` maps each Swift type that can read the expression to the
    /// expected value. All other types must throw. Dates are written as Unix time.
    private static let conversions: [(expression: String, results: [String: String])] = [
        ("NULL", [:]),
        (
            "1",
            [
                "Int": "1", "UInt8": "1", "Double": "1.0", "Float": "1.0", "Bool": "true", "Decimal": "1",
                "Date": "1.0", "Level": "low",
            ]
        ),
        (
            "-300",
            [
                "Int": "-300", "Double": "-300.0", "Float": "-300.0", "Bool": "true", "Decimal": "-300",
                "Date": "-300.0",
            ]
        ),
        (
            "1798761601",
            [
                "Int": "1798761601", "Double": "1798761601.0", "Bool": "true", "Decimal": "1798761601",
                "Date": "1798761601.0",
            ]
        ),
        // Millisecond timestamps, YYYYMMDD integers and Julian days must not decode as `Date`.
        (
            "1798761600001",
            ["Int": "1798761600001", "Double": "1798761600001.0", "Bool": "true", "Decimal": "1798761600001"]
        ),
        ("20270101", ["Int": "20270101", "Double": "20270101.0", "Bool": "true", "Decimal": "20270101"]),
        ("julianday('2027-01-01')", ["Double": "2461406.5", "Float": "2461406.5", "Decimal": "2461406.5"]),
        ("9007199254740993", ["Int": "9007199254740993", "Bool": "true", "Decimal": "9007199254740993"]),
        (
            "2.0",
            [
                "Int": "2", "UInt8": "2", "Double": "2.0", "Float": "2.0", "Decimal": "2", "Date": "2.0",
                "Level": "high",
            ]
        ),
        ("-0.25", ["Double": "-0.25", "Float": "-0.25", "Decimal": "-0.25", "Date": "-0.25"]),
        ("1e300", ["Double": "1e+300"]),
        ("1e999", ["Double": "inf", "Float": "inf"]),
        ("''", ["String": ""]),
        ("'12.50'", ["String": "12.50", "Decimal": "12.5"]),
        ("'-.5E2'", ["String": "-.5E2", "Decimal": "-50"]),
        ("'1.2.3'", ["String": "1.2.3"]),
        ("'12-34'", ["String": "12-34"]),
        ("'1e'", ["String": "1e"]),
        ("'-'", ["String": "-"]),
        ("'1e-200'", ["String": "1e-200"]),
        ("'0.' || printf('%.50c', '7')", ["String": "0." + String(repeating: "7", count: 50)]),
        ("'2027-01-01'", ["String": "2027-01-01", "Date": "1798761600.0"]),
        ("'user'", ["String": "user", "Role": "user"]),
        ("'\(uuid.lowercased())'", ["String": uuid.lowercased(), "UUID": uuid]),
        ("'[1,2]'", ["String": "[1,2]", "[Int]": "[1, 2]"]),
        (#"'{"size":3}'"#, ["String": #"{"size":3}"#, "Settings": "nil 3"]),
        (#"'{"size":"3"}'"#, ["String": #"{"size":"3"}"#]),
        ("CAST(x'4DFC' AS TEXT)", ["Data": "[77, 252]"]),
        ("x''", ["Data": "[]"]),
        ("x'31'", ["Data": "[49]"]),
    ]

    private func read<Value: Decodable>(
        _ type: Value.Type, _ expression: String, _ show: (Value) -> String = { "\($0)" }
    ) -> String? {
        (try? database.first(type, SQL(text: "SELECT \(expression) AS value"))).map(show)
    }

    @Test("Every storage class converts to every type exactly, or throws")
    func conversionMatrix() {
        for (sql, expected) in Self.conversions {
            let found: [String: String?] = [
                "Int": read(Int.self, sql), "UInt8": read(UInt8.self, sql), "Double": read(Double.self, sql),
                "Float": read(Float.self, sql), "Bool": read(Bool.self, sql),
                "String": read(String.self, sql),
                "Decimal": read(Decimal.self, sql), "UUID": read(UUID.self, sql),
                "[Int]": read([Int].self, sql),
                "Level": read(Level.self, sql), "Role": read(Role.self, sql),
                "Date": read(Date.self, sql) { "\($0.timeIntervalSince1970)" },
                "Data": read(Data.self, sql) { "\(Array($0))" },
                "Settings": read(Settings.self, sql) { "\($0.theme ?? "nil") \($0.size ?? 0)" },
            ]
            #expect(found.compactMapValues { $0 } == expected, "\(sql)")
        }
    }

    @Test("A number that is not a Unix time is rejected with the conversion to use")
    func invalidDateSuggestsConversion() {
        for (sql, hint) in [("2461406.5", "datetime(column)"), ("1798761600000", "column / 1000.0")] {
            let error = #expect(throws: DatabaseError.self) {
                try database.first(Date.self, SQL(text: "SELECT \(sql)"))
            }
            #expect(error?.message.contains(hint) == true)
        }
    }

    @Test("UTC offsets are accepted in their usual spellings, and impossible ones are rejected")
    func utcOffsetsAreValidated() {
        let valid: [(String, Double)] = [
            ("Z", 0), ("z", 0), (" UTC", 0), (" +00:00", 0), ("+0200", 2), ("+02", 2), (" -0330", -3.5),
            ("\u{2212}05:00", -5), (" GMT+0545", 5.75), (" +0100 CET", 1), ("+14:00", 14), (" ", 0),
        ]
        for (offset, hours) in valid {
            let date = read(Date.self, "'2027-01-01 00:00:00\(offset)'") { "\($0.timeIntervalSince1970)" }
            #expect(date == "\(1_798_761_600 - hours * 3_600)", "\(offset)")
        }
        for offset in ["+25:00", "+14:01", "+02:60", "+2", "+020", "+02:", " CET", "Z+02", "+02:00x"] {
            #expect(read(Date.self, "'2027-01-01 00:00:00\(offset)'") == nil, "\(offset)")
        }
    }

    private struct Profile: Codable, Equatable {
        var settings: Settings
        var userID: Int?
    }
    private enum Shape: Codable, Equatable { case circle(radius: Double) }

    @Test("A single JSON column decodes as the whole value or as one property")
    func singleJSONColumnDecodes() throws {
        let settings = Settings(theme: "dark", size: 3)
        #expect(
            try database.query(Settings?.self, "SELECT \(settings) UNION ALL SELECT NULL") == [settings, nil])
        #expect(try database.first([String: String].self, "SELECT \(["a": "b"]) AS value") == ["a": "b"])
        #expect(try database.first(Shape.self, "SELECT \(Shape.circle(radius: 2))") == .circle(radius: 2))
        #expect(
            try database.first(Profile.self, "SELECT \(settings) AS settings") == Profile(settings: settings))
        #expect(try database.first(Profile.self, "SELECT \(settings) AS settings, 7 AS user_id")?.userID == 7)
        for sql: SQL in ["SELECT \(settings) AS theme", "SELECT 1 AS other, 2 AS unrelated"] {
            #expect(throws: DatabaseError.self) { try database.first(Settings.self, sql) }
        }
    }

    @Test("Optionals and stored values keep their storage class")
    func optionalsKeepStorageClass() throws {
        let none: Int? = nil
        let some: String? = "a"
        let blob: SQLValue? = .blob([1])
        #expect(
            try database.rows("SELECT \(none), \(some), \(blob)")[0].values == [
                .null, .text("a"), .blob([1]),
            ])
        #expect(try database.query(SQLValue.self, "VALUES (2.0), (x'01')") == [.real(2), .blob([1])])
    }

    @Test("A collection in an IN list is expanded, and is JSON everywhere else")
    func collectionExpandsForINList() throws {
        try database.execute("CREATE TABLE t (id); INSERT INTO t VALUES (1), (2), (3), ('user')")
        let ids: [Int] = [1, 2]
        let none: [Int] = []
        let optional: [Int]? = [3]
        let piece: SQL = "\(ids)"
        let cases: [(condition: SQL, count: Int)] = [
            ("id IN (\(ids))", 2), ("id NOT IN (\([1]))", 3), ("id in(\(Set(ids)))", 2), ("id IN \(ids)", 2),
            ("id IN (\(none))", 0), ("id NOT IN (\(none))", 4), ("id IN (\(optional))", 1),
            ("id IN (\(1...3))", 3), ("id IN (\([Role.user]))", 1), ("id IN (\(piece))", 2),
            ("id IN /* ( */ (\n\(ids) -- list\n)", 2), ("id IN ((\([3])))", 1),
            ("id > \(0) AND id IN (\(ids), \(3)) AND id <> \(1) AND 'é IN (' <> \(ids)", 2),
            ("id IN (\(none), \(none), 3, \(none), \(ids), \(none))", 3),
            ("id IN (SELECT value FROM json_each(\(ids)))", 2), ("id IN (json_array_length(\(ids)))", 1),
            ("'[1,2]' IN (SELECT \(ids))", 4), ("'[1]' IN (\("[1]"))", 4),
        ]
        for (condition, count) in cases {
            #expect(
                try database.first(Int.self, "SELECT count(*) FROM t WHERE \(condition)") == count,
                "\(condition)")
        }
        for list: SQL in ["IN (\(["a": 1]))", "IN (\([UInt8]([1, 2])))"] {
            let error = #expect(throws: DatabaseError.self) {
                try database.execute("DELETE FROM t WHERE id NOT \(list)")
            }
            #expect(error?.reason == .value)
        }
    }
}
