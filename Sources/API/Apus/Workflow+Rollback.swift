import ApusWorkflowCore

/// The failure of a step, a join or a race inside an `attempt`.
public enum AttemptFailure: Error, Sendable, CustomStringConvertible {
    case step(StepFailure)
    case branches(BranchesFailed)

    public var description: String {
        switch self {
        case .step(let failure): failure.description
        case .branches(let failure): failure.description
        }
    }
}

extension Workflow {
    /// Marks all earlier steps as final, so that a later failure does not compensate them.
    ///
    /// A checkpoint in a branch of a join, a `forEach` or a race applies only to that branch.
    public mutating func rollbackCheckpoint(_ name: String) async throws {
        try await driver.checkpoint(name, in: scope, isLocal: false)
    }

    /// Runs a part of the workflow, and returns the failure of a step, a join or a race as a value.
    ///
    /// Other errors propagate.
    /// With `rollback`, any error, returned or thrown, first compensates the operations of `body`. So does a
    /// stop or a restart that interrupts `body`.
    public mutating func attempt<Value: Sendable>(
        _ name: String, rollback: Bool = false,
        _ body: (inout Workflow<Definition>) async throws -> Value
    ) async throws -> Result<Value, AttemptFailure> {
        var workflow = try await enterScope(name, rollsBack: rollback)
        return try await AttemptScope(rollsBack: rollback).run(body, in: &workflow)
    }

    func enterScope(_ name: String, rollsBack: Bool = false) async throws -> Workflow {
        let inner = try await driver.enterScope(name, in: scope, rollsBack: rollsBack)
        return Workflow(
            instance: instance, driver: driver, scope: inner, branch: branch,
            path: HistoryPath(path.components + [.name(name)]))
    }
}
