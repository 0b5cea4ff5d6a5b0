#if SYSTEM_TIER
import ApusBase
import ApusClient
import ApusHTTP
import ApusRuntime
import ApusScriptedModelServer
import Synchronization
import TestTiers
import Testing

@testable import ApusAgents
@testable import ApusTesting

private func providerError(_ code: String, _ status: Int?, _ message: String = "SECRET") -> ModelError {
    let body: RawJSON = ["error": ["code": .string(code), "message": .string(message)]]
    return ModelError(body: body.bytes, status: status)
}

/// Answers each request with a random error or with text, and logs its replies.
private final class RandomProvider: Sendable {
    enum Reply: CaseIterable { case text, outage, account, unknown, refusal }

    private let state: Mutex<(random: SplitMix64, choices: [Reply], log: [Reply])>

    init(seed: UInt64) { state = Mutex((SplitMix64(seed: seed), [], [])) }

    var log: [Reply] { state.withLock { $0.log } }

    func reset(choosingFrom choices: [Reply]) { state.withLock { $0 = ($0.random, choices, []) } }

    func reply() throws -> ScriptedModel.Reply {
        let reply = state.withLock { state in
            let choices = state.choices
            state.log.append(choices.randomElement(using: &state.random) ?? .text)
            return state.log.last
        }
        switch reply {
        case .text, nil: return .text("Fine.")
        case .outage: throw providerError("overloaded_error", 529)
        case .account: throw providerError("model_not_found", 404)
        case .unknown: throw providerError("new_code", 400)
        case .refusal: throw providerError("bio_policy", nil)
        }
    }
}

@Suite("Chats and the replies of providers", .systemTier, .timeLimit(.minutes(5)))
struct ProviderReplyTests {
    @Test(
        "No request follows a safety stop, other errors remove nothing, and clients get no provider's text",
        arguments: 0..<TestTier.choose(quick: 2, system: 12))
    func generatedErrorsKeepTheRules(seed: Int) async throws {
        let provider = RandomProvider(seed: UInt64(seed))
        let model = ScriptedModel { _ in try provider.reply() }
        let node = try await TestNode(model: model) {
            $0.chatOptions.model.fallbacks = Array(repeating: model, count: (seed + 1) % 3)
        }
        var expected: [String] = []
        for number in 0..<4 {
            provider.reset(choosingFrom: RandomProvider.Reply.allCases + [.outage, .unknown, .unknown])
            let answer = try await node.ask("Fact \(number)").answer
            let isRefused = provider.log.last == .refusal
            #expect(!provider.log.dropLast().contains(.refusal))
            #expect((answer.finishReason == .contentFilter) == isRefused, "\(provider.log)")
            #expect(!"\(answer)".contains("SECRET"))
            expected += isRefused ? ["Check"] : ["Fact \(number)", "Check"]
            provider.reset(choosingFrom: [.text])
            try await node.ask("Check")
            #expect(model.requests.last?.messages.filter { $0.role == .user }.map(\.text) == expected)
        }
    }

    @Test(
        "An unknown rejection goes to the fallback before any content is omitted", arguments: [false, true])
    func repairIsTheLastResort(fallbackRejects: Bool) async throws {
        func model(rejects: Bool) -> ScriptedModel {
            ScriptedModel {
                if rejects, $0.messages.contains(.user("Bad")) { throw providerError("new_code", 400) }
                return .text("Fine.")
            }
        }
        let fallback = model(rejects: fallbackRejects)
        let node = try await TestNode(model: model(rejects: true)) {
            $0.chatOptions.model.fallbacks = [fallback]
        }
        try await node.ask("Bad")
        let answer = try await node.ask("Hello").answer
        #expect(answer.status == .completed && (answer.omissions != nil) == fallbackRejects)
        #expect(try await node.chat.column("SELECT error FROM agent_attempts LIMIT 1") == ["SECRET"])
        let metrics = await node.restartableHost.instance.host.metrics()
        let sums = ["fallbacks", "errors", "tokens"].map { name -> Double in
            metrics.filter { $0.name == "apus_model_\(name)_total" }.reduce(0) { $0 + $1.value }
        }
        let tokens = Double(try await node.chat.usage().totalTokens)
        #expect(sums == [2, fallbackRejects ? 4 : 2, tokens])
    }

    @Test("An earlier response that causes refusals is omitted without repeating a refused prompt")
    func refusalsEnd() async throws {
        let model = ScriptedModel {
            if $0.messages.contains(.assistant("Bad")) { throw providerError("content_filter", 400) }
            return .text($0.messages.count == 1 ? "Bad" : "Fine.")
        }
        let node = try await TestNode(model: model)
        for number in 1...7 { try await node.ask("\(number)") }
        #expect(model.requests.map { $0.messages.last?.text } == ["1", "2", "3", "4", "5", "6", "7"])
        #expect(model.requests.last?.messages.map(\.text) == ["1", "4", "Fine.", "6", "Fine.", "7"])
    }

    @Test("Harmless messages return after a series of refused prompts", arguments: [false, true])
    func harmlessMessagesReturn(isFromEarlierRelease: Bool) async throws {
        let model = ScriptedModel {
            if $0.messages.contains(.user("Bad")) { throw providerError("content_filter", 400) }
            return .text("Fine.")
        }
        let node = try await TestNode(model: model)
        for prompt: Prompt in ["Fact", "Bad", "Bad", "Bad", "Hello"] { try await node.ask(prompt) }
        if isFromEarlierRelease {
            try await node.chat.execute("UPDATE agent_exchanges SET notes = NULL WHERE number = 5")
        } else {
            try await node.ask("Hello")
        }
        for prompt: Prompt in ["Bad", "Check"] { try await node.ask(prompt) }
        #expect(model.requests.last?.messages.prefix(3).map(\.text) == ["Fact", "Fine.", "Hello"])
    }

    @Test("Reasoning returns after an unknown rejection", arguments: [307, 400, 404])
    func unknownRejectionKeepsReasoning(status: Int) async throws {
        let model = ScriptedModel { _ in .reasoning("Hm.") + .text("Fine.") }
        let node = try await TestNode(model: model)
        try await node.ask("Fact")
        model.fail(with: providerError("new_code", status))
        #expect(try await node.ask("Hello").answer.usage.attempts == (status == 400 ? 2 : 1))
        #expect(try await node.ask("Check").answer.omissions == nil)
    }

    @Test("A refused summary is not requested again, and compaction continues when the context is full")
    func refusedSummaryIsNotRepeated() async throws {
        let model = ScriptedModel {
            if $0.messages.count > 7 { throw providerError("context_length_exceeded", 400) }
            return .text("Fine.")
        }
        let summarizer = ScriptedModel {
            if $0.messages[0].text.contains("Bad") { throw providerError("content_filter", 400) }
            return .text("Summary.")
        }
        let node = try await TestNode(model: model) {
            $0.chatOptions.compaction = Compaction(thresholdTokens: 2, model: summarizer)
        }
        for prompt: Prompt in ["Bad news", "Two", "Three", "Four"] {
            #expect(try await node.ask(prompt).answer.omissions == nil)
        }
        let answer = try await node.ask("Five").answer
        #expect(answer.status == .completed)
        #expect(Set(answer.omissions?.map(\.kind) ?? []) == [.messages, .summarized])
        #expect(summarizer.requests.count { $0.messages[0].text.contains("Bad") } == 1)
    }

    @Test("The primary model keeps a tool that a fallback model rejects")
    func primaryModelKeepsItsTools() async throws {
        let model = ScriptedModel { _ in .text("Fine.") }
        model.fail(with: providerError("overloaded_error", 529))
        let fallback = ScriptedModel { request in
            if let index = request.tools.firstIndex(where: { $0.name == "bad" }) {
                throw providerError("invalid_request_error", 400, "tools.\(index).custom")
            }
            return .call("weather", ["city": "Rome"])
        }
        let set = Tool<Support>.set("server") {
            "bad"
        } tools: { name in
            [.step(name, "") { (_: NoInput) in "" }]
        }
        let node = try await TestNode(model: model) {
            $0.extraTools = [set]
            $0.chatOptions.model.fallbacks = [fallback]
        }
        #expect(try await node.ask("Go").answer.omittedTools == ["bad"])
        #expect(model.requests.map { $0.tools.map(\.name).contains("bad") } == [true, true])
    }

    @Test("The primary model keeps reasoning that a fallback model rejects")
    func primaryModelKeepsItsReasoning() throws {
        var retries = RetryState()
        var outage = AttemptFailureReason(providerError("overloaded_error", 529))
        outage.hasFallback = true
        _ = try retries.nextDelay(after: outage, policy: ModelOptions().retry, jitter: 0)
        retries.omitReasoning()
        #expect(!retries.sendsReasoning)
        outage.hasFallback = nil
        _ = try retries.nextDelay(after: outage, policy: ModelOptions().retry, jitter: 0)
        #expect(retries.sendsReasoning)
    }

    @Test("A listed tool that the provider rejects is omitted and reported", arguments: [false, true])
    func rejectedToolIsOmitted(isNamed: Bool) async throws {
        let model = ScriptedModel { request in
            if let index = request.tools.firstIndex(where: { $0.name == "bad" }) {
                throw providerError("invalid_request_error", 400, isNamed ? "tools.\(index).custom" : "no")
            }
            return request.messages.last?.role == .user ? .call("weather", ["city": "Rome"]) : .text("Fine.")
        }
        let set = Tool<Support>.set("server") {
            ["good", "bad"]
        } tools: { names in
            names.map { .step($0, "") { (_: NoInput) in "" } }
        }
        let node = try await TestNode(model: model) { $0.extraTools = [set] }
        for _ in 0..<2 {
            let answer = try await node.ask("Go").answer
            #expect(answer.text == "Fine." && answer.omissions == nil && answer.usage.attempts == 3)
            #expect(answer.omittedTools == (isNamed ? ["bad"] : ["bad", "good"]))
        }
    }

    @Test("Images and sources reach clients, and each protocol receives the image in a form that it accepts")
    func imagesAndSourcesAreKept() async throws {
        struct Painter: ChatModel {
            let image: RawJSON = [
                "type": "image_generation_call", "id": "i", "status": "completed", "result": "R0lGODlh",
            ]

            func respond(to request: ModelRequest, onDelta: ModelDeltaHandler) async throws -> ModelResponse {
                guard request.messages.count == 1 else {
                    let isRestored =
                        ResponsesRequest(model: "m").body(of: request)["input"]?.elements?[1] == image
                    return ModelResponse(message: .assistant("\(isRestored)"), finishReason: .stop)
                }
                let source: RawJSON = ["type": "url_citation", "url": "https://a.example"]
                let items: [RawJSON] = [image, ["annotations": .array([source, source])]]
                let parts = items.map {
                    MessagePart.opaque(ProviderFields(provider: "openai-responses", json: $0))
                }
                return ModelResponse(
                    message: ChatMessage(role: .assistant, parts: parts), finishReason: .stop)
            }
        }
        let node = try await TestNode(model: Painter())
        let page = ChatPage(node)
        let answer = try await node.chat.request(Prompt("Draw", id: "m"), to: \.prompts)
        #expect(answer.files?.map(\.contentType) == ["image/gif"])
        #expect(answer.sources?.map(\.url) == ["https://a.example"])
        #expect(try await page.storedContent("m")?.map(\.type) == ["file", "source-url"])
        #expect(try await page.follow("m").content.map(\.type) == ["file", "source-url"])
        #expect(try await node.ask("Again").answer.text == "true")

        let server = try await ScriptedModelServer.start { _ in ScriptedReply(text: "Fine.") }
        try node.deploy(Shop(support: Support(model: AnthropicModel("m", baseURL: server.url))))
        #expect(try await node.ask("More").answer.omissions?.first?.blobIDs == answer.files?.map(\.id))
        #expect(server.requests.map { $0.body.contains("R0lGODlh") } == [false])
        await node.stop()
        await server.stop()
    }
}
#endif
