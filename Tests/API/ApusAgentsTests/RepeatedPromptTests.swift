import Apus
import ApusAgents
import ApusClient
import ApusTesting
import TestSupport
import Testing

@Suite("The ID of a deleted prompt", .timeLimit(.minutes(5)))
struct RepeatedPromptTests {
    enum Deletion: CaseIterable { case delete, edit, editEarlier, regenerateEarlier }

    private typealias Chat = ActorReference<Support>

    /// Runs `body` on a chat that has answered the prompts `first` and `mail`.
    private func withChat(_ body: (Chat) async throws -> Void) async throws {
        let node = try await TestNode(model: ScriptedModel { _ in .text("Fine.") })
        for id in ["first", "mail"] { try await ask(Prompt("Hello", id: id), in: node.chat) }
        try await body(node.chat)
        try await node.settle()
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

    @Test("A prompt with a deleted ID is rejected, and not answered", arguments: Deletion.allCases)
    func reuseIsRejected(deletion: Deletion) async throws {
        try await withChat { chat in
            switch deletion {
            case .delete: try await chat.deleteExchange("mail")
            case .edit: try await ask(edit("mail", to: "new"), in: chat)
            case .editEarlier: try await ask(edit("first", to: "new"), in: chat)
            case .regenerateEarlier: try await chat.regenerateAnswer("first")
            }
            for text in ["Hello", "Another"] {
                let error = await #expect(throws: ActorError.self) {
                    try await chat.prompt(Prompt(text, id: "mail"))
                }
                #expect(error?.code == "prompt_id_reused")
            }
            #expect(try await !chat.transcript(nil).contains { $0.answer.id == "mail" })
        }
    }

    @Test("An edit, a regeneration and a similar ID are answered")
    func otherPromptsAreAnswered() async throws {
        try await withChat { chat in
            try await chat.regenerateAnswer("mail")
            try await waitForAnswer(to: "mail", in: chat)
            for (old, new) in [("mail", "mail"), ("mail", "new"), ("new", "mail")] {
                try await ask(edit(old, to: new), in: chat)
            }
            try await chat.deleteExchange("mail")
            for id in ["mai", "mail~", "mail~2", "MAIL", "m*", "m%"] {
                try await ask(Prompt("Hello", id: id), in: chat)
            }
            #expect(try await chat.transcript(nil).count == 7)
        }
    }
}
