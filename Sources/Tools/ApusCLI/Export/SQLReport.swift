import ApusBase
import ApusStorage
import ApusTransport

/// Runs one read-only statement on each selected actor, and prints the rows as they arrive, or the result of
/// a second statement over all of them.
struct SQLReport {
    /// The first words of the statements that can only read, or that the database rejects if they write.
    private static let queryWords: [String] = ["select", "with", "values", "pragma", "explain"]

    private let statement: String
    private let mergeStatement: String?

    /// Rejects a script or a write at once, instead of once for each actor.
    init(statement: String, merge: String? = nil) throws(OperatorFailure) {
        guard Self.isSingleQuery(statement) else {
            throw .ended("with a filter, the SQL must be one read-only statement, such as a SELECT")
        }
        if let merge, !Self.isSingleQuery(merge) {
            throw .ended("--merge must be one read-only statement, such as SELECT count(*) FROM rows")
        }
        self.statement = statement
        mergeStatement = merge
    }

    private static func isSingleQuery(_ sql: String) -> Bool {
        let tokens = Array(SQLTokens(sql.utf8))
        let isQuery: Bool = queryWords.contains { tokens.first?.isSQLToken($0) == true }
        let isSingle: Bool = tokens.drop { !$0.isSQLToken(";") }.allSatisfy { $0.isSQLToken(";") }
        return isQuery && isSingle
    }

    func print(from scan: ActorScan, as format: RowFormatter.Format) async throws {
        var formatter = RowFormatter(format)
        // Print the rows that were read even if the scan ends early.
        defer { Console.write(formatter.finish()) }
        guard let mergeStatement else {
            let summary: Summary = try await read(from: scan) { result, _ in
                Console.write(formatter.add(result))
            }
            Console.write(formatter.finish())
            summary.print()
            try scan.requireComplete()
            return
        }
        let merge = RowMerge(statement: mergeStatement)
        try await read(from: scan) { try merge.add($0, types: $1) }.print()
        // A total of only some actors would look like the right one.
        try scan.requireComplete()
        try merge.finish { Console.write(formatter.add($0)) }
    }

    /// The lines that follow a report on standard error.
    private struct Summary {
        var lines: [String] = []

        func print() { for line in lines { Console.printError(line) } }
    }

    /// Passes each actor's rows to `accept`, for a merge with the types of their columns.
    private func read(
        from scan: ActorScan, accept: (DatabaseDocuments.Result, [ColumnType]?) throws -> Void
    ) async throws -> Summary {
        let (quoted, unexamined) = try await examineQuotedNames(with: scan)
        let readsState: Bool = ActorRow.isNamed(in: statement)
        var columns = ReportColumns()
        var skippedCount: Int = 0
        try await scan.run(fields: ["key"]) { actor in
            if let error = unexamined[actor.address] { throw error }
            try await quoted.requireNames(in: actor)
            return try await query(actor)
        } accept: { address, output in
            guard let (result, types) = output else {
                if readsState { return "its node has no table \(ActorRow.tableName); upgrade the node" }
                skippedCount += 1
                return nil
            }
            if let mismatch = columns.mismatch(of: result, types: types) { return mismatch }
            let labelled: DatabaseDocuments.Result = columns.add(result, of: address, types: types)
            try accept(labelled, columns.types)
            return nil
        }
        var summary = Summary()
        if quoted.hasTexts, scan.readCount > skippedCount {
            summary.lines.append(
                """
                warning: no selected actor has the column \(quoted.textWords.joined(separator: " or ")), so \
                SQLite read it as text; write text in single quotes
                """)
        }
        let skipped: String = skippedCount > 0 ? ", actors without a database: \(skippedCount)" : ""
        let noun: String = readsState ? "actors" : "databases"
        summary.lines.append("rows: \(columns.rowCount), \(noun): \(scan.readCount - skippedCount)\(skipped)")
        return summary
    }

    /// Runs the statement. If a merge will compare its rows, also finds the types of their columns.
    private func query(
        _ actor: any SelectedActor
    ) async throws -> (result: DatabaseDocuments.Result, types: [ColumnType]?)? {
        guard let result = try await actor.query(statement) else { return nil }
        guard mergeStatement != nil, let row = result.rows?.first else { return (result, nil) }
        let types: [ColumnType] = try await ColumnType.find(of: statement, columnCount: row.count) {
            try await actor.query($0)
        }
        return (result, types)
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
