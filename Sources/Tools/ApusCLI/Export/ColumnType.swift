import ApusBase
import ApusTransport

/// The affinity and the collation of a result's column, which decide how SQLite compares its values.
struct ColumnType: Equatable, Sendable {
    enum Affinity: String {
        /// The affinity of most expressions, which converts nothing.
        case blob = "BLOB"
        case text = "TEXT"
        /// Also stands for `INTEGER`, which stores and compares alike.
        case numeric = "NUMERIC"
        case real = "REAL"
    }

    enum Collation: String {
        case binary = "BINARY"
        case noCase = "NOCASE"
        case rightTrim = "RTRIM"
    }

    var affinity: Affinity = .blob
    var collation: Collation = .binary

    var declaration: String { "\(affinity.rawValue) COLLATE \(collation.rawValue)" }

    /// Finds the types of a query's columns.
    /// - Parameter query: Runs SQL in the database of the statement.
    static func find(
        of statement: String, columnCount: Int, query: (String) async throws -> DatabaseDocuments.Result?
    ) async throws -> [ColumnType] {
        let tokens: [ArraySlice<UInt8>] = SQLTokens(statement.utf8).prefix { !$0.isSQLToken(";") }
        // These statements cannot be subqueries, and their columns have no types.
        if ["pragma", "explain"].contains(where: { tokens.first?.isSQLToken($0) == true }) {
            return Array(repeating: ColumnType(), count: columnCount)
        }
        let subquery = String(decoding: statement.utf8.prefix(tokens.last?.endIndex ?? 0), as: UTF8.self)
        let rows: [[SQLValue]]? = try await query(probe(of: subquery, columnCount: columnCount))?.rows
        let types: [ColumnType] = rows?.first?.compactMap(parse) ?? []
        guard types.count == columnCount else {
            throw OperatorFailure.ended("cannot read the types of its columns; run the command again")
        }
        return types
    }

    /// Returns SQL whose one row has the affinity and the collation of each column, such as `TEXT NOCASE`.
    ///
    /// No SQL function returns them. A compound subquery takes both from its first part, so the probe appends
    /// a sample to the empty result, and observes how it compares. A number and a text need separate
    /// subqueries, because SQLite drops an affinity that does not fit the sample.
    private static func probe(of subquery: String, columnCount: Int) -> String {
        let names: [String] = (0..<columnCount).map { "c\($0)" }
        func table(of sample: String) -> String {
            let row: String = names.map { _ in sample }.joined(separator: ", ")
            return "(SELECT * FROM apus_columns UNION ALL SELECT \(row) LIMIT 1)"
        }
        let tests: [String] = names.map { name in
            """
            CASE WHEN number.\(name) = '1.0' THEN iif(typeof(number.\(name)) = 'real', 'REAL', 'NUMERIC')
            WHEN word.\(name) < 1 THEN 'TEXT' ELSE 'BLOB' END || ' ' ||
            CASE word.\(name) WHEN '!A' THEN 'NOCASE' WHEN '!a ' THEN 'RTRIM' ELSE 'BINARY' END
            """
        }
        return """
            WITH apus_columns (\(names.joined(separator: ", "))) AS (SELECT * FROM (\(subquery)) LIMIT 0)
            SELECT \(tests.joined(separator: ", "))
            FROM \(table(of: "1")) AS number, \(table(of: "'!a'")) AS word
            """
    }

    private static func parse(_ value: SQLValue) -> ColumnType? {
        guard case .text(let text) = value else { return nil }
        let words: [String] = text.split(separator: " ").map(String.init)
        guard words.count == 2, let affinity = Affinity(rawValue: words[0]),
            let collation = Collation(rawValue: words[1])
        else { return nil }
        return ColumnType(affinity: affinity, collation: collation)
    }
}
