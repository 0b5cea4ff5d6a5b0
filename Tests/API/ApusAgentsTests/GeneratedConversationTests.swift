#if SYSTEM_TIER
import ApusAgents
import ApusBase
import ApusClient
import ApusTesting
import ApusScriptedModelServer
import TestTiers
import Testing

/// A chat with a real provider client and a strict server. Each prompt and each text file contains a unique
/// fact, which the server's summaries repeat.
private struct GeneratedChat {
    enum Operation: CaseIterable {
        case say, photos, document, tools, screenshots, approve, deny, stopAtApproval, stopInText, stopAtOnce
        case fail, silence, edit, regenerate, delete
    }

    static let imagesMax = 3
    static let png: [UInt8] = [0x89, 0x50, 0x4E, 0x47]

    let server: ScriptedModelServer
    let node: TestNode<Shop>
    var log: [String] = []

    init(api: String, compacts: Bool) async throws {
        var configuration = ScriptedModelServer.Configuration()
        configuration.imagesMax = Self.imagesMax
        configuration.enforcesMistralRules = api == "mistral"
        server = try await ScriptedModelServer.start(configuration: configuration, responder: Self.reply)
        let model: any ChatModel =
            switch api {
            case "anthropic": AnthropicModel("m", baseURL: server.url)
            case "responses": OpenAIResponsesModel("m", baseURL: server.url)
            default: OpenAIModel(api, baseURL: server.url)
            }
        let screenshot = Tool<Support>.turn("screenshot", "") { (turn, _: NoInput) in
            ToolContent("Done", files: [turn.blobs.store(Self.png, name: "s.png", contentType: "image/png")])
        }
        node = try await TestNode(model: model) {
            $0.extraTools = [screenshot]
            if compacts { $0.chatOptions.compaction = Compaction(thresholdTokens: 80) }
        }
    }

    @Sendable private static func reply(to conversation: Conversation) -> ScriptedReply {
        if conversation.system.hasPrefix("Summarize") {
            let words = conversation.prompts.joined(separator: " ").split { !$0.isLetter && !$0.isNumber }
            let facts = Set(words.filter { $0.hasPrefix("FACT") }).sorted()
            return ScriptedReply(text: "Facts: " + facts.joined(separator: " "))
        }
        let weather = ScriptedReply.Call("weather", #"{"city":"Rome"}"#)
        switch (conversation.prompt.split(separator: " ").last, conversation.results.isEmpty) {
        case ("tools", true): return ScriptedReply(text: "Wait.", calls: [weather, weather])
        case ("screenshots", true): return ScriptedReply(calls: [.init("screenshot"), .init("screenshot")])
        case ("refund", true): return ScriptedReply(calls: [.init("refund", #"{"value":500}"#)])
        case ("silence", true): return ScriptedReply(calls: [weather])
        case ("silence", false): return ScriptedReply(text: "")
        case ("stall", _): return ScriptedReply(text: "a b c", fault: .stall, afterPieces: 1)
        case ("fail", _): return ScriptedReply(status: 401)
        default: return ScriptedReply(text: "Fine.")
        }
    }

    mutating func perform(_ operation: Operation, random: inout some RandomNumberGenerator) async throws {
        log.append("\(operation)")
        let id = "p\(log.count)"
        let fact = "FACT\(log.count)x"
        let earlier = try await node.chat.transcript(nil).filter { !$0.prompt.hasSuffix("stall") }
            .randomElement(using: &random)?.answer.id
        var prompt = Prompt("\(fact) \(operation)", id: id)
        switch operation {
        case .say, .tools, .screenshots, .fail, .silence: break
        case .photos:
            prompt.files = []
            for _ in 0..<Int.random(in: 1...Self.imagesMax, using: &random) {
                prompt.files?.append(
                    try await node.chat.blobs.store(Self.png, name: "p.png", contentType: "image/png"))
            }
        case .document:
            let bytes = Array("\(fact)file ".utf8)
            prompt.files = [try await node.chat.blobs.store(bytes, name: "d.txt", contentType: "text/plain")]
        case .edit: prompt.replacing = earlier
        case .approve, .deny, .stopAtApproval:
            let use = try #require(try await node.ask(Prompt("\(fact) refund", id: id)).toolUses.first)
            if operation == .stopAtApproval { break }
            try await node.chat.approve(Approval(id: use.id, approved: operation == .approve))
            return try await verify(id)
        case .stopInText, .stopAtOnce:
            _ = try await node.chat.prompt(Prompt("\(fact) stall", id: id))
            if operation == .stopAtOnce { break }
            for try await event in node.chat.follow(id) { if case .text = event { break } }
        case .regenerate:
            guard let earlier else { return }
            try await node.chat.regenerateAnswer(earlier)
            try await node.settle()
        case .delete: if let earlier { try await node.chat.deleteExchange(earlier) }
        }
        if [.stopAtApproval, .stopInText, .stopAtOnce, .regenerate, .delete].contains(operation) {
            _ = try await node.chat.stop(nil)
            return try await node.settle()
        }
        try await node.ask(prompt)
        try await verify(id, status: operation == .fail ? .failed : .completed)
    }

    /// Checks the last request of an answer against the transcript.
    private func verify(_ id: String, status: AnswerStatus = .completed) async throws {
        let answer = try await node.exchange(id).answer
        let when = Comment(rawValue: "after \(log): \(answer)")
        try #require(server.rejections.allSatisfy { $0 == "too many images" }, "\(server.rejections) \(when)")
        try #require(answer.status == status, when)
        let body = try #require(server.requests.last).body
        let omissions = answer.omissions ?? []
        var images = 0
        for exchange in try await node.chat.transcript(nil) {
            let kinds = omissions.filter { $0.firstExchange...$0.lastExchange ~= exchange.number }.map(\.kind)
            // Only a prompt that was stopped before its answer began may be missing.
            let isWithdrawn = exchange.answer.status == .stopped && exchange.answer.usage.steps == 0
            let fact = String(exchange.prompt.prefix { $0 != " " })
            if isWithdrawn {
                #expect(!body.contains(fact) && !kinds.isEmpty, when)
                continue
            }
            #expect(body.contains(fact), "\(fact) is missing \(when)")
            if exchange.prompt.hasSuffix("document") { #expect(body.contains(fact + "file"), when) }
            guard !kinds.contains(.summarized) else { continue }
            images += ((exchange.files ?? []) + exchange.toolUses.flatMap { $0.files ?? [] }).count { file in
                file.contentType == "image/png"
                    && !omissions.contains { $0.blobIDs?.contains(file.id) == true }
            }
        }
        #expect(body.ranges(of: "image/png").count >= images, "an image is missing \(when)")
    }
}

@Suite("Generated conversations", .timeLimit(.minutes(5)))
struct GeneratedConversationTests {
    @Test(
        "Every request is well-formed, keeps all text, and lacks only files that the transcript lists",
        .systemTier, arguments: ["openai", "mistral", "anthropic", "responses"], [false, true])
    func conversationIsNeverLostSilently(api: String, compacts: Bool) async throws {
        var random = SplitMix64(
            seed: UInt64(api.count * 2 + Int(api.utf8.first ?? 0) * 32 + (compacts ? 1 : 0)))
        var chat = try await GeneratedChat(api: api, compacts: compacts)
        let operations = GeneratedChat.Operation.allCases + [.photos, .photos, .screenshots, .document]
        for operation in operations.shuffled(using: &random) + [.say] {
            try await chat.perform(operation, random: &random)
        }
        #expect(chat.server.requests.contains { $0.body.contains("Summarize") } == compacts)
        await chat.node.stop()
        await chat.server.stop()
    }
}
#endif
