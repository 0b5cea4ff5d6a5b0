import Apus
import ApusModels

extension Turn {
    /// Adds an attempt to the node's metrics, and logs its failure.
    mutating func count<Value>(_ outcome: AttemptOutcome<Value>, isFallback: Bool) {
        if case .failure(let reason) = outcome.result, reason.isInterruption { return }
        count(tokens: outcome.cost.reported)
        if isFallback { count(.fallbackUsed) }
        let model = outcome.model.map { "\($0): " } ?? ""
        switch outcome.result {
        case .success:
            if let refusal = outcome.refusal { count(.modelFailed(.refused, message: model + refusal)) }
        case .failure(let reason):
            count(.modelFailed(reason.failureClass, message: model + reason.message.text))
            if let tool = reason.rejectedTool {
                count(.toolsOmitted(message: "the provider rejects \(tool)"))
            }
        }
    }

    mutating func count(tokens reported: TokenUsage?) {
        guard let usage = reported?.clamped else { return }
        let written = usage.cacheWriteTokens ?? 0
        count(.tokensUsed(.input, count: usage.inputTokens - usage.cachedInputTokens - written))
        count(.tokensUsed(.cacheRead, count: usage.cachedInputTokens))
        count(.tokensUsed(.cacheWrite, count: written))
        count(.tokensUsed(.output, count: usage.outputTokens))
    }
}

extension AttemptFailureReason {
    fileprivate var failureClass: CountedEvent.FailureClass {
        switch code {
        case _ where cause == .refusal: .refused
        case _ where cause == .account, .quotaExceeded, .unauthorized: .account
        case .unreachable, .interrupted, .unavailable: .unavailable
        case .rateLimited: .rateLimited
        case .invalidResponse: .invalidResponse
        case .contextTooLong, .invalidRequest: .rejected
        }
    }
}
