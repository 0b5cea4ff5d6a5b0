import ApusBase
import ApusModels

/// Decodes a stream of the OpenAI Responses API.
///
/// The final message is built from the completed output items. Delta events provide the live output.
package struct ResponsesDecoder: ResponseDecoder {
    private var limits: ResponseLimits = .init()
    private var text: StreamedText = .init()
    private var reasoning: StreamedText = .init()
    private var items: [RawJSON] = []
    private var startedCalls: [(index: RawJSON?, id: String)] = []
    /// Whether the next text belongs to another message than the text so far.
    private var needsSeparator: Bool = false
    private var result: ModelResponse?

    package init() {}

    package var hasEnded: Bool { result != nil }

    package mutating func consume(_ event: ServerSentEvent) throws(ModelError) -> [ModelDelta] {
        guard !hasEnded, !event.data.isEmpty, !event.data.hasPrefix("[DONE]") else { return [] }
        let json = try limits.countAndParse(event: event)
        let fields = json.fields
        switch fields["type"]?.string ?? event.name {
        case "response.output_text.delta", "response.refusal.delta":
            guard fields["delta"]?.nonEmptyString != nil else { return [] }
            let separator = text.append(text: needsSeparator ? ChatMessage.separator : "")
            needsSeparator = false
            return [.text(separator + text.append(fields["delta"]))]
        case "response.reasoning_summary_text.delta", "response.reasoning_text.delta":
            return [.reasoning(reasoning.append(fields["delta"]))]
        case "response.reasoning_summary_part.added" where (fields["summary_index"]?.integer ?? 0) > 0:
            return [.reasoning(reasoning.append(text: "\n\n"))]
        case "response.output_item.added":
            try ResponseLimits.check(parts: startedCalls.count + 1)
            return fields["item"].flatMap { Self.toolCall($0, isTruncated: false) }.map {
                start($0, at: fields["output_index"])
            } ?? []
        case "response.function_call_arguments.delta":
            guard let call = startedCalls.last(where: { $0.index == fields["output_index"] }),
                let piece = fields["delta"]?.nonEmptyString
            else { return [] }
            return [.toolCallArguments(id: call.id, text: piece)]
        case "response.output_item.done":
            try ResponseLimits.check(parts: items.count + 1)
            if let item = fields["item"] { items.append(item) }
            if items.last?["type"] == "message", !text.text.isEmpty { needsSeparator = true }
        case "response.completed": return try finish(fields["response"]?.fields ?? [:], isComplete: true)
        case "response.incomplete": return try finish(fields["response"]?.fields ?? [:], isComplete: false)
        case "response.failed": throw ModelError(body: (fields["response"] ?? json).bytes, status: nil)
        case _ where fields["error"] != nil, "error": throw ModelError(body: json.bytes, status: nil)
        default: break
        }
        return []
    }

    package func response() throws(ModelError) -> ModelResponse {
        guard let result else { throw ModelError(.interrupted, "the stream ended without a final status") }
        return result
    }

    private mutating func start(_ call: ToolCall, at index: RawJSON?) -> [ModelDelta] {
        guard !startedCalls.contains(where: { $0.id == call.id }) else { return [] }
        startedCalls.append((index, call.id))
        return [.toolCallStart(id: call.id, name: call.name)]
    }

    private mutating func finish(
        _ response: [String: RawJSON], isComplete: Bool
    ) throws(ModelError) -> [ModelDelta] {
        // Prefer the final event's output items, unless the server omitted some of them.
        if let output = response["output"]?.elements, output.count >= items.count { items = output }
        try ResponseLimits.check(parts: items.count)
        let hasRefused = items.contains {
            $0["content"]?.elements?.contains { $0["type"] == "refusal" } ?? false
        }
        let detail = response["incomplete_details"]?["reason"]?.nonEmptyString
        let isWhole = isComplete && response["status"] ?? "completed" == "completed"
        let reason =
            hasRefused ? .contentFilter : try ReplyTable.finishReason(detail ?? (isWhole ? "stop" : "other"))
        var message = message(isTruncated: reason != .stop)
        if message.text.isEmpty, !text.text.isEmpty { message.parts.append(.text(text.text)) }
        let calls = message.toolCalls
        var deltas = calls.flatMap { start($0, at: nil) }
        guard message.text.utf8.starts(with: text.text.utf8),
            startedCalls.map(\.id).sorted() == calls.map(\.id).sorted()
        else {
            // A filter can withdraw streamed output. That is a refusal, which must not be retried.
            let empty = ModelResponse(parts: [], reason: reason, detail: detail, usage: TokenUsage())
            if reason == .contentFilter, let refusal = empty.failure { throw refusal }
            throw ModelError(.invalidResponse, "the final output differs from the streamed output")
        }
        let rest = String(decoding: message.text.utf8.dropFirst(text.text.utf8.count), as: UTF8.self)
        if !rest.isEmpty { deltas.append(.text(rest)) }
        var usage = TokenUsage()
        usage.update(from: response["usage"]?.fields ?? [:], input: "input_tokens", output: "output_tokens")
        result = ModelResponse(parts: message.parts, reason: reason, detail: detail, usage: usage)
        return deltas + [.usage(usage)]
    }

    /// Converts the output items, and separates the texts of their messages.
    private func message(isTruncated: Bool) -> ChatMessage {
        var message = ChatMessage(role: .assistant, parts: [])
        var textBytes = 0
        for part in items.flatMap({ Self.parts(of: $0, isTruncated: isTruncated) }) {
            if case .text(let passage) = part {
                // The text must equal the deltas, which have no separator if the server did not end the item.
                let streamed = text.text.utf8.dropFirst(textBytes)
                if textBytes > 0, streamed.isEmpty || streamed.starts(with: ChatMessage.separator.utf8) {
                    message.parts.append(.text(ChatMessage.separator))
                    textBytes += ChatMessage.separator.utf8.count
                }
                textBytes += passage.utf8.count
            }
            message.parts.append(part)
        }
        return message
    }

    private static func toolCall(_ item: RawJSON, isTruncated isCutShort: Bool) -> ToolCall? {
        let fields = item.fields
        guard fields["type"] == "function_call", let name = fields["name"]?.string,
            let id = (fields["call_id"] ?? fields["id"])?.string
        else { return nil }
        var unknown = UnknownFields()
        unknown.merge(item, except: ["type", "id", "call_id", "name", "arguments", "status"])
        return ToolCall(
            id: id, name: name, streamed: fields["arguments"].map { $0.string ?? $0.description } ?? "",
            isCutShort: isCutShort, fields: unknown.providerFields(ResponsesRequest.provider))
    }

    private static func parts(of item: RawJSON, isTruncated isCutShort: Bool) -> [MessagePart] {
        func kept(_ json: RawJSON) -> ProviderFields {
            ProviderFields(provider: ResponsesRequest.provider, json: json)
        }
        func text(_ part: RawJSON) -> String? { (part["text"] ?? part["refusal"])?.string }
        if let call = toolCall(item, isTruncated: isCutShort) { return [.toolCall(call)] }
        let content = item["content"]?.elements ?? []
        switch item["type"]?.string {
        case "message":
            let others = content.flatMap { text($0) == nil ? [$0] : $0["annotations"]?.elements ?? [] }
            let whole = content.compactMap(text).joined()
            let phase = whole.isEmpty ? nil : item["phase"]
            let isCommentary = phase != nil && phase != "final_answer"
            let extra: RawJSON = [
                "phase": phase, ChatMessage.commentaryMarker: isCommentary ? .boolean(true) : nil,
                "annotations": others.isEmpty ? nil : .array(others),
            ]
            return (whole.isEmpty ? [] : [.text(whole)]) + (extra == [:] ? [] : [.opaque(kept(extra))])
        case "reasoning":
            let summary = (item["summary"]?.elements ?? []).compactMap(text).joined(separator: "\n\n")
            return [
                .reasoning(
                    Reasoning(text: content.compactMap(text).joined() + summary, providerFields: kept(item)))
            ]
        default: return [.opaque(kept(item))]
        }
    }
}
