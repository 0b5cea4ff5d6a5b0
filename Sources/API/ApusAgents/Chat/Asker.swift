import Apus

/// The person whose prompt an answer serves, and the chat that received that prompt.
///
/// A sub-agent stores its caller's asker in `agent_askers`. It is separate from ``PromptOrigin``, so that the
/// sub-agent's tools do not act with that person's identity.
struct Asker: Codable, Sendable {
    private struct Row: Decodable, Sendable { var asker: Asker }

    /// The caller's name, or nil if it is unknown.
    let name: String?
    let chatKey: ActorKey

    /// A client who submits a prompt is its asker, even in a sub-agent. A regeneration keeps the asker.
    private init(of row: ExchangeRow?, delegated: Asker?, in key: ActorKey) {
        if let delegated, row?.origin?.askedBy == nil {
            self = delegated
        } else {
            name = row?.origin?.askedBy
            chatKey = key
        }
    }

    init(ofExchange number: Int, in db: Database, key: ActorKey) throws {
        let delegated = try AgentSchema.askers.exists(in: db) ? db.first(Row.self, Self.query(number)) : nil
        self.init(of: try Transcript(db: db).exchange(number), delegated: delegated?.asker, in: key)
    }

    init(ofExchange number: Int, in context: ActionContext<some ChatAgent>) async throws {
        let db = context.db
        let hasTable = try await !db.rows(AgentSchema.askers.existenceQuery).isEmpty
        let delegated = hasTable ? try await db.first(Row.self, Self.query(number)) : nil
        let row = try await db.first(ExchangeRow.self, ExchangeRow.query(where: "number = \(number)"))
        self.init(of: row, delegated: delegated?.asker, in: try context.address.key)
    }

    /// Stores the asker of a delegated task, whose prompt may arrive later.
    func store(forPrompt id: String, in db: Database) throws {
        try AgentSchema.askers.create(in: db)
        try db.executeSecurely(
            """
            INSERT INTO agent_askers VALUES (\(id), \(self))
            ON CONFLICT (id) DO UPDATE SET asker = excluded.asker WHERE asker != excluded.asker
            """)
    }

    private static func query(_ exchange: Int) -> SQL {
        "SELECT asker FROM agent_askers JOIN agent_exchanges USING (id) WHERE number = \(exchange)"
    }
}
