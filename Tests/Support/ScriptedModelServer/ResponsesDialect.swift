import ApusModels
import ApusStubServer

/// The stateless form of the OpenAI Responses API, with encrypted reasoning before tool calls.
struct ResponsesDialect: ModelDialect {
    static let name: String = "responses"
    private static let idPrefix: String = "call_response_"
    let signer: Signer

    private var chatDialect: OpenAIDialect { OpenAIDialect(signer: signer) }

    func apiKey(of request: StubRequest) -> String? { chatDialect.apiKey(of: request) }
    func error(_ rejection: Rejection) -> RawJSON { chatDialect.error(rejection) }
    func contextRejection(tokens: Int, limit: Int) -> Rejection {
        chatDialect.contextRejection(tokens: tokens, limit: limit)
    }

    var errorEvent: StreamEvent { event("error", ["code": "server_error", "message": "scripted failure"]) }

    func validate(_ body: RawJSON, of request: StubRequest) throws(Rejection) -> Conversation {
        var conversation = Conversation()
        let items = body["input"]?.elements ?? []
        try require(!items.isEmpty, "input must be a non-empty array")
        for tool in body["tools"]?.elements ?? [] where body["tool_choice"] != "none" {
            try require(
                tool["type"] == "function" && isIdentifier(tool["name"]?.string, lengthMax: 64),
                "invalid tool: \(tool)")
            conversation.tools.append((tool["name"]?.string ?? "", tool["parameters"] ?? [:]))
        }
        conversation.system = body["instructions"]?.string ?? ""
        conversation.outputSchema = body["text"]?["format"]?["schema"]
        conversation.messageCount = items.count
        var unanswered = Set<String>()
        var hasReasoning = false
        for item in items {
            let id = item["call_id"]?.string ?? ""
            switch item["type"]?.string ?? "message" {
            case "message" where item["role"] == "user":
                try require(unanswered.isEmpty, "tool calls lack their results: \(unanswered)")
                conversation.prompts.append(item["content"].flatMap(OpenAIDialect.text) ?? "")
                conversation.results = []
                hasReasoning = false
            case "message": break
            case "reasoning":
                hasReasoning = signer.verify(item["encrypted_content"], of: item["id"]?.string ?? "")
                try require(hasReasoning, "the encrypted content is missing or changed")
            case "function_call":
                try require(hasReasoning || !id.hasPrefix(Self.idPrefix), "\(id) lacks its reasoning")
                unanswered.insert(id)
            case "function_call_output":
                try require(unanswered.remove(id) != nil, "no tool call has the ID \(id)")
                conversation.results.append(item["output"].flatMap(OpenAIDialect.text) ?? "")
            default: throw Rejection(message: "invalid item: \(item)")
            }
        }
        try require(unanswered.isEmpty, "tool calls lack their results: \(unanswered)")
        return conversation
    }

    func events(_ generation: Generation, for body: RawJSON) -> [StreamEvent] {
        let response = document(generation)
        var events = [
            event(
                "response.created",
                ["response": response.merging(["output": .array([]), "status": "in_progress"])])
        ]
        for (index, item) in output(generation).enumerated() {
            func add(_ type: String, _ members: RawJSON) {
                let place: RawJSON = [
                    "output_index": .integer(index), "item_id": item["id"], "content_index": 0,
                    "summary_index": 0, "sequence_number": .integer(events.count), "logprobs": .array([]),
                ]
                events.append(event("response.\(type)", place.merging(members)))
            }
            let (member, delta, text): (String, String, String?) =
                switch item["type"]?.string {
                case "message": ("content", "output_text", generation.text)
                case "reasoning": ("summary", "reasoning_summary_text", generation.reply.reasoning)
                default: ("arguments", "function_call_arguments", item["arguments"]?.string)
                }
            add(
                "output_item.added",
                ["item": item.merging(.object([(member, member == "arguments" ? .string("") : .array([]))]))])
            if member == "content" { add("content_part.added", ["part": part("")]) }
            for piece in Generation.chunks(text ?? "") { add("\(delta).delta", ["delta": piece]) }
            add("output_item.done", ["item": item])
        }
        var last = event("response.\(response["status"]?.string ?? "")", ["response": response])
        last.isFinish = true
        return events + [last]
    }

    func document(_ generation: Generation) -> RawJSON {
        let isCut = generation.reply.isTruncated == true
        let usage: RawJSON = [
            "input_tokens": .integer(generation.inputTokens),
            "output_tokens": .integer(generation.outputTokens),
            "total_tokens": .integer(generation.inputTokens + generation.outputTokens),
            "input_tokens_details": ["cached_tokens": 0, "cache_write_tokens": 0],
            "output_tokens_details": ["reasoning_tokens": 0],
        ]
        let details: RawJSON = ["reason": "max_output_tokens"]
        return [
            "id": .string("resp_\(generation.id)"), "object": "response", "created_at": 1_782_896_400,
            "model": generation.model, "status": .string(isCut ? "incomplete" : "completed"),
            "incomplete_details": isCut ? details : nil, "output": .array(output(generation)), "usage": usage,
            "parallel_tool_calls": true, "tool_choice": "auto", "tools": .array([]),
        ]
    }

    private func output(_ generation: Generation) -> [RawJSON] {
        var items: [RawJSON] = []
        if !generation.calls.isEmpty || generation.reply.reasoning != nil {
            let id = "rs_\(generation.id)"
            let summary: RawJSON = [
                "type": "summary_text", "text": .string(generation.reply.reasoning ?? ""),
            ]
            items.append([
                "type": "reasoning", "id": .string(id), "summary": .array([summary]),
                "encrypted_content": signer.signature(of: id),
            ])
        }
        if !generation.text.isEmpty {
            items.append([
                "type": "message", "id": .string("msg_\(generation.id)"), "role": "assistant",
                "status": "completed", "content": .array([part(generation.text)]),
            ])
        }
        for (place, call) in generation.calls.enumerated() {
            let id = "\(generation.id)_\(place)"
            items.append([
                "type": "function_call", "id": .string("fc_" + id), "call_id": .string(Self.idPrefix + id),
                "name": .string(call.name), "arguments": .string(call.arguments),
            ])
        }
        return items
    }

    private func part(_ text: String) -> RawJSON {
        ["type": "output_text", "text": .string(text), "annotations": .array([])]
    }

    private func event(_ type: String, _ members: RawJSON) -> StreamEvent {
        StreamEvent(
            name: type, data: members.merging(["type": .string(type)]).description,
            isContent: type.hasSuffix(".delta"))
    }
}
