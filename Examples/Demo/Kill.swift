/// The moment at which the demo killed a node.
struct Kill: Sendable {
    let node: Child
    let time: ContinuousClock.Instant
    /// The paths of the actors that had acknowledged a request.
    let startedRuns: Set<String>
}

/// The steps that the nodes reported as completed before the kill, and that must therefore never run again.
struct RecordedSteps: Sendable {
    let idempotencyKeys: Set<String>
    /// The number of calls that the mock services had received when all these steps were recorded.
    let callCount: Int
}
