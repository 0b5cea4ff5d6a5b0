import ApusBase
import ApusStorage
import ApusTransport

/// Collects the rows of a report, and runs the statement of `--merge` over them.
final class RowMerge {
    private let statement: String
    /// Nil until the first actor's result has provided the columns.
    private var table: CollectedRows?
    private var hasTypes: Bool = false

    init(statement: String) { self.statement = statement }

    /// Stores the rows of one actor. The first call also compiles the statement, so that a mistake ends the
    /// report before it reads all actors.
    /// - Parameter types: The types of the columns. Nil while no actor has had rows.
    func add(_ result: DatabaseDocuments.Result, types: [ColumnType]? = nil) throws(OperatorFailure) {
        do throws(SQLiteError) {
            if table == nil || (types != nil && !hasTypes) {
                table = try createTable(columns: result.columns ?? [], types: types)
                hasTypes = types != nil
            }
            for row in result.rows ?? [] { try table?.insert(row) }
        } catch {
            throw Self.failure(error)
        }
    }

    /// Passes the statement's rows to `body` in batches. Throws if no actor has provided the columns.
    func finish(_ body: (DatabaseDocuments.Result) -> Void) throws(OperatorFailure) {
        guard let table else {
            throw .ended("--merge did not run, because the query ran on no actor; check the filter")
        }
        do throws(SQLiteError) {
            try table.read(statement, body)
        } catch {
            throw Self.failure(error)
        }
    }

    private func createTable(columns: [String], types: [ColumnType]?) throws(SQLiteError) -> CollectedRows {
        // SQLite ignores the case of column names.
        let names: [String] = RowFormatter.distinct(columns) { $0.lowercased() }
        let declarations: [String] = types?.map(\.declaration) ?? names.map { _ in "" }
        let table = try CollectedRows(columns: names, types: declarations)
        try table.check(statement)
        // SQLite would read a misspelled name in double quotes as text, whose sum is zero.
        if let probe = QuotedNames(in: statement).probeOfAllWords { try table.check(probe) }
        return table
    }

    private static func failure(_ error: SQLiteError) -> OperatorFailure {
        let advice: String = error.isFull ? "; set TMPDIR to a folder with more free space" : ""
        return .ended("--merge failed: \(error.message)\(advice)")
    }
}
