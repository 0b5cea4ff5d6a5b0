import ApusBase
import ApusWorkflowCore
import Logging

/// The durable operations that are available to an actor's `run` method.
///
/// Each operation has a name that is unique within its scope, and its result is recorded in the run's
/// history. After a crash, `run` executes again and recorded operations return their stored results. Code
/// between operations must therefore be deterministic.
///
/// ```swift
/// func run(_ workflow: inout Workflow<Self>) async throws {
///     try await workflow.step("welcome") { try await sendMail("welcome") }
///     try await workflow.sleep("three-days", for: .days(3))
///     try await workflow.step("tips") { try await sendMail("tips") }
/// }
/// ```
///
/// A workflow cannot be copied or captured. Pass it to helper functions as `inout Workflow<Self>`.
public struct Workflow<Definition: DurableActor>: ~Copyable, Sendable {
    let instance: TypedInstance<Definition>
    let driver: any RunDriver
    let scope: WorkflowCore.Node
    /// The enclosing branch, or the root outside of joins and races.
    let branch: WorkflowCore.Node
    let path: HistoryPath
    /// The number of values that `unrecordedUUID` has generated in this scope.
    var unrecordedCount: UInt64 = 0

    /// The actor's key.
    public var key: ActorKey { driver.address.key }

    /// The input that was passed when the actor was created, or `nil` if there was none.
    /// - Throws: An error if the stored input cannot be decoded. The run then stalls until you deploy
    ///   compatible code, even if you catch the error.
    public var input: Definition.Input? {
        get throws { try driver.decodedInput(Definition.Input.self, in: scope) }
    }

    /// The input that was passed when the actor was created.
    ///
    /// Give the kind `ActorOptions(creation: .explicit)`, so that every actor has an input.
    /// - Throws: `Unretryable` if the actor was created without an input, or the error of ``input``.
    public var requiredInput: Definition.Input {
        get throws {
            if let input = try input { return input }
            throw driver.missingInputError
        }
    }

    /// Directs a workflow that reads the state to ``read(_:_:)``.
    @available(
        *, unavailable,
        message: "the state can change in a replay; read it with `workflow.read`, and change it in a turn"
    )
    public var state: Definition.State { latestState }

    /// The actor's latest state, which is not recorded.
    package var latestState: Definition.State { instance.state }

    /// The time of the last recorded operation in this branch, which is the same on every replay.
    public var now: Timestamp { driver.historyTime(in: branch) }

    /// A logger for the code between operations, whose lines appear in the node's log with the actor.
    ///
    /// ```swift
    /// workflow.logger.info("order paid", metadata: ["total": "\(total)"])
    /// ```
    ///
    /// It is silent while recorded operations replay. A crash can repeat the lines after the last recorded
    /// operation. Inside a step, use ``StepAttempt/logger``.
    public var logger: Logger { driver.logger }

    /// Returns a random version 4 UUID that is the same on every replay.
    ///
    /// If a deploy would give a recorded call of `uuid()` or `random` the value of another, the run stalls.
    /// - Warning: The value is not secret. Generate tokens and passwords in a step instead.
    public mutating func uuid() -> String { ValueGenerator(of: self).uuid() }

    /// Returns a UUID that a deploy may add or remove without a stall. It must be the first of its scope.
    package mutating func unrecordedUUID() -> String {
        unrecordedCount += 1
        return ValueGenerator(of: self).unrecordedUUID()
    }

    /// Returns a random integer that is the same on every replay.
    public mutating func random(in range: ClosedRange<Int>) -> Int { ValueGenerator(of: self).integer(range) }

    /// Returns a random number in `0..<1` that is the same on every replay.
    public mutating func random() -> Double { ValueGenerator(of: self).fraction() }

    /// Runs `body` with idempotency keys and random numbers that depend on `result`, which can differ after a
    /// backup is restored. Later operations are unaffected, unless `body` takes a message or throws.
    package mutating func withDerivedKeys<Value>(
        from result: String, _ body: (inout Workflow) async throws -> Value
    ) async throws -> Value {
        let bytes = Array(result.utf8)
        let outer = try await driver.addToDigest(bytes, in: scope)
        let value = try await body(&self)
        try await driver.revertDigest(outer.adding(bytes), to: outer, in: scope)
        return value
    }

    func iteration(_ number: UInt64, of loop: String, scope: WorkflowCore.Node) -> Workflow {
        Workflow(
            instance: instance, driver: driver, scope: scope, branch: branch,
            path: HistoryPath(path.components + [.name(loop), .iteration(number)]))
    }

    func recordReader(for name: String) -> RecordReader {
        RecordReader(driver: driver, scope: scope, path: path, name: name)
    }

    var erasure: ClosureErasure<Definition> {
        ClosureErasure(instance: instance, driver: driver, scope: scope, path: path)
    }
}
