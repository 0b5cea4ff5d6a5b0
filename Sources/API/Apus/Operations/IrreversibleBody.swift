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
        let isKeyExpired: Bool = attempt.followsUnknownOutcome && attempt.stepAge > keyLifetime
        guard isKeyExpired || attempt.facts.onlyLooksUp else { return try await effect(input, attempt) }
        guard let lookUp else {
            if attempt.facts.onlyLooksUp { throw foundNothing(in: attempt) }
            throw Unretryable(
                "the service may have forgotten the idempotency key, so the effect is not repeated",
                isInDoubt: true)
        }
        attempt.updateRequests { $0.lookUp = .unfinished }
        if let value = try await lookUp(input, attempt) { return value }
        if attempt.facts.onlyLooksUp { throw foundNothing(in: attempt) }
        // The attempt may have timed out during the lookup.
        try Task.checkCancellation()
        attempt.updateRequests { $0 = StepAttempt.Requests() }
        return try await effect(input, attempt)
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
