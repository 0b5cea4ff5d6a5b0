/// A language model that continues a conversation.
///
/// An implementation must send at most one request for each call, and must never retry. The enclosing step
/// handles retries, based on its retry policy and the ``ModelError/retryAdvice`` of the error.
public protocol ChatModel: Sendable {
    /// Generates the next assistant message, and passes its pieces to `onDelta` as they arrive.
    ///
    /// The model waits for `onDelta` before it continues. An error from `onDelta` ends the call.
    /// - Throws: ``ModelError``, or `CancellationError` if the task is cancelled.
    func respond(to request: ModelRequest, onDelta: ModelDeltaHandler) async throws -> ModelResponse

    /// The provider and model names to show in traces. The default is `nil`.
    var identity: ModelIdentity? { get }
}

/// The names of a model and its provider, as traces show them.
public struct ModelIdentity: Hashable, Sendable {
    /// The provider or its protocol, such as `openai`.
    public var provider: String
    /// The model's name.
    public var name: String

    /// Creates an identity from the names of a provider and a model.
    public init(provider: String, name: String) {
        self.provider = provider
        self.name = name
    }
}

/// A function that receives the pieces of a response in order.
public typealias ModelDeltaHandler = (ModelDelta) async throws -> Void

extension ChatModel {
    /// By default, a model has no identity.
    public var identity: ModelIdentity? { nil }

    /// Generates the next assistant message without streaming.
    public func respond(to request: ModelRequest) async throws -> ModelResponse {
        try await respond(to: request) { _ in }
    }
}

/// One piece of a response that is being generated.
public enum ModelDelta: Hashable, Sendable {
    /// A fragment of the response text. Concatenating all fragments gives the full text.
    case text(String)
    /// A fragment of the model's visible reasoning.
    case reasoning(String)
    /// The start of a tool call.
    case toolCallStart(id: String, name: String)
    /// A fragment of the JSON arguments of the tool call with `id`.
    case toolCallArguments(id: String, text: String)
    /// The cumulative token usage of this call. Keep the latest value, so that you can account for the usage
    /// even if the call fails.
    case usage(TokenUsage)
    /// The provider sent data without visible content, so the call is still making progress.
    case keepAlive
}
