import ApusModels

/// One content block of an Anthropic message that is being streamed.
struct AnthropicBlock: Sendable {
    let type: String
    /// The ID of a `tool_use` block.
    let callID: String?
    private let name: String
    /// Whether the provider abandoned the block before its end.
    var isIncomplete: Bool = false
    /// Whether other content separates this text from earlier text. Adjacent text blocks form one passage,
    /// because each citation has its own block.
    var startsPassage: Bool = false
    private var initialJSON: RawJSON
    /// The text, the reasoning or the tool input, depending on the type.
    private var content = StreamedText()
    /// The raw JSON bytes of a thinking block's signature, without quotes. Escapes are kept so that it can be
    /// sent back unchanged.
    private var signature: [UInt8] = []
    private var unknownFields = UnknownFields()

    /// Creates a block from the JSON of its start event. Returns `nil` if a required member is missing.
    init?(_ json: RawJSON) {
        let fields = json.fields
        guard let type = fields["type"]?.string else { return nil }
        self.type = type
        callID = type == "tool_use" ? fields["id"]?.nonEmptyString : nil
        name = fields["name"]?.string ?? ""
        if type == "tool_use" {
            guard callID != nil, !name.isEmpty else { return nil }
        }
        initialJSON = json
        unknownFields.merge(json, except: ["type", "text", "thinking", "signature", "id", "name", "input"])
    }

    var hasText: Bool { type == "text" && !content.text.isEmpty }

    /// Whether the block remains valid after its model was replaced by a server-side fallback.
    func survivesFallback(in blocks: [AnthropicBlock]) -> Bool {
        if ["tool_use", "thinking", "redacted_thinking", "connector_text"].contains(type) { return false }
        guard type.hasSuffix("_tool_use"), let id = initialJSON["id"] else { return true }
        return blocks.contains { $0.initialJSON["tool_use_id"] == id }
    }

    /// Returns the deltas for any content in the block's start event.
    mutating func start() -> [ModelDelta] {
        callID.map { [.toolCallStart(id: $0, name: name)] } ?? consume(initialJSON.fields)
    }

    mutating func consume(_ delta: [String: RawJSON]) -> [ModelDelta] {
        switch type {
        case "text":
            if let citation = delta["citation"] { unknownFields.merge(["citations": [citation]], except: []) }
            let separator = startsPassage && !hasText ? ChatMessage.separator : ""
            let piece = content.append(delta["text"])
            return piece.isEmpty ? [] : [.text(separator + piece)]
        case "thinking":
            if let piece = delta["signature"], piece.string != nil {
                signature += piece.bytes.dropFirst().dropLast()
            }
            let piece = content.append(delta["thinking"])
            return piece.isEmpty ? [] : [.reasoning(piece)]
        default:
            if callID == nil, delta["partial_json"] == nil, delta["type"] != .string(type) {
                // Merge the delta's fields into the block, because block types such as `compaction` send
                // their fields in delta events.
                let members = delta.filter { $0.key != "type" }.sorted { $0.key < $1.key }
                initialJSON = initialJSON.merging(.object(members.map { ($0, $1) }))
            }
            let piece = content.append(delta["partial_json"])
            guard let callID, !piece.isEmpty else { return [] }
            return [.toolCallArguments(id: callID, text: piece)]
        }
    }

    func parts(isTruncated isCutShort: Bool) -> [MessagePart] {
        let provider = AnthropicRequest.provider
        if let callID {
            // Fall back to the input in the start event, for servers that do not stream tool input.
            let whole = initialJSON["input"].flatMap { $0.members?.isEmpty == false ? $0.description : nil }
            var call = ToolCall(
                id: callID, name: name, streamed: content.text.isEmpty ? whole ?? "" : content.text,
                isCutShort: isCutShort, fields: unknownFields.providerFields(provider))
            if isIncomplete { call.isTruncated = true }
            return [.toolCall(call)]
        }
        switch type {
        case "text":
            guard !content.text.isEmpty else { return [] }
            let separator: [MessagePart] = startsPassage ? [.text(ChatMessage.separator)] : []
            return separator + [.text(content.text)]
                + (unknownFields.providerFields(provider).map { [.opaque($0)] } ?? [])
        case _ where isIncomplete: return []
        case "thinking":
            let quote = [UInt8(ascii: "\"")]
            let json = RawJSON.object(
                [("signature", RawJSON(bytes: quote + signature + quote))] + unknownFields.members)
            let fields = ProviderFields(provider: provider, json: json)
            return [.reasoning(Reasoning(text: content.text, providerFields: fields))]
        default:
            // For a server-side tool call, put the streamed input back into the block.
            let json = RawJSON(parsing: content.text).map {
                initialJSON.merging(["input": $0])
            }
            return [.opaque(ProviderFields(provider: provider, json: json ?? initialJSON))]
        }
    }
}
