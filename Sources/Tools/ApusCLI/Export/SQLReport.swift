import ApusBase
import ApusTransport

/// Runs one read-only statement on each selected actor, and prints the rows as they arrive.
struct SQLReport {
    /// The first words of the statements that can only read, or that the database rejects if they write.
    private static let queryWords: [String] = ["select", "with", "values", "pragma", "explain"]

    private let statement: String

    /// Rejects a script or a write at once, instead of once for each actor.
    init(statement: String) throws(OperatorFailure) {
        let tokens = Array(SQLTokens(statement.utf8))
        let isQuery: Bool = Self.queryWords.contains { tokens.first?.isSQLToken($0) == true }
        let isSingle: Bool = tokens.drop { !$0.isSQLToken(";") }.allSatisfy { $0.isSQLToken(";") }
        guard isQuery, isSingle else {
            throw .ended("with a filter, the SQL must be one read-only statement, such as a SELECT")
        }
        self.statement = statement
    }

    func print(from scan: ActorScan, as format: RowFormatter.Format) async throws {
        var formatter = RowFormatter(format)
        var skippedCount: Int = 0
        // Print the rows that were read even if the scan ends early.
        defer { Console.write(formatter.finish()) }
        try await scan.run(fields: ["key"]) { [statement] actor in
            try await actor.query(statement)
        } accept: { address, result in
            guard let result else {
                skippedCount += 1
                return nil
            }
            if let mismatch = formatter.mismatch(of: result) { return mismatch }
            Console.write(formatter.add(result, of: address))
            return nil
        }
        Console.write(formatter.finish())
        let skipped: String = skippedCount > 0 ? ", actors without a database: \(skippedCount)" : ""
        Console.printError(
            "rows: \(formatter.rowCount), databases: \(scan.readCount - skippedCount)\(skipped)")
        try scan.requireComplete()
    }
}
