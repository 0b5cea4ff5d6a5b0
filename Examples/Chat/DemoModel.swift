import ApusAgents

/// Replaces a provider with a few rules, so that the chat runs without an API key.
public struct DemoModel: ChatModel {
    let wordDelay: Duration

    public init(wordDelay: Duration) { self.wordDelay = wordDelay }

    public func respond(to request: ModelRequest, onDelta: ModelDeltaHandler) async throws -> ModelResponse {
        let reply = Self.reply(to: request.messages.last ?? .user(""))
        for (index, word) in reply.text.split(separator: " ", omittingEmptySubsequences: false).enumerated() {
            try await Task.sleep(for: wordDelay)
            try await onDelta(.text(index == 0 ? String(word) : " \(word)"))
        }
        return ModelResponse(message: reply, finishReason: reply.toolCalls.isEmpty ? .stop : .toolCalls)
    }

    private static func reply(to message: ChatMessage) -> ChatMessage {
        func call(_ text: String, _ tool: String, _ arguments: RawJSON) -> ChatMessage {
            let call = ToolCall(id: "call-1", name: tool, arguments: arguments.description)
            return ChatMessage(role: .assistant, parts: [.text(text), .toolCall(call)])
        }
        if let result = message.toolResults.first {
            return .assistant(
                "\(result.isError ? "That did not work." : "Here is the result:") \(result.content)")
        }
        let words = message.text.split { !$0.isLetter && !$0.isNumber }.map(String.init)
        let keywords = Set(words.map { $0.lowercased() })
        if keywords.contains("weather") {
            let city = words.drop { $0 != "in" }.dropFirst().first ?? "Paris"
            return call("Let me check.", "getWeather", ["city": .string(city)])
        }
        if keywords.contains("refund") {
            let order = words.first { Int($0) != nil } ?? "1"
            return call("A refund needs your approval.", "refund", ["order": .string(order)])
        }
        if keywords.contains("remember") {
            return call("I will note that.", "addNote", ["text": .string(message.text)])
        }
        if keywords.contains("story") {
            let days = (1...30).map { "On day \($0) the swift flew on without landing once." }
            return .assistant(days.joined(separator: " "))
        }
        return .assistant("I am a demo model. Ask for the weather, a refund or a story, or say \"remember\".")
    }
}
