import ApusModelWire
import ApusModels

/// A model behind the OpenAI chat completions API, which Gemini, Ollama, vLLM and llama.cpp also serve.
///
/// ```swift
/// let hosted = OpenAIModel("gpt-5")
/// let local = OpenAIModel("qwen3", baseURL: "http://localhost:11434/v1")
/// ```
public struct OpenAIModel: ChatModel, CustomStringConvertible {
    /// The request member that limits the length of a response.
    public enum OutputLimitName: String, Sendable {
        /// OpenAI's reasoning models accept only this name.
        case maxCompletionTokens = "max_completion_tokens"
        /// Ollama and several other servers understand only this name.
        case maxTokens = "max_tokens"
    }

    public var name: String
    /// Headers to add to each request.
    public var headers: [String: String]
    /// Members to add to each request's body, such as `["reasoning_effort": "low"]`.
    public var extraBody: RawJSON
    /// The longest time that the server may send nothing, or `nil` for no limit.
    public var idleTimeout: Duration? = .seconds(300)
    /// Defaults to `max_completion_tokens` for OpenAI and Azure, and to `max_tokens` for other servers.
    public var outputLimitName: OutputLimitName
    private let endpoint: ProviderEndpoint

    /// Creates a model. Without `baseURL`, the defaults come from `OPENAI_BASE_URL` and `OPENAI_API_KEY`.
    public init(
        _ name: String, baseURL: String? = nil, apiKey: String? = nil, headers: [String: String] = [:],
        extraBody: RawJSON = [:]
    ) {
        self.name = name
        self.headers = headers
        self.extraBody = extraBody
        endpoint = ProviderEndpoint(
            baseURL: baseURL, apiKey: apiKey, variables: "OPENAI", defaultURL: "https://api.openai.com/v1"
        ) { base in
            base.hasSuffix("/chat/completions") ? base : (base.isEmpty ? "/v1" : base) + "/chat/completions"
        }
        let isOpenAI = endpoint.url.contains("api.openai.com/") || endpoint.url.contains(".azure.com/")
        outputLimitName = isOpenAI ? .maxCompletionTokens : .maxTokens
    }

    /// The model's name. The API key is omitted.
    public var description: String { "OpenAIModel(\(name))" }

    public func respond(to request: ModelRequest, onDelta: ModelDeltaHandler) async throws -> ModelResponse {
        var fields: [String: String] = [:]
        fields["authorization"] = endpoint.apiKey.map { "Bearer \($0)" }
        for (name, value) in headers { fields[name.lowercased()] = value }
        let writer = OpenAIRequest(
            model: name, outputLimitName: outputLimitName.rawValue, extraBody: extraBody)
        return try await endpoint.respond(
            body: writer.body(of: request), headers: fields, idleTimeout: idleTimeout,
            decoder: OpenAIDecoder(idPrefix: "call_\(request.messages.count)"), onDelta: onDelta)
    }
}
