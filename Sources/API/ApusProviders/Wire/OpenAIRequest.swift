import ApusBase
import ApusModels

/// Writes the body of a streamed chat completions request.
package struct OpenAIRequest {
    /// The provider name that marks stored `ProviderFields` as belonging to this API.
    static let provider = "openai"

    private let model: String
    private let outputLimitName: String
    private let extraBody: RawJSON
    private let isStrict: Bool

    package init(model: String, outputLimitName: String, extraBody: RawJSON = [:], isStrict: Bool = false) {
        self.isStrict = isStrict
        self.model = model
        self.outputLimitName = outputLimitName
        self.extraBody = extraBody
    }

    package func body(of request: ModelRequest) -> RawJSON {
        let system = request.system.map { Self.message("system", .string($0)) }
        let messages = (system.map { [$0] } ?? []) + Self.messages(of: request).map(signingForeignCalls)
        let hasTools = !request.tools.isEmpty
        return .body(
            [
                ("model", .string(model)), ("messages", .array(messages)), ("stream", .boolean(true)),
                ("stream_options", .object([("include_usage", .boolean(true))])),
                ("tools", hasTools ? .array(request.tools.map(tool)) : nil),
                ("tool_choice", hasTools ? Self.toolChoice(request.toolChoice) : nil),
                ("response_format", request.outputSchema.map(responseFormat)),
                (outputLimitName, request.outputTokensMax.map(RawJSON.integer)),
                ("temperature", request.temperature.map(RawJSON.number)),
            ], adding: extraBody)
    }

    /// Adds Google's placeholder signature to the tool calls of another model. Gemini requires a signature on
    /// the first call of each response.
    private func signingForeignCalls(in message: RawJSON) -> RawJSON {
        guard model.lowercased().contains("gemini"), var calls = message["tool_calls"]?.elements,
            let first = calls.first
        else { return message }
        // Gateways carry the signature in members of their own.
        let hasProviderData =
            !Set(first.fields.keys).isSubset(of: ["id", "type", "function"])
            || message["reasoning_details"] != nil
        guard !hasProviderData else { return message }
        calls[0] = first.merging([
            "extra_content": ["google": ["thought_signature": "skip_thought_signature_validator"]]
        ])
        return message.merging(["tool_calls": .array(calls)])
    }

    private static func message(_ role: RawJSON, _ content: RawJSON) -> RawJSON {
        ["role": role, "content": content]
    }

    /// Replaces the call IDs that a server could reject with nine letters and digits, as Mistral requires.
    /// Other IDs are kept, because some servers store data in them.
    func withValidCallIDs(_ request: ModelRequest) -> ModelRequest {
        let isMistral = ["stral", "mixtral", "pixtral"].contains { model.lowercased().contains($0) }
        var request = request
        var used = Set<String>()
        var replacements = [String: String]()
        func assign(_ id: String) -> String {
            let isPortable = id.count == 9 && id.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber) }
            // The decoder generates IDs such as `call_2_0` if the server sends none.
            let isGenerated = id.hasPrefix("call_") && id.dropFirst(5).allSatisfy { $0.isNumber || $0 == "_" }
            let isTooLong = isStrict && id.count > 40
            let isValid = isPortable || !(isMistral || isGenerated || id.isEmpty || isTooLong)
            var valid = isValid ? id : ""
            var number = 10_000_000 + used.count
            while valid.isEmpty || !used.insert(valid).inserted {
                valid = "c\(number)"
                number = number + 1
            }
            replacements[id] = valid
            return valid
        }
        for index in request.messages.indices {
            request.messages[index].parts = request.messages[index].parts.map { part in
                switch part {
                case .toolCall(var call):
                    call.id = assign(call.id)
                    return .toolCall(call)
                case .toolResult(var result):
                    result.callID = replacements[result.callID] ?? result.callID
                    return .toolResult(result)
                case .text, .reasoning, .opaque: return part
                }
            }
        }
        return request
    }

    private static func messages(of request: ModelRequest) -> [RawJSON] {
        var all = [RawJSON]()
        var files = [Blob]()
        for (index, message) in request.messages.enumerated() {
            all += messages(message, in: request)
            files += message.toolResults.flatMap { $0.files ?? [] }
            // Send the files in a user message after the last result, because tool messages must be
            // consecutive and can contain only text.
            guard request.messages.dropFirst(index + 1).first?.role != .tool,
                let content = request.content(
                    "[The tools returned these files:]", files: files, as: \.completionsPart)
            else { continue }
            // Mistral rejects a user message that directly follows a tool result.
            if all.last?["role"] == "tool" {
                all.append(Self.message("assistant", "[Waiting for the files.]"))
            }
            all.append(Self.message("user", content))
            files = []
        }
        return all
    }

    private static func messages(_ message: ChatMessage, in request: ModelRequest) -> [RawJSON] {
        guard message.role != .assistant else { return assistantMessage(message).map { [$0] } ?? [] }
        let results = message.toolResults.map { result -> RawJSON in
            // Mark a failed call in the text, because the protocol has no error flag.
            let content = result.isError ? "Error: \(result.content)" : result.content
            return ["role": "tool", "tool_call_id": .string(result.callID), "content": .string(content)]
        }
        if let content = request.content(
            message.text, files: message.parts.compactMap(\.blob), as: \.completionsPart)
        {
            return results + [Self.message("user", content)]
        }
        return results + (message.text.isEmpty ? [] : [Self.message("user", .string(message.text))])
    }

    private static func assistantMessage(_ message: ChatMessage) -> RawJSON? {
        let text = message.text
        let calls = message.toolCalls.map(toolCall)
        guard !text.isEmpty || !calls.isEmpty else { return nil }
        var json: RawJSON = [
            "role": "assistant", "content": text.isEmpty ? RawJSON.null : .string(text),
            "tool_calls": calls.isEmpty ? nil : .array(calls),
        ]
        for part in message.parts {
            var extra: RawJSON = [:]
            if case .opaque(let fields) = part, fields.provider == provider { extra = fields.json }
            // Some servers require the reasoning behind a tool call to be sent back in its original field.
            if case .reasoning(let reasoning) = part, !calls.isEmpty,
                let name = reasoning.providerFields.json(for: provider)["field"]?.string
            {
                extra = .object([(name, .string(reasoning.text))])
            }
            json = json.merging(extra)
        }
        return json
    }

    private static func toolCall(_ call: ToolCall) -> RawJSON {
        let function: RawJSON = [
            "name": .string(call.name), "arguments": .string(call.argumentsObject.description),
        ]
        return .object(
            [("id", .string(call.id)), ("type", .string("function")), ("function", function)],
            overriddenBy: call.providerFields.json(for: provider))
    }

    private func strictFlag(_ schema: RawJSON) -> RawJSON? {
        isStrict && schema.isEnforceable(allowsOptionalFields: false) ? .boolean(true) : nil
    }

    private func tool(_ tool: ToolDefinition) -> RawJSON {
        let function: RawJSON = [
            "name": .string(tool.name), "description": .string(tool.description),
            "parameters": tool.portableSchema, "strict": strictFlag(tool.inputSchema),
        ]
        return ["type": "function", "function": function]
    }

    static func toolChoice(_ choice: ModelRequest.ToolChoice) -> RawJSON? {
        switch choice {
        case .automatic: nil
        case .disabled: .string("none")
        case .required: .string("required")
        case .tool(let name): ["type": "function", "function": ["name": .string(name)]]
        }
    }

    private func responseFormat(_ schema: RawJSON) -> RawJSON {
        [
            "type": "json_schema",
            "json_schema": ["name": "output", "schema": schema, "strict": strictFlag(schema)],
        ]
    }
}
