import ApusModels

/// Writes the body of a streamed, stateless request to the OpenAI Responses API.
package struct ResponsesRequest {
    /// The provider name that marks stored `ProviderFields` as belonging to this API.
    static let provider: String = "openai-responses"

    private let model: String
    private let extraBody: RawJSON
    private let cachesSystemPrompt: Bool

    package init(model: String, extraBody: RawJSON = [:], cachesSystemPrompt: Bool = false) {
        self.cachesSystemPrompt = cachesSystemPrompt
        self.model = model
        self.extraBody = extraBody
    }

    package func body(of request: ModelRequest) -> RawJSON {
        let hasTools = !request.tools.isEmpty
        var instructions = request.system
        var input = request.messages.flatMap { Self.items(of: $0, in: request) }
        let prompt = SystemPrompt(request)
        if cachesSystemPrompt, prompt.hasSharedText, extraBody["instructions"] == nil {
            // Only a content block can have a breakpoint.
            let content = prompt.blocks(
                ofType: "input_text", marker: ["prompt_cache_breakpoint": ["mode": "explicit"]])
            input.insert(["role": "developer", "content": content], at: 0)
            instructions = nil
        }
        return .body(
            [
                ("model", .string(model)), ("instructions", instructions.map(RawJSON.string)),
                ("input", .array(input)),
                ("stream", .boolean(true)),
                ("store", .boolean(false)), ("include", .array(["reasoning.encrypted_content"])),
                ("tools", hasTools ? .array(request.tools.map(Self.tool)) : nil),
                ("tool_choice", hasTools ? Self.toolChoice(request.toolChoice) : nil),
                ("text", request.outputSchema.map(Self.responseFormat)),
                ("max_output_tokens", request.outputTokensMax.map(RawJSON.integer)),
                ("temperature", request.temperature.map(RawJSON.number)),
            ], adding: extraBody)
    }

    private static func items(of message: ChatMessage, in request: ModelRequest) -> [RawJSON] {
        // Send a user message as one item, because some servers treat each item as a turn.
        if message.role == .user, message.toolResults.isEmpty {
            let content = request.content(message.text, files: message.files, as: \.responsesPart)
            return [["role": "user", "content": content ?? RawJSON.string(message.text)]]
        }
        var items: [RawJSON] = []
        for part in GeneratedImage.restoringCalls(in: message.parts, from: request) {
            switch part {
            case .text(let text) where !text.isEmpty && text != ChatMessage.separator:
                // The type is optional for OpenAI, but llama.cpp rejects an assistant's message without it.
                items.append([
                    "type": "message", "role": .string(message.role == .assistant ? "assistant" : "user"),
                    "content": .string(text),
                ])
            case .reasoning(let reasoning):
                // Skip reasoning without content. With `store: false`, the provider cannot look it up by ID.
                let item = reasoning.providerFields.json(for: provider)
                if item["encrypted_content"] != nil || item["content"] ?? [] != [] { items.append(item) }
            case .toolCall(let call):
                let item: RawJSON = [
                    "type": "function_call", "call_id": .string(call.id), "name": .string(call.name),
                    "arguments": .string(call.argumentsObject.description),
                ]
                items.append(item.merging(call.providerFields.json(for: provider)))
            case .toolResult(let result):
                let output = result.isError ? "Error: \(result.content)" : result.content
                items.append([
                    "type": "function_call_output", "call_id": .string(result.callID),
                    "output": request.content(output, files: result.files, as: \.responsesPart)
                        ?? .string(output),
                ])
            case .opaque(let fields) where fields.provider == provider:
                // Fields without a type, such as `phase`, belong to the preceding text.
                if fields.json["type"] != nil {
                    items.append(fields.json)
                } else if items.last?["role"] == "assistant", let text = items.popLast() {
                    items.append(text.merging(["phase": fields.json["phase"]]))
                }
            case .text, .opaque:
                guard let blob = part.blob else { continue }
                items.append(["role": "user", "content": [FileContent(blob, in: request).responsesPart]])
            }
        }
        // Remove trailing reasoning items, because the API requires another item after each one.
        while items.last?["type"] == "reasoning" { items.removeLast() }
        return items
    }

    /// Returns the `strict` flag for a schema. The flag is always sent, because the API otherwise makes
    /// optional fields required.
    private static func strictFlag(_ schema: RawJSON) -> RawJSON {
        .boolean(schema.isEnforceable(allowsOptionalFields: false))
    }

    private static func tool(_ tool: ToolDefinition) -> RawJSON {
        [
            "type": "function", "name": .string(tool.name), "description": .string(tool.description),
            "parameters": tool.portableSchema, "strict": strictFlag(tool.inputSchema),
        ]
    }

    private static func responseFormat(_ schema: RawJSON) -> RawJSON {
        ["format": ["type": "json_schema", "name": "output", "schema": schema, "strict": strictFlag(schema)]]
    }

    private static func toolChoice(_ choice: ModelRequest.ToolChoice) -> RawJSON? {
        guard case .tool(let name) = choice else { return OpenAIRequest.toolChoice(choice) }
        return ["type": "function", "name": .string(name)]
    }
}
