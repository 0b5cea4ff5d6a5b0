import ApusBase
import ApusModels

/// Decodes a stream of the Anthropic messages API.
package struct AnthropicDecoder: ResponseDecoder {
    package private(set) var hasEnded = false
    private var limits = ResponseLimits()
    private var blocks: [AnthropicBlock] = []
    /// Maps the server's block index to a position in `blocks`.
    private var blockPositions: [Int: Int] = [:]
    private var stopReason: String?
    private var stopDetails: RawJSON?
    private var containerID: RawJSON?
    /// The token counts so far, by field name. They are kept because `message_delta` may omit some fields.
    private var tokenCounts: [String: Int] = [:]

    package init() {}

    package mutating func consume(_ event: ServerSentEvent) throws(ModelError) -> [ModelDelta] {
        guard !hasEnded, event.name == "message" || Self.knownEvents.contains(event.name) else { return [] }
        let json = try limits.countAndParse(event: event)
        let fields = json.fields
        switch fields["type"]?.string ?? event.name {
        case "message_start":
            guard blocks.isEmpty else { throw ModelError(.invalidResponse, "the message started twice") }
            // Read the message's content too. If server-side code called the tool (a programmatic tool call),
            // this event contains the complete message.
            let message = fields["message"]?.fields ?? [:]
            stopReason = message["stop_reason"]?.nonEmptyString
            stopDetails = message["stop_details"]
            containerID = message["container"]?["id"]
            var deltas = updateUsage(message["usage"])
            for (index, block) in (message["content"]?.elements ?? []).enumerated() {
                deltas += try startBlock(block, at: index)
            }
            return deltas
        case "content_block_stop" where fields["incomplete"] == true:
            // The provider has withdrawn the block, and may reuse its index.
            if let place = fields["index"]?.integer.flatMap({ blockPositions.removeValue(forKey: $0) }) {
                blocks[place].isIncomplete = true
            }
        case "content_block_start":
            return try startBlock(fields["content_block"], at: fields["index"]?.integer)
        case "content_block_delta":
            guard let place = fields["index"]?.integer.flatMap({ blockPositions[$0] }) else {
                throw ModelError(.invalidResponse, "a delta belongs to a content block that has not started")
            }
            guard
                blocks[place].type != "text" || !blocks[(place + 1)...].contains(where: { $0.type == "text" })
            else { throw ModelError(.invalidResponse, "two text blocks are interleaved") }
            return blocks[place].consume(fields["delta"]?.fields ?? [:])
        case "message_delta":
            stopReason = fields["delta"]?["stop_reason"]?.nonEmptyString ?? stopReason
            stopDetails = fields["delta"]?["stop_details"] ?? stopDetails
            containerID = fields["delta"]?["container"]?["id"] ?? containerID
            return updateUsage(fields["usage"])
        case "message_stop": hasEnded = true
        case "error": throw ModelError(body: json.bytes, status: nil)
        default: break
        }
        return []
    }

    private static let knownEvents: Set = [
        "message_start", "content_block_start", "content_block_delta", "message_delta", "message_stop",
        "error", "content_block_stop",
    ]

    private mutating func startBlock(_ json: RawJSON?, at index: Int?) throws(ModelError) -> [ModelDelta] {
        guard let json, let index, var block = AnthropicBlock(json), blockPositions[index] == nil,
            block.callID == nil || !blocks.contains(where: { $0.callID == block.callID })
        else { throw ModelError(.invalidResponse, "a content block is incomplete or repeated") }
        try ResponseLimits.check(parts: blocks.count + 1)
        if let lastText = blocks.lastIndex(where: \.hasText) {
            // A fallback model continues the sentence of the model that it replaces.
            let between = Set(blocks[lastText...].map(\.type))
            block.startsPassage = between != ["text"] && !between.contains("fallback")
        }
        let deltas = block.start()
        blockPositions[index] = blocks.count
        blocks.append(block)
        return deltas
    }

    private mutating func updateUsage(_ json: RawJSON?) -> [ModelDelta] {
        guard let fields = json?.fields else { return [] }
        let iterations = fields["iterations"]?.elements ?? []
        for name in Self.inputCounters + ["output_tokens"] {
            // The top-level token counts exclude server-side compaction, so use the sum over
            // `usage.iterations` if it is larger.
            let total = iterations.reduce(0) { $0 + ($1[name]?.tokenCount ?? 0) }
            tokenCounts[name] = max(
                tokenCounts[name] ?? 0, fields[name]?.tokenCount ?? 0, min(total, 1 << 30))
        }
        tokenCounts["thinking"] =
            fields["output_tokens_details"]?["thinking_tokens"]?.tokenCount ?? tokenCounts["thinking"]
        return [.usage(usage)]
    }

    /// The counters that add up to the total input. `input_tokens` alone excludes cached tokens.
    private static let inputCounters = [
        "input_tokens", "cache_creation_input_tokens", "cache_read_input_tokens",
    ]

    private var usage: TokenUsage {
        TokenUsage(
            inputTokens: Self.inputCounters.compactMap { tokenCounts[$0] }.reduce(0, +),
            outputTokens: tokenCounts["output_tokens"] ?? 0,
            cachedInputTokens: tokenCounts["cache_read_input_tokens"] ?? 0
        ).withReasoningTokens(tokenCounts["thinking"])
            .withCacheWriteTokens(tokenCounts["cache_creation_input_tokens"])
    }

    package func response() throws(ModelError) -> ModelResponse {
        guard let stopReason else { throw ModelError(.interrupted, "the stream ended without a stop reason") }
        let reason = try ReplyTable.finishReason(stopReason)
        let fallback = blocks.lastIndex { $0.type == "fallback" } ?? 0
        let valid: [AnthropicBlock] =
            blocks[..<fallback].filter { $0.survivesFallback(in: blocks) } + blocks[fallback...]
        var parts = valid.flatMap { $0.parts(isTruncated: !reason.isNormal) }
        if let containerID {
            parts.append(
                .opaque(
                    ProviderFields(provider: AnthropicRequest.containerProvider, json: ["id": containerID])))
        }
        let details = [stopReason] + ["category", "explanation"].compactMap { stopDetails?[$0]?.string }
        var response = ModelResponse(
            parts: parts, reason: reason, detail: details.joined(separator: ": "), usage: usage)
        if case .paused = ReplyTable.finish(stopReason), response.message.toolCalls.isEmpty {
            response.isPaused = true
        }
        return response
    }
}
