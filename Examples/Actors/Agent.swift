import ApusAgents

/// An agent with a weather tool that stores its messages in the actor's SQLite database.
struct Agent: DurableActor {
    struct Prompt: Codable, Sendable {
        var content: String
    }
    struct Queues: Declarations {
        let prompts = Queue<Prompt>()
    }
    struct Events: Declarations {
        let replied = Event<String>()
    }
    struct Place: Codable { var location: String }

    let migrations: [SQL] = [
        "CREATE TABLE messages (id INTEGER PRIMARY KEY, role TEXT NOT NULL, content TEXT NOT NULL)"
    ]
    let model: any ChatModel
    let weather = Tool<Self>.step("getWeather", "Get the weather for a location") { (place: Place) in
        "72°F in \(place.location)"
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.loop("chat-loop") { loop in
            let prompt = try await loop.next("wait-prompt", from: \.prompts)
            let latest = try await loop.turn("save-user-message") { turn in
                try turn.save("user", prompt.body.content)
                return try turn.db.query(
                    ChatMessage.self, "SELECT role, content FROM messages ORDER BY id DESC LIMIT 11")
            }
            try await loop.removed("generate", was: .step)  // The model call of a release without tools
            let reply: String
            do {
                reply = try await loop.generate(
                    "respond", model: model, messages: latest.reversed().map(\.forModel), tools: [weather],
                    budget: Budget(steps: 5), options: ModelOptions(retry: .default)
                ).output
            } catch let error as BudgetExceeded { reply = "I gave up: \(error)." }
            try await loop.turn("save-response") { turn in
                // The earlier release saved the response in its `generate` step.
                guard turn.state.messages.last?.role == "user" else { return }
                try turn.save("assistant", reply)
                turn.broadcast(\.replied, reply)
            }
        }
    }
}
