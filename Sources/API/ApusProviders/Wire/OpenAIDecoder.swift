import ApusBase
import ApusModels

/// Decodes a chat completions stream, including the dialects of Gemini, Ollama, vLLM and llama.cpp.
package struct OpenAIDecoder: ResponseDecoder {
    package private(set) var hasEnded = false
    private var limits = ResponseLimits()
    private var text = StreamedText()
    private var reasoning = StreamedText()
    private var reasoningName: String?
    private var calls: OpenAIToolCalls
    private var unknownFields = UnknownFields()
    private var otherContent: [MessagePart] = []
    /// The cited URLs, which Perplexity and xAI list beside the choices.
    private var citations: RawJSON?
    private var hasRefused = false
    private var finishReason: String?
    private var usage = TokenUsage()

    /// Creates a decoder. `idPrefix` begins the IDs generated for tool calls that arrive without an ID.
    package init(idPrefix: String = "call") { calls = OpenAIToolCalls(idPrefix: idPrefix) }

    package mutating func consume(_ event: ServerSentEvent) throws(ModelError) -> [ModelDelta] {
        if event.data.hasPrefix("[DONE]") { hasEnded = true }
        guard !hasEnded, !event.data.isEmpty, ["message", "error"].contains(event.name) else { return [] }
        let json = try limits.countAndParse(event: event)
        let chunk = (json.elements?.first ?? json).fields
        guard chunk["error"] == nil, event.name != "error" else {
            throw ModelError(body: json.bytes, status: nil)
        }
        var deltas: [ModelDelta] = []
        if let choice = chunk["choices"]?.elements?.first?.fields {
            if let error = choice["error"] { throw ModelError(body: error.bytes, status: nil) }
            if let delta = choice["delta"] { deltas = try consume(delta: delta) }
            finishReason = choice["finish_reason"]?.nonEmptyString ?? finishReason
        }
        citations = chunk["citations"] ?? citations
        if let counts = chunk["usage"]?.fields {
            usage.update(from: counts, input: "prompt_tokens", output: "completion_tokens")
            deltas.append(.usage(usage))
        }
        return deltas
    }

    private mutating func consume(delta json: RawJSON) throws(ModelError) -> [ModelDelta] {
        let delta = json.fields
        var deltas: [ModelDelta] = []
        // Use only the first field that is present, because vLLM sends the same reasoning in both.
        if let name = ["reasoning_content", "reasoning"].first(where: { delta[$0] ?? "" != "" }) {
            reasoningName = name
            let piece = reasoning.append(delta[name])
            if !piece.isEmpty { deltas.append(.reasoning(piece)) }
        }
        var piece = text.append(delta["content"])
        for part in delta["content"].map({ $0.isObject ? [$0] : $0.elements ?? [] }) ?? [] {
            switch part["type"]?.string ?? "" {
            case "text": piece += text.append(part["text"])
            case "thinking":
                let thoughts = part["thinking"]?.elements?.map { $0["text"] } ?? [part["thinking"]]
                deltas += thoughts.map { reasoning.append($0) }.filter { !$0.isEmpty }.map(
                    ModelDelta.reasoning)
            default: try storeOpaque(part)
            }
        }
        for name in ["annotations", "audio"] where delta[name] ?? [] != [] {
            try storeOpaque(.object([(name, delta[name])]))
        }
        guard delta["function_call"]?["name"]?.nonEmptyString == nil else {
            throw ModelError(.invalidResponse, "the server sent a function_call instead of tool_calls")
        }
        if let refusal = delta["refusal"], refusal != "" {
            hasRefused = true
            piece += text.append(refusal)
        }
        if !piece.isEmpty { deltas.append(.text(piece)) }
        for call in delta["tool_calls"]?.elements ?? [] { deltas += try calls.consume(call) }
        if !Self.knownNames.isSuperset(of: delta.keys) { unknownFields.merge(json, except: Self.knownNames) }
        return deltas
    }

    /// Stores response content that must not be sent back in a later request, such as a citation.
    private mutating func storeOpaque(_ json: RawJSON) throws(ModelError) {
        otherContent.append(.opaque(ProviderFields(provider: "openai-output", json: json)))
        try ResponseLimits.check(parts: otherContent.count)
    }

    /// The delta members to exclude from `unknownFields`. Either the decoder interprets them, or servers
    /// reject them when they are sent back in a request.
    private static let knownNames: Set = [
        "role", "content", "refusal", "reasoning", "reasoning_content", "tool_calls", "function_call",
        "annotations", "audio", "index", "channel", "token_id", "token_ids",
    ]

    package func response() throws(ModelError) -> ModelResponse {
        // Some servers omit the finish reason. Assume "stop" if both the usage and `[DONE]` have arrived.
        guard
            let finishReason = finishReason?.lowercased()
                ?? (hasEnded && usage.outputTokens > 0 ? "stop" : nil)
        else {
            throw ModelError(.interrupted, "the stream ended without a finish reason")
        }
        let reason = hasRefused ? .contentFilter : try ReplyTable.finishReason(finishReason)
        let toolCalls = try calls.toolCalls(isTruncated: reason != .stop)
        var parts: [MessagePart] = []
        if !reasoning.text.isEmpty {
            let fields = reasoningName.map {
                ProviderFields(provider: OpenAIRequest.provider, json: ["field": .string($0)])
            }
            parts.append(.reasoning(Reasoning(text: reasoning.text, providerFields: fields)))
        }
        if !text.text.isEmpty { parts.append(.text(text.text)) }
        parts += toolCalls.map(MessagePart.toolCall)
        if let fields = unknownFields.providerFields(OpenAIRequest.provider) { parts.append(.opaque(fields)) }
        if let citations {
            parts.append(.opaque(ProviderFields(provider: "openai-output", json: ["citations": citations])))
        }
        return ModelResponse(
            parts: parts + otherContent, reason: reason, detail: hasRefused ? nil : finishReason, usage: usage
        )
    }
}

extension TokenUsage {
    /// Updates the counts from a usage object. `input` and `output` name the counters, which differ between
    /// the two OpenAI APIs.
    mutating func update(from counts: [String: RawJSON], input: String, output: String) {
        inputTokens = counts[input]?.tokenCount ?? inputTokens
        cachedInputTokens = counts["\(input)_details"]?["cached_tokens"]?.tokenCount ?? cachedInputTokens
        // xAI and Gemini count reasoning tokens only in `total_tokens`, so use the total minus the input if
        // that exceeds the reported output.
        let visible = counts[output]?.tokenCount ?? outputTokens
        outputTokens = max(visible, (counts["total_tokens"]?.tokenCount ?? 0) - inputTokens)
        let hidden = counts["\(output)_details"]?["reasoning_tokens"]?.tokenCount ?? outputTokens - visible
        if hidden > outputTokens { outputTokens += hidden }
        let written = counts["\(input)_details"]?["cache_write_tokens"]?.tokenCount ?? cacheWriteTokens
        self = withReasoningTokens(hidden).withCacheWriteTokens(written)
    }
}
