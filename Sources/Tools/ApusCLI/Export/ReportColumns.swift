import ApusBase

/// Combines the results of many actors into rows whose first columns are each actor's kind and key.
struct ReportColumns {
    private static let addressColumns: [String] = ["actor_kind", "actor_key"]

    /// The columns of the first result.
    private var expected: [String]?
    /// The types of the first result that had any.
    private var expectedTypes: [ColumnType]?
    private(set) var rowCount: Int = 0

    /// The types of all columns. Nil until a result has provided them.
    var types: [ColumnType]? {
        expectedTypes.map { Self.addressColumns.map { _ in ColumnType(affinity: .text) } + $0 }
    }

    /// Returns why the result does not fit under the earlier rows, or nil if it does.
    func mismatch(of result: DatabaseDocuments.Result, types: [ColumnType]? = nil) -> String? {
        let found: [String] = result.columns ?? []
        guard let expected, found != expected else { return mismatch(of: types ?? [], named: found) }
        return """
            its columns are (\(found.joined(separator: ", "))), but those of earlier actors are \
            (\(expected.joined(separator: ", "))); name the columns in the statement
            """
    }

    private func mismatch(of types: [ColumnType], named names: [String]) -> String? {
        for (name, (found, earlier)) in zip(names, zip(types, expectedTypes ?? [])) where found != earlier {
            return """
                its column \(name) is \(found.declaration), but that of earlier actors is \
                \(earlier.declaration); choose one type with CAST and COLLATE in the statement
                """
        }
        return nil
    }

    /// Returns an actor's result with the columns of its address.
    mutating func add(
        _ result: DatabaseDocuments.Result, of address: ActorAddress, types: [ColumnType]? = nil
    ) -> DatabaseDocuments.Result {
        expected = result.columns ?? []
        expectedTypes = expectedTypes ?? types
        rowCount += result.rows?.count ?? 0
        let prefix: [SQLValue] = [.text(address.kind.name), .text(address.key.description)]
        var labelled: DatabaseDocuments.Result = result
        labelled.columns = Self.addressColumns + (result.columns ?? [])
        labelled.rows = result.rows?.map { prefix + $0 }
        return labelled
    }
}
