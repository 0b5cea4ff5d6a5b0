#if SYSTEM_TIER
import ApusAgents
import ApusBase
import ApusClient
import ApusProtocol
import ApusRuntime
import ApusScriptedModelServer
import Synchronization
import TestTiers
import Testing

@testable import ApusTesting

/// A chat that uses the real OpenAI or Anthropic client against a mock model server. The server validates
/// each request, including the reasoning signatures that the client sends back.
private struct Scenario {
    let server: ScriptedModelServer
    let node: TestNode<Shop>
    let effects: Effects

    init(api: String) async throws {
        server = try await ScriptedModelServer.start { conversation in
            switch (conversation.prompt, conversation.results.count) {
            case ("work", 0):
                ScriptedReply(
                    text: "One moment.", reasoning: "Hm.",
                    calls: [.init("weather", #"{"city":"Rome"}"#), .init("note", #"{"value":"x"}"#)])
            case ("work", 2): ScriptedReply(calls: [.init("refund", #"{"value":500}"#)])
            case ("stall", _): ScriptedReply(text: "a b c d", fault: .stall, afterPieces: 2)
            default: ScriptedReply(text: "All done.")
            }
        }
        let model: any ChatModel =
            api == "openai" ? OpenAIModel("m", baseURL: server.url) : AnthropicModel("m", baseURL: server.url)
        let effects = Effects()
        self.effects = effects
        node = try await TestNode(model: model) { $0.effects = effects }
    }

    /// Sends the prompt that triggers tool calls, and approves the refund call when its approval request
    /// arrives.
    func promptAndApprove() async throws -> UIReader {
        _ = try await node.chat.prompt(Prompt("work", id: "m"))
        return try await ChatPage(node).follow("m") { reader in
            guard reader.types.last == "tool-approval-request", let id = reader.awaitedApproval else {
                return
            }
            do { try await node.chat.approve(Approval(id: id, approved: true)) } catch let error as ActorError
                where error.code == "approval_closed"
            {}
        }
    }

    /// Checks that the streamed answer, the stored answer and the tools' effects agree, and that the chat
    /// answers another prompt. Then stops the node and the server.
    func verify(_ reader: UIReader, _ when: Comment) async throws -> Exchange {
        let exchange = try await node.exchange("m")
        let stored = try await ChatPage(node).storedContent("m")
        #expect(reader.content == stored, when)
        #expect(exchange.toolUses.allSatisfy { $0.state.isFinished && $0.output != nil }, when)

        func successes(_ tool: String) -> Int {
            exchange.toolUses.count { $0.name == tool && $0.state == .succeeded }
        }
        let notes = try await node.chat.column("SELECT text FROM notes")
        #expect(notes.count == successes("note"), when)
        let isPaid = effects.count("pay") > effects.count("unpay")
        #expect(isPaid == (successes("refund") == 1), when)

        let next = try await node.ask("next")
        #expect(next.answer.text == "All done.", when)
        #expect(server.rejections.isEmpty, when)
        let usage = try await node.chat.usage()
        #expect(usage.attempts == server.requestCount, when)
        await node.stop()
        await server.stop()
        return exchange
    }
}

@Suite("The guarantees of a chat", .timeLimit(.minutes(5)))
struct GuaranteeTests {
    /// Runs `answer` repeatedly, crashing the node one record later each time, and verifies each run.
    private func crashingAfterEachRecord(
        _ answer: (Scenario) async throws -> UIReader, check: (UIReader, Exchange, Comment) -> Void
    ) async throws {
        for records in 0..<200 {
            let plan = CrashPlan(records: records)
            // Alternate between the two protocols instead of testing both, to halve the run time.
            let scenario = try await CrashPlan.$current.withValue(plan) {
                try await Scenario(api: records % 2 == 0 ? "openai" : "anthropic")
            }
            let reader = try await answer(scenario)
            try await scenario.node.settle()
            let hasCrashed = plan.isReached
            let when = Comment(rawValue: "with a crash after record \(records)")
            check(reader, try await scenario.verify(reader, when), when)
            guard hasCrashed else { return #expect(records > 5) }
        }
        Issue.record("the answer writes more than 200 records")
    }

    @Test("The chat guarantees hold with a crash after each record", .systemTier)
    func guaranteesHoldAfterCrash() async throws {
        try await crashingAfterEachRecord {
            try await $0.promptAndApprove()
        } check: { reader, exchange, when in
            #expect(reader.text == "One moment.All done.", when)
            #expect(exchange.toolUses.map(\.state) == [.succeeded, .succeeded, .succeeded], when)
            #expect(exchange.answer.usage.steps == 3, when)
        }
    }

    @Test("The chat guarantees hold with a stop after each record", .systemTier)
    func guaranteesHoldAfterStop() async throws {
        var statuses: [AnswerStatus] = []
        // Start at record 2, which stores the prompt. Before that, there is no answer to stop.
        for records in 2..<200 where statuses.last != .completed {
            let scenario = try await Scenario(api: records % 2 == 0 ? "anthropic" : "openai")
            let instance = scenario.node.restartableHost.instance
            let stop = ActorRequest(
                target: scenario.node.chat.address, operation: .action("stop", input: .null))
            let isArmed = Mutex(true)
            instance.store.afterEachRecord { count, _ in
                if count >= records, isArmed.withLock({ $0 }) { instance.host.submit(stop) { _ in } }
                if count >= records { isArmed.withLock { $0 = false } }
            }
            let reader = try await scenario.promptAndApprove()
            isArmed.withLock { $0 = false }
            let when: Comment = "with a stop after record \(records)"
            let exchange = try await scenario.verify(reader, when)
            #expect(exchange.steps.map(\.plainText).joined().hasPrefix(reader.longestText), when)
            #expect(reader.types.last == (exchange.answer.status == .stopped ? "abort" : "finish"), when)
            statuses.append(exchange.answer.status)
        }
        #expect(statuses.count { $0 == .stopped } > 15)
        #expect(statuses.last == .completed)
    }

    @Test(
        "The chat guarantees hold for an answer stopped mid-text, with a crash after each record", .systemTier
    )
    func guaranteesHoldAfterStopAndCrash() async throws {
        try await crashingAfterEachRecord { scenario in
            _ = try await scenario.node.chat.prompt(Prompt("stall", id: "m"))
            return try await ChatPage(scenario.node).follow("m") { reader in
                if reader.types.last == "text-delta", reader.text.contains("b") {
                    _ = try await scenario.node.chat.stop(nil)
                }
            }
        } check: { reader, exchange, when in
            #expect(exchange.answer.status == .stopped, when)
            // A retry discards the first attempt's text, so compare only if there was no retry.
            if exchange.answer.usage.attempts == 1 {
                #expect(exchange.answer.text == reader.longestText, when)
            }
        }
    }
}

extension [Exchange.Part] {
    fileprivate var plainText: String { map { if case .text(let text) = $0 { text } else { "" } }.joined() }
}
#endif
