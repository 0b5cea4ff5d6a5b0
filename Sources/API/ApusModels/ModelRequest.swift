/// The input of one model call.
public struct ModelRequest: Hashable, Sendable {
    /// Whether the model may, must or must not call a tool.
    public enum ToolChoice: Hashable, Sendable {
        case automatic
        case disabled
        /// Asks for at least one call. Some servers ignore this, so check the response.
        case required
        /// Asks for a call of the tool with this name.
        case tool(String)
    }

    /// The system prompt.
    public var system: String?
    /// The conversation. Each tool call must have its result in the messages that directly follow it.
    public var messages: [ChatMessage]
    /// The tools that the model can call.
    public var tools: [ToolDefinition]
    /// Controls whether the model calls a tool.
    ///
    /// Some models, including reasoning models of Anthropic, reject `.required` and `.tool`.
    public var toolChoice: ToolChoice
    /// The JSON Schema that the text of the response must follow, usually ``TypedSchema/json``.
    public var outputSchema: RawJSON?
    /// The maximum length of the response, or `nil` for the model's default.
    public var outputTokensMax: Int?
    /// The sampling temperature, or `nil` for the provider's default.
    ///
    /// Some models, including reasoning models of OpenAI and Anthropic, reject any other value than their
    /// default.
    public var temperature: Double?
    /// The contents of the files in `messages`, by blob ID. A workflow loads them before each attempt.
    public var fileContents: [String: [UInt8]] = [:]
    /// The end of `system` that is specific to this conversation. Other conversations share the rest.
    package var systemSuffix: String = ""

    /// Creates a request. Each parameter sets the property of the same name.
    public init(
        system: String? = nil, messages: [ChatMessage], tools: [ToolDefinition] = [],
        toolChoice: ToolChoice = .automatic, outputSchema: RawJSON? = nil, outputTokensMax: Int? = nil,
        temperature: Double? = nil
    ) {
        self.system = system
        self.messages = messages
        self.tools = tools
        self.toolChoice = toolChoice
        self.outputSchema = outputSchema
        self.outputTokensMax = outputTokensMax
        self.temperature = temperature
    }
}

/// The description of a tool that a model receives.
public struct ToolDefinition: Hashable, Sendable, Codable {
    /// The tool's name: up to 64 ASCII letters, digits, underscores and hyphens.
    public var name: String
    public var description: String
    /// The JSON Schema of the arguments, which must describe an object.
    public var inputSchema: RawJSON

    /// Describes a tool whose input matches the JSON Schema `inputSchema`.
    public init(name: String, description: String, inputSchema: RawJSON) {
        self.name = name
        self.description = description
        self.inputSchema = inputSchema
    }

    /// Creates a definition whose schema is derived from a `Codable` type.
    public init<Input: Codable>(name: String, description: String, input: Input.Type) {
        self.init(name: name, description: description, inputSchema: TypedSchema(input).json)
    }
}
