import ApusModels

/// A model behind the OpenAI Responses API.
///
/// ```swift
/// let model = OpenAIResponsesModel("gpt-5.5", extraBody: ["reasoning": ["effort": "low"]])
/// ```
///
/// Requests set `store` to `false`. Encrypted reasoning is kept with each message and sent back.
public struct OpenAIResponsesModel: ProviderModel {
    /// The settings that all providers support, such as the model's name.
    public var settings: ProviderSettings
    /// Whether requests set a cache breakpoint after the system prompt, so that all chats share its entry.
    /// The default is `true` for GPT-5.6 and later at `api.openai.com`. Earlier models need no breakpoint.
    public var cachesSystemPrompt: Bool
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
            base.hasSuffix("/responses") ? base : (base.isEmpty ? "/v1" : base) + "/responses"
        }
        let number = name.hasPrefix("gpt-") ? name.dropFirst(4).prefix { $0 != "-" } : ""
        let version = number.split(separator: ".").compactMap { Int($0) }
        cachesSystemPrompt =
            endpoint.url.contains("api.openai.com/") && !version.lexicographicallyPrecedes([5, 6])
    }

    /// The names of the provider and the model.
    public var identity: ModelIdentity? { ModelIdentity(provider: "openai", name: settings.name) }

    /// Sends `request`, passes incremental output to `onDelta`, and returns the complete response.
    public func respond(to request: ModelRequest, onDelta: ModelDeltaHandler) async throws -> ModelResponse {
        let writer = ResponsesRequest(
            model: settings.name, extraBody: settings.extraBody, cachesSystemPrompt: cachesSystemPrompt)
        return try await endpoint.respond(
            body: writer.body(of: request.alternating),
            headers: endpoint.apiKey.map { ["authorization": "Bearer \($0)"] } ?? [:], settings: settings,
            decoder: ResponsesDecoder(), onDelta: onDelta)
    }
}
