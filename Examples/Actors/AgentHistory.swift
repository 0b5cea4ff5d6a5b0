import ApusAgents

/// The agent's history for clients and for the inspector.
extension Agent {
    struct ChatMessage: Codable, Sendable {
        var role: String
        var content: String

        var forModel: ApusModels.ChatMessage { role == "user" ? .user(content) : .assistant(content) }
    }
    struct State: DurableState {
        /// The latest messages, shortened, for display in the inspector.
        var messages: [ChatMessage] = []
        /// Whether the messages of an earlier version have been copied into the database.
        var hasMoved = false
    }
    struct Actions: Declarations {
        let history = Query<[ChatMessage]> { view in
            try view.db.query(ChatMessage.self, "SELECT role, content FROM messages ORDER BY id")
        }
    }

    /// Migrates actors from an earlier version, which kept all messages in the state.
    func onWake(_ turn: inout Turn<Self>) throws {
        guard !turn.state.hasMoved else { return }
        turn.state.hasMoved = true
        let earlier = turn.state.messages
        turn.state.messages = []
        for message in earlier { try turn.save(message.role, message.content) }
    }
}

extension Turn<Agent> {
    mutating func save(_ role: String, _ content: String) throws {
        try db.execute("INSERT INTO messages (role, content) VALUES (\(role), \(content))")
        state.messages.append(Agent.ChatMessage(role: role, content: String(content.prefix(200))))
        if state.messages.count > 100 { state.messages.removeFirst() }
    }
}
