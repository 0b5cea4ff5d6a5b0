import ApusBase

/// The only row of the table `apus_actor`, through which an operator's query reads an actor's state.
///
/// The table is temporary. It exists only on the connection of one read-only query.
package struct ActorRow: Sendable {
    package static let tableName: String = "apus_actor"

    private static let spellings: [String] = [
        tableName, "\"\(tableName)\"", "`\(tableName)`", "[\(tableName)]",
    ]

    private let values: (key: SQLValue, state: SQLValue, status: SQLValue)

    /// Creates a row. `key` and `state` are JSON. An empty state or a missing status becomes NULL.
    package init(key: String, state: [UInt8], status: String?) {
        let stateValue: SQLValue = state.isEmpty ? .null : .text(String(decoding: state, as: UTF8.self))
        values = (.text(key), stateValue, status.map(SQLValue.text) ?? .null)
    }

    /// Whether the SQL names the table.
    package static func isNamed(in sql: String) -> Bool {
        SQLTokens(sql.utf8).contains { spellings.contains(where: $0.isSQLToken) }
    }

    func createTable(on connection: DatabaseConnection) throws(DatabaseError) {
        try connection.perform("CREATE TEMP TABLE \(Self.tableName) (key TEXT, state TEXT, status TEXT)")
        try connection.perform(
            "INSERT INTO temp.\(Self.tableName) VALUES (?, ?, ?)", values.key, values.state, values.status)
    }
}
