import ApusModelWire
import ApusModels

/// A model behind the Anthropic messages API.
///
/// ```swift
/// let model = AnthropicModel("claude-sonnet-4-5")
/// ```
public struct AnthropicModel: ChatModel, CustomStringConvertible {
    /// The header that carries the API key.
    public enum KeyHeader: Sendable {
        /// `X-API-Key: KEY`
        case apiKey
        /// `Authorization: Bearer KEY`
        case bearer
    }

    public var name: String
    /// Headers to add to each request, such as `anthropic-beta`.
    public var headers: [String: String]
    /// Members to add to each request's body, such as `["thinking": ["type": "adaptive"]]`.
    public var extraBody: RawJSON
    /// The longest time that the server may send nothing, or `nil` for no limit.
    public var idleTimeout: Duration? = .seconds(300)
    /// The output limit for a request that sets none. The API requires one.
    public var defaultOutputTokensMax = 8_192
    /// The value of the `anthropic-version` header.
    public var apiVersion = "2023-06-01"
    public var keyHeader = KeyHeader.apiKey
    private let endpoint: ProviderEndpoint

    /// Creates a model. Without `baseURL`, the defaults come from `ANTHROPIC_BASE_URL` and
    /// `ANTHROPIC_API_KEY`.
    public init(
        _ name: String, baseURL: String? = nil, apiKey: String? = nil, headers: [String: String] = [:],
        extraBody: RawJSON = [:]
    ) {
        self.name = name
        self.headers = headers
        self.extraBody = extraBody
        endpoint = ProviderEndpoint(
            baseURL: baseURL, apiKey: apiKey, variables: "ANTHROPIC", defaultURL: "https://api.anthropic.com"
        ) { base in
            base.hasSuffix("/v1/messages") ? base : base + (base.hasSuffix("/v1") ? "" : "/v1") + "/messages"
        }
    }

    /// The model's name. The API key is omitted.
    public var description: String { "AnthropicModel(\(name))" }

    public func respond(to request: ModelRequest, onDelta: ModelDeltaHandler) async throws -> ModelResponse {
        var fields = ["anthropic-version": apiVersion]
        switch keyHeader {
        case .apiKey: fields["x-api-key"] = endpoint.apiKey
        case .bearer: fields["authorization"] = endpoint.apiKey.map { "Bearer \($0)" }
        }
        for (name, value) in headers { fields[name.lowercased()] = value }
        let writer = AnthropicRequest(
            model: name, defaultOutputTokensMax: defaultOutputTokensMax, extraBody: extraBody)
        return try await endpoint.respond(
            body: writer.body(of: request), headers: fields, idleTimeout: idleTimeout,
            decoder: AnthropicDecoder(), onDelta: onDelta)
    }
}
