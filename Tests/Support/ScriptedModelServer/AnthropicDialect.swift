import ApusModels
import ApusStubServer

/// The Anthropic messages API. A signed thinking block precedes all tool calls.
struct AnthropicDialect: ModelDialect {
    static let name = "anthropic"
    private static let idPrefix = "toolu_scripted_"
    let signer: Signer

    func apiKey(of request: StubRequest) -> String? {
        request.headers["x-api-key"] ?? OpenAIDialect(signer: signer).apiKey(of: request)
    }

    // MARK: Requests

    func validate(_ body: RawJSON, of request: StubRequest) throws(Rejection) -> Conversation {
        var conversation = Conversation()
        try require(request.headers["anthropic-version"] != nil, "the anthropic-version header is required")
        try require(body["max_tokens"]?.integer ?? 0 > 0, "max_tokens must be a positive integer")
        try require(body["tool_choice"] == nil || body["tools"] != nil, "tool_choice requires tools")
        for tool in body["tools"]?.elements ?? [] {
            let name = tool["name"]?.string
            let schema = tool["input_schema"]
            try require(isIdentifier(name, lengthMax: 128), "invalid tool: \(tool)")
            try require(schema?["type"] == "object", "input_schema must have the type object")
            try require(!conversation.tools.contains { $0.name == name }, "tool names must be unique")
            conversation.tools.append((name ?? "", schema ?? [:]))
        }
        if body["tool_choice"]?["type"] == "none" { conversation.tools = [] }
        conversation.system = body["system"].map(Self.text) ?? ""
        conversation.outputSchema = body["output_config"]?["format"]?["schema"]
        let messages = body["messages"]?.elements ?? []
        try require(messages.last?["role"] == "user", "the conversation must end with a user message")
        conversation.messageCount = messages.count
        var unanswered = [String]()
        var ids = Set<String>()
        for (index, message) in messages.enumerated() {
            let blocks = message["content"].map(Self.blocks) ?? []
            try require(!blocks.isEmpty, "messages.\(index) has no content")
            for block in blocks where block["type"] == "text" {
                let isBlank = block["text"]?.string?.allSatisfy(\.isWhitespace) ?? true
                try require(!isBlank, "messages.\(index) has a text block without text")
            }
            let results = blocks.prefix { $0["type"] == "tool_result" }
            let answered = results.map { $0["tool_use_id"]?.string ?? "" }
            try require(
                answered.sorted() == unanswered.sorted() && (results.isEmpty || message["role"] == "user")
                    && !blocks.dropFirst(results.count).contains { $0["type"] == "tool_result" },
                "messages.\(index) must start with exactly one tool_result for each of \(unanswered)")
            try require(
                !results.contains { $0["is_error"] == true && $0["content"].map(Self.text) ?? "" == "" },
                "a tool_result with is_error must have content")
            conversation.results += results.map { $0["content"].map(Self.text) ?? "" }
            unanswered = []
            switch message["role"]?.string {
            case "user":
                let texts = blocks.compactMap { $0["text"]?.string }
                conversation.prompts += texts
                if !texts.isEmpty { conversation.results = [] }
            case "assistant": unanswered = try callIDs(of: blocks, earlier: &ids)
            default: throw Rejection(message: "messages.\(index) has an invalid role")
            }
        }
        return conversation
    }

    private static func blocks(of content: RawJSON) -> [RawJSON] {
        content.elements ?? [["type": "text", "text": content]]
    }

    private static func text(of content: RawJSON) -> String {
        blocks(of: content).compactMap { $0["text"]?.string }.joined()
    }

    private func callIDs(of blocks: [RawJSON], earlier: inout Set<String>) throws(Rejection) -> [String] {
        try require(blocks.last?["type"] != "thinking", "an assistant message cannot end with thinking")
        var ids = [String]()
        var hasThinking = false
        for block in blocks {
            if block["type"] == "thinking" {
                let isValid = block["thinking"]?.string.map { signer.verify(block["signature"], of: $0) }
                try require(isValid == true, "a thinking block or its signature has changed")
                hasThinking = true
            }
            guard block["type"] == "tool_use" else { continue }
            let id = block["id"]?.string ?? ""
            try require(isIdentifier(id, lengthMax: 256), "the tool_use ID \"\(id)\" is invalid")
            try require(earlier.insert(id).inserted, "the tool_use ID \"\(id)\" is repeated")
            try require(block["name"] != nil && block["input"]?.isObject == true, "invalid call: \(block)")
            try require(hasThinking || !id.hasPrefix(Self.idPrefix), "the thinking before \(id) is missing")
            ids.append(id)
        }
        return ids
    }

    // MARK: Errors

    func contextRejection(tokens: Int, limit: Int) -> Rejection {
        Rejection(message: "prompt is too long: \(tokens) tokens > \(limit) maximum")
    }

    func error(_ rejection: Rejection) -> RawJSON {
        let types = [401: "authentication_error", 429: "rate_limit_error", 529: "overloaded_error"]
        let fallback = rejection.status < 500 ? "invalid_request_error" : "api_error"
        let type = rejection.code ?? types[rejection.status] ?? fallback
        return ["type": "error", "error": ["type": .string(type), "message": .string(rejection.message)]]
    }

    var errorEvent: StreamEvent {
        StreamEvent(name: "error", data: error(Rejection(message: "Overloaded", status: 529)).description)
    }

    // MARK: Responses

    private struct Block {
        var start: RawJSON
        var deltas: [RawJSON]
        var completeBlock: RawJSON
    }

    private func blocks(_ generation: Generation) -> [Block] {
        var blocks: [Block] = []
        if let thinking = generation.reply.reasoning ?? (generation.calls.isEmpty ? nil : "") {
            let signature = signer.signature(of: thinking)
            var deltas: [RawJSON] = Generation.chunks(thinking).map {
                ["type": "thinking_delta", "thinking": $0]
            }
            deltas.append(["type": "signature_delta", "signature": signature])
            blocks.append(
                Block(
                    start: ["type": "thinking", "thinking": "", "signature": ""], deltas: deltas,
                    completeBlock: [
                        "type": "thinking", "thinking": .string(thinking), "signature": signature,
                    ]))
        }
        if !generation.text.isEmpty {
            blocks.append(
                Block(
                    start: ["type": "text", "text": ""],
                    deltas: Generation.chunks(generation.text).map { ["type": "text_delta", "text": $0] },
                    completeBlock: ["type": "text", "text": .string(generation.text)]))
        }
        for (place, call) in generation.calls.enumerated() {
            func block(input: RawJSON?) -> RawJSON {
                let id = "\(Self.idPrefix)\(generation.id)_\(place)"
                return [
                    "type": "tool_use", "id": .string(id), "name": .string(call.name), "input": input ?? [:],
                ]
            }
            let pieces = Generation.chunks(call.arguments)
            blocks.append(
                Block(
                    start: block(input: nil),
                    deltas: pieces.map { ["type": "input_json_delta", "partial_json": $0] },
                    completeBlock: block(input: RawJSON(parsing: call.arguments))))
        }
        return blocks
    }

    func events(_ generation: Generation, for body: RawJSON) -> [StreamEvent] {
        func event(_ type: String, _ members: [(name: String, value: RawJSON?)] = []) -> StreamEvent {
            StreamEvent(name: type, data: RawJSON.object([("type", .string(type))] + members).description)
        }
        let empty = message(generation, content: [], stopReason: .null, outputTokens: 0)
        var events = [event("message_start", [("message", empty)]), event("ping")]
        for (place, block) in blocks(generation).enumerated() {
            let index = RawJSON.integer(place)
            events.append(event("content_block_start", [("index", index), ("content_block", block.start)]))
            for delta in block.deltas {
                events.append(event("content_block_delta", [("index", index), ("delta", delta)]))
                events[events.count - 1].isContent = delta["signature"] == nil
            }
            events.append(event("content_block_stop", [("index", index)]))
        }
        let delta: RawJSON = ["stop_reason": stopReason(generation), "stop_sequence": .null]
        let usage: RawJSON = ["output_tokens": .integer(generation.outputTokens)]
        var finish = event("message_delta", [("delta", delta), ("usage", usage)])
        finish.isFinish = true
        return events + [finish, event("message_stop")]
    }

    func document(_ generation: Generation) -> RawJSON {
        message(
            generation, content: blocks(generation).map(\.completeBlock), stopReason: stopReason(generation),
            outputTokens: generation.outputTokens)
    }

    private func stopReason(_ generation: Generation) -> RawJSON {
        generation.reply.isTruncated == true
            ? "max_tokens" : generation.calls.isEmpty ? "end_turn" : "tool_use"
    }

    private func message(
        _ generation: Generation, content: [RawJSON], stopReason: RawJSON, outputTokens: Int
    ) -> RawJSON {
        let usage: RawJSON = [
            "input_tokens": .integer(generation.inputTokens), "output_tokens": .integer(outputTokens),
        ]
        return [
            "id": .string("msg_\(generation.id)"), "type": "message", "role": "assistant",
            "model": generation.model, "content": .array(content), "stop_reason": stopReason,
            "stop_sequence": .null, "usage": usage,
        ]
    }
}
