import ApusProviders
import Foundation
import Testing

private let llamaURL = ProcessInfo.processInfo.environment["APUS_LLAMA_URL"]

/// `make test-model` starts llama.cpp and runs these tests.
@Suite("A real model", .enabled(if: llamaURL != nil), .serialized, .timeLimit(.minutes(10)))
struct RealModelTests {
    private enum City: String, Codable, CaseIterable {
        case paris = "Paris"
        case rome = "Rome"
    }

    private struct Place: Codable { var city: City }

    @Test("A streamed tool loop completes", arguments: API.allCases)
    func toolLoopCompletes(api: API) async throws {
        let model = api.model(try #require(llamaURL))
        var request = ModelRequest(
            messages: [.user("What is the weather in Paris?")],
            tools: [ToolDefinition(name: "get_weather", description: "Get the weather", input: Place.self)],
            toolChoice: .required, outputTokensMax: 40, temperature: 0)
        var arguments: [String] = []
        let first = try await model.respond(to: request) {
            if case .toolCallArguments(_, let text) = $0 { arguments.append(text) }
        }
        let call = try #require(first.message.toolCalls.first, "\(first)")
        #expect(try TypedSchema(Place.self).decode(call).city == .paris)
        #expect(arguments.count > 1)
        #expect(arguments.joined() == call.arguments)

        request.messages += [first.message, .tool([ToolResult(callID: call.id, content: "sunny")])]
        request.toolChoice = .automatic
        var text = ""
        let second = try await model.respond(to: request) { if case .text(let piece) = $0 { text += piece } }
        #expect(text.contains("sunny"), "\(second)")
        #expect(text == second.message.text)
        #expect(second.usage.inputTokens > first.usage.inputTokens)
        #expect(second.usage.outputTokens > 0)
    }

    @Test(
        "A template that requires alternating roles accepts a stopped conversation", arguments: API.allCases)
    func stoppedConversationAlternates(api: API) async throws {
        let call = ToolCall(id: "1", name: "get_weather", arguments: "{}")
        let messages: [ChatMessage] = [
            .user("Hi"), .user("Weather?"), ChatMessage(role: .assistant, parts: [.toolCall(call)]),
            .tool([ToolResult(callID: "1", content: "stopped", isError: true)]), .user("Hello"),
        ]
        let model = api.model(try #require(llamaURL))
        let response = try await model.respond(to: ModelRequest(messages: messages, outputTokensMax: 2))
        #expect(response.usage.outputTokens > 0)
    }

    @Test("A prompt that exceeds the context is recognized", arguments: API.allCases)
    func detectsContextOverflow(api: API) async throws {
        let model = api.model(try #require(llamaURL))
        let request = ModelRequest(messages: [.user(String(repeating: "word ", count: 3_000))])
        let error = await #expect(throws: ModelError.self) { try await model.respond(to: request) }
        #expect(error?.code == .contextTooLong, "\(String(describing: error))")
    }
}
