import ApusModels

/// Writes the body of a streamed request to the Anthropic messages API.
package struct AnthropicRequest {
    /// The provider name that marks stored `ProviderFields` as belonging to this API.
    static let provider = "anthropic"
    /// The value of `ProviderFields.provider` for the message part that stores the ID of the server-side tool
    /// container.
    static let containerProvider: String = "anthropic-container"

    private let model: String
    private let defaultOutputTokensMax: Int
    private let extraBody: RawJSON
    private let cachesPrompts: Bool

    package init(
        model: String, defaultOutputTokensMax: Int, extraBody: RawJSON = [:], cachesPrompts: Bool = false
    ) {
        self.cachesPrompts = cachesPrompts
        self.model = model
        self.defaultOutputTokensMax = defaultOutputTokensMax
        self.extraBody = extraBody
    }

    package func body(of request: ModelRequest) -> RawJSON {
        let hasTools = !request.tools.isEmpty
        var prompt = SystemPrompt(request)
        var config: RawJSON?
        if let schema = request.outputSchema, schema.isEnforceable(allowsOptionalFields: true) {
            config = ["format": ["type": "json_schema", "schema": schema]]
        } else if let schema = request.outputSchema {
            // Put the schema in the prompt, because structured output rejects dictionaries and recursion.
            let instruction = "Give your final response as only a JSON value with this schema: \(schema)"
            prompt.append(paragraph: instruction)
        }
        var system: RawJSON? = Self.isBlank(prompt.text) ? nil : .string(prompt.text)
        var tools = request.tools.map(Self.tool)
        // Use the lifetime of automatic caching, because a marker must not precede a longer-lived one.
        let automaticCaching = extraBody["cache_control"]
        let marker: RawJSON = ["cache_control": automaticCaching ?? ["type": "ephemeral"]]
        if cachesPrompts, prompt.hasSharedText {
            system = prompt.blocks(ofType: "text", marker: marker)
        } else if cachesPrompts, extraBody["tools"] == nil, extraBody["system"] == nil,
            let last = tools.popLast()
        {
            tools.append(last.merging(marker))
        }
        // No later request extends a single typed question, so its cache entry would only cost money.
        let isSingleQuestion = request.outputSchema != nil && !hasTools && request.messages.count == 1
        let cachesMessages = cachesPrompts && automaticCaching == nil && !isSingleQuestion
        return .body(
            [
                ("model", .string(model)),
                ("max_tokens", .integer(request.outputTokensMax ?? defaultOutputTokensMax)),
                ("system", system),
                ("messages", .array(Self.messages(of: request, caches: cachesMessages))),
                ("stream", .boolean(true)),
                ("tools", hasTools ? .array(tools) : nil),
                ("tool_choice", hasTools ? Self.toolChoice(request.toolChoice) : nil),
                ("temperature", request.temperature.map(RawJSON.number)),
                ("output_config", config), ("container", Self.container(of: request.messages)),
            ], adding: extraBody)
    }

    /// Returns the ID of the tool container used since the last user message. Older containers are ignored,
    /// because they may have expired.
    private static func container(of messages: [ChatMessage]) -> RawJSON? {
        for case .opaque(let fields) in messages.reversed().prefix(while: { $0.role != .user }).flatMap(
            \.parts)
        where fields.provider == containerProvider {
            return fields.json["id"]
        }
        return nil
    }

    /// Converts messages, and merges consecutive messages with the same role. The API requires all tool
    /// results to be in the message that directly follows their calls.
    private static func messages(of request: ModelRequest, caches: Bool) -> [RawJSON] {
        var turns: [(isAssistant: Bool, blocks: [RawJSON])] = []
        var ids = CallIDs()
        for message in request.messages {
            let isAssistant = message.role == .assistant
            // Skip messages that are empty or contain only reasoning, because the API rejects them. Stopping
            // a generation can produce such a message.
            guard !message.isBlank else { continue }
            if turns.last?.isAssistant != isAssistant { turns.append((isAssistant, [])) }
            turns[turns.count - 1].blocks += blocks(of: message.parts, in: request, ids: &ids)
        }
        // Set `cache_control` on the last block to cache the whole prompt. API gateways do not accept
        // `cache_control` at the top level of the request.
        if caches, turns.last?.isAssistant == false, let last = turns[turns.count - 1].blocks.popLast() {
            turns[turns.count - 1].blocks.append(last.merging(["cache_control": ["type": "ephemeral"]]))
        }
        return turns.map {
            ["role": .string($0.isAssistant ? "assistant" : "user"), "content": .array($0.blocks)]
        }
    }

    private static func blocks(
        of parts: [MessagePart], in request: ModelRequest, ids: inout CallIDs
    ) -> [RawJSON] {
        var results = [RawJSON]()
        var blocks = [RawJSON]()
        for (index, part) in parts.enumerated() {
            switch part {
            case .text(let text) where !isBlank(text):
                var extra: RawJSON = [:]
                // The decoder stores the other members of a text block, such as citations, in the next part.
                if case .opaque(let fields) = parts.dropFirst(index + 1).first, fields.provider == provider,
                    fields.json["type"] == nil
                {
                    extra = fields.json
                }
                blocks.append(block("text", [("text", .string(text))], extra))
            case .reasoning(let reasoning):
                let fields = reasoning.providerFields.json(for: provider)
                guard fields["signature"]?.nonEmptyString != nil else { continue }
                blocks.append(block("thinking", [("thinking", .string(reasoning.text))], fields))
            case .toolCall(let call):
                let id = ids.assign(call.id)
                blocks.append(
                    block(
                        "tool_use",
                        [("id", id), ("name", .string(call.name)), ("input", call.argumentsObject)],
                        call.providerFields.json(for: provider)))
            case .toolResult(let result):
                let content = isBlank(result.content) && result.isError ? "Error" : result.content
                results.append([
                    "type": "tool_result", "tool_use_id": ids[result.callID],
                    "content": request.content(content, files: result.files, as: \.anthropicBlock)
                        ?? (isBlank(content) ? nil : .string(content)),
                    "is_error": result.isError ? .boolean(true) : nil,
                ])
            case .opaque(let fields) where fields.provider == provider && fields.json["type"] != nil:
                blocks.append(fields.json)
            case .text, .opaque:
                if let blob = part.blob { blocks.append(FileContent(blob, in: request).anthropicBlock) }
            }
        }
        return results + blocks
    }

    private static func block(
        _ type: String, _ members: [(name: String, value: RawJSON?)], _ extra: RawJSON
    ) -> RawJSON {
        .object([("type", .string(type))] + members, overriddenBy: extra)
    }

    private static func isBlank(_ text: String) -> Bool { text.allSatisfy(\.isWhitespace) }

    private static func tool(_ tool: ToolDefinition) -> RawJSON {
        [
            "name": .string(tool.name), "description": .string(tool.description),
            "input_schema": tool.portableSchema,
        ]
    }

    private static func toolChoice(_ choice: ModelRequest.ToolChoice) -> RawJSON? {
        switch choice {
        case .automatic: nil
        case .disabled: ["type": "none"]
        case .required: ["type": "any"]
        case .tool(let name): ["type": "tool", "name": .string(name)]
        }
    }
}

/// Adapts the call IDs of other providers, which may repeat or contain characters that Anthropic rejects.
private struct CallIDs {
    private var assignedIDs: [String: String] = [:]
    private var usedIDs: Set<String> = []

    mutating func assign(_ id: String) -> RawJSON {
        var valid = String(id.map { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "-") ? $0 : "_" })
        while valid.isEmpty || !usedIDs.insert(valid).inserted { valid += "_\(usedIDs.count)" }
        assignedIDs[id] = valid
        return .string(valid)
    }

    subscript(id: String) -> RawJSON { .string(assignedIDs[id] ?? id) }
}
