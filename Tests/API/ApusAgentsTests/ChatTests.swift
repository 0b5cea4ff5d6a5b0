import ApusAgents
import ApusBase
import ApusClient
import ApusExecutor
import ApusRuntime
import Foundation
import Testing

@testable import ApusTesting

private func echoModel() -> ScriptedModel {
    ScriptedModel { request in .text("Re: \(request.messages.last?.text ?? "") end") }
}

@Suite("Chats", .timeLimit(.minutes(2)))
struct ChatTests {
    /// Returns a node whose first answer has streamed two words and does not continue.
    private func busyNode(_ model: ScriptedModel) async throws -> TestNode<Shop> {
        model.stall(afterWords: 2)
        let node = try await TestNode(model: model)
        _ = try await node.chat.prompt(Prompt("one", id: "1"))
        for try await event in node.chat.follow("1") where event == .text(delta: " one") { break }
        return node
    }

    @Test("A prompt while busy is queued, and the model does not see it early")
    func promptIsQueuedWhileBusy() async throws {
        let model = echoModel()
        let node = try await busyNode(model)
        for id in ["2", "3", "4"] { _ = try await node.chat.prompt(Prompt("p\(id)", id: id)) }
        #expect(try await node.chat.stop(.init(id: "3")) == ["3"])
        #expect(try await node.chat.stop(.init(id: "1")) == ["1"])
        try await node.settle()
        let answers = try await node.chat.transcript(nil).map(\.answer)
        #expect(answers.map(\.status) == [.stopped, .completed, .stopped, .completed])
        #expect(answers.map(\.text) == ["Re: one", "Re: p2 end", "", "Re: p4 end"])
        #expect(model.requests[1].messages.map(\.text) == ["one", "Re: one", "p2"])
        #expect(!model.requests[2].messages.contains { $0.text.contains("p3") })
        #expect(
            try await node.chat.column("SELECT status FROM answers") == ["stopped", "completed", "completed"])
    }

    @Test("Clients and MCP are offered the prompts of a chat, but not its internal signals")
    func internalSignalsAreHidden() async throws {
        let queues = await KindReader.read(try RegistryReader.kinds(of: Shop())).flatMap(\.queues).map(\.name)
        #expect(queues.contains("prompts"))
        #expect(!queues.contains("chat-signals"))
    }

    @Test("A prompt can be rejected while busy, or interrupt the answer")
    func busyPromptIsRejectedOrInterrupts() async throws {
        let node = try await busyNode(echoModel())
        let error = await #expect(throws: ActorError.self) {
            try await node.chat.prompt(Prompt("two", whenBusy: .reject))
        }
        #expect(error?.code == "chat_busy")
        #expect(try await node.ask(Prompt("three", whenBusy: .interrupt)).answer.text == "Re: three end")
        let first = try await node.exchange("1").answer
        #expect(first.status == .stopped)
        #expect(first.usage.outputTokens > 0)
    }

    @Test("A stop while idle does not affect the next answer, and a repeated prompt is answered once")
    func idleStopIsIgnored() async throws {
        let model = echoModel()
        let node = try await TestNode(model: model)
        #expect(try await node.chat.stop(nil).isEmpty)
        for _ in 0..<2 { #expect(try await node.ask(Prompt("hi", id: "1")).answer.status == .completed) }
        #expect(model.requests.count == 1)
    }

    @Test("Invalid prompts are rejected")
    func rejectsInvalidPrompts() async throws {
        let node = try await TestNode(model: echoModel())
        try await node.ask(Prompt("hi", id: "1"))
        let cases: [(Prompt, String)] = [
            (" \n", "invalid_prompt"), (Prompt(String(repeating: "x", count: 300_000)), "invalid_prompt"),
            (Prompt("hi", id: "1-answer"), "invalid_prompt"), (Prompt("other", id: "1"), "prompt_id_reused"),
        ]
        for (prompt, code) in cases {
            let error = await #expect(throws: ActorError.self) { try await node.chat.prompt(prompt) }
            #expect(error?.code == code)
        }
        #expect(try await node.chat.request("", to: \.prompts).error == "the prompt is empty")
    }

    @Test("The prompts queue replies with the answer, and text keeps every character")
    func promptsQueueRepliesWithAnswer() async throws {
        let node = try await TestNode(model: echoModel())
        let text = "a\u{0}'); DROP TABLE notes; -- \"\u{2028}👩‍👩‍👧\r\n"
        #expect(try await node.chat.request(Prompt(text), to: \.prompts).text == "Re: \(text) end")
    }

    @Test("A chat replies to a request although its branches replay", .replayingAfterEachOperation)
    func repliesAfterReplay() async throws {
        let node = try await TestNode(model: echoModel())
        #expect(try await node.chat.request("hi", to: \.prompts).text == "Re: hi end")
    }

    @Test("Retries are finite, each attempt is counted, and the chat stays usable")
    func retriesAreFiniteAndCounted() async throws {
        let model = echoModel()
        model.fail(with: ModelError(.interrupted, "cut"), afterWords: 1, times: 4)
        let node = try await TestNode(model: model)
        let failed = try await node.ask("one").answer
        #expect(failed.error == "the model call failed after 3 attempts (interrupted): cut")
        #expect(
            [failed.usage.steps, failed.usage.attempts, failed.usage.outputTokens] == [1, 3, 3] as [Int])
        let next = try await node.ask("two").answer
        #expect(next.text == "Re: two end")
        #expect(next.usage.attempts == 2)
    }

    @Test("A retry waits as long as the provider asks, and an unsent request is not counted")
    func honorsRetryAfter() async throws {
        let model = echoModel()
        model.fail(
            with: ModelError(.rateLimited, "slow down", status: 429, retryAdvice: .after(.seconds(30))))
        model.fail(with: ModelError(.unreachable, "refused"))
        let node = try await TestNode(model: model)
        try await node.ask(Prompt("one", id: "1"))
        try await node.advance(by: .seconds(29))
        #expect(model.requests.count == 1)
        try await node.advance(by: .seconds(2))
        let usage = try await node.exchange("1").answer.usage
        #expect([usage.attempts, usage.inputTokens] == [2, 1] as [Int])
        let outcomes = try await node.chat.column("SELECT outcome FROM agent_attempts")
        #expect(outcomes == ["rejected", "unsent", "completed"])
    }

    @Test("A silent attempt is abandoned and retried")
    func retriesSilentAttempt() async throws {
        let node = try await busyNode(echoModel())
        node.restartableHost.clock.advance(by: .minutes(3))
        let answer = try await node.exchange("1").answer
        #expect(answer.text == "Re: one end")
        #expect(answer.usage.attempts == 2)
    }

    @Test("A budget includes sub-agents, and keeps a step for the answer", .crashingAfterEachRecord)
    func budgetIncludesSubAgents() async throws {
        let helper = ScriptedModel { _ in .call("ping") }
        let ping = Tool<Support>.turn("ping", "") { (_, _: NoInput) in "pong" }
        let node = try await TestNode(
            model: ScriptedModel {
                $0.toolChoice == .disabled ? .text("No luck.") : .call("helper", ["task": "Ping"])
            }
        ) {
            $0.chatOptions.budget = Budget(steps: 3)
            $0.extraTools = [.agent("helper", "", model: helper, tools: [ping])]
        }
        let exchange = try await node.ask("Go")
        #expect(exchange.answer.text == "No luck.")
        let result: String = "the budget of 3 model calls is exhausted. The call may have had an effect."
        #expect(exchange.toolUses.map(\.output) == [result])
        #expect(exchange.answer.usage.steps == 3)
        #expect(Set(helper.requests).count == 1)
    }

    @Test("The total budget counts the tokens of failed attempts")
    func budgetCountsFailedAttempts() async throws {
        let model = echoModel()
        model.fail(with: ModelError(.interrupted, "cut"), afterWords: 1)
        let node = try await TestNode(model: model) { $0.chatOptions.totalBudget = Budget(tokens: 20) }
        for prompt: Prompt in ["one", "two"] {
            #expect(try await node.ask(prompt).answer.error?.hasPrefix("the budget of 20 tokens") == true)
        }
        #expect(model.requests.count == 1)
    }

    @Test("A summary replaces old messages in requests, but not in the transcript", arguments: [false, true])
    func summaryReplacesOldMessages(afterRejection: Bool) async throws {
        let model = ScriptedModel { request in
            if request.tools.isEmpty { return .text("SUMMARY") }
            if afterRejection, request.messages.count > 9 {
                throw ModelError(.contextTooLong, "long", status: 400)
            }
            return request.messages.last?.role == .user ? .call("weather", ["city": "Rome"]) : .text("Sunny.")
        }
        let node = try await TestNode(model: model) {
            if !afterRejection { $0.chatOptions.compaction = Compaction(thresholdTokens: 60) }
        }
        for number in 1...8 {
            #expect(try await node.ask("Question number \(number)").answer.text == "Sunny.")
        }
        let last = try #require(model.requests.last?.messages)
        #expect(last.first?.text.hasSuffix("SUMMARY") == true)
        #expect(last.contains(.user("Question number 8")))
        #expect(!last.contains(.user("Question number 1")))
        #expect(try await node.chat.transcript(nil).map(\.steps.count) == Array(repeating: 2, count: 8))
        #expect(try await node.chat.transcript(.init(before: 4, limit: 2)).map(\.number) == [2, 3])
    }

    @Test("A restarted run continues an answer from the transcript")
    func restartContinuesAnswer() async throws {
        let node = try await TestNode(model: ScriptedModel(.call("refund", ["value": 100]), .text("Paid.")))
        let id = try #require(try await node.ask(Prompt("Go", id: "m")).toolUses.first?.id)
        try await node.chat.steer(.restart(input: nil))
        try await node.settle()
        try await node.chat.approve(Approval(id: id, approved: true))
        #expect(try await node.exchange("m").answer.text == "Paid.")
    }

    @Test("A restart does not repeat a tool that was running")
    func restartDoesNotRepeatTool() async throws {
        let effects = Effects()
        let model = ScriptedModel(.call("refund", ["value": 7]), .text("Unsure."))
        let node = try await TestNode(model: model) { $0.effects = effects }
        try await node.ask(Prompt("Go", id: "m"))
        try await node.chat.steer(.restart(input: nil))
        let exchange = try await node.exchange("m")
        #expect(effects.count("pay") == 1)
        #expect(exchange.toolUses.first?.output?.contains("may have had an effect") == true)
        #expect(exchange.answer.text == "Unsure.")
    }

    @Test("A restart does not duplicate a queued prompt")
    func restartDoesNotDuplicatePrompt() async throws {
        let node = try await TestNode(model: ScriptedModel { _ in .call("refund", ["value": 100]) })
        try await node.chat.send(Prompt("Go"), to: \.prompts)
        try await node.settle()
        try await node.chat.steer(.restart(input: nil))
        try await node.settle()
        #expect(try await node.chat.transcript(nil).map(\.prompt) == ["Go"])
    }

    @Test("A step that exceeds the context window is summarized for the next prompt")
    func oversizedStepIsSummarized() async throws {
        let argument = String(repeating: "x", count: 4_000)
        let model = ScriptedModel { request in
            let parts = request.messages.flatMap { [$0.text] + $0.toolCalls.map(\.arguments) }
            if parts.joined().utf8.count > 20_000 { throw ModelError(.contextTooLong, "long", status: 400) }
            guard request.messages.last?.text == "Go" else { return .text("Short.") }
            let call = ScriptedModel.Reply.call("weather", ["city": RawJSON(stringLiteral: argument)])
            return (1..<10).reduce(call) { calls, _ in calls + call }
        }
        let node = try await TestNode(model: model)
        #expect(try await node.ask("Go").answer.status == .failed)
        #expect(try await node.ask("Hello").answer.status == .completed)
    }

    @Test("A client can stream the answer to a queued prompt after a restart")
    func streamsAnswerAfterRestart() async throws {
        let model = ScriptedModel(.call("refund", ["value": 100]), .text("Paid."), .text("Second."))
        let node = try await TestNode(model: model)
        let id = try #require(try await node.ask(Prompt("Go", id: "1")).toolUses.first?.id)
        try await node.ask(Prompt("More", id: "2"))
        try await node.chat.steer(.restart(input: nil))
        try await node.settle()
        var last: AnswerEvent?
        for try await event in node.chat.follow("2") {
            if last == nil {
                try await node.settle()
                try await node.chat.approve(Approval(id: id, approved: true))
            }
            last = event
        }
        guard case .end(let answer) = try #require(last) else { throw CancellationError() }
        #expect(answer.status == .completed)
    }

    @Test("A chat whose run has ended rejects prompts")
    func endedRunRejectsPrompts() async throws {
        let node = try await TestNode(model: echoModel())
        try await node.ask(Prompt("one"))
        try await node.chat.steer(.cancel(rollback: false))
        let error = await #expect(throws: ActorError.self) { try await node.chat.prompt(Prompt("two")) }
        #expect(error?.code == "run_ended")
        #expect(try await node.chat.transcript(nil).count == 1)
    }
}
