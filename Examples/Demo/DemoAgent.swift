import Apus

/// Answers prompts with the mock model, and stores its messages in the actor's SQLite database.
///
/// The demo cannot use the `Agent` example, because `ApusAgents` compiles BoringSSL.
struct DemoAgent: DurableActor {
    struct Prompt: Codable, Sendable { var content: String }
    struct Line: Codable, Sendable { var role, content: String }
    struct State: DurableState {
        /// The latest messages in the database.
        var messages: [Line] = []
    }
    struct Queues: Declarations { let prompts = Queue<Prompt>() }

    let migrations: [SQL] = [
        "CREATE TABLE messages (id INTEGER PRIMARY KEY, role TEXT NOT NULL, content TEXT NOT NULL)"
    ]
    let services: Services

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.loop("chat-loop") { loop in
            let prompt = try await loop.next("wait-prompt", from: \.prompts).body.content
            try await loop.turn("save-user-message") { try $0.save("user", prompt) }
            let reply = try await loop.step("respond", input: prompt) { [services] prompt in
                try await services.post("/v1/chat/completions", ["prompt": prompt]).text ?? ""
            }
            try await loop.turn("save-response") { try $0.save("assistant", reply) }
        }
    }
}

extension Turn<DemoAgent> {
    fileprivate mutating func save(_ role: String, _ content: String) throws {
        try db.execute("INSERT INTO messages (role, content) VALUES (\(role), \(content))")
        let latest = try db.query(
            DemoAgent.Line.self, "SELECT role, content FROM messages ORDER BY id DESC LIMIT 100")
        state.messages = latest.reversed()
    }
}
