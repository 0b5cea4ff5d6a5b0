import ApusAgents
import ApusClient
import ApusServer
import ApusTesting
import Foundation
import Logging
import TestSupport
import Testing

@Suite("The ID of a deleted prompt", .timeLimit(.minutes(5)))
struct RepeatedPromptTests {
    enum Deletion: CaseIterable { case delete, edit, editEarlier, regenerateEarlier }

    private typealias Chat = ActorReference<Support>

    /// Runs `body` on a chat that has answered the prompts `first` and `mail`, and returns the number of
    /// reused IDs in the audit log.
    private func countReuses(_ body: (Chat) async throws -> Void) async throws -> Int {
        let configuration = NodeConfiguration(
            dataDirectory: NSTemporaryDirectory() + "apus-\(UUID())", port: 0)
        defer { try? FileManager.default.removeItem(atPath: configuration.dataDirectory) }
        let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        let shop = Shop(support: Support(model: ScriptedModel { _ in .text("Fine.") }))
        let node = try await Node.start(shop, configuration: configuration, logger: logger) {
            Issue.record($0)
        }
        let client = try Client(Shop.self, node: "http://127.0.0.1:\(node.port)", logger: logger)
        do {
            for id in ["first", "mail"] { try await ask(Prompt("Hello", id: id), in: client.support("a")) }
            try await body(client.support("a"))
        } catch { Issue.record(error) }
        await client.close()
        try await node.stop()
        let log = try? String(contentsOfFile: configuration.dataDirectory + "/audit.jsonl", encoding: .utf8)
        return (log ?? "").components(separatedBy: "reuse the deleted prompt ID").count - 1
    }

    private func ask(_ prompt: Prompt, in chat: Chat) async throws {
        let id: String = try await chat.prompt(prompt)
        try await waitForAnswer(to: id, in: chat)
    }

    private func waitForAnswer(to id: String, in chat: Chat) async throws {
        try await waitUntil("the answer to \(id)") {
            try await chat.transcript(nil).contains { $0.answer.id == id && $0.answer.status == .completed }
        }
    }

    private func edit(_ old: String, to id: String) -> Prompt {
        var prompt = Prompt("Edited", id: id)
        prompt.replacing = old
        return prompt
    }

    @Test("A prompt with a deleted ID is answered, and the audit log names it", arguments: Deletion.allCases)
    func reuseIsRecorded(deletion: Deletion) async throws {
        let count: Int = try await countReuses { chat in
            switch deletion {
            case .delete: try await chat.deleteExchange("mail")
            case .edit: try await ask(edit("mail", to: "new"), in: chat)
            case .editEarlier: try await ask(edit("first", to: "new"), in: chat)
            case .regenerateEarlier: try await chat.regenerateAnswer("first")
            }
            for _ in 0..<2 { try await ask(Prompt("Another", id: "mail"), in: chat) }
        }
        #expect(count == 1)
    }

    @Test("An edit, a regeneration and a similar ID are not recorded as a reuse")
    func otherPromptsAreNotRecorded() async throws {
        let count: Int = try await countReuses { chat in
            try await chat.regenerateAnswer("mail")
            try await waitForAnswer(to: "mail", in: chat)
            for (old, new) in [("mail", "mail"), ("mail", "new"), ("new", "mail")] {
                try await ask(edit(old, to: new), in: chat)
            }
            try await chat.deleteExchange("mail")
            for id in ["mai", "mail~", "mail~2", "MAIL", "m*", "m%"] {
                try await ask(Prompt("Hello", id: id), in: chat)
            }
        }
        #expect(count == 0)
    }
}
