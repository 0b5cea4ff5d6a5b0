/// An operator's request to an actor's database, which bypasses the actor's code.
///
/// docs/reference/protocol.md describes the JSON input and output of each command.
package struct DatabaseRequest: Hashable, Sendable {
    package enum Command: String, CaseIterable, Sendable { case describe, query, read, replace }

    package var command: Command
    package var document: Payload

    package init(_ command: Command, _ document: Payload = .null) {
        self.command = command
        self.document = document
    }

    static let definitions: [OperationDefinition] = [
        define(.describe, "Read the size and the schema of the database", nil, .read, .readOnly),
        define(.query, "Run a SQL query", #"{"sql":"SELECT ?","parameters":[1]}"#, .read, .needsIdentity),
        write,
        define(.read, "Export a chunk of the database file", #"{"offset":0}"#, .read, .readOnly),
        define(
            .replace, "Import a chunk of a database file", #"{"offset":0,"size":8192,"bytes":"U1FM"}"#,
            .operate, .needsIdentity),
    ]

    private static let write: OperationDefinition = define(
        .query, "Run SQL that writes", #"{"sql":"CREATE TABLE t (a)","write":true}"#, .operate, .needsIdentity
    )

    private static func define(
        _ command: Command, _ summary: String, _ example: String?, _ scope: AccessScopes,
        _ repetition: OperationDefinition.Idempotency
    ) -> OperationDefinition {
        OperationDefinition(
            "database:\(command)", command == .describe ? "GET /database" : "POST /database/\(command)",
            summary, example: example, scope: scope, activation: .wakes, repetition: repetition,
            reply: .verbatim, label: "database \(command)"
        ) { arguments in
            // The actor decodes these members.
            arguments.readNames =
                command == .replace
                ? ["offset", "size", "version", "bytes"] : ["sql", "parameters", "write"]
            return .database(DatabaseRequest(command, arguments.document))
        }
    }

    package var definition: OperationDefinition {
        // Require the write permission if the query sets `write` or is not valid JSON. Without `write`, the
        // actor rejects statements that modify the database.
        let writes = { (try? document.allMembers()).map { $0["write"].map { $0.boolean != false } ?? false } }
        if command == .query, writes() != false { return Self.write }
        return .named(action: "apus:database:" + command.rawValue) ?? Self.write
    }
}
