import ApusAgents
import ApusClient
import ApusHTTP
import ApusTesting
import Testing

@Suite("Repeated requests that replace an answer", .timeLimit(.minutes(5)))
struct RepeatedRetryTests {
    private let effects = Effects()

    /// Starts a chat whose model calls `refund` unless it has a result. A refund of 7 takes three days.
    private func start(cents: RawJSON = 5) async throws -> TestNode<Shop> {
        let model = ScriptedModel { request in
            request.messages.last?.role == .tool ? .text("Paid.") : .call("refund", ["value": cents])
        }
        return try await TestNode(model: model) { $0.effects = effects }
    }

    @Test("Regenerations repeat neither a finished nor a running call", arguments: [false, true])
    func regenerationKeepsCalls(isRunning: Bool) async throws {
        let node = try await start(cents: isRunning ? 7 : 5)
        try await node.ask(Prompt("Go", id: "m"))
        for _ in 1...2 { try await node.chat.regenerateAnswer("m") }
        try await node.advance(by: .days(4))
        let exchange = try await node.exchange("m")
        #expect(exchange.answer.text == "Paid.")
        #expect(exchange.toolUses.map(\.state) == [.succeeded])
        #expect(["pay", "unpay"].map(effects.count) == [1, 0])
    }

    @Test("Only a changed edit by useChat runs a tool again, and a deleted prompt does not return")
    func repeatedEditKeepsCalls() async throws {
        let node = try await start()
        func post(_ content: String, trigger: RawJSON = "submit-message") async throws -> String {
            let file: RawJSON = ["type": "file", "url": .string("data:text/plain;base64," + content)]
            let message: RawJSON = ["id": "m", "role": "user", "parts": [file]]
            let body: RawJSON = ["message": message, "messageId": "m", "trigger": trigger]
            return try await HTTP.send(ChatPage(node).call("POST", "", body)).text
        }
        for (content, payments) in [("aGk=", 1), ("aGk=", 1), ("aG8=", 2), ("aG8=", 2)] {
            _ = try await post(content)
            #expect(effects.count("pay") == payments)
        }
        try await node.chat.deleteExchange("m")
        #expect(try await post("aG8=", trigger: "regenerate-message").contains("prompt_id_reused"))
        #expect(effects.count("pay") == 2)
    }
}
