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
        let (quoted, unexamined) = try await examineQuotedNames(with: scan)
        var formatter = RowFormatter(format)
        var skippedCount: Int = 0
        // Print the rows that were read even if the scan ends early.
        defer { Console.write(formatter.finish()) }
        try await scan.run(fields: ["key"]) { [statement] actor in
            if let error = unexamined[actor.address] { throw error }
            try await quoted.requireNames(in: actor)
            return try await actor.query(statement)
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
        if quoted.hasTexts, scan.readCount > skippedCount {
            Console.printError(
                """
                warning: no selected actor has the column \(quoted.textWords.joined(separator: " or ")), so \
                SQLite read it as text; write text in single quotes
                """)
        }
        let skipped: String = skippedCount > 0 ? ", actors without a database: \(skippedCount)" : ""
        Console.printError(
            "rows: \(formatter.rowCount), databases: \(scan.readCount - skippedCount)\(skipped)")
        try scan.requireComplete()
    }

    /// Finds the quoted words that are a column for any actor, before a row is printed. This usually ends
    /// with the first actors.
    /// - Returns: The words, and the errors of the actors that might have shown further columns.
    private func examineQuotedNames(
        with scan: ActorScan
    ) async throws -> (QuotedNames, unexamined: [ActorAddress: any Error]) {
        var quoted = QuotedNames(in: statement)
        var unexamined: [ActorAddress: any Error] = [:]
        guard quoted.hasTexts else { return (quoted, [:]) }
        try await scan.survey { actors in
            let results = try await ActorScan.read(actors) { [quoted] in try await quoted.findNames(in: $0) }
            for (actor, result) in zip(actors, results) {
                switch result {
                case .success(let names): quoted.add(names: names)
                case .failure(let error): unexamined[actor.address] = error
                }
            }
            return quoted.hasTexts
        }
        return (quoted, quoted.hasTexts ? unexamined : [:])
    }
}
