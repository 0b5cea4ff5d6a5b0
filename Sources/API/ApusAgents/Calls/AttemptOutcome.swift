import Apus
import ApusModels
import ApusProviders

/// The recorded result of one request to a model. Failures are returned rather than thrown, so that the step
/// also commits their token usage.
struct AttemptOutcome<Value: Codable & Sendable>: Codable, Sendable {
    enum Result: Codable, Sendable {
        case success(value: Value)
        case failure(reason: AttemptFailureReason)
    }

    var result: Result
    var cost: AttemptCost
    /// The name of the model, which the inspector shows.
    var model: String?
    /// The refusal, if the response was one but did not fail the attempt.
    var refusal: String?
}

/// The token usage of an attempt, as far as it was known when the attempt ended.
struct AttemptCost: Codable, Sendable {
    /// The most recent token usage that the provider reported.
    var reported: TokenUsage?
    /// The number of output bytes received. It is used to estimate tokens that the provider did not report.
    var outputBytes = 0
    /// Whether the response was complete, in which case `reported` is the final token count.
    var isFinal = false
}

/// The message of a failed model attempt.
struct FailureMessage: Sendable {
    var text: String
    /// Whether the text explains how the output violates its schema, so that the model can correct it.
    var isSchemaMismatch: Bool = false
}

/// The stored form is only the text, in which a prefix marks a schema mismatch.
extension FailureMessage: Codable {
    init(from decoder: any Decoder) throws {
        text = try decoder.singleValueContainer().decode(String.self)
        isSchemaMismatch = text.hasPrefix(ModelResponse.mismatchPrefix)
    }

    func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        try container.encode(text)
    }
}

/// The recorded cause of a failed model attempt, which determines whether and how the call is retried.
struct AttemptFailureReason: Codable, Sendable {
    var code: ModelError.Code
    var message: FailureMessage
    var isRetryable = true
    /// The delay that the provider asked for.
    var retryAfter: Duration?
    /// Whether the provider rejected the request with an error status, and so generated nothing.
    var isRejection = false
    /// Whether the run was interrupted, by a crash for example, instead of the request failing.
    var isInterruption = false
    /// Whether another model can be tried after this failure. The value is recorded so that a replay makes
    /// the same choice even if the fallback models have changed.
    var hasFallback: Bool?
    /// Whether the provider may have rejected the content of the request.
    var blamesContent: Bool?
    /// Whether the provider rejected the request with HTTP status 413.
    var isBodyTooLarge: Bool?
    /// The number in `0..<1` that varies the retry delay. It is recorded with the failure, so that the same
    /// turn can publish the time of the retry.
    var jitter: Double?
    var cause: ModelError.Cause?
    /// See `ModelError.publicMessage`.
    var publicMessage: String?
    /// The tool of a tool set whose definition the provider rejected. The next attempt omits it.
    var rejectedTool: String?
    /// Overrides the wording of the message in `isReasoningRejected`.
    var blamesReasoning: Bool?

    /// Whether another model may receive the request.
    var allowsFallback: Bool {
        switch cause {
        case .refusal: false
        case .account, .unknown: true
        case .content, nil: blamesContent == nil && (code != .invalidRequest || isRejection)
        }
    }

    func error(afterAttempts attempts: Int) -> ModelCallFailed {
        ModelCallFailed(code: code, message: message.text, attempts: attempts, publicMessage: publicMessage)
    }

    /// Whether the provider rejected its own signed reasoning, usually because earlier messages have changed.
    var isReasoningRejected: Bool {
        if let blamesReasoning { return blamesReasoning }
        return blamesContent == true
            && ["signature", "thinking", "reasoning", "encrypted"].contains {
                message.text.lowercased().contains($0)
            }
    }

    static let interruption = AttemptFailureReason(
        code: .interrupted, message: FailureMessage(text: "the run was interrupted during the attempt"),
        isInterruption: true)
}

extension AttemptFailureReason {
    init(_ error: any Error) {
        let known = error as? ModelError
        let text = (known?.message ?? "\(error)").truncated(to: 2_000)
        self.init(
            code: known?.code ?? .unavailable,
            message: FailureMessage(text: text, isSchemaMismatch: known?.isSchemaMismatch == true),
            isRejection: known?.status != nil)
        cause = known?.cause
        publicMessage = known == nil ? "the model's client threw an error" : known?.publicMessage
        let mayBeContent =
            switch cause {
            case .content: true
            // An error inside a stream has no status.
            case .unknown: [400, 422, nil].contains(known?.status)
            case .refusal, .account: false
            case nil: [400, 422].contains(known?.status) || message.text.contains("image input")
            }
        if code == .invalidRequest, mayBeContent { blamesContent = true }
        if known?.status == 413 { isBodyTooLarge = true }
        jitter = .random(in: 0..<1)
        switch (error as? any RetryAdvising)?.retryAdvice ?? .byPolicy {
        case .byPolicy: break
        case .never: isRetryable = false
        case .after(let delay): retryAfter = delay
        }
    }

    /// Describes the failure of `request`, and identifies a part that the next attempt can omit.
    init(_ error: any Error, of request: ModelRequest, listedTools: [String], isFallback: Bool) {
        self.init(error)
        guard blamesContent == true else { return }
        if let tool = (error as? ModelError)?.rejectedTool(among: request.tools), listedTools.contains(tool) {
            rejectedTool = tool
            blamesContent = nil
        } else if request.messages.allSatisfy({ $0.withoutProviderData == $0 }) {
            blamesReasoning = false
        } else if isFallback {
            // Servers that share a protocol reject each other's extensions.
            blamesReasoning = true
        }
    }
}

/// Tracks the failed attempts of one model call, and selects the model and the delay for the next attempt.
struct RetryState: Codable, Sendable {
    /// The maximum number of interrupted attempts. It limits the cost of a call that always crashes the
    /// process.
    private static let interruptionsMax = 10

    /// The parts of a request that a fallback model has rejected. Other models still receive them.
    struct FallbackOmissions: Codable, Sendable {
        var omitsReasoning: Bool = false
        var tools: [String] = []
    }

    private var failures = 0
    private var interruptions = 0

    /// The number of failed attempts that were followed by a modified request or a fallback model. They do
    /// not count against the retry policy.
    private var redirections: Int?
    /// The index in `ModelOptions.fallbacks` of the model to try next, or `nil` for the primary model.
    private(set) var fallback: Int?
    /// The most recent retryable failure since the primary model was last tried. If it is set, the call is
    /// retried even if the last fallback model fails permanently.
    private var transient: AttemptFailureReason?
    /// The reason why the last output was invalid. The next request includes it, so that the model can
    /// correct its output.
    private(set) var correction: String?
    /// Whether requests omit signed reasoning, because the primary model has rejected it.
    private var omitsReasoning: Bool?
    /// The tools that requests omit, because the primary model has rejected their definitions.
    private var rejectedTools: [String]?
    /// The omissions for the current fallback model, or nil for the primary model.
    private(set) var fallbackOmissions: FallbackOmissions?

    var sendsReasoning: Bool { omitsReasoning != true && fallbackOmissions?.omitsReasoning != true }
    var omittedTools: [String] { (rejectedTools ?? []) + (fallbackOmissions?.tools ?? []) }
    var attemptCount: Int { failures + interruptions + (redirections ?? 0) }

    /// Counts a failed attempt without using up a retry, because the next attempt changes the request or the
    /// model.
    mutating func countRedirection() { redirections = (redirections ?? 0) + 1 }

    mutating func omitReasoning() {
        if fallbackOmissions == nil { omitsReasoning = true }
        fallbackOmissions?.omitsReasoning = true
    }

    private mutating func omit(tool: String) {
        if fallbackOmissions == nil { rejectedTools = (rejectedTools ?? []) + [tool] }
        fallbackOmissions?.tools.append(tool)
    }

    /// Counts a failed attempt, and returns the delay before the next one.
    /// - Parameter chance: A number in `0..<1` that determines the jitter, unless `reason` has one.
    mutating func nextDelay(
        after reason: AttemptFailureReason, policy: RetryPolicy, jitter chance: Double
    ) throws(ModelCallFailed) -> Duration {
        var reason = reason
        let chance = reason.jitter ?? chance
        if reason.message.isSchemaMismatch { correction = reason.message.text }
        if reason.isInterruption {
            interruptions += 1
            if interruptions < Self.interruptionsMax { return .zero }
        } else if let tool = reason.rejectedTool {
            countRedirection()
            omit(tool: tool)
            return .zero
        } else if reason.hasFallback == true {
            countRedirection()
            fallback = (fallback ?? -1) + 1
            fallbackOmissions = FallbackOmissions()
            if reason.isRetryable { transient = reason }
            return .zero
        } else {
            if !reason.isRetryable, reason.cause != .refusal, let transient { reason = transient }
            fallback = nil
            fallbackOmissions = nil
            transient = nil
            failures += 1
            if reason.isRetryable, !policy.isExhausted(after: UInt64(failures)) {
                // Back off longer than the default policy would, because rate limits usually reset once per
                // minute.
                if reason.code == .rateLimited, reason.retryAfter == nil, policy == ModelOptions().retry {
                    return .seconds(Double(1 << failures) * (1 + chance / 4))
                }
                return reason.retryAfter ?? policy.delay(after: UInt64(failures), chance: chance)
            }
        }
        throw reason.error(afterAttempts: attemptCount)
    }
}
