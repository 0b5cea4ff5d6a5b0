#if SYSTEM_TIER
import ApusAgents
import ApusClient
import ApusTesting
import TestTiers
import Testing

/// Wraps a scripted model, and applies `change` to each response before returning it.
private struct AlteringModel: ChatModel {
    let model: ScriptedModel
    let change: @Sendable (inout ModelResponse, ModelRequest) -> Void

    func respond(to request: ModelRequest, onDelta: ModelDeltaHandler) async throws -> ModelResponse {
        var response = try await model.respond(to: request, onDelta: onDelta)
        change(&response, request)
        return response
    }
}

private struct Assignment: Codable { var task: String }

private struct Annex: Registry {
    struct Clerk: SubAgent {}

    let clerk = Clerk()
}

@Suite("Chats recover without an operator", .systemTier, .timeLimit(.minutes(2)))
struct ChatRecoveryTests {
    @Test(
        "Only a response that ended normally runs tools or completes",
        arguments: [ModelResponse.FinishReason.length, .contentFilter, .other])
    func abnormalEndRunsNoTools(reason: ModelResponse.FinishReason) async throws {
        let model = AlteringModel(model: ScriptedModel(.call("note", ["value": "x"]), .text("Cu"))) {
            response, _ in
            response.finishReason = reason
            response.usage.reasoningTokens = 1
        }
        let exchange = try await TestNode(model: model).ask("Go")
        #expect(exchange.toolUses.map(\.state) == [.failed])
        #expect(exchange.answer.status == .failed && exchange.answer.finishReason == reason)
        #expect(exchange.answer.usage.reasoningTokens == exchange.steps.count)
    }

    @Test("A summary that was cut short is not used")
    func truncatedSummaryIsIgnored() async throws {
        let model = AlteringModel(model: ScriptedModel { _ in .text("Fine.") }) {
            if $1.tools.isEmpty { $0.finishReason = .length }
        }
        let node = try await TestNode(model: model) {
            $0.chatOptions.compaction = Compaction(thresholdTokens: 2)
        }
        for prompt: Prompt in ["Order 4711", "Which order?"] { try await node.ask(prompt) }
        #expect(model.model.requests.map(\.messages.count) == [1, 1, 3])
        #expect(model.model.requests.last?.messages.first == .user("Order 4711"))
    }

    @Test(
        "A rejected prompt, tool result or answer is omitted, and the rest is kept",
        arguments: ["BAD", "tool", "answer"])
    func rejectedContentIsOmitted(prompt: String) async throws {
        let model = ScriptedModel { request in
            if "\(request.messages)".contains("BAD") {
                throw ModelError(.invalidRequest, "filtered", status: 400)
            }
            let last = request.messages.last?.text
            return last == "tool"
                ? .call("weather", ["city": "BAD"]) : .text(last == "answer" ? "BAD" : "Fine.")
        }
        let node = try await TestNode(model: model)
        for text in ["First", prompt] { try await node.ask(Prompt(text)) }
        #expect(try await node.ask("Hello").answer.status == .completed)
        // Each answer first tries the whole conversation, and then the last accepted repair.
        let answer = try await node.ask("Hello").answer
        #expect(answer.usage.attempts == (prompt == "answer" ? 2 : 1))
        #expect(
            answer.omissions?.map { "\($0.kind) \($0.firstExchange)-\($0.lastExchange)" } == ["messages 2-2"])
        let sent = model.requests.last?.messages.map(\.text) ?? []
        #expect(sent.first == "First" && sent.contains(prompt) == (prompt != "BAD"))
        #expect(sent.joined().contains("weather") == (prompt == "tool"))
    }

    @Test("A note keeps signed reasoning valid, and reasoning that the provider rejects is omitted")
    func signedReasoningStaysValid() async throws {
        let thought = MessagePart.reasoning(
            Reasoning(text: "", providerFields: ProviderFields(provider: "anthropic", json: [:])))
        let script = ScriptedModel {
            $0.messages.count == 1 ? .call("note", ["value": "tea"]) : .text("Fine.")
        }
        let node = try await TestNode(
            model: AlteringModel(model: script) { response, _ in response.message.parts.insert(thought, at: 0)
            })
        try await node.ask("Go")
        script.fail(with: ModelError(.invalidRequest, "invalid signature", status: 400))
        for _ in 0..<2 { #expect(try await node.ask("Hello").answer.status == .completed) }
        let sent = script.requests.map(\.messages)
        try #require(sent.map { $0.count { $0.parts.contains(thought) } } == [0, 1, 2, 0, 1])
        #expect(script.requests[2].system == "Help." && sent[2].starts(with: sent[1]))
        #expect(sent[1].last?.toolResults.last?.content.hasSuffix("tea") == true)
    }

    @Test("A deploy can add, remove and change tools while an answer waits", arguments: 0..<6)
    func deployCanChangeTools(change: Int) async throws {
        func set(_ name: String) -> Tool<Support> {
            .set(name) {
                1
            } tools: { _ in
                []
            }
        }
        let old: [Tool<Support>] = [
            set("old"), .step("look", "") { (_: Int) in "seen" },
            .workflow("hold", "") { (scope, _: Assignment) in
                try await scope.reversible("reserve", input: NoInput()) { _, _ in
                } rollback: { _, _ in
                }
                try await scope.sleep("long", for: .days(1))
            },
        ]
        let new: [[Tool<Support>]] = [
            [set("new")] + old, [],
            [
                .turn("look", "") { (_, _: Int) in "other" },
                .workflow("hold", "") { (_, _: City) in "other" },
            ],
            [
                .workflow("look", "") { (_, _: Int) in "other" },
                .step("hold", "") { (_: Assignment) in "other" },
            ],
            [.agent("hold", "", model: ScriptedModel())], [.agent("hold", "", kind: \Annex.clerk)],
        ]
        let calls = ScriptedModel.Reply.call("look", ["value": 1]) + .call("hold", ["task": "Wait"])
        let model = ScriptedModel(calls + .call("refund", ["value": 100]), .text("Done."))
        let node = try await TestNode(model: model) { $0.extraTools = old }
        let id = try #require(try await node.ask(Prompt("Go", id: "m")).toolUses.last?.id)
        for tools in [new[change], old] {
            try node.deploy(Shop(support: Support(model: model, extraTools: tools)))
            try await node.advance(by: .days(2))
        }
        try await node.chat.approve(Approval(id: id, approved: true))
        let exchange = try await node.exchange("m")
        #expect(
            exchange.toolUses.map(\.state) == [.succeeded, change == 0 ? .succeeded : .failed, .succeeded])
        #expect(exchange.toolUses.first?.output == "seen")
        #expect(exchange.answer.status == .completed)
    }

    @Test("An oversized turn and ambiguous arguments give error results, and an optional set may fail")
    func toolFailuresGiveErrorResults() async throws {
        let model = ScriptedModel(
            .call("fill") + .call("refund", ["value": 1, "value": 900]), .text("Sorry."))
        let fill = Tool<Support>.turn("fill", "") { (turn, _: NoInput) in
            turn.state.text = String(repeating: "x", count: 1_100_000)
        }
        let broken = Tool<Support>.set("broken") { () -> Int in
            throw Unretryable("down")
        } tools: { _ in
            []
        }
        let exchange = try await TestNode(model: model) { $0.extraTools = [fill, broken.optional()] }.ask(
            "Go")
        #expect(exchange.toolUses.map(\.state) == [.failed, .failed])
        #expect(exchange.answer.omittedTools == ["broken"])
        #expect(exchange.answer.status == .completed)
    }

    @Test("An oversized commit in a branch of a workflow tool is compensated and gives an error result")
    func oversizedCommitFailsTheTool() async throws {
        let effects = Effects()
        let fill = Tool<Support>.workflow("fill", "") { (scope, _: NoInput) -> Void in
            try await scope.sleep("first", for: .seconds(1))
            try await scope.forEach("all", over: [1, 1_100_000], limit: 1) { branch, size -> Void in
                try await branch.reversible("fetch", input: NoInput()) { _, _ in
                } commit: {
                    $0.state.text = String(repeating: "x", count: size)
                } rollback: { _, _ in
                    effects.perform("undo")
                } rollbackCommit: { _ in
                }
            }
        }
        let node = try await TestNode(model: ScriptedModel(.call("fill"), .text("Sorry."))) {
            $0.extraTools = [fill]
        }
        try await node.ask(Prompt("Go", id: "m"))
        try await node.advance(by: .seconds(2))
        let exchange = try await node.exchange("m")
        #expect(exchange.toolUses.map(\.state) == [.failed] && exchange.answer.status == .completed)
        #expect(effects.count("undo") == 2)
    }

    @Test("A stop also withdraws the prompts that wait in the queue")
    func stopWithdrawsQueuedPrompts() async throws {
        let model = ScriptedModel(.call("refund", ["value": 100]), .text("Fine."))
        let node = try await TestNode(model: model)
        try await node.ask("Go")
        for id in ["a", nil] { _ = try await node.chat.send(Prompt("Close", id: id), to: \.prompts) }
        #expect(try await node.chat.stop(.init(id: "a")) == ["a"])
        #expect(try await node.chat.stop(nil).count == 2)
        #expect(try await node.chat.request("Hello", to: \.prompts).text == "Fine.")
        let exchanges = try await node.chat.transcript(nil).map { "\($0.prompt) \($0.answer.status)" }
        #expect(exchanges == ["Go stopped", "Close stopped", "Close stopped", "Hello completed"])
        #expect(!"\(model.requests)".contains("Close"))
    }

    @Test("A chat and a sub-agent continue a response that the provider paused")
    func pausedResponseContinues() async throws {
        struct Pausing: ChatModel {
            func respond(to request: ModelRequest, onDelta: ModelDeltaHandler) async throws -> ModelResponse {
                var response = ModelResponse(message: .assistant("Found."), finishReason: .stop)
                if request.messages.last?.role == .user {
                    response.message.parts = [
                        .opaque(ProviderFields(provider: "anthropic", json: ["type": "server_tool_use"]))
                    ]
                    response.finishReason = .other
                    response.isPaused = true
                } else if request.messages.count == 2, !request.tools.isEmpty {
                    response.message.parts = [
                        .toolCall(ToolCall(id: "1", name: "ask", arguments: #"{"task":"Go"}"#))
                    ]
                }
                return response
            }
        }
        let node = try await TestNode(model: Pausing()) {
            $0.extraTools = [.agent("ask", "", model: Pausing())]
        }
        let exchange = try await node.ask("Go")
        #expect(exchange.toolUses.map(\.output) == ["Found."])
        #expect(exchange.answer.status == .completed && exchange.answer.usage.steps == 5)
    }

    @Test("A budget of one step can call tools, and a budget never changes the request of callModel")
    func lastStepKeepsExplicitTools() async throws {
        let model = ScriptedModel { _ in .call("extract") }
        let extract = Tool<Support>.workflow("extract", "") { (scope, _: NoInput) -> Void in
            let tools = [ToolDefinition(name: "city", description: "", input: City.self)]
            _ = try await scope.callModel(
                "own", model: model, ModelRequest(messages: [.user("Go")], tools: tools))
        }
        let node = try await TestNode(model: model) { $0.extraTools = [extract] }
        for steps in 1...2 { try await node.ask(Prompt("Go", budget: Budget(steps: steps))) }
        #expect(model.requests.map(\.toolChoice) == [.automatic, .automatic, .automatic])
    }

    @Test("Results that exceed the context window are shortened")
    func longResultsAreShortened() async throws {
        let model = ScriptedModel { request in
            guard let result = request.messages.last?.toolResults.first else { return .call("dump") }
            if result.content.utf8.count > 9_000 { throw ModelError(.contextTooLong, "long", status: 400) }
            return .text("Read.")
        }
        let node = try await TestNode(model: model) {
            $0.extraTools = [.step("dump", "") { (_: NoInput) in String(repeating: "x", count: 30_000) }]
        }
        #expect(try await node.ask("Go").answer.text == "Read.")
    }

    @Test("A fallback model answers, and a retry of a failed answer does not repeat its tools")
    func fallsBackAndRetriesWithoutRepeatingTools() async throws {
        let first = ScriptedModel { _ in .text("Done.") }
        let second = ScriptedModel(.call("note", ["value": "x"]))
        first.fail(with: ModelError(.quotaExceeded, "no credit", status: 402), times: 2)
        let node = try await TestNode(model: first) { $0.chatOptions.model.fallbacks = [second] }
        #expect(try await node.ask(Prompt("Go", id: "m")).answer.status == .failed)
        try await node.chat.regenerateAnswer("m")
        #expect(try await node.exchange("m").answer.text == "Done.")
        #expect(first.requests.last?.messages.map(\.role) == [.user, .assistant, .tool])
        #expect(try await node.chat.column("SELECT text FROM notes") == ["x"])
    }

    @Test("The default retries outlast a rate limit of one minute")
    func retriesOutlastRateLimit() async throws {
        let model = ScriptedModel(.text("Fine."))
        model.fail(with: ModelError(.rateLimited, "slow down", status: 429), times: 5)
        let node = try await TestNode(model: model) { $0.chatOptions = ChatOptions() }
        try await node.ask(Prompt("Go", id: "m"))
        for status in [AnswerStatus.running, .completed] {
            try await node.advance(by: .minutes(1))
            #expect(try await node.exchange("m").answer.status == status)
        }
    }
}
#endif
