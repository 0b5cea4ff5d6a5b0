import ActorHost
import ApusAgents
import ApusClient
import ApusIdentifiers
import ClientProtocol
import ScriptedModelServer
import StoreInMemory
import Synchronization
import Testing

@testable import ApusTesting

/// A chat with real providers against the strict server, which also verifies each returned signature.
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

    /// Sends the prompt with tools, and approves its refund as soon as the page shows the request.
    func work() async throws -> UIReader {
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

    /// Checks the guarantees for the first exchange, and that the conversation can continue.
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
    @Test("They hold with a crash after each record", .crashingAfterEachRecord)
    func crash() async throws {
        // The protocols take turns, which halves the run time.
        let scenario = try await Scenario(
            api: (CrashPlan.current?.records ?? 0) % 2 == 0 ? "openai" : "anthropic")
        let reader = try await scenario.work()
        let exchange = try await scenario.verify(reader, "with a crash")
        #expect(reader.text == "One moment.All done.")
        #expect(exchange.toolUses.map(\.state) == [.succeeded, .succeeded, .succeeded])
        #expect(exchange.answer.usage.steps == 3)
    }

    @Test("They hold with a stop after each record")
    func stop() async throws {
        var statuses: [AnswerStatus] = []
        // The first record creates the actor and the second stores the prompt.
        for records in 2..<200 where statuses.last != .completed {
            let scenario = try await Scenario(api: records % 2 == 0 ? "anthropic" : "openai")
            let life = scenario.node.living.life
            let stop = ActorRequest(
                target: scenario.node.chat.address, operation: .action("stop", input: .null))
            let isArmed = Mutex(true)
            life.store.afterEachRecord { count in
                if count >= records, isArmed.withLock({ $0 }) { life.host.submit(stop) { _ in } }
                if count >= records { isArmed.withLock { $0 = false } }
            }
            let reader = try await scenario.work()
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

    @Test("A stop in the middle of the text holds with a crash after each record", .crashingAfterEachRecord)
    func stopAndCrash() async throws {
        let scenario = try await Scenario(api: "openai")
        _ = try await scenario.node.chat.prompt(Prompt("stall", id: "m"))
        let reader = try await ChatPage(scenario.node).follow("m") { reader in
            if reader.types.last == "text-delta", reader.text.contains("b") {
                _ = try await scenario.node.chat.stop(nil)
            }
        }
        let exchange = try await scenario.verify(reader, "with a stop and a crash")
        #expect(exchange.answer.status == .stopped)
        // A second attempt withdraws the text of the first one.
        if exchange.answer.usage.attempts == 1 { #expect(exchange.answer.text == reader.longestText) }
    }
}

extension [Exchange.Part] {
    fileprivate var plainText: String { map { if case .text(let text) = $0 { text } else { "" } }.joined() }
}
