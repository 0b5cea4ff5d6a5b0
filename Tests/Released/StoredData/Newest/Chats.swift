import Apus
import ApusAgents
import ApusClient

/// Calls the tool that the prompt names, and then answers with that tool's outcome.
struct Parrot: ChatModel {
    func respond(to request: ModelRequest, onDelta: ModelDeltaHandler) async throws -> ModelResponse {
        let last = request.messages.last ?? .user("")
        let usage = TokenUsage(inputTokens: 10, outputTokens: 3)
        if let result = last.toolResults.first {
            let message = ChatMessage(role: .assistant, parts: [.text(result.isError ? "failed" : "done")])
            return ModelResponse(message: message, finishReason: .stop, usage: usage)
        }
        let call = ToolCall(
            id: "call-\(request.messages.count)", name: last.text, arguments: #"{"item":"x"}"#)
        let message = ChatMessage(role: .assistant, parts: [.toolCall(call)])
        return ModelResponse(message: message, finishReason: .toolCalls, usage: usage)
    }
}

/// Has a finished, a failed and an unfinished call of a workflow tool.
struct Clerk: ChatAgent {
    struct Purchase: Codable, Sendable {
        var item: String
    }

    func run(_ workflow: inout Workflow<Self>) async throws {
        let tools: [Tool<Self>] = ["bought", "refused", "open"].map { name in
            .workflow(name, "Buys an item") { (scope: inout Workflow<Self>, _: Purchase) -> Void in
                try await scope.charge(name)
                if name == "refused" { try await scope.fail() }
                if name == "open" { try await scope.charge("delivery", .hangs) }
            }
        }
        try await workflow.chat(model: Parrot(), tools: tools)
    }

    static var scenarios: [Scenario] {
        let ledger = "+bought +refused -refused +open +delivery"
        let prompt = Move.custom { _, key in
            for tool in ["bought", "refused", "open"] {
                _ = try await Bank.connected().clerk(key).prompt(Prompt(tool))
            }
        }
        let answers = Move.custom { driver, key in
            try await driver.wait(for: "done failed done") {
                try await Bank.connected().clerk(key).transcript(nil).map(\.answer.text).joined(
                    separator: " ")
            }
        }
        return [
            Scenario(
                "clerk", "tools", fill: [prompt, .expect("running | \(ledger) | ")],
                check: [answers, .expect("running | \(ledger) =+delivery | ")])
        ]
    }
}
