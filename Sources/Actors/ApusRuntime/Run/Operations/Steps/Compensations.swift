import Apus
import ApusActorCore
import ApusBase
import ApusWorkflowCore
import Logging

/// Tracks the compensations of a run's steps, and runs them (W50 to W54).
///
/// The history stores which compensations are pending. Closures cannot be stored, so each execution registers
/// them again as it reaches their steps.
struct Compensations {
    /// The code that compensates a step, and the limit under which it runs.
    fileprivate struct Handler {
        let step: String
        let limit: StepLimit?
        let body: @Sendable () async throws -> Void
    }

    /// Who starts a rollback.
    enum Initiator {
        /// A failed scope or a finished fork. It must not compensate while its scope only replays.
        case workflowCode
        /// The rollback of the whole run, after its code has returned.
        case runtime
    }

    struct State {
        /// The code of each compensation, by its node in the history.
        fileprivate var handlers: [WorkflowCore.Node: Handler] = [:]
        /// Whether some closures are not registered, because a race ended before a losing branch had
        /// replayed.
        fileprivate var isIncomplete = false
        /// The number of handlers above which `removePruned` examines them again.
        fileprivate var pruneThreshold: Int = 0
    }

    let context: StepContext

    private var host: any RunHost { context.host }
    private var shared: SharedRunState { context.shared }
    private var recorder: RunRecorder { RunRecorder(host, shared) }
    private var scheduler: RunScheduler { RunScheduler(host, shared) }
    private var steps: StepRunner { StepRunner(context: context) }
    private var interruptions: StepInterruptions { StepInterruptions(context: context) }

    // MARK: Tracking

    /// Adds a pending compensation if the step declares one, and returns the operations for the step's
    /// record.
    func add(_ step: StepExecution, result: OperationResult?) -> [TurnOperation] {
        guard step.request.rollback != nil else { return [] }
        // Replace any earlier entry: compensations run in reverse entry order, so entries must be ordered by
        // when their steps ended.
        let operations = shared.core.history.rollback(of: step.node).map(remove) ?? []
        let node = shared.core.addRollback(to: step.node)
        register(step.request, at: step.node, result: result)
        return operations + [recorder.addEntry(.unstartedRollback, at: node)]
    }

    /// Adds the compensation of a `rollbackOnFailure` step before an attempt starts, so that it survives any
    /// interruption.
    func addBeforeAttempt(of step: StepExecution) -> [TurnOperation] {
        guard step.request.compensatesFailure else { return [] }
        guard shared.core.history.rollback(of: step.node) != nil else { return add(step, result: nil) }
        register(step.request, at: step.node, result: nil)
        return []
    }

    /// Stores the closure that compensates a step, if the history contains a compensation for that step.
    /// `result` is nil if the step has failed or has not finished.
    func register(_ request: StepRequest, at step: WorkflowCore.Node, result: OperationResult?) {
        guard let body = request.rollback, let node = shared.core.history.rollback(of: step) else {
            return
        }
        let handler: Handler
        // If the compensation needs a result that could not be stored, it first repeats the step.
        if result == nil, !request.rollsBackFailure, let attempt = attemptToFetchResult(of: step) {
            handler = Handler(step: request.name, limit: request.limit) {
                let value = try await request.fetchUnstoredResult(as: attempt)
                try await body(.fresh(value))
            }
        } else {
            handler = Handler(step: request.name, limit: request.limit) { try await body(result) }
        }
        context.state.compensations.handlers[node] = handler
        removePruned()
    }

    /// Returns the next attempt of a step that failed only because its result could not be stored.
    private func attemptToFetchResult(of step: WorkflowCore.Node) -> StepAttempt? {
        let recorded = shared.core.history.recordedOperation(at: step)
        guard case .step(.failed(let failure, _), let attempts, _, _)? = recorded,
            failure.type == FailureRecord.unstorableResult
        else { return nil }
        return steps.attempt(attempts + 1, at: step)
    }

    /// Registers the compensation closure of an unfinished step at which the replay stops.
    func register(interrupted request: StepRequest) {
        guard recorder.isOpen(request.scope),
            let node = shared.core.history.node(named: steps.name(of: request), in: request.scope),
            let recorded = shared.core.history.recordedOperation(at: node), recorded.isOpen
        else { return }
        var result: OperationResult?
        if case .step(.uncommitted(let value, _), _, _, _) = recorded { result = .recorded(value) }
        register(request, at: node, result: result)
    }

    /// Returns the pending compensations in a scope whose closures this execution has not registered.
    func unregistered(under scope: WorkflowCore.Node) -> [WorkflowCore.Node] {
        shared.core.history.rollbacks(under: scope).filter { context.state.compensations.handlers[$0] == nil }
    }

    /// Sets `isIncomplete` if a join or race ends before all of its compensation closures are registered.
    func markIfIncomplete(fork node: WorkflowCore.Node) {
        if !unregistered(under: node).isEmpty { context.state.compensations.isIncomplete = true }
    }

    /// Drops the compensations of all earlier steps (W50).
    func checkpoint(_ name: String, in scope: WorkflowCore.Node, resuming call: OpenOperation<Void>) throws {
        let (node, recorded) = try recorder.visit(name, kind: .checkpoint, in: scope)
        guard recorded == nil else {
            call.succeed()
            return
        }
        let entry = recorder.addEntry(.checkpoint, at: node)
        let deletions = shared.core.history.rollbacks(before: node).flatMap(remove)
        host.record([entry] + deletions, then: call.succeed)
    }

    private func remove(_ node: WorkflowCore.Node) -> [TurnOperation] {
        context.state.compensations.handlers[node] = nil
        return shared.core.removeRollback(node).map(TurnOperation.deleteEntry)
    }

    /// Releases the closures of compensations whose history entries were pruned.
    private func removePruned() {
        guard context.state.compensations.handlers.count > context.state.compensations.pruneThreshold else {
            return
        }
        context.state.compensations.handlers = context.state.compensations.handlers.filter {
            shared.core.history.isValid($0.key)
        }
        context.state.compensations.pruneThreshold = 2 * context.state.compensations.handlers.count
    }

    /// Releases all compensation closures, which may retain the actor.
    func removeAll() { context.state.compensations = State() }

    // MARK: Running

    /// Compensates the steps of a scope in reverse order (W51). A compensation that fails is logged, and the
    /// remaining ones still run (W52).
    /// - Parameters:
    ///   - selection: the sequence numbers of the compensations to run; nil for all.
    ///   - initiator: for `.workflowCode`, a replay-only scope throws `RunClosed` instead.
    @concurrent func compensate(
        _ scope: WorkflowCore.Node, among selection: Set<UInt64>? = nil, initiator: Initiator
    ) async throws {
        while true {
            let hasMore = try await scheduler.performImmediately {
                try hasNext(under: scope, among: selection, initiator: initiator)
            }
            guard hasMore else { return }
            do {
                try await awaitLastCompensation(under: scope, among: selection)
            } catch let failure as StepFailure {
                host.logger.error(
                    "\(host.address) failed to roll back \"\(failure.step)\": \(failure.message)")
            }
        }
    }

    /// Runs the newest pending compensation on the shard, and waits for its outcome.
    @concurrent private func awaitLastCompensation(
        under scope: WorkflowCore.Node, among selection: Set<UInt64>?
    ) async throws {
        _ = try await withUnsafeThrowingContinuation { continuation in
            host.onShard {
                do {
                    try compensateLast(under: scope, among: selection, resuming: continuation)
                } catch {
                    continuation.resume(throwing: error)
                }
            }
        }
    }

    private func hasNext(
        under scope: WorkflowCore.Node, among selection: Set<UInt64>?, initiator: Initiator
    ) throws -> Bool {
        guard shared.core.history.lastRollback(under: scope, among: selection) != nil else { return false }
        if initiator == .workflowCode, shared.core.history.isReplayOnly(scope) { throw RunClosed() }
        return true
    }

    /// Runs the newest pending compensation as a step, whose outcome resumes `continuation`.
    /// - Throws: `RunClosed` if the scope is closed, or the compensation or its code is missing.
    private func compensateLast(
        under scope: WorkflowCore.Node, among selection: Set<UInt64>?, resuming continuation: StepContinuation
    ) throws {
        guard recorder.isOpen(scope),
            let node = shared.core.history.lastRollback(under: scope, among: selection)
        else {
            throw RunClosed()
        }
        guard let handler = context.state.compensations.handlers[node] else {
            replayOrStall(forMissingHandlerAt: node)
            throw RunClosed()
        }
        var limit = handler.limit
        limit?.group.isCompensation = true
        let request = StepRequest(compensating: handler.step, in: scope, limit: limit, handler.body)
        let recorded = shared.core.history.recordedOperation(at: node)
        steps.replayOrOpen(request, at: node, recorded: recorded, resuming: continuation)
    }

    /// Closes an execution that has not registered the code of a pending compensation.
    private func replayOrStall(forMissingHandlerAt node: WorkflowCore.Node) {
        if context.state.compensations.isIncomplete {
            // A race ended before its loser registered this closure. A replay registers it.
            interruptions.interrupt()
            host.execution.replay()
        } else {
            let path = recorder.path(of: node)
            recorder.stall("the history has a rollback at \"\(path)\", but the code has none there")
        }
    }
}

extension HistoryOperation {
    /// A compensation without attempts, which is due as soon as a rollback reaches it.
    fileprivate static var unstartedRollback: HistoryOperation {
        .rollback(.retrying(at: 0), attempts: 0, log: AttemptLog(), startedAt: 0)
    }
}

extension StepRequest {
    /// Repeats a step whose result could not be stored, because its compensation needs that result. The step
    /// keeps its idempotency key. Throws `Unretryable` if it allows only one attempt.
    fileprivate func fetchUnstoredResult(as attempt: StepAttempt) async throws -> any Sendable {
        guard retry.retries != 0 else {
            throw Unretryable(
                """
                the result of step "\(name)" could not be stored and the step allows only one attempt; \
                use rollbackOnFailure to compensate it without a result
                """)
        }
        do {
            return try await StepAttempt.$current.withValue(attempt) { try await effect() }.value
        } catch let unstored as UnstorableResult {
            // The result is still unstorable, but the compensation needs it only in memory.
            return unstored.value
        }
    }
}
