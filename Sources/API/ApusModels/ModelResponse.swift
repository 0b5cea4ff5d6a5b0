/// The result of one model call.
public struct ModelResponse: Hashable, Sendable, Codable {
    /// The reason that the model stopped generating.
    public enum FinishReason: String, Hashable, Sendable, Codable {
        case stop
        /// The message contains tool calls.
        case toolCalls
        /// The output limit or the context window cut the message short.
        case length
        /// The model refused, or the provider withheld content.
        case contentFilter
        /// A reason that this version does not know.
        case other

        /// Whether the model finished its message.
        package var isNormal: Bool { self == .stop || self == .toolCalls }
    }

    /// The assistant message. Send it back unchanged in later requests.
    public var message: ChatMessage
    /// The reason why the model stopped generating.
    public var finishReason: FinishReason
    /// The token usage of this call. All counts are zero if the provider reported none.
    public var usage: TokenUsage
    /// Whether the provider paused while running its server-side tools. To continue, send this message back
    /// in another request.
    public var isPaused: Bool?
    /// The provider's name for an abnormal finish reason, and its explanation if it gave one.
    public var finishDetail: String?

    /// Creates a response that contains the generated message.
    public init(message: ChatMessage, finishReason: FinishReason, usage: TokenUsage = TokenUsage()) {
        self.message = message
        self.finishReason = finishReason
        self.usage = usage
    }

    /// Decodes the response text as the typed output that `schema` describes.
    /// - Throws: ``ModelError``. The error is retryable unless the response was truncated or the model
    ///   refused.
    public func output<Value>(_ schema: TypedSchema<Value>) throws(ModelError) -> Value {
        if let failure { throw failure }
        do {
            return try schema.decode(message.outputText)
        } catch {
            var mismatch = ModelError(.invalidResponse, "\(Self.mismatchPrefix) \(Value.self): \(error)")
            mismatch.isSchemaMismatch = true
            throw mismatch
        }
    }

    /// The start of a schema mismatch's message. Do not change it: it marks a mismatch in stored histories.
    package static let mismatchPrefix: String = "the output is not a valid"

    /// The error for a response that did not end normally.
    package var failure: ModelError? {
        let detail = finishDetail.map { " (\($0))" } ?? ""
        switch finishReason {
        case .stop, .toolCalls: return nil
        case .length: return ModelError(.invalidRequest, "the output was cut short; raise outputTokensMax")
        case .contentFilter:
            let text = message.text.isEmpty ? "" : ": \(message.text.prefix(500))"
            var refusal = ModelError(.invalidRequest, "the model refused\(text)\(detail)")
            refusal.cause = .refusal
            return refusal
        case .other:
            return ModelError(
                .invalidResponse, "the provider ended the response before it was complete\(detail)")
        }
    }
}

/// The number of tokens that model calls consumed.
public struct TokenUsage: Hashable, Sendable, Codable {
    /// All input tokens, including those that were read from or written to the provider's cache.
    public var inputTokens: Int
    /// All output tokens, including reasoning.
    public var outputTokens: Int
    /// The part of ``inputTokens`` that was read from the provider's cache.
    public var cachedInputTokens: Int
    /// The number of ``outputTokens`` spent on reasoning, or `nil` if the provider reported none.
    public var reasoningTokens: Int?
    /// The part of ``inputTokens`` that was written to the provider's cache, or `nil` if there is none.
    public var cacheWriteTokens: Int?

    /// Creates a value from token counts.
    public init(inputTokens: Int = 0, outputTokens: Int = 0, cachedInputTokens: Int = 0) {
        self.inputTokens = inputTokens
        self.outputTokens = outputTokens
        self.cachedInputTokens = cachedInputTokens
    }

    /// The sum of input and output tokens.
    public var totalTokens: Int { inputTokens + outputTokens }

    /// Returns the sum of each token count.
    public static func + (left: Self, right: Self) -> Self {
        TokenUsage(
            inputTokens: left.inputTokens + right.inputTokens,
            outputTokens: left.outputTokens + right.outputTokens,
            cachedInputTokens: left.cachedInputTokens + right.cachedInputTokens
        ).withReasoningTokens((left.reasoningTokens ?? 0) + (right.reasoningTokens ?? 0))
            .withCacheWriteTokens((left.cacheWriteTokens ?? 0) + (right.cacheWriteTokens ?? 0))
    }

    /// Returns a copy with `cacheWriteTokens` set. Zero is stored as nil.
    package func withCacheWriteTokens(_ tokens: Int?) -> Self {
        var usage = self
        usage.cacheWriteTokens = tokens == 0 ? nil : tokens
        return usage
    }

    /// Returns a copy with `reasoningTokens` set. Zero is stored as nil.
    package func withReasoningTokens(_ tokens: Int?) -> Self {
        var usage = self
        usage.reasoningTokens = tokens == 0 ? nil : tokens
        return usage
    }

    /// Adds each token count of `right` to `left`.
    public static func += (left: inout Self, right: Self) { left = left + right }
}
