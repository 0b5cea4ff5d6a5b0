import ApusModels

/// A model behind the OpenAI chat completions API, which Gemini, Ollama, vLLM and llama.cpp also serve.
///
/// ```swift
/// let local = OpenAIModel("qwen3", baseURL: "http://localhost:11434/v1")
/// ```
///
/// For OpenAI's own models, use ``OpenAIResponsesModel``.
public struct OpenAIModel: ProviderModel {
    /// The name of the JSON field that carries the output token limit in a request.
    public enum OutputLimitName: String, Sendable {
        /// OpenAI's reasoning models accept only this name.
        case maxCompletionTokens = "max_completion_tokens"
        /// Ollama and several other servers understand only this name.
        case maxTokens = "max_tokens"
    }

    /// The settings that all providers support, such as the model's name.
    public var settings: ProviderSettings
    /// The request member that carries the output limit. The default is `max_completion_tokens` for OpenAI
    /// and Azure, and `max_tokens` for other servers.
    public var outputLimitName: OutputLimitName
    /// Whether to request strict mode for the schemas that allow it. Defaults to `true` for OpenAI and Azure.
    public var usesStrictSchemas: Bool
    private let endpoint: ProviderEndpoint

    /// Creates a model. If `baseURL` is `nil`, the URL defaults to the environment variable
    /// `OPENAI_BASE_URL`, and the key to `OPENAI_API_KEY`. If you pass `baseURL`, neither variable is used.
    public init(
        _ name: String, baseURL: String? = nil, apiKey: String? = nil, headers: [String: String] = [:],
        extraBody: RawJSON = [:]
    ) {
        settings = ProviderSettings(name: name, headers: headers, extraBody: extraBody)
        endpoint = ProviderEndpoint(
            baseURL: baseURL, apiKey: apiKey, variables: "OPENAI", defaultURL: "https://api.openai.com/v1"
        ) { base in
            base.hasSuffix("/chat/completions") ? base : (base.isEmpty ? "/v1" : base) + "/chat/completions"
        }
        let isOpenAI = endpoint.url.contains("api.openai.com/") || endpoint.url.contains(".azure.com/")
        usesStrictSchemas = isOpenAI
        outputLimitName = isOpenAI ? .maxCompletionTokens : .maxTokens
    }

    /// The names of the provider and the model.
    public var identity: ModelIdentity? { ModelIdentity(provider: "openai", name: settings.name) }

    /// Sends `request`, passes incremental output to `onDelta`, and returns the complete response.
    public func respond(to request: ModelRequest, onDelta: ModelDeltaHandler) async throws -> ModelResponse {
        var fields: [String: String] = [:]
        fields["authorization"] = endpoint.apiKey.map { "Bearer \($0)" }
        let writer = OpenAIRequest(
            model: settings.name, outputLimitName: outputLimitName.rawValue, extraBody: settings.extraBody,
            isStrict: usesStrictSchemas)
        return try await endpoint.respond(
            body: writer.body(of: writer.withValidCallIDs(request.describingGeneratedFiles.alternating)),
            headers: fields,
            settings: settings,
            decoder: OpenAIDecoder(idPrefix: "call_\(request.messages.count)"), onDelta: onDelta)
    }
}
