import ApusModels

/// A model that is accessed through the Anthropic Messages API.
///
/// ```swift
/// let model = AnthropicModel("claude-sonnet-5-5")
/// ```
public struct AnthropicModel: ProviderModel {
    /// The header that carries the API key.
    public enum KeyHeader: Sendable {
        /// `X-API-Key: KEY`
        case apiKey
        /// `Authorization: Bearer KEY`
        case bearer
    }

    /// The settings that all providers support, such as the model's name.
    public var settings: ProviderSettings
    /// The output token limit for requests that do not set `outputTokensMax`. The API requires a limit in
    /// every request.
    public var defaultOutputTokensMax = 8_192
    /// The value of the `anthropic-version` header.
    public var apiVersion = "2023-06-01"
    /// The header that carries the API key.
    public var keyHeader = KeyHeader.apiKey
    /// Whether each request asks the provider to cache its prompt.
    public var cachesPrompts: Bool = true
    private let endpoint: ProviderEndpoint

    /// Creates a model. If `baseURL` is `nil`, the URL defaults to the environment variable
    /// `ANTHROPIC_BASE_URL`, and the key to `ANTHROPIC_API_KEY`. If you pass `baseURL`, neither variable is
    /// used.
    public init(
        _ name: String, baseURL: String? = nil, apiKey: String? = nil, headers: [String: String] = [:],
        extraBody: RawJSON = [:]
    ) {
        settings = ProviderSettings(name: name, headers: headers, extraBody: extraBody)
        endpoint = ProviderEndpoint(
            baseURL: baseURL, apiKey: apiKey, variables: "ANTHROPIC", defaultURL: "https://api.anthropic.com"
        ) { base in
            base.hasSuffix("/v1/messages") ? base : base + (base.hasSuffix("/v1") ? "" : "/v1") + "/messages"
        }
    }

    /// The names of the provider and the model.
    public var identity: ModelIdentity? { ModelIdentity(provider: "anthropic", name: settings.name) }

    /// Sends `request`, passes incremental output to `onDelta`, and returns the complete response.
    public func respond(to request: ModelRequest, onDelta: ModelDeltaHandler) async throws -> ModelResponse {
        var fields = ["anthropic-version": apiVersion]
        switch keyHeader {
        case .apiKey: fields["x-api-key"] = endpoint.apiKey
        case .bearer: fields["authorization"] = endpoint.apiKey.map { "Bearer \($0)" }
        }
        let writer = AnthropicRequest(
            model: settings.name, defaultOutputTokensMax: defaultOutputTokensMax,
            extraBody: settings.extraBody, cachesPrompts: cachesPrompts)
        return try await endpoint.respond(
            body: writer.body(of: request.describingGeneratedFiles.alternating), headers: fields,
            settings: settings,
            decoder: AnthropicDecoder(), onDelta: onDelta)
    }
}
