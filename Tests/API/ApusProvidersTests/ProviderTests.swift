import Apus
import ApusScriptedModelServer
import ApusStubServer
import ApusWorkflowCore
import TestSupport
import Testing

@testable import ApusProviders

enum API: CaseIterable {
    case openAI, anthropic, responses

    func model(_ url: String, apiKey: String = "key", idleTimeout: Duration? = nil) -> any ChatModel {
        var openAI = OpenAIModel("test", baseURL: url, apiKey: apiKey)
        var anthropic = AnthropicModel("test", baseURL: url, apiKey: apiKey)
        openAI.idleTimeout = idleTimeout
        anthropic.idleTimeout = idleTimeout
        var responses = OpenAIResponsesModel("test", baseURL: url, apiKey: apiKey)
        responses.idleTimeout = idleTimeout
        if self == .responses { return responses }
        return self == .openAI ? openAI : anthropic
    }
}

func withScriptedServer(
    comparesBytes: Bool = true, _ body: (ScriptedModelServer) async throws -> Void
) async throws {
    var configuration = ScriptedModelServer.Configuration()
    configuration.apiKey = "key"
    configuration.contextTokensMax = 1_000
    configuration.comparesSignatureBytes = comparesBytes
    let server = try await ScriptedModelServer.start(configuration: configuration)
    try await body(server)
    await server.stop()
}

@Suite("Model providers", .timeLimit(.minutes(2)))
struct ProviderTests {
    private struct City: Codable, Equatable { var city: String }

    private let weatherRequest = ModelRequest(
        system: "Be brief.", messages: [.user("What is the weather in Paris? Take a note.")],
        tools: [
            ToolDefinition(name: "getWeather", description: "Get the weather", input: City.self),
            ToolDefinition(name: "addNote", description: "Remember a fact", input: String.self),
        ])

    private func failure(_ model: any ChatModel, _ messages: [ChatMessage]) async -> ModelError? {
        await #expect(throws: ModelError.self) {
            try await model.respond(to: ModelRequest(messages: messages))
        }
    }

    @Test("A loop with parallel calls streams its text and returns its signatures", arguments: API.allCases)
    func toolLoopStreamsText(api: API) async throws {
        try await withScriptedServer { server in
            let model = api.model(server.url)
            var request = weatherRequest
            let first = try await model.respond(to: request)
            let calls = first.message.toolCalls
            try #require(calls.map(\.name) == ["getWeather", "addNote"])
            #expect(try TypedSchema(City.self).decode(calls[0]) == City(city: "Paris"))
            // Encode and decode the message, as happens when it is stored as a step result.
            request.messages.append(
                try PayloadCoding.decode(ChatMessage.self, from: PayloadCoding.encode(first.message)))
            request.messages += calls.map { .tool([ToolResult(callID: $0.id, content: "ok")]) }
            var pieces: [String] = []
            let second = try await model.respond(to: request) {
                if case .text(let text) = $0 { pieces.append(text) }
            }
            #expect(pieces == ["The ", "result ", "is: ", "ok; ", "ok"])
            #expect(second.message == .assistant("The result is: ok; ok"))
            #expect([first.finishReason, second.finishReason] == [.toolCalls, .stop])
            #expect(server.requests.map(\.usage) == [first.usage, second.usage])
        }
    }

    @Test("Typed output is requested and decoded", arguments: API.allCases)
    func decodesTypedOutput(api: API) async throws {
        try await withScriptedServer { server in
            let schema = TypedSchema(City.self)
            let request = ModelRequest(messages: [.user("I like Rome")], outputSchema: schema.json)
            let response = try await api.model(server.url).respond(to: request)
            #expect(try response.output(schema) == City(city: "Rome"))
        }
    }

    @Test("The server rejects a missing result, a stray result and a lost signature", arguments: API.allCases)
    func rejectsMalformedConversation(api: API) async throws {
        try await withScriptedServer { server in
            let model = api.model(server.url)
            let message = try await model.respond(to: weatherRequest).message
            let results = message.toolCalls.map { ToolResult(callID: $0.id, content: "ok") }
            let unsigned = ChatMessage(
                role: .assistant,
                parts: message.toolCalls.map { .toolCall(ToolCall(id: $0.id, name: $0.name)) })
            let endings: [[ChatMessage]] = [
                [message, .tool([results[0]])], [message, .tool(results + results)], [.tool(results)],
                [message, .user("hello"), .tool(results)], [unsigned, .tool(results)],
            ]
            for ending in endings {
                #expect(
                    await failure(model, weatherRequest.messages + ending)?.code == .invalidRequest,
                    "\(ending)")
            }
        }
    }

    @Test("Leftovers of a stop or of another provider do not invalidate a request", arguments: API.allCases)
    func toleratesIncompleteHistory(api: API) async throws {
        let foreign = ProviderFields(provider: "other", json: ["type": "secret"])
        let call = ToolCall(id: "functions.f:0", name: "f", arguments: #"{"cut"#, providerFields: foreign)
        let round: [ChatMessage] = [
            .user("hello"), ChatMessage(role: .assistant, parts: [.reasoning(Reasoning(text: "unsigned"))]),
            .user("again"), .assistant(""),
            ChatMessage(role: .assistant, parts: [.text(" "), .opaque(foreign), .toolCall(call)]),
            .tool([ToolResult(callID: call.id, content: "", isError: true)]),
        ]
        try await withScriptedServer { server in
            let response = try await api.model(server.url).respond(
                to: ModelRequest(messages: round + round + [.user("bye")]))
            #expect(response.message.text == "You said: bye")
            #expect(server.requests.last?.body.contains("secret") == false)
        }
    }

    @Test("Each failure is one request, and carries its retry advice", arguments: API.allCases)
    func failuresCarryRetryAdvice(api: API) async throws {
        let cases: [(ScriptedReply, ModelError.Code, RetryAdvice)] = [
            (ScriptedReply(status: 429, headers: ["Retry-After": "7"]), .rateLimited, .after(.seconds(7))),
            (ScriptedReply(status: 529), .unavailable, .byPolicy),
            (ScriptedReply(fault: .error, afterPieces: 1), .unavailable, .byPolicy),
            (ScriptedReply(fault: .cut, afterPieces: 1), .interrupted, .byPolicy),
            (ScriptedReply(fault: .end, afterPieces: 99), .interrupted, .byPolicy),
            (ScriptedReply(fault: .stall), .interrupted, .byPolicy),
        ]
        try await withScriptedServer { server in
            for (reply, code, advice) in cases {
                server.enqueue(reply)
                let model = api.model(
                    server.url, idleTimeout: reply.fault == .stall ? .milliseconds(500) : nil)
                let error = await failure(model, [.user("hello")])
                #expect(error?.code == code, "\(reply)")
                #expect(error?.retryAdvice == advice, "\(reply)")
            }
            #expect(server.requestCount == cases.count)
            #expect(
                await failure(api.model(server.url, apiKey: "wrong"), [.user("a")])?.code == .unauthorized)
            let long = ChatMessage.user(String(repeating: "word ", count: 1_000))
            #expect(await failure(api.model(server.url), [long])?.code == .contextTooLong)
            await server.stop()
            #expect(await failure(api.model(server.url), [.user("a")])?.retryAdvice == .byPolicy)
        }
    }

    @Test("A model call in a step is not resent when its reused connection ends")
    func modelCallIsNeverResent() async throws {
        let (requests, received) = AsyncStream.makeStream(of: StubRequest.self)
        let server = try await StubHTTPServer { request, response in
            received.yield(request)
            if request.body.contains(UInt8(ascii: "!")) { try await response.disconnect() }
            try await response.send(500)
        }
        let attempt = StepAttempt(run: [1], path: HistoryPath([.name("model")]), number: 1)
        let codes = await StepAttempt.run(attempt) {
            Task {
                let model = OpenAIModel("m", baseURL: server.url, headers: ["Connection": "keep-alive"])
                return [await failure(model, [.user("a")])?.code, await failure(model, [.user("!")])?.code]
            }
        }.value
        await server.stop()
        received.finish()
        #expect(codes == [.unavailable, .interrupted])
        let keys = await requests.reduce(into: []) { $0.append($1.headers["idempotency-key"]) }
        #expect(keys == [nil, nil])
    }

    @Test("A comment in the stream counts as progress")
    func commentCountsAsProgress() async throws {
        let server = try await StubHTTPServer {
            try await $1.send(
                headers: ["Content-Type": "text/event-stream"], body: Array(": working\n\n".utf8))
        }
        var deltas: [ModelDelta] = []
        _ = try? await API.openAI.model(server.url).respond(to: weatherRequest) { deltas.append($0) }
        #expect(deltas.first == .keepAlive)
        await server.stop()
    }

    @Test("Requests keep their own tools, ask for caching, and enforce only the schemas that allow it")
    func requestsEncodeSettings() {
        var request = weatherRequest
        request.outputSchema = TypedSchema([String: Int].self).json
        let extra: RawJSON = ["tools": .array([["name": "search"]])]
        let claude = AnthropicRequest(
            model: "m", defaultOutputTokensMax: 1, extraBody: extra, cachesPrompts: true
        ).body(of: request)
        #expect(claude["tools"]?.elements?.map { $0["name"]?.string } == ["getWeather", "addNote", "search"])
        #expect(claude["messages"]?.elements?.last?["content"]?.elements?.last?["cache_control"] != nil)
        #expect(claude["output_config"] == nil)
        #expect(claude["system"]?.description.contains("additionalProperties") == true)
        let responses = ResponsesRequest(model: "m").body(of: request)
        #expect(responses["tools"]?.elements?.first?["strict"]?.boolean == true)
        #expect(responses["text"]?["format"]?["strict"]?.boolean == false)
    }

    @Test("A cache marker ends the part of the system prompt that conversations share")
    func sharedPromptIsMarked() {
        var request = ModelRequest(system: "Rules\n\nNotes", messages: [.user("a")])
        request.systemSuffix = "\n\nNotes"
        let claude = AnthropicRequest(model: "m", defaultOutputTokensMax: 1, cachesPrompts: true).body(
            of: request)
        let gpt = ResponsesRequest(model: "m", cachesSystemPrompt: true).body(of: request)
        for blocks in [claude["system"], gpt["input"]?.elements?.first?["content"]] {
            #expect(blocks?.elements?.map { $0["text"]?.string } == ["Rules", "\n\nNotes"])
            #expect(blocks?.elements?.map { $0.description.contains("cache") } == [true, false])
        }
        let models = ["gpt-4o", "gpt-5.5", "gpt-5.6-mini", "gpt-5.10", "gpt-6"].map {
            OpenAIResponsesModel($0, baseURL: "https://api.openai.com/v1")
        }
        #expect(models.map(\.cachesSystemPrompt) == [false, false, true, true, true])
    }

    @Test("Only Gemini receives a placeholder signature, and only for another model's call")
    func foreignCallIsSigned() {
        let own = ProviderFields(provider: "openai", json: ["extra_content": "signed"])
        let messages = [nil, own].map {
            ChatMessage(
                role: .assistant, parts: [.toolCall(ToolCall(id: "a", name: "f", providerFields: $0))])
        }
        let counts = ["gemini-3-pro", "qwen3"].map { name in
            let body = OpenAIRequest(model: name, outputLimitName: "n").body(
                of: ModelRequest(messages: messages))
            return body.description.ranges(of: "skip_thought_signature_validator").count
        }
        #expect(counts == [1, 0])
    }

    @Test("A schema with branches at its root becomes an object with the properties of all branches")
    func rootBranchesAreMerged() throws {
        let text = """
            {"oneOf":[{"$ref":"#/$defs/a"},{"properties":{"kind":{"const":2},"url":{}}}],
             "$defs":{"a":{"properties":{"kind":{"const":1}},"allOf":[{"$ref":"#/$defs/a"}]}}}
            """
        let tool = ToolDefinition(
            name: "f", description: "", inputSchema: try #require(RawJSON(parsing: text)))
        let schema = tool.portableSchema
        #expect(schema.members?.map(\.name) == ["$defs", "type", "properties", "description"])
        #expect(
            schema["properties"]?.description == #"{"kind":{"anyOf":[{"const":2},{"const":1}]},"url":{}}"#)
    }

    @Test("Cancellation ends a stalled call", arguments: API.allCases)
    func cancellationEndsStalledCall(api: API) async throws {
        try await withScriptedServer { server in
            server.enqueue(ScriptedReply(fault: .stall, afterPieces: 1))
            let (texts, text) = AsyncStream.makeStream(of: Void.self)
            let call = Task { [model = api.model(server.url)] in
                try await model.respond(to: ModelRequest(messages: [.user("hello")])) {
                    if case .text = $0 { text.finish() }
                }
            }
            for await _ in texts {}
            call.cancel()
            await #expect(throws: CancellationError.self) { try await call.value }
        }
    }

    @Test("Base URLs and keys are accepted as people paste them", arguments: API.allCases)
    func acceptsPastedURLsAndKeys(api: API) async throws {
        try await withScriptedServer { server in
            let endpoint =
                api == .openAI ? "/v1/chat/completions" : api == .responses ? "/v1/responses" : "/v1/messages"
            for suffix in ["/", "/v1", "/v1/\n", endpoint, "/v1?api-version=1"] {
                let model = api.model(server.url + suffix, apiKey: " key\r\n")
                let response = try await model.respond(to: ModelRequest(messages: [.user("a")]))
                #expect(response.message.text == "You said: a")
                #expect(!"\(model)".contains("key"))
            }
        }
    }

    @Test("The environment's key is not sent to a server that the caller names")
    func environmentKeyIsNotLeaked() {
        let keys = [nil, "http://other.invalid"].map { url in
            ProviderEndpoint(
                baseURL: url, apiKey: nil, variables: "A", defaultURL: "http://a.invalid",
                environment: ["A_API_KEY": "secret"], path: { $0 }
            ).apiKey
        }
        #expect(keys == ["secret", nil])
    }
}
