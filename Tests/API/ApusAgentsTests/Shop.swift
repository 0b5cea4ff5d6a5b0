import ApusAgents
import ApusClient
import ApusTesting
import Synchronization

/// Records the side effects of the test agent's tools. Like a real service, it ignores repeated idempotency
/// keys.
final class Effects: Sendable {
    private let names = Mutex<[String]>([])
    private let keys = Mutex<Set<String>>([])

    func perform(_ name: String) {
        let key = StepAttempt.current?.idempotencyKey ?? ""
        if keys.withLock({ $0.insert(key).inserted }) { names.withLock { $0.append(name) } }
    }

    func count(_ name: String) -> Int { names.withLock { $0.count { $0 == name } } }
}

struct City: Codable { var city: String }

struct Support: ChatAgent {
    struct State: DurableState { var text: String = "" }

    struct Actions: ChatActionGroup {
        let chat = ChatActions<Support>()
        let execute = Action<String, NoOutput> { turn, sql in try turn.db.execute(SQL(text: sql)) }
        let column = QueryWithInput<String, [String]> { view, sql in
            try view.db.query(String.self, SQL(text: sql))
        }
    }

    let migrations: [SQL] = ["CREATE TABLE notes (text TEXT); CREATE TABLE answers (status TEXT)"]
    var model: any ChatModel = ScriptedModel()
    var effects = Effects()
    var chatOptions = ChatOptions(model: ModelOptions(retry: RetryPolicy(retries: 2, initial: .zero)))
    var extraTools: [Tool<Support>] = []

    var options: ActorOptions { ActorOptions(uploadBytesMax: 100) }

    func mayDecide(on use: ToolUse, caller: RequestContext?) -> Bool { use.name != "forbidden" }

    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.chat(
            model: model, system: "Help.", tools: tools + extraTools, options: chatOptions,
            context: { try $0.query(String.self, "SELECT text FROM notes").joined(separator: ",") },
            onAnswer: { turn, answer in try turn.db.execute("INSERT INTO answers VALUES (\(answer.status))") }
        )
    }

    private var tools: [Tool<Support>] {
        [
            .step("weather", "Get the weather") { [effects] (place: City) -> [String: String] in
                effects.perform("weather")
                if place.city == "Atlantis" { throw ToolError("no such city") }
                return ["sky": "sunny in \(place.city)"]
            },
            .turn("note", "Remember a fact") { (turn, text: String) in
                try turn.db.execute("INSERT INTO notes VALUES (\(text))")
                if text == "bad" { throw ToolError("bad note") }
            },
            .workflow("refund", "Refund", needsApproval: .when { $0 >= 100 }) {
                [effects] (scope, cents: Int) in
                try await scope.reversible("pay", input: NoInput()) { _, _ in
                    effects.perform("pay")
                } rollback: { _, _ in
                    effects.perform("unpay")
                }
                if cents == 13 { throw ToolError("unlucky amount") }
                if cents == 7 { try await scope.sleep("settle", for: .days(3)) }
            },
        ]
    }
}

struct Shop: Registry {
    var support = Support()
}

extension TestNode<Shop> {
    convenience init(model: any ChatModel, _ change: (inout Support) -> Void = { _ in }) async throws {
        var support = Support(model: model)
        change(&support)
        try await self.init(Shop(support: support), timeout: .seconds(60))
    }

    var chat: ActorReference<Support> { client.support("a") }

    /// Sends a prompt, waits until the run is idle, and returns the prompt's exchange.
    @discardableResult
    func ask(_ prompt: Prompt) async throws -> Exchange {
        let id = try await chat.prompt(prompt)
        return try await exchange(id)
    }

    func exchange(_ id: String) async throws -> Exchange {
        try await settle()
        guard let exchange = try await chat.transcript(nil).first(where: { $0.answer.id == id }) else {
            throw ToolError("no exchange \(id)")
        }
        return exchange
    }
}
