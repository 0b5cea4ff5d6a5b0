import ApusAgents

/// Replaces a provider with a template, so that the help desk runs without an API key.
struct TemplateModel: ChatModel {
    func respond(to request: ModelRequest, onDelta: ModelDeltaHandler) async throws -> ModelResponse {
        let last = request.messages.last ?? .user("")
        if let article = last.toolResults.first?.content {
            let text = "Thank you for getting in touch. \(article)\n\nIs there anything else I can do?"
            return ModelResponse(message: .assistant(text), finishReason: .stop)
        }
        let arguments: RawJSON = ["words": .string(String(last.text.prefix(1_000)))]
        let call = ToolCall(id: "call-1", name: "searchArticles", arguments: arguments.description)
        return ModelResponse(
            message: ChatMessage(role: .assistant, parts: [.toolCall(call)]), finishReason: .toolCalls)
    }
}
