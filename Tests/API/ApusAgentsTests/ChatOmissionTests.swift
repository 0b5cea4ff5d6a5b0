#if SYSTEM_TIER
import ApusAgents
import ApusClient
import ApusTesting
import ApusScriptedModelServer
import TestTiers
import Testing

private let rejection = ModelError(.invalidRequest, "rejected", status: 400)

extension ModelRequest {
    fileprivate var files: [Blob] { messages.flatMap(\.files) }
    fileprivate var isSummary: Bool { tools.isEmpty }
}

extension TestNode<Shop> {
    fileprivate func upload(_ contentType: String) async throws -> Blob {
        try await chat.blobs.store([1], name: "file", contentType: contentType)
    }
}

extension Exchange {
    fileprivate var omissions: [String] {
        (answer.omissions ?? []).map { "\($0.kind) \($0.firstExchange)-\($0.lastExchange)" }
    }
}

@Suite("Omissions from a model's request", .systemTier, .timeLimit(.minutes(2)))
struct ChatOmissionTests {
    @Test("Spurious rejections affect only one answer, which lists its omissions")
    func repairIsNotPermanent() async throws {
        let model = ScriptedModel { _ in .text("Fine.") }
        let node = try await TestNode(model: model)
        for prompt: Prompt in ["One", "Two"] { #expect(try await node.ask(prompt).omissions == []) }
        model.fail(with: rejection, times: 4)
        #expect(try await node.ask("Three").omissions == ["messages 1-2"])
        #expect(try await node.ask("Four").omissions == [])
        #expect(model.requests.last?.messages.count == 7)
    }

    @Test(
        "Old images are omitted before documents and text, and return when there is room",
        arguments: [
            rejection, ModelError(.invalidRequest, "image input is not supported", status: 500),
            ModelError(.contextTooLong, "too many bytes", status: 413),
        ])
    func imagesAreOmittedFirst(error: ModelError) async throws {
        let model = ScriptedModel {
            if $0.files.count > 3 { throw error }
            return .text("Fine.")
        }
        let node = try await TestNode(model: model)
        let contract = try await node.upload("application/pdf")
        let old = try await node.upload("image/png")
        let new = try await node.upload("image/png")
        try await node.ask(Prompt("Read", files: [contract]))
        try await node.ask(Prompt("Look", files: [old, new]))
        let exchange = try await node.ask(Prompt("Again", files: [old]))
        #expect(exchange.omissions == ["files 2-2"] && exchange.answer.omissions?.first?.blobIDs == [old.id])
        #expect(model.requests.last?.files == [contract, new, old])
        try await node.chat.deleteExchange(exchange.answer.id)
        #expect(try await node.ask("More").omissions == [])
        #expect(model.requests.last?.files == [contract, old, new])
    }

    @Test(
        "An answer that collects too many images continues with the newest",
        .crashingAfterEachRecord)
    func laterStepsAreRepaired() async throws {
        let model = ScriptedModel {
            if $0.files.count > 1 { throw rejection }
            return $0.messages.count < 5 ? .call("screenshot") : .text("Seen.")
        }
        let screenshot = Tool<Support>.turn("screenshot", "") { (turn, _: NoInput) in
            ToolContent("Done", files: [turn.blobs.store([1], contentType: "image/png")])
        }
        let exchange = try await TestNode(model: model) { $0.extraTools = [screenshot] }.ask("Go")
        #expect(exchange.answer.text == "Seen." && exchange.omissions == ["files 1-1"])
        #expect(model.requests.last?.files == exchange.toolUses.last?.files)
    }

    @Test("Deleted files and unsupported formats are listed, also in a summary", arguments: [false, true])
    func unreadableFilesAreListed(summarizes: Bool) async throws {
        let server = try await ScriptedModelServer.start { _ in ScriptedReply(text: "Fine.") }
        let node = try await TestNode(model: AnthropicModel("m", baseURL: server.url)) {
            $0.chatOptions.compaction = Compaction(thresholdTokens: 1_000)
        }
        let kept = try await node.upload("text/plain")
        let deleted = try await node.upload("text/plain")
        let archive = try await node.chat.blobs.store([0x50, 0x4B, 0], contentType: "application/zip")
        let first = try await node.ask(Prompt("Read", files: [kept, deleted, archive]))
        #expect(first.answer.omissions?.map(\.blobIDs) == [[archive.id]])
        try await node.chat.blobs.delete(deleted)
        let next = try await node.ask(Prompt(String(repeating: "a", count: summarizes ? 5_000 : 1)))
        #expect(next.omissions == ["files 1-1"] + (summarizes ? ["summarized 1-1"] : []))
        #expect(next.answer.omissions?.first?.blobIDs?.sorted() == [archive.id, deleted.id].sorted())
        await node.stop()
        await server.stop()
    }

    @Test("A prompt whose file is rejected fails, and later requests keep its text")
    func rejectedFileKeepsItsText() async throws {
        let model = ScriptedModel {
            if !$0.files.isEmpty { throw rejection }
            return .text("Fine.")
        }
        let node = try await TestNode(model: model)
        let failed = try await node.ask(Prompt("Order 7", files: [try await node.upload("image/png")]))
        #expect(failed.answer.status == .failed && failed.omissions == [])
        #expect(try await node.ask("Which order?").omissions == ["files 1-1"])
        #expect(model.requests.last?.messages.first?.text.hasPrefix("Order 7") == true)
    }

    @Test(
        "The provider's token count triggers one summary, which receives the document but no rejected image")
    func reportedTokensTriggerSummary() async throws {
        struct Counting: ChatModel {
            let model: ScriptedModel
            func respond(to request: ModelRequest, onDelta: ModelDeltaHandler) async throws -> ModelResponse {
                var response = try await model.respond(to: request, onDelta: onDelta)
                response.usage.inputTokens += 60_000 * request.files.count
                return response
            }
        }
        let model = ScriptedModel {
            if $0.isSummary, $0.files.count > 1 { throw rejection }
            return .text("Fine.")
        }
        let node = try await TestNode(model: Counting(model: model))
        let files = [try await node.upload("application/pdf"), try await node.upload("image/png")]
        try await node.ask(Prompt("Read", files: files))
        #expect(Set(try await node.ask("Next").omissions) == ["files 1-1", "summarized 1-1"])
        #expect(try await node.ask("Last").omissions == ["summarized 1-1"])
        #expect(model.requests.filter(\.isSummary).map(\.files) == [files, [files[0]]])
    }

    @Test(
        "Messages that release 0.4 omitted permanently return, unless they are still rejected",
        arguments: [false, true])
    func storedRepairIsReconsidered(isRejected: Bool) async throws {
        let model = ScriptedModel {
            if isRejected, $0.messages.last?.text == "Four", $0.messages.contains(.user("Two")) {
                throw rejection
            }
            return .text("Fine.")
        }
        let node = try await TestNode(model: model)
        for prompt: Prompt in ["One", "Two", "Three"] { try await node.ask(prompt) }
        try await node.chat.execute(
            """
            ALTER TABLE agent_exchanges DROP COLUMN notes;
            CREATE TABLE agent_repairs (exchange INTEGER, position INTEGER, omits_from TEXT);
            INSERT INTO agent_repairs VALUES (3, 1, '{"exchange":2,"position":0}')
            """)
        #expect(try await node.ask("Four").omissions == (isRejected ? ["messages 2-2"] : []))
        #expect(model.requests.last?.messages.count == (isRejected ? 5 : 7))
    }
}
#endif
