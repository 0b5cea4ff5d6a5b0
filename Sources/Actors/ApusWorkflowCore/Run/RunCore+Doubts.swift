import ApusBase

/// Steps that enter and leave the state `inDoubt`.
extension RunCore {
    /// Ends an attempt after which the step can neither be repeated nor be called failed.
    package mutating func doubt(_ ticket: Ticket, because reason: String, at time: Timestamp) -> StepDecision?
    {
        endAttempt(ticket)
        steps[ticket]?.recordFailure(FailureRecord(type: FailureRecord.inDoubt, message: reason), at: time)
        steps[ticket]?.isInDoubt = true
        guard let step = steps[ticket] else { return nil }
        return .doubt(recordOperation(step.operation(.inDoubt), at: step.node, time: time))
    }

    /// Gives a step in doubt new attempts under the same key, and returns the entry to store. End its wait
    /// next.
    package mutating func repeatDoubt(_ ticket: Ticket, note: String, at time: Timestamp) -> HistoryEntry? {
        guard var step = steps[ticket], step.isInDoubt else { return nil }
        step.isInDoubt = false
        if step.isLookingUp { step.log.phase = .attempting }
        step.interruptions = step.attempts
        // The step begins again, so its key counts as new.
        step.startedAt = time.rawValue
        step.attemptStartedAt = time.rawValue
        step.recordFailure(FailureRecord(type: FailureRecord.recovered, message: note), at: time)
        return recordRetry(step, as: ticket, at: time)
    }
}
