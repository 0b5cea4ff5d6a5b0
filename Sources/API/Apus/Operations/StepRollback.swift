import ApusBase

/// The code that reverses a step. It is a class to keep `StepRequest` small.
package final class StepRollback: Sendable {
    package typealias Effect = @Sendable (OperationResult?) async throws -> Void
    package typealias Commit = @Sendable (OperationResult, Timestamp) throws -> TurnEffects

    /// Reverses the step's effect. It receives the step's result, or nil if the step failed (W54).
    package let effect: Effect
    /// Reverses the step's commit turn.
    package let commit: Commit?
    /// Returns the JSON of the input that the code now computes for the step. It can run user code.
    package let computedInput: @Sendable () throws -> [UInt8]?

    init(effect: @escaping Effect, commit: Commit?, computedInput: @escaping @Sendable () throws -> [UInt8]?)
    {
        self.effect = effect
        self.commit = commit
        self.computedInput = computedInput
    }
}
