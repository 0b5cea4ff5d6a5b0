import ApusAgents
import Foundation

/// Returns the model that the `CHAT_MODEL` variables describe, or `nil` if `CHAT_MODEL_URL` is not set.
package func configuredModel() -> (any ChatModel)? {
    let variables = ProcessInfo.processInfo.environment.filter { !$0.value.isEmpty }
    guard let url = variables["CHAT_MODEL_URL"] else { return nil }
    let name = variables["CHAT_MODEL"]
    let key = variables["CHAT_MODEL_KEY"]
    if (variables["CHAT_MODEL_API"] ?? url).lowercased().contains("anthropic") {
        return AnthropicModel(name ?? "claude-sonnet-5-5", baseURL: url, apiKey: key)
    }
    if variables["CHAT_MODEL_API"].map({ $0.lowercased() == "responses" }) ?? url.contains("api.openai.com") {
        return OpenAIResponsesModel(name ?? "gpt-5.5", baseURL: url, apiKey: key)
    }
    return OpenAIModel(name ?? "gpt-5.5", baseURL: url, apiKey: key)
}

/// A model that needs no provider. It calls `getWeather` for "weather in …", and otherwise the mock services.
struct MockModel: ChatModel {
    let services: Services

    func respond(to request: ModelRequest, onDelta: ModelDeltaHandler) async throws -> ModelResponse {
        let last = request.messages.last ?? .user("")
        if let phrase = last.text.range(of: "weather in ") {
            let location = last.text[phrase.upperBound...].trimmingCharacters(in: .punctuationCharacters)
            let arguments: RawJSON = ["location": .string(location)]
            let call = ToolCall(id: "call-1", name: "getWeather", arguments: arguments.description)
            return ModelResponse(
                message: ChatMessage(role: .assistant, parts: [.toolCall(call)]), finishReason: .toolCalls)
        }
        let text: String
        if let result = last.toolResults.first {
            text = "It is \(result.content)."
        } else {
            text = try await services.post("/v1/chat/completions", ["prompt": last.text]).text ?? ""
        }
        try await onDelta(.text(text))
        return ModelResponse(message: .assistant(text), finishReason: .stop)
    }
}
