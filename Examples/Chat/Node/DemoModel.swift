import ApusAgents

/// Replaces a provider with a few rules, so that the chat runs without an API key.
struct DemoModel: ChatModel {
    let wordDelay: Duration

    func respond(to request: ModelRequest, onDelta: ModelDeltaHandler) async throws -> ModelResponse {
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
        if keywords.contains("story") { return .assistant(story) }
        if keywords.contains("policy") { return .assistant(returnPolicy) }
        return .assistant("I am a demo model. Ask for the weather, a refund or a story, or say \"remember\".")
    }

    private static let returnPolicy: String = """
        ## Return policy

        You can return any *unused* item within **30 days**.

        1. Ask me for a refund, such as `refund order 42`.
        2. Approve the request.

        | Payment method | Refund arrives in |
        |---|---|
        | Card | 3 days |
        | Bank transfer | 5 days |
        """

    private static let story: String = """
        A young swift named Pip left her nest under the roof of the post office on the last day of July. \
        Nobody had taught her to fly, so she fell as far as the second floor before her wings took over. \
        The postmaster, who had listened to her all summer, leaned out of his window and asked her to bring \
        back some news. She crossed the Alps behind a thunderstorm, and the sea on a night without a moon. \
        She learned to drink by skimming a lake, to eat whatever the wind carried, and to sleep two miles \
        above the ground. Over the desert, a wall of sand threw her three days off course. She did not go \
        back to the beginning. She found the last river that she remembered, and continued from there. All \
        winter she circled above the forests of the Congo, collecting news. The rain arrived every day at \
        four. The termites were excellent. An old swift with a notch in his tail claimed to have flown as \
        far as the moon and back, and when Pip added up his years, she found that he was being modest. In \
        April the wind turned, and she turned with it. She passed the desert, the sea and the mountains, \
        repeating her report so that no word of it would be lost. On the first warm evening of May she saw \
        the post office, folded her wings, and landed for the first time in nine months. The postmaster \
        opened his window. Pip told him everything in a single scream, which lasted about a second. He \
        nodded, wrote the word Delivered in his book, and left the window open until autumn.
        """
}
