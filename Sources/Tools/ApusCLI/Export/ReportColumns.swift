import ApusBase

/// Combines the results of many actors into rows whose first columns are each actor's kind and key.
struct ReportColumns {
    private static let addressColumns: [String] = ["actor_kind", "actor_key"]

    /// The columns of the first result.
    private var expected: [String]?
    private(set) var rowCount: Int = 0

    /// Returns why the result does not fit under the earlier rows, or nil if it does.
    func mismatch(of result: DatabaseDocuments.Result) -> String? {
        let found: [String] = result.columns ?? []
        guard let expected, found != expected else { return nil }
        return """
            its columns are (\(found.joined(separator: ", "))), but those of earlier actors are \
            (\(expected.joined(separator: ", "))); name the columns in the statement
            """
    }

    /// Returns an actor's result with the columns of its address.
    mutating func add(
        _ result: DatabaseDocuments.Result, of address: ActorAddress
    ) -> DatabaseDocuments.Result {
        expected = result.columns ?? []
        rowCount += result.rows?.count ?? 0
        let prefix: [SQLValue] = [.text(address.kind.name), .text(address.key.description)]
        var labelled: DatabaseDocuments.Result = result
        labelled.columns = Self.addressColumns + (result.columns ?? [])
        labelled.rows = result.rows?.map { prefix + $0 }
        return labelled
    }
}
