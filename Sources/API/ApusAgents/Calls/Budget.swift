/// A limit on model calls that includes failed attempts and sub-agents, and survives crashes.
///
/// The limit is checked before each attempt, so the last attempt can exceed `tokens`.
public struct Budget: Hashable, Sendable, Codable {
    /// The maximum number of model calls, not counting retries, or `nil` for no limit.
    public var steps: Int?
    /// The maximum sum of input and output tokens, or `nil` for no limit.
    public var tokens: Int?

    /// Creates a budget. A `nil` value sets no limit.
    public init(steps: Int? = nil, tokens: Int? = nil) {
        self.steps = steps
        self.tokens = tokens
    }

    /// Allows 20 model calls.
    public static let `default` = Budget(steps: 20)
    /// A budget without limits.
    public static let unlimited = Budget()

    /// Returns a budget with the lower step limit and the lower token limit of the two budgets.
    func limited(by other: Budget) -> Budget {
        func stricter(_ first: Int?, _ second: Int?) -> Int? { first.map { min($0, second ?? $0) } ?? second }
        return Budget(steps: stricter(steps, other.steps), tokens: stricter(tokens, other.tokens))
    }
}

/// The model calls and tokens that an answer or an actor has consumed.
public struct Usage: Hashable, Sendable, Codable {
    /// The number of model calls, not counting retries.
    public var steps = 0
    /// The number of requests, including those that failed, were stopped or were interrupted by a crash.
    public var attempts = 0
    /// The input tokens of all attempts. An attempt whose usage the provider did not report is estimated.
    public var inputTokens = 0
    /// The output tokens of all attempts.
    public var outputTokens = 0
    /// The part of ``inputTokens`` that was read from the provider's cache.
    public var cachedInputTokens = 0
    /// The number of ``outputTokens`` spent on reasoning, or `nil` if no provider has reported it.
    public var reasoningTokens: Int?
    /// The part of ``inputTokens`` that was written to the provider's cache, or `nil` if there is none.
    public var cacheWriteTokens: Int?

    /// Creates a value with no usage.
    public init() {}

    /// The sum of input and output tokens.
    public var totalTokens: Int { inputTokens + outputTokens }
}

/// The error for a model call that a ``Budget`` does not allow.
public struct BudgetExceeded: Error, Hashable, Sendable, Codable, CustomStringConvertible {
    /// The budget that was exceeded.
    public var budget: Budget
    /// The usage that counts against the budget, including amounts reserved for other actors.
    public var usage: Usage

    public var description: String {
        if let tokens = budget.tokens, usage.totalTokens >= tokens {
            return "the budget of \(tokens) tokens is exhausted (\(usage.totalTokens) used)"
        }
        let calls = budget.steps ?? 0
        return "the budget of \(calls) model \(calls == 1 ? "call" : "calls") is exhausted"
    }
}
