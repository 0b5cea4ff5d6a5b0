/// The body of an irreversible step. An attempt performs the effect, looks it up, or does both (W320).
struct IrreversibleBody<Input: Codable & Sendable, Value: Sendable>: Sendable {
    let effect: @Sendable (Input, StepAttempt) async throws -> Value
    var lookUp: (@Sendable (Input, StepAttempt) async throws -> Value?)?
    let keyLifetime: Duration

    var finality: StepFinality { lookUp == nil ? .withoutLookUp : .withLookUp }

    func receiving(_ input: StepInput) -> @Sendable () async throws -> Value {
        input.passing { (value: Input, attempt: StepAttempt) in try await perform(with: value, in: attempt) }
    }

    private func perform(with input: Input, in attempt: StepAttempt) async throws -> Value {
        // Middleware can call the body again. A lookup would then hide the outcome of the first call.
        if attempt.requests.hasBegunEffect { return try await effect(input, attempt) }
        // Even a first attempt looks up its effect, because a restore can lose the record of an earlier one.
        if let lookUp {
            attempt.updateRequests { $0.lookUp = .unfinished }
            if let value = try await lookUp(input, attempt) { return value }
        }
        if attempt.facts.onlyLooksUp { throw foundNothing(in: attempt) }
        if lookUp != nil {
            try beginEffect(of: attempt)
        } else if attempt.followsUnknownOutcome, attempt.stepAge > keyLifetime {
            throw Unretryable(
                "the service may have forgotten the idempotency key, so the effect is not repeated",
                isInDoubt: true)
        }
        return try await effect(input, attempt)
    }

    /// Discards the findings of the lookup's requests. Throws if the attempt has ended during the lookup.
    private func beginEffect(of attempt: StepAttempt) throws {
        try Task.checkCancellation()
        attempt.updateRequests {
            if !$0.isLookUpAbandoned { $0 = StepAttempt.Requests(hasBegunEffect: true) }
        }
        guard attempt.requests.hasBegunEffect else { throw CancellationError() }
    }

    private func foundNothing(in attempt: StepAttempt) -> Unretryable {
        attempt.updateRequests { $0.lookUp = .foundNothing }
        return Unretryable("`lookUp` has found nothing", isInDoubt: true)
    }
}

/// Marks a step as irreversible.
package enum StepFinality: Sendable {
    case withLookUp
    case withoutLookUp
}
