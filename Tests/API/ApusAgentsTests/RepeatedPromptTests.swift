import ApusAgents
import ApusClient
import ApusHTTP
import ApusProtocol
import ApusTesting
import Testing

@Suite("The ID of a deleted prompt", .timeLimit(.minutes(5)))
struct RepeatedPromptTests {
    enum Deletion: CaseIterable { case delete, edit, editEarlier, regenerateEarlier }

    private let late: Prompt = Prompt("Pay", id: "mail")

    /// Returns a chat that has answered the prompts `first` and `mail`.
    private func startChat(effects: Effects = Effects()) async throws -> TestNode<Shop> {
        let model = ScriptedModel {
            $0.messages.last?.text == "Pay" ? .call("refund", ["value": 1]) : .text("Fine.")
        }
        let node = try await TestNode(model: model) { $0.effects = effects }
        try await node.ask(Prompt("Hello", id: "first"))
        try await node.ask(late)
        return node
    }

    private func edit(_ old: String, to id: String) -> Prompt {
        var prompt = Prompt("Edited", id: id)
        prompt.replacing = old
        return prompt
    }

    private func promptIDs(_ node: TestNode<Shop>) async throws -> [String] {
        try await node.settle()
        return try await node.chat.transcript(nil).map(\.answer.id)
    }

    @Test("A late duplicate has no effect, however it arrives", arguments: Deletion.allCases)
    func lateDuplicateIsIgnored(deletion: Deletion) async throws {
        let effects = Effects()
        let node = try await startChat(effects: effects)
        switch deletion {
        case .delete: try await node.chat.deleteExchange("mail")
        case .edit: try await node.ask(edit("mail", to: "new"))
        case .editEarlier: try await node.ask(edit("first", to: "new"))
        case .regenerateEarlier: try await node.chat.regenerateAnswer("first")
        }
        let remaining: [String] = try await promptIDs(node)

        #expect(try await node.chat.prompt(late) == "mail")
        #expect(try await node.chat.request(late, to: \.prompts).error == "deleted")
        let post: HTTPCall = ChatPage(node).call("POST", "", ChatPage.submission("mail", "Pay"))
        #expect(try await HTTP.send(post).text.contains("unknown_message"))

        #expect(try await promptIDs(node) == remaining)
        #expect(effects.count("pay") == 1)
    }

    @Test("A stop does not restore a deleted prompt whose duplicate waits in the queue")
    func stopDoesNotRestorePrompt() async throws {
        let node = try await startChat()
        try await node.chat.deleteExchange("mail")
        try await node.chat.steer(.pause(reason: ""))
        try await node.chat.send(late, to: \.prompts)
        #expect(try await node.chat.stop(nil).isEmpty)
        try await node.chat.steer(.resume)
        #expect(try await promptIDs(node) == ["first"])
    }

    @Test("An edit or a regeneration can reuse the ID")
    func explicitRequestReusesID() async throws {
        let node = try await startChat()
        for _ in 0..<2 { try await node.chat.regenerateAnswer("mail") }
        #expect(try await node.ask(late).answer.status == .completed)
        #expect(try await node.ask(edit("mail", to: "mail")).prompt == "Edited")
        try await node.ask(edit("mail", to: "new"))
        try await node.ask(edit("new", to: "mail"))
        #expect(try await promptIDs(node) == ["first", "mail"])

        // A page can still show a message that another page has deleted.
        let requests: [RawJSON] = [["trigger": "regenerate-message"], ["messageId": "mail"]]
        for fields in requests {
            try await node.chat.deleteExchange("mail")
            let body: RawJSON = ChatPage.submission("mail", "Again").merging(fields)
            _ = try await HTTP.send(ChatPage(node).call("POST", "", body))
            #expect(try await node.exchange("mail").answer.status == .completed)
        }
    }

    @Test("Similar IDs stay available")
    func similarIDsAreAccepted() async throws {
        let node = try await startChat()
        try await node.ask(Prompt("Hello", id: "a~3"))
        for id in ["mail", "a~3"] { try await node.chat.deleteExchange(id) }
        let similar: [String] = ["a", "mai", "mail~", "mail~2", "MAIL", "m*", "m%"]
        for id in similar { try await node.ask(Prompt("Hello", id: id)) }
        #expect(try await promptIDs(node) == ["first"] + similar)
    }
}
