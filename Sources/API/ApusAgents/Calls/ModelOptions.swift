import Apus
import ApusModels

/// The settings of a checkpointed model call.
public struct ModelOptions: Sendable {
    /// The retry policy for failed attempts. An attempt that a crash interrupted does not use up a retry.
    public var retry: RetryPolicy
    /// The inactivity timeout: an attempt fails if the model sends no data for this long. To limit the total
    /// duration of an answer, set ``ChatOptions/timeout``.
    public var silence: Duration
    /// The time that an attempt may take to finish before a planned handover or shutdown interrupts it.
    public var handoverDelay: Duration
    /// The maximum length of a response, or `nil` for the model's default.
    public var outputTokensMax: Int?
    /// The sampling temperature, or `nil` for the provider's default.
    ///
    /// Some models, including reasoning models of OpenAI and Anthropic, reject any other value than their
    /// default. Leave it `nil` unless your model's documentation lists the parameter.
    public var temperature: Double?
    /// The concurrency or rate limit for requests. A provider's `Retry-After` header delays all calls that
    /// share the limit's key.
    public var limit: StepLimit?
    /// The models to try, in order, when a request to the first model fails.
    public var fallbacks: [any ChatModel] = []

    /// Creates options. Each parameter sets the property of the same name.
    public init(
        retry: RetryPolicy = RetryPolicy(retries: 5, initial: .milliseconds(250), jitter: 0.25),
        silence: Duration = .minutes(2), handoverDelay: Duration = .seconds(20), outputTokensMax: Int? = nil,
        temperature: Double? = nil, limit: StepLimit? = nil
    ) {
        self.limit = limit
        self.retry = retry
        self.silence = silence
        self.handoverDelay = handoverDelay
        self.outputTokensMax = outputTokensMax
        self.temperature = temperature
    }
}

/// The error that a model call throws when no retries remain. Every replay throws it again.
public struct ModelCallFailed: Error, Hashable, Sendable, Codable, CustomStringConvertible {
    /// The error code of the last failure.
    public var code: ModelError.Code
    /// The message of the last failure.
    public var message: String
    /// The number of attempts.
    public var attempts: Int
    var publicMessage: String?

    /// The error without the provider's own text, for a chat's clients.
    var redacted: Self { Self(code: code, message: publicMessage ?? message, attempts: attempts) }

    public var description: String {
        "the model call failed after \(attempts) attempt\(attempts == 1 ? "" : "s") (\(code)): \(message)"
    }
}
