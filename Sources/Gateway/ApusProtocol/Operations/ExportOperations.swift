import ApusBase

// The reads of a report or an export. They run none of the actor's code, and do not count as a use of it.

/// Runs read-only SQL. The output is that of `DatabaseRequest.Command.query`, or `{}` if the actor has no
/// database and the SQL does not name the table `apus_actor`.
package struct ExportRows: ReadOperation {
    package static let definition: OperationDefinition = .init(
        "export-rows", "POST /export/rows", "Run a SQL query without waking the actor",
        example: #"{"sql":"SELECT 1"}"#, reply: .verbatim
    ) { arguments in
        guard let sql = try arguments.string("sql") else {
            throw ActorError.validation("sql must be a string", field: "sql")
        }
        return .read(Self(sql: sql))
    }

    package typealias Output = DatabaseDocuments.Result

    package let sql: String

    package init(sql: String) { self.sql = sql }
}

/// Reads a chunk of the database file, like `DatabaseRequest.Command.read` with a snapshot.
package struct ExportDatabaseChunk: ReadOperation {
    package static let definition: OperationDefinition = .init(
        "export-database", "GET /export/database", "Read a chunk of the database without waking the actor",
        example: #"{"offset":0}"#, reply: .verbatim
    ) { arguments in
        let offset = Int(clamping: try arguments.integer("offset") ?? 0)
        return .read(Self(offset: offset, version: try arguments.string("version")))
    }

    package typealias Output = DatabaseDocuments.Chunk

    package let offset: Int
    /// The version of the earlier chunks.
    package let version: String?

    package init(offset: Int, version: String?) {
        self.offset = offset
        self.version = version
    }
}

/// Reads a page of the stored values that are in neither the actor's description nor its database.
///
/// The output is `{"contents": [{"type": …, "value": …}], "next": …}`. It needs the scope `operate`,
/// because it includes streams and connections, which `read` does not allow.
package struct ExportContents: ReadOperation {
    package static let definition: OperationDefinition = .init(
        "export-contents", "GET /export/contents", "List all other stored values, in pages", scope: .operate,
        reply: .verbatim
    ) { .read(Self(after: try $0.string("after"))) }

    /// The type of the records that describe a blob.
    package static let blobType: String = "blob"

    package typealias Output = JSONValue

    /// The `next` member of the previous page.
    package let after: String?

    package init(after: String?) { self.after = after }
}
