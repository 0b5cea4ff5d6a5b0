import ApusClient
import ApusHTTP
import ApusTesting
import Synchronization
import Testing

@testable import ApusAgents

extension PromptOrigin {
    fileprivate var summary: String { "\(caller?.subject ?? "anonymous") \(metadata?.json ?? .null)" }
}

@Suite("The caller and the metadata of a prompt", .timeLimit(.minutes(2)))
struct PromptOriginTests {
    private func start(calling calls: ScriptedModel.Reply = .call("step")) async throws -> TestNode<Shop> {
        func model(_ calls: ScriptedModel.Reply) -> ScriptedModel {
            let reported = Mutex<Set<String>>([])
            // A regenerated answer keeps its tool results, so call again after a result that was reported.
            return ScriptedModel { request in
                guard let result = request.messages.last?.toolResults.first?.content else { return calls }
                let isNew: Bool = reported.withLock { $0.insert(result).inserted }
                return isNew ? .text(result) : calls
            }
        }
        let step = Tool<Support>.step("step", "") { (_: NoInput, origin) in origin.summary }
        return try await TestNode(model: model(calls)) {
            $0.extraTools = [
                .step("fields", "") { (_: NoInput, origin: PromptOrigin) -> String in
                    "\(origin.summary) \(origin.extraFields?["token"] == "SECRET") \(origin.omittedFields)"
                },
                step, .turn("turn", "") { (_, _: NoInput, origin) in origin.summary },
                .workflow("flow", "", needsApproval: true) { (_, _: NoInput, origin) in origin.summary },
                .agent("agent", "", model: model(.call("step")), tools: [step]),
            ]
        }
    }

    @Test("Every kind of tool receives the prompt's origin, also after a replay and another user's approval")
    func toolsReceiveTheOrigin() async throws {
        let node = try await start(
            calling: .call("step") + .call("turn") + .call("agent", ["task": "Go"]) + .call("flow"))
        let ada = try await node.user("ada")
        var prompt = Prompt("Go", id: "m")
        prompt.metadata = ["page": 7]
        _ = try await ada.client.support("a").prompt(prompt)
        let id = try #require(try await node.exchange("m").toolUses.last?.id)
        try await node.advance(by: .days(1))
        try await node.chat.approve(Approval(id: id, approved: true))
        let exchange = try await node.exchange("m")
        #expect(exchange.toolUses.map(\.output) == Array(repeating: #"ada {"page":7}"#, count: 4))
        #expect(exchange.askedBy == "jwt:ada" && exchange.metadata == prompt.metadata)
    }

    @Test("A queued prompt has its sender, a regeneration has its own caller, and a deletion removes both")
    func originFollowsTheCaller() async throws {
        let node = try await start()
        let ada = try await node.user("ada")
        let bob = try await node.user("bob")
        let prompt = Prompt("Go", id: "m", metadata: PromptMetadata(7))
        #expect(try await ada.client.support("a").request(prompt, to: \.prompts).text == "ada 7")
        try await bob.client.support("a").regenerateAnswer("m")
        #expect(try await node.exchange("m").answer.text == "bob 7")
        #expect(try await node.ask("Go").answer.text == "anonymous null")
        try await node.chat.deleteExchange("m")
        #expect(try await node.chat.column("SELECT id FROM agent_exchanges WHERE origin NOTNULL") == [])
    }

    @Test("A regeneration by the run keeps the caller, and one by an anonymous client does not")
    func runKeepsTheCaller() async throws {
        let model = ScriptedModel { $0.messages.last?.text == "Again" ? .call("redo") : .text("Fine.") }
        let node = try await TestNode(model: model) {
            $0.extraTools = [
                .workflow("redo", "") { (scope, _: NoInput) in
                    try await scope.turn("regenerate") { try $0.regenerateAnswer(id: "m") }
                }
            ]
        }
        let ada = try await node.user("ada")
        _ = try await ada.client.support("a").request(Prompt("Go", id: "m"), to: \.prompts)
        _ = try await node.chat.prompt("Again")
        let repeated = try await node.exchange("m")
        #expect(repeated.number == 3)
        #expect(repeated.askedBy == "jwt:ada")
        let callers: String = "SELECT id FROM agent_exchanges WHERE json_extract(origin, '$.caller') NOTNULL"
        #expect(try await node.chat.column(callers) == ["m"])
        try await node.chat.regenerateAnswer("m")
        #expect(try await node.exchange("m").askedBy == "jwt:ada")
        #expect(try await node.chat.column(callers) == [])
    }

    @Test("Only tools receive the extra fields of useChat, and oversized fields are omitted and named")
    func extraFieldsReachOnlyTools() async throws {
        let node = try await start(calling: .call("fields"))
        let page = ChatPage(node)
        let part: RawJSON = ["type": "text", "text": "Go"]
        let long = RawJSON.string(String(repeating: "x", count: 20_000))
        let deep = (0..<20).reduce(RawJSON.integer(1)) { inner, _ in .array([inner]) }
        let metadata: RawJSON = ["page": 7, "askedBy": "ada", "long": long]
        let message: RawJSON = ["id": "m", "role": "user", "parts": [part], "metadata": metadata]
        let body: RawJSON = ["id": "chat", "message": message, "long": long, "deep": deep, "token": "SECRET"]
        _ = try await HTTP.send(page.call("POST", "", body))
        let exchange = try await node.exchange("m")
        #expect(exchange.answer.text == #"anonymous {"page":7} true ["deep", "long", "metadata.long"]"#)
        let messages = try await page.messages()
        #expect(!"\(exchange) \(messages)".contains("SECRET"))
        let shown = messages["messages"]?.elements?.first?["metadata"]
        #expect(shown?["page"]?.integer == 7 && shown?["askedBy"] == nil)
        let bob = try await node.user("bob")
        try await bob.client.support("a").regenerateAnswer("m")
        #expect(try await node.exchange("m").answer.text == #"bob {"page":7} false []"#)
        var large = Prompt("Go")
        large.metadata = PromptMetadata(long)
        let error = await #expect(throws: ActorError.self) { try await node.chat.prompt(large) }
        #expect(error?.code == "invalid_prompt")
    }

    @Test("Fields that JavaScript can send are stored or named", arguments: [#""\ud83d""#, "1e308", "null"])
    func unusualFieldsCanBeStored(value: String) throws {
        let origin = ClientFields(body: Array(#"{"a":\#(value)}"#.utf8)).origin(caller: nil)
        let stored = try PayloadCoding.decode(PromptOrigin.self, from: PayloadCoding.encode(origin))
        #expect((stored.extraFields == nil) == !stored.omittedFields.isEmpty)
    }

    @Test("Pending calls keep the encoding of earlier releases, and the schema allows any metadata")
    func encodingsAreCompatible() throws {
        let key = CallKey(message: .start(of: 1), place: 0)
        let call = PendingCall(
            key: key, call: ToolCall(id: "a", name: "f"), needsApproval: false, runsInAnswerLoop: true)
        #expect(try PayloadCoding.encode(CallBatch(calls: [call])) == PayloadCoding.encode([call]))
        let json = try PayloadCoding.encode(CallBatch(calls: [call], origin: PromptOrigin(metadata: [:])))
        #expect(try PayloadCoding.decode([PendingCall].self, from: json).map(\.key) == [key])
        let schema = try #require(TypedSchema(Prompt.self).json["properties"]?["metadata"])
        #expect(!schema.description.contains("boolean"), "\(schema)")
    }
}
