import ApusWorkflowCore

/// The type of an operation that you removed from a workflow.
public enum RemovedOperation: CaseIterable, Sendable {
    case step, turn, sleep, next, loop, join, race, attempt, call, send, checkpoint, version

    var kind: OperationKind {
        switch self {
        case .step: .step
        case .turn: .turn
        case .sleep: .sleep
        case .next: .next
        case .loop: .loop
        case .join: .join
        case .race: .race
        case .attempt: .attempt
        case .call: .call
        case .send: .send
        case .checkpoint: .checkpoint
        case .version: .version
        }
    }
}

/// The type of a wait for a condition that you removed from a workflow.
///
/// It is separate from ``RemovedOperation``, because a new case would break exhaustive switches.
public enum RemovedWait: Sendable {
    case wait
}

extension Workflow {
    /// Returns the code version that this run follows from this point.
    ///
    /// The first visit records `latest`, and every replay returns that value. A run that passed this point
    /// before the call existed gets 1, also if it is still waiting directly after it.
    ///
    /// ```swift
    /// if try await workflow.version("fraud-check", latest: 2) > 1 {
    ///     try await workflow.step("check") { … }
    /// }
    /// ```
    public mutating func version(_ name: String, latest: Int) async throws -> Int {
        let version = try await driver.version(name, in: scope, latest: UInt64(clamping: max(1, latest)))
        return Int(clamping: version)
    }

    /// Skips a recorded operation that the code no longer contains.
    ///
    /// Keep this call in place of the operation until no run has it in its history. A run that must
    /// compensate a removed step waits for code that has the step's `rollback:` closure. A sleep that has
    /// begun keeps its deadline. Keep or delete all calls of `uuid()` and `random` directly before the
    /// operation; later values are the same in both cases.
    ///
    /// If a deploy interrupted the removed step, the run stalls before the next step, which might repeat the
    /// effect. Rename a step with `formerly:`, or pass `abandoningAttempt: true`.
    public mutating func removed(
        _ name: String, was operation: RemovedOperation, abandoningAttempt: Bool = false
    ) async throws {
        try await driver.skipRemoved(name, operation.kind, in: scope, abandonsAttempts: abandoningAttempt)
    }

    /// Skips a recorded wait for a condition that the code no longer contains.
    public mutating func removed(_ name: String, was operation: RemovedWait) async throws {
        try await driver.skipRemoved(name, .wait, in: scope, abandonsAttempts: false)
    }
}
