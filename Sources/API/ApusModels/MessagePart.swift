import ApusBase

/// One part of a message.
public enum MessagePart: Hashable, Sendable {
    case text(String)
    case reasoning(Reasoning)
    case toolCall(ToolCall)
    case toolResult(ToolResult)
    /// Content that only its provider understands, such as redacted reasoning.
    case opaque(ProviderFields)
}

/// JSON from a provider that must be sent back byte for byte, such as a thought signature.
public struct ProviderFields: Hashable, Sendable, Codable {
    /// The name of the wire protocol that produced the fields. Requests in other protocols omit them.
    public var provider: String
    /// A JSON object.
    public var json: RawJSON

    /// Wraps JSON that is specific to `provider`.
    public init(provider: String, json: RawJSON) {
        self.provider = provider
        self.json = json
    }
}

/// The reasoning that a model generated before its answer.
public struct Reasoning: Hashable, Sendable, Codable {
    /// The visible text, which can be empty.
    public var text: String
    /// Provider-specific data that accompanies this part.
    public var providerFields: ProviderFields?

    /// Creates a reasoning part.
    public init(text: String, providerFields: ProviderFields? = nil) {
        self.text = text
        self.providerFields = providerFields
    }
}

/// A model's request to run a tool.
public struct ToolCall: Hashable, Sendable, Codable {
    /// The call's ID, which is unique within its message. Some servers reuse an ID in later messages.
    public var id: String
    /// The tool's name.
    public var name: String
    /// The arguments as the model wrote them, which can be invalid JSON.
    public var arguments: String
    /// Whether the output limit cut the call short. Do not run such a call; give it an error result.
    public var isTruncated: Bool
    /// Provider-specific data that accompanies this part.
    public var providerFields: ProviderFields?

    /// Creates a tool call. `arguments` is JSON text.
    public init(
        id: String, name: String, arguments: String = "{}", isTruncated: Bool = false,
        providerFields: ProviderFields? = nil
    ) {
        self.id = id
        self.name = name
        self.arguments = arguments
        self.isTruncated = isTruncated
        self.providerFields = providerFields
    }
}

/// The outcome of a tool call, as the model receives it.
public struct ToolResult: Hashable, Sendable, Codable {
    /// The ID of the corresponding tool call.
    public var callID: String
    /// The tool's output or error message.
    public var content: String
    /// Whether the tool call failed.
    public var isError: Bool
    /// The images and other files that the tool returned.
    public var files: [Blob]?

    /// Creates the result of the tool call with `callID`.
    public init(callID: String, content: String, isError: Bool = false) {
        self.callID = callID
        self.content = content
        self.isError = isError
    }
}

/// A part is stored as one flat object whose member `type` names the case.
extension MessagePart: Codable {
    private enum Key: CodingKey { case type, text }
    private enum Tag: String, Codable { case text, reasoning, toolCall, toolResult, opaque }

    public init(from decoder: any Decoder) throws {
        let container = try decoder.container(keyedBy: Key.self)
        switch try container.decode(Tag.self, forKey: .type) {
        case .text: self = .text(try container.decode(String.self, forKey: .text))
        case .reasoning: self = .reasoning(try Reasoning(from: decoder))
        case .toolCall: self = .toolCall(try ToolCall(from: decoder))
        case .toolResult: self = .toolResult(try ToolResult(from: decoder))
        case .opaque: self = .opaque(try ProviderFields(from: decoder))
        }
    }

    public func encode(to encoder: any Encoder) throws {
        func write(_ tag: Tag, _ content: some Encodable) throws {
            try content.encode(to: encoder)
            var container = encoder.container(keyedBy: Key.self)
            try container.encode(tag, forKey: .type)
        }
        switch self {
        case .text(let text):
            var container = encoder.container(keyedBy: Key.self)
            try container.encode(text, forKey: .text)
            try container.encode(Tag.text, forKey: .type)
        case .reasoning(let reasoning): try write(.reasoning, reasoning)
        case .toolCall(let call): try write(.toolCall, call)
        case .toolResult(let result): try write(.toolResult, result)
        case .opaque(let fields): try write(.opaque, fields)
        }
    }
}
