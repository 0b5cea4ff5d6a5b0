import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusWorkflowCore
import Logging

/// Implements `RunDriver` for one execution of a run. It moves each workflow operation to the shard's thread
/// and passes it to the responsible component.
final class WorkflowDriver: RunDriver {
    typealias Node = WorkflowCore.Node

    private let run: RunComponents
    private let execution: ExecutionID
    let audit: ReplayAudit?
    let input: [UInt8]?
    let runName: [UInt8]
    let formatVersion: FormatVersion

    init(_ run: RunComponents, runName: [UInt8]) {
        self.run = run
        self.runName = runName
        execution = run.shared.core.execution
        input = run.state.input
        formatVersion = run.host.formatVersion
        audit = run.host.settings.replayAudit == nil ? nil : ReplayAudit(run: run)
    }

    private var host: any RunHost { run.host }
    private var shared: SharedRunState { run.shared }
    var address: ActorAddress { host.address }
    var reportFinding: (@Sendable (DeployFinding) -> Void)? { host.replayCheck?.report }

    @concurrent func search(_ search: ActorSearch) async throws -> SearchResult {
        guard let shard = (host as? LiveActor)?.shard else { throw ActorError.internalError }
        return try await shard.search(search)
    }

    func historyTime(in branch: Node) -> Timestamp {
        Timestamp(rawValue: shared.positions.position(of: branch).time)
    }

    func inputDigest(in branch: Node) -> InputDigest { shared.positions.position(of: branch).inputDigest }

    func nextValuePosition(_ form: ValueCounter.Form, in scope: Node, after digest: InputDigest) -> UInt64 {
        shared.valueCounters.next(form, in: scope, after: digest)
    }

    func stall(_ reason: String, in scope: Node) {
        // Do not wait for the stall. The shard runs this job before the workflow's next operation.
        run.scheduler.report(from: execution) { [run] in
            if run.recorder.isOpen(scope) { run.recorder.stall(reason) }
        }
    }

    var logger: Logger {
        var logger: Logger = host.logger
        logger.handler = WorkflowLogHandler(of: execution, in: run)
        return logger
    }

    func warn(_ message: String) { host.logger.warning("\(address): \(message)") }

    func replacement(ofTask name: String) -> RemoteJob.Replacement? {
        host.settings.taskReplacement?(name)
    }

    var gatesSteps: Bool { audit != nil || run.outbox.isClosed }

    @concurrent func waitUntilAllowed(_ request: StepRequest) async throws {
        try await audit?.check(request.name, in: request.scope) {
            [request.input?.typedJSON ?? TypedJSON(Payload.null.bytes)]
        }
        if run.outbox.isClosed, request.commit != nil || run.outbox.gatesAllSteps {
            try await run.outbox.waitUntilOpen(request.name, in: request.scope)
        }
    }

    /// Visits a step on the shard: immediately if this is the shard's thread and no turn is running, and
    /// otherwise in a later job. Steps are the hot path, so this avoids the closures of `performOperation`.
    func startStep(_ request: StepRequest, _ continuation: StepContinuation) {
        let executor = host.executor
        let entry = executor.enterRuntime()
        guard entry.ownsExecutor, !host.defersEvents else {
            executor.leaveRuntime(entry)
            executor.post { [run] in
                run.host.handleEvent { run.steps.visit(request, resuming: continuation) }
            }
            return
        }
        run.steps.visit(request, resuming: continuation)
        host.settleRun()
        executor.leaveRuntime(entry)
    }

    @concurrent func reserve(
        _ limit: StepLimit?, forStep name: String, after earlier: String, in scope: Node
    ) async throws {
        try await run.scheduler.performOperation { [self] in
            audit?.exempt(name, in: scope)
            try run.steps.permits.reserve(limit, forStep: name, after: earlier, in: scope, resuming: $0)
        }
    }

    @concurrent func turn(_ request: TurnRequest) async throws -> OperationResult {
        if let audit { try await audit.check(request.name, in: request.scope, probe: audit.probe(request)) }
        if run.outbox.isClosed { try await run.outbox.waitUntilOpen(request.name, in: request.scope) }
        return try await run.stopGate.performUnlessStopped(
            request.name, in: request.scope, canRecordResult: request.rollback == nil
        ) { [self] in
            let turns = RunTurns(
                recorder: run.recorder, waits: run.waits, taken: run.taken, outbox: run.outbox,
                compensations: run.compensations,
                audit: run.state.audit?.conditions)
            try turns.perform(request, resuming: $0)
        }
    }

    @concurrent func sleep(_ name: String, in scope: Node, until goal: SleepDeadline) async throws {
        try await audit?.check(name, in: scope)
        try await run.scheduler.performOperation { [self] in
            try run.sleeps.sleep(name, in: scope, until: goal, resuming: $0)
        }
    }

    @concurrent func wait(_ request: ConditionWaitRequest) async throws -> Bool {
        try await audit?.check(request.name, in: request.scope)
        let isMet = try await run.scheduler.performOperation { [self] in
            try RunConditions(recorder: run.recorder, waits: run.waits).wait(request, resuming: $0)
        }
        if isMet { try await audit?.waitPassed(request) }
        return isMet
    }

    @concurrent func nextMessages(
        _ request: MessageWaitRequest
    ) async throws -> (node: Node, taken: [TakenMessage]) {
        try await audit?.check(request.name, in: request.scope)
        return try await run.scheduler.performOperation { [self] in
            let messages = RunMessages(
                recorder: run.recorder, waits: run.waits, offers: run.offers, taken: run.taken,
                stopGate: run.stopGate)
            try messages.next(request, resuming: $0)
        }
    }

    @concurrent func complete(_ message: TakenMessage, node: Node, index: Int, reply: [UInt8]) async throws {
        let branch = ForkRunner.currentBranch
        try await run.scheduler.performOperation { [self] in
            try requireCurrentExecution()
            try run.taken.complete((message, node, index), with: reply, in: branch, resuming: $0)
        }
    }

    @concurrent func enterLoop(
        _ name: String, in scope: Node, state: TypedJSON, rules: LoopRules
    ) async throws -> LoopEntryPoint {
        try await audit?.check(name, in: scope) { () in [state] }
        return try await run.scheduler.performImmediately { [self] in
            try run.scopes.enterLoop(name, in: scope, state: state.json, rules: rules)
        }
    }

    @concurrent func nextIteration(
        of loop: Node, after iteration: UInt64, scope: Node, state: [UInt8], rules: LoopRules
    ) async throws -> LoopEntryPoint {
        try await run.scheduler.performOperation { [self] in
            try run.scopes.advance(
                loop, after: iteration, in: scope, state: state, rules: rules,
                resuming: $0)
        }
    }

    @concurrent func endLoop(
        _ loop: Node, iteration: UInt64, scope: Node, result: [UInt8], rules: LoopRules
    ) async throws {
        try await run.scheduler.performOperation { [self] in
            try run.scopes.end(
                loop, after: iteration, in: scope, result: result, rules: rules,
                resuming: $0)
        }
    }

    @concurrent func enterScope(_ name: String, in scope: Node, rollsBack: Bool) async throws -> Node {
        try await run.scheduler.performImmediately { [self] in
            try run.scopes.enterAttempt(name, in: scope, rollsBack: rollsBack)
        }
    }

    @concurrent func failScope(_ scope: Node, _ error: any Error) async throws {
        // `RunClosed` only ends the execution, so do not record it as a failure.
        if error is RunClosed { throw error }
        try await run.scheduler.performOperation { [self] in
            try run.scopes.fail(scope, with: error, resuming: $0)
        }
    }

    @concurrent func endScope(_ scope: Node, _ failure: (any Error)?, rollsBack: Bool) async throws {
        if let failure {
            try await failScope(scope, failure)
            try await run.rollbacks.compensateAttempt(scope, rollsBack: rollsBack)
        }
        try await run.scheduler.performImmediately { [self] in
            try run.scopes.endAttempt(scope, failure: failure)
        }
    }

    @concurrent func compensate(failedStep request: StepRequest) async throws {
        try await run.rollbacks.compensate(failedStep: request)
    }

    @concurrent func endHandler(_ scope: Node, _ failure: (any Error)?) async throws -> Bool {
        let handlers = RunHandlers(
            shared: shared, recorder: run.recorder, scheduler: run.scheduler, taken: run.taken,
            compensations: run.compensations, rollbacks: run.rollbacks)
        return try await handlers.end(scope, failure: failure)
    }

    @concurrent func checkpoint(_ name: String, in scope: Node, isLocal: Bool) async throws {
        try await run.scheduler.performOperation { [self] in
            try run.compensations.checkpoint(name, in: scope, isLocal: isLocal, resuming: $0)
        }
    }

    @concurrent func remainingOperations(in scope: Node) async throws -> [String: OperationKind] {
        try await run.scheduler.performImmediately { [self] in
            try run.recorder.requireOpen(scope)
            return shared.core.history.unvisitedOperations(in: scope)
        }
    }

    @concurrent func markRepeatable(_ name: String, in scope: Node) async throws {
        try await run.scheduler.performImmediately { [self] in
            try run.recorder.requireOpen(scope)
            run.scopeEnds.markRepeatable(name, in: scope)
        }
    }

    @concurrent func hasLastingWork(in scope: Node) async throws -> Bool {
        try await run.scheduler.performImmediately { [self] in
            try run.recorder.requireOpen(scope)
            let work = LastingWork(in: shared.core.history, isFailure: ReplyRecord.isFailure)
            return work.mayHaveSucceeded(under: scope)
        }
    }

    @concurrent func owesRollbacks(in scope: Node) async throws -> Bool {
        try await run.scheduler.performImmediately { [self] in
            try run.recorder.requireOpen(scope)
            return shared.core.history.hasFailedRollbacks(under: scope)
        }
    }

    @concurrent func abandonRollbacks(in scope: Node, because reason: String) async throws {
        try await run.scheduler.performImmediately { [self] in
            try run.recorder.requireOpen(scope)
            run.compensations.abandon(under: scope, because: reason)
        }
    }

    @concurrent func addToDigest(_ bytes: [UInt8], in scope: Node) async throws -> InputDigest {
        try await run.scheduler.performImmediately { [self] in try run.scopes.addToDigest(bytes, in: scope) }
    }

    @concurrent func revertDigest(_ inner: InputDigest, to outer: InputDigest, in scope: Node) async throws {
        try await run.scheduler.performImmediately { [self] in
            try run.recorder.requireOpen(scope)
            run.scopes.replaceDigest(inner, by: outer, in: scope)
        }
    }

    @concurrent func version(_ name: String, in scope: Node, latest: UInt64) async throws -> UInt64 {
        try await run.scheduler.performImmediately { [self] in
            try run.scopes.version(name, in: scope, latest: latest)
        }
    }

    @concurrent func skipRemoved(
        _ name: String, _ kind: OperationKind, in scope: Node, abandonsAttempts: Bool
    ) async throws {
        try await run.scheduler.performOperation { [self] in
            try run.scopes.skipRemoved(
                name, kind: kind, in: scope, abandonsAttempts: abandonsAttempts, resuming: $0)
        }
    }

    @concurrent func recordedItems(of name: String, in scope: Node) async throws -> FanOutReplay? {
        try await run.scheduler.performImmediately { [self] in
            let replay = FanOutReplay.recorded(for: name, in: scope, of: shared.core.history)
            if let replay { run.scheduler.countReplayedItems(replay.items.count) }
            return replay
        }
    }

    @concurrent func endIfQueuesAreEmpty(_ name: String, in scope: Node, output: [UInt8]) async throws {
        try await audit?.check(name, in: scope, output: output)
        try await run.scheduler.performOperation { [self] in
            try run.leftovers.endRunIfEmpty(name, in: scope, output: output, resuming: $0)
        }
    }

    @concurrent func fork(_ request: ForkRequest) async throws -> [BranchResult] {
        try await audit?.check(request.name, in: request.scope)
        let end = try await run.scheduler.performOperation { [self] in
            try run.forks.start(request, resuming: $0)
        }
        // Reverse the work that gives no result, before the code continues.
        if !end.interrupted.isEmpty {
            try await run.rollbacks.compensate(
                end.node, among: end.interrupted, initiator: .workflowCode)
        }
        if !end.holding.isEmpty {
            try await run.scheduler.performImmediately { [self] in
                try run.scopeEnds.releaseAfterRollbacks(end.holding, of: end.node)
            }
        }
        return end.results
    }

    @concurrent func send(
        _ name: String, in scope: Node, _ post: OutgoingPost, rollback: TurnCompensation?
    ) async throws {
        try ActorError.checkSize(post.body.count, "the message", limit: ActorMessage.payloadBytesMax)
        try await audit?.check(
            name, in: scope, sending: TypedJSON(post.body, as: post.bodyType), to: post.target)
        try await run.stopGate.performUnlessStopped(name, in: scope) { [self] in
            try run.calls.send(name, in: scope, post: post, rollback: rollback, resuming: $0)
        }
    }

    @concurrent func call(
        _ name: String, in scope: Node, _ call: OutgoingCall, within: Duration?
    ) async throws -> [UInt8]? {
        try ActorError.checkSize(call.input.count, "the input", limit: ActorMessage.payloadBytesMax)
        try await audit?.check(
            name, in: scope, sending: TypedJSON(call.input, as: call.inputType), to: call.target)
        return try await run.calls.call(name, in: scope, outgoing: call, within: within)
    }

    @concurrent func startChild(
        _ name: String, in scope: Node, _ call: OutgoingCall, endsWithParent: Bool
    ) async throws {
        try ActorError.checkSize(call.input.count, "the input", limit: ActorMessage.payloadBytesMax)
        try await audit?.check(
            name, in: scope, sending: TypedJSON(call.input, as: call.inputType), to: call.target)
        try await run.children.start(name, in: scope, call: call, endsWithParent: endsWithParent)
    }

    @concurrent func releaseChild(_ child: ActorAddress, hasFailed: Bool) async throws {
        try await run.scheduler.performImmediately { [self] in
            try requireCurrentExecution()
            run.cancellations.release(child.description, hasFailed: hasFailed)
        }
    }

    /// Rejects a call through a message or a handle that has outlived its execution, as in an abandoned step.
    private func requireCurrentExecution() throws(RunClosed) {
        if shared.core.execution != execution { throw RunClosed() }
    }
}
