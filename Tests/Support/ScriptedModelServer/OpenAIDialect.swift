import ApusModels
import ApusStubServer

/// OpenAI chat completions, with Gemini's thought signatures on tool calls.
struct OpenAIDialect: ModelDialect {
    static let name = "openai"
    private static let idPrefix = "call_scripted_"
    let signer: Signer

    func apiKey(of request: StubRequest) -> String? {
        request.headers["authorization"].map { String($0.trimmingPrefix("Bearer ")) }
    }

    // MARK: Requests

    func validate(_ body: RawJSON, of request: StubRequest) throws(Rejection) -> Conversation {
        var conversation = Conversation()
        let messages = body["messages"]?.elements ?? []
        try require(!messages.isEmpty, "messages must be a non-empty array")
        try require(body["stream_options"] == nil || body["stream"] == true, "stream_options requires stream")
        try require(body["tools"] != [], "tools must not be an empty array")
        try require(body["tool_choice"] == nil || body["tools"] != nil, "tool_choice requires tools")
        for tool in body["tools"]?.elements ?? [] {
            let name = tool["function"]?["name"]?.string
            let schema = tool["function"]?["parameters"]
            try require(
                tool["type"] == "function" && isIdentifier(name, lengthMax: 64), "invalid tool: \(tool)")
            try require(schema?["type"] == "object", "the parameters of a tool must have the type object")
            if body["tool_choice"] != "none" { conversation.tools.append((name ?? "", schema ?? [:])) }
        }
        conversation.outputSchema = body["response_format"]?["json_schema"]?["schema"]
        conversation.messageCount = messages.count
        var unanswered: [String] = []
        for (index, message) in messages.enumerated() {
            let role = message["role"]?.string ?? ""
            let text = message["content"].flatMap(Self.text)
            try require(role == "tool" || unanswered.isEmpty, "tool calls lack their results: \(unanswered)")
            try require(text != nil || message["tool_calls"] != nil, "messages.\(index) has no content")
            switch role {
            case "system", "developer": conversation.system += text ?? ""
            case "user":
                conversation.prompts = conversation.prompts + [text ?? ""]
                conversation.results = []
            case "assistant": unanswered = try callIDs(of: message)
            case "tool":
                guard let place = unanswered.firstIndex(of: message["tool_call_id"]?.string ?? "") else {
                    throw Rejection(message: "messages.\(index) is not the result of a preceding tool call")
                }
                unanswered.remove(at: place)
                conversation.results.append(text ?? "")
            default: throw Rejection(message: "messages.\(index) has the invalid role \"\(role)\"")
            }
        }
        try require(unanswered.isEmpty, "tool calls lack their results: \(unanswered)")
        return conversation
    }

    static func text(of content: RawJSON) -> String? {
        content.string ?? content.elements?.compactMap { $0["text"]?.string }.joined()
    }

    private func callIDs(of message: RawJSON) throws(Rejection) -> [String] {
        try require(message["tool_calls"] != [], "tool_calls must not be an empty array")
        var ids: [String] = []
        for call in message["tool_calls"]?.elements ?? [] {
            let id = call["id"]?.string ?? ""
            try require(!id.isEmpty && !ids.contains(id), "the tool call ID \"\(id)\" is empty or repeated")
            try require(
                call["type"] == "function" && call["function"]?["name"] != nil, "invalid call: \(call)")
            let arguments = call["function"]?["arguments"]?.string.flatMap(RawJSON.init(parsing:))
            try require(arguments?.isObject == true, "the arguments of \(id) are not a JSON object")
            let signature = call["extra_content"]?["google"]?["thought_signature"]
            try require(
                !id.hasPrefix(Self.idPrefix) || signer.verify(signature, of: id),
                "the thought signature of \(id) is missing or changed")
            ids.append(id)
        }
        return ids
    }

    // MARK: Errors

    func contextRejection(tokens: Int, limit: Int) -> Rejection {
        Rejection(message: "\(tokens) tokens exceed the limit of \(limit)", code: "context_length_exceeded")
    }

    func error(_ rejection: Rejection) -> RawJSON {
        let type: RawJSON = rejection.status < 500 ? "invalid_request_error" : "server_error"
        let code = rejection.code.map(RawJSON.string) ?? .null
        return ["error": ["message": .string(rejection.message), "type": type, "param": .null, "code": code]]
    }

    var errorEvent: StreamEvent {
        StreamEvent(data: error(Rejection(message: "scripted failure", status: 500)).description)
    }

    // MARK: Responses

    func events(_ generation: Generation, for body: RawJSON) -> [StreamEvent] {
        func chunk(_ delta: RawJSON, isContent: Bool = true, finish: RawJSON = .null) -> StreamEvent {
            let choice: RawJSON = ["index": 0, "delta": delta, "finish_reason": finish]
            let json = envelope(generation, "chat.completion.chunk", choices: [choice], usage: nil)
            return StreamEvent(data: json.description, isContent: isContent, isFinish: !finish.isNull)
        }
        var events = [chunk(["role": "assistant", "content": .null], isContent: false)]
        events += Generation.chunks(generation.reply.reasoning ?? "").map { chunk(["reasoning_content": $0]) }
        events += Generation.chunks(generation.text).map { chunk(["content": $0]) }
        for (index, call) in generation.calls.enumerated() {
            let start = self.call(generation, index, arguments: "", index: .integer(index))
            events.append(chunk(["tool_calls": .array([start])], isContent: false))
            for piece in Generation.chunks(call.arguments) {
                let more: RawJSON = ["index": .integer(index), "function": ["arguments": piece]]
                events.append(chunk(["tool_calls": .array([more])]))
            }
        }
        events.append(chunk([:], isContent: false, finish: finishReason(generation)))
        if body["stream_options"]?["include_usage"] == true {
            let last = envelope(generation, "chat.completion.chunk", choices: [], usage: usage(generation))
            events.append(StreamEvent(data: last.description))
        }
        return events + [StreamEvent(data: "[DONE]")]
    }

    func document(_ generation: Generation) -> RawJSON {
        let calls = generation.calls.enumerated().map { call(generation, $0, arguments: $1.arguments) }
        let message: RawJSON = [
            "role": "assistant", "content": generation.reply.text.map(RawJSON.string) ?? .null,
            "tool_calls": calls.isEmpty ? nil : .array(calls),
        ]
        let choice: RawJSON = ["index": 0, "message": message, "finish_reason": finishReason(generation)]
        return envelope(generation, "chat.completion", choices: [choice], usage: usage(generation))
    }

    private func call(
        _ generation: Generation, _ place: Int, arguments: String, index: RawJSON? = nil
    ) -> RawJSON {
        let id = "\(Self.idPrefix)\(generation.id)_\(place)"
        let function: RawJSON = [
            "name": .string(generation.calls[place].name), "arguments": .string(arguments),
        ]
        let extra: RawJSON = ["google": ["thought_signature": signer.signature(of: id)]]
        return [
            "index": index, "id": .string(id), "type": "function", "function": function,
            "extra_content": extra,
        ]
    }

    private func finishReason(_ generation: Generation) -> RawJSON {
        generation.reply.isTruncated == true ? "length" : generation.calls.isEmpty ? "stop" : "tool_calls"
    }

    private func usage(_ generation: Generation) -> RawJSON {
        let input = generation.inputTokens
        let output = generation.outputTokens
        return [
            "prompt_tokens": .integer(input), "completion_tokens": .integer(output),
            "total_tokens": .integer(input + output),
        ]
    }

    private func envelope(
        _ generation: Generation, _ type: RawJSON, choices: [RawJSON], usage: RawJSON?
    ) -> RawJSON {
        [
            "id": .string("chatcmpl-\(generation.id)"), "object": type, "created": 1_782_896_400,
            "model": generation.model, "choices": .array(choices), "usage": usage,
        ]
    }
}
