import ApusWorkflowCore

/// Performs the step of `Workflow.reversible`, and runs its rollback before throwing its failure (W164).
struct ReversibleStep {
    private let name: String
    private let formerName: String?
    private let limit: StepLimit?
    private let retry: RetryPolicy
    private let timeout: Duration?
    var commit: StepRollback.Commit?
    var rollbackCommit: StepRollback.Commit?

    init(_ name: String, formerly: String?, limit: StepLimit?, retry: RetryPolicy, timeout: Duration?) {
        self.name = name
        formerName = formerly
        self.limit = limit
        self.retry = retry
        self.timeout = timeout
    }

    func perform<Definition, Input: Codable & Sendable, Value: Codable & Sendable>(
        _ effect: @escaping @Sendable (Input, StepAttempt) async throws -> Value, input: Input,
        retryIf: (@Sendable (any Error) -> Bool)?,
        rollback: @escaping @Sendable (Input, ReversedStep<Value>) async throws -> Void,
        in workflow: borrowing Workflow<Definition>
    ) async throws -> Value {
        let input = StepInput(input)
        let reverse: StepRollback.Effect = workflow.erasure.compensation(
            ReversedStep.passing(to: rollback), of: name)
        let request = StepRequest(
            name: name, scope: workflow.scope, retry: retry, retryIf: retryIf, timeout: timeout,
            ephemeral: false,
            effect: EffectErasure.effect(input.passing(to: effect)), commit: commit,
            rollback: input.json == nil ? nil : reverse, rollbackCommit: rollbackCommit, limit: limit,
            formerName: formerName, input: input, result: Value.self)
        let result: OperationResult = try await run(request, by: workflow.driver)
        return try workflow.recordReader(for: name).value(of: result, as: Value.self)
    }

    func performVoid<Definition, Input: Codable & Sendable>(
        _ effect: @escaping @Sendable (Input, StepAttempt) async throws -> Void, input: Input,
        retryIf: (@Sendable (any Error) -> Bool)?,
        rollback: @escaping @Sendable (Input, ReversedStep<Void>) async throws -> Void,
        in workflow: borrowing Workflow<Definition>
    ) async throws {
        let input = StepInput(input)
        let typed: @Sendable (Void?) async throws -> Void = ReversedStep.passing(to: rollback)
        let reverse: StepRollback.Effect = { result in try await typed(result == nil ? nil : ()) }
        let request = StepRequest(
            name: name, scope: workflow.scope, retry: retry, retryIf: retryIf, timeout: timeout,
            ephemeral: false,
            effect: EffectErasure.effect(input.passing(to: effect)), commit: commit,
            rollback: input.json == nil ? nil : reverse, rollbackCommit: rollbackCommit, limit: limit,
            formerName: formerName, input: input)
        _ = try await run(request, by: workflow.driver)
    }

    func perform<Definition, Input, Output>(
        on task: RemoteTask<Input, Output>, input: Input, progress: RemoteJob.Progress?,
        retryIf: (@Sendable (String) -> Bool)?,
        rollback: @escaping @Sendable (Input, ReversedStep<Output>) async throws -> Void,
        in workflow: borrowing Workflow<Definition>
    ) async throws -> Output {
        let job = RemoteJob(task, input, progress, limit)
        let attempts: RemoteJob.Attempts = job.attempts(in: workflow.driver, retryIf: retryIf)
        let request = StepRequest(
            name: name, scope: workflow.scope, retry: retry, retryIf: attempts.allowsRetry, timeout: timeout,
            ephemeral: false, effect: attempts.effect, commit: commit,
            rollback: workflow.erasure.compensation(ReversedStep.passing(to: rollback), of: name),
            rollbackCommit: rollbackCommit, limit: limit, formerName: formerName, job: attempts.job,
            remoteInput: job.encodeInput, result: Output.self)
        let result: OperationResult = try await run(request, by: workflow.driver)
        return try workflow.recordReader(for: name).value(of: result, as: Output.self)
    }

    private func run(_ request: StepRequest, by driver: any RunDriver) async throws -> OperationResult {
        do {
            return try await driver.step(request)
        } catch let failure as StepFailure {
            try await driver.compensate(failedStep: request)
            throw failure
        }
    }
}
