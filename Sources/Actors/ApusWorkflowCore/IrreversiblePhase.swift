/// The stored phase of an irreversible step, which also distinguishes it from other steps (W320).
package enum IrreversiblePhase: UInt8, Hashable, Sendable {
    /// The step can attempt its effect. It records the start of every attempt.
    case attempting = 1
    /// The outcome is unknown, and the effect must not be attempted again. Further attempts only look it up.
    case lookingUp
}

extension HistoryOperation {
    package var isIrreversibleStep: Bool {
        guard case .step(_, _, let log, _) = self else { return false }
        return log.phase != nil
    }

    /// Whether this is an irreversible step that may have taken effect, and has no outcome.
    package var isUnsettled: Bool {
        switch self {
        case .step(.started, _, let log, _), .step(.inDoubt, _, let log, _): log.phase != nil
        case .step(.retrying, _, let log, _): log.phase != nil && log.hasUnknownOutcome
        default: false
        }
    }

    /// Whether this is an irreversible step that has taken effect, even if its commit turn has not.
    package var hasIrreversibleResult: Bool {
        switch self {
        case .step(.completed, _, let log, _), .step(.commitPending, _, let log, _): log.phase != nil
        default: false
        }
    }
}

extension StepProgress {
    package var isLookingUp: Bool { log.phase == .lookingUp }

    /// Whether an operator has asked for the next attempt.
    package var isRepeatedByOperator: Bool { log.lastFailure?.type == FailureRecord.recovered }

    /// Unlike its history entry, a step shows whether an attempt with a recorded start has begun.
    var isUnsettled: Bool {
        log.phase != nil && (attemptState == .running || isInDoubt || log.hasUnknownOutcome)
    }

    /// Adopts the form that the code now gives the step.
    mutating func adopt(isIrreversible: Bool) {
        guard isIrreversible != (log.phase != nil) else { return }
        log.phase = isIrreversible ? .attempting : nil
        // The other forms do not classify every error.
        if isIrreversible, !log.failures.isEmpty { log.setUnknownOutcome(true) }
    }
}
