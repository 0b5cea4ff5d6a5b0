import Apus

/// A chat that stores its messages in the actor's SQLite database.
public struct Agent: DurableActor {
    public struct ChatMessage: Codable, Sendable {
        public var role: String
        public var content: String
    }
    public struct State: DurableState {
        /// The latest messages, shortened, for display in the inspector.
        public var messages: [ChatMessage] = []
        /// Whether the messages of an earlier version have been copied into the database.
        public var hasMoved = false
        public init() {}
    }
    public struct Prompt: Codable, Sendable {
        public var content: String
        public init(content: String) { self.content = content }
    }
    public struct Queues: Declarations {
        public let prompts = Queue<Prompt>()
        public init() {}
    }
    public struct Events: Declarations {
        public let replied = Event<String>()
        public init() {}
    }
    public struct Actions: Declarations {
        public let history = Query<[ChatMessage]> { view in
            try view.db.query(ChatMessage.self, "SELECT role, content FROM messages ORDER BY id")
        }
        public init() {}
    }
    public let migrations: [SQL] = [
        "CREATE TABLE messages (id INTEGER PRIMARY KEY, role TEXT NOT NULL, content TEXT NOT NULL)"
    ]
    let services: Services

    /// Migrates actors from an earlier version, which kept all messages in the state.
    public func onWake(_ turn: inout Turn<Self>) throws {
        guard !turn.state.hasMoved else { return }
        turn.state.hasMoved = true
        let earlier = turn.state.messages
        turn.state.messages = []
        for message in earlier { try turn.say(message.role, message.content) }
    }

    public func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.loop("chat-loop") { loop in
            let prompt = try await loop.next("wait-prompt", from: \.prompts)
            let history = try await loop.turn("save-user-message") { turn in
                try turn.say("user", prompt.body.content)
                return try turn.db.query(
                    ChatMessage.self, "SELECT role, content FROM messages ORDER BY id DESC LIMIT 10")
            }
            try await loop.step("generate") { [services] in
                let last = history.first?.content ?? ""
                return try await services.post("/v1/chat/completions", ["prompt": last]).text ?? ""
            } commit: { turn, reply in
                try turn.say("assistant", reply)
                turn.broadcast(\.replied, reply)
            }
        }
    }
}

extension Turn<Agent> {
    fileprivate mutating func say(_ role: String, _ content: String) throws {
        try db.execute("INSERT INTO messages (role, content) VALUES (\(role), \(content))")
        state.messages.append(Agent.ChatMessage(role: role, content: String(content.prefix(200))))
        if state.messages.count > 100 { state.messages.removeFirst() }
    }
}
