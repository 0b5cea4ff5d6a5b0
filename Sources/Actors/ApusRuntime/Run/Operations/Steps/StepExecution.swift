import Apus
import ApusActorCore
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusStorage
import ApusTracing
import ApusWorkflowCore
import Logging
import Synchronization

/// A step in progress, and the executor of its body (the *effect*). `RunCore` counts its attempts.
///
/// `@unchecked Sendable`: the mutable state is used only on its actor's shard.
final class StepExecution: @unchecked Sendable {
    let runner: StepRunner
    let request: StepRequest
    let node: WorkflowCore.Node
    let ticket: RunCore.Ticket
    /// The continuation of the workflow code that awaits this step. It is a separate object so that the
    /// `StepExecution` can be freed before the commit, while it is still in the CPU cache.
    let call: OpenOperation<OperationResult>
    var task: Task<Void, Never>?
    /// The number of the latest attempt; 0 before the first.
    var attempt: UInt64 = 0
    /// Whether the latest attempt is running and its outcome is still needed.
    var isRunning = false
    /// The number of the attempt that has started but not yet suspended.
    var unsuspendedAttempt: UInt64?
    /// The number of the last abandoned attempt. Its outcome, and those of earlier attempts, are ignored.
    var lastAbandonedAttempt: UInt64 = 0
    /// When the step's body started running, in microseconds of `SystemClock.uptimeMicros`.
    var effectStart: UInt64?
    /// The tracing span of the running attempt.
    var span: TraceSpan?
    /// When the running attempt last sent a heartbeat.
    var lastHeartbeat: Timestamp?
    /// The value of `HostSettings.pauseBaseline` at the attempt's start or last heartbeat.
    var pauseBaseline: UInt64 = 0
    /// The value of `PartHost.readWaitTime` at the last heartbeat. Each blob request sends a heartbeat.
    var readBaseline: Duration = .zero
    /// Shows in the `ExitLedger` that the attempt is suspended.
    var marker: ExitLedger.Marker?
    let exitMark: ExitMark
    /// How long a partition handover may wait for the running attempt to finish.
    var handoverDelay = Duration.zero
    /// Whether an attempt counts against the node's capacity.
    var occupiesNode = false
    /// The claim through which the attempt holds a slot in the step's concurrency or rate limit.
    var claim: StepClaim?
    var requestedLimitPause: Duration?
    /// The running attempt's stream writer, or nil if it has not written to a stream.
    var streamWriter: StreamRegistry.Writer?
    /// Attempts up to and including this number may no longer write to streams or blobs.
    var lastStreamClosedAttempt: UInt64 = 0
    /// The `BlobRecord.holder` of the running attempt's blobs, or nil if it cannot have written any.
    var blobHolder: String?
    var hasOutput: Bool { streamWriter != nil || blobHolder != nil }
    /// The input of a remote step.
    var jobInput: JobInput?
    /// The last checkpoint of a remote step. Its blobs outlast an unsuccessful attempt.
    var checkpoint: [UInt8]?
    /// The last attempt that is known to have trapped.
    var trappedAttempt: UInt64?
    /// The result of the step's body, kept in memory if the body succeeded but its result cannot be stored.
    var unstoredResult: OperationResult?
    /// The latest attempt of an irreversible step. It has no `control`, which would retain this step.
    private(set) var irreversibleAttempt: StepAttempt?
    /// Called once, before the step's outcome is recorded.
    var willEnd: ((StepState) -> Void)?
    /// The lines that attempts have logged since the last `flushLog`, on any thread.
    private let unflushedLines: Mutex<LogTail?> = Mutex(nil)

    init(
        _ request: StepRequest, of runner: StepRunner, at node: WorkflowCore.Node, _ ticket: RunCore.Ticket,
        _ continuation: StepContinuation
    ) {
        self.runner = runner
        self.request = request
        self.node = node
        self.ticket = ticket
        exitMark = runner.context.host.exitMark
        call = OpenOperation(continuation, of: runner.context.host)
    }

    private var host: any RunHost { runner.context.host }
    private var shared: SharedRunState { runner.context.shared }
    private var recorder: RunRecorder { RunRecorder(host, shared) }

    /// Extends the running attempt's timeout by pauses of the process (D56) and waits for reads (D282).
    func extendTimeout() {
        guard let timeout = request.timeout else { return }
        let paused = Duration.microseconds(host.settings.pausedMicros(since: pauseBaseline))
        let waited: Duration = lastHeartbeat == nil ? .zero : host.readWaitTime - readBaseline
        let limit = timeout + paused + ReadWaits.timeoutExtension(for: waited)
        shared.core.setAttemptTimeout(ticket, to: limit, since: lastHeartbeat)
    }

    /// Connects the attempt that is starting to this step, and adds the facts about the earlier attempts.
    @inline(__always)
    func equip(_ attempt: consuming StepAttempt) -> StepAttempt {
        if request.isIrreversible { irreversibleAttempt = copy attempt }
        attempt.control = self
        attempt.timeout = request.timeout
        attempt.facts.isPlainStep = request.isPlain
        attempt.facts.isIrreversible = request.isIrreversible
        attempt.facts.measuredAt = .now
        let start = Timestamp(rawValue: shared.core.steps[ticket]?.startedAt ?? 0)
        attempt.facts.stepStartedAt = start
        if attempt.number > 1 {
            attempt.facts.followsUnknownOutcome = shared.core.steps[ticket]?.log.hasUnknownOutcome == true
            attempt.facts.onlyLooksUp = shared.core.steps[ticket]?.isLookingUp == true
            attempt.facts.age = host.now.since(start)
        }
        return attempt
    }

    /// Returns the step's body inside the registry's middleware. Without middleware, it allocates nothing.
    @inline(__always)
    func effect(of attempt: borrowing StepAttempt) -> NextStepHandler.Effect {
        var body: NextStepHandler.Effect = request.effect
        if let injectFaults = host.settings.beforeEffect { body = faultyBody(injectFaults) }
        // Middleware does not run on workers, so it also skips the closure that replaces them in a test.
        if host.kind.stepMiddleware.isEmpty || request.isRemote { return body }
        let step = RunningStep(request, of: host.address, attempt: copy attempt)
        return NextStepHandler.wrap(body, inMiddlewareOf: host.kind, for: step)
    }

    /// Returns the step's body with a test's faults, which have the same effect as an error of that body.
    private func faultyBody(
        _ injectFaults: @escaping @Sendable () async throws -> Void
    ) -> NextStepHandler.Effect {
        { [request] in
            do {
                try await injectFaults()
            } catch  where request.isRemote {
                throw WorkerFailure(error)
            }
            return try await request.effect()
        }
    }

    /// Whether the step's `retryIf` closure forbids a retry after this error.
    func rejectsRetry(_ error: any Error) -> Bool {
        guard let retryIf = request.retryIf else { return false }
        return host.runUserCode(.value) { !retryIf(error) }
    }

    /// Starts the span of a step's or a compensation's attempt, or returns nil if nothing is traced. A span
    /// in a message's trace also links to the trace that created the actor.
    func startSpan() -> TraceSpan? {
        let parent = recorder.traces.trace(at: node)
        guard parent != nil || host.settings.tracer != nil else { return nil }
        let span = TraceSpan.start(spanName(), tracer: host.settings.tracer, parent: parent) {
            $0.setActor(host.address)
            $0["apus.step"] = shared.core.history.path(of: node).description
            $0["apus.attempt"] = Int(clamping: attempt)
        }
        if let span, let origin = host.traces.origin(host), origin != parent { span.link(to: origin) }
        return span
    }

    private func spanName() -> String {
        let kind = host.address.kind.name
        guard request.isRollback else { return "step \(kind).\(request.name)" }
        let compensated = shared.core.history.path(of: node).components.dropLast().last
        return "compensate \(kind).\(compensated.map { "\($0)" } ?? "")"
    }

    /// The first attempt whose failure is logged. Earlier failures are usually transient.
    private static let firstLoggedAttempt: UInt64 = 3

    /// Logs the retry of a step that keeps failing.
    func logRetry() {
        guard let progress = shared.core.steps[ticket], let last = progress.log.lastFailure else { return }
        let isWarning = progress.attempts >= Self.firstLoggedAttempt
        guard isWarning || host.logsSteps else { return }
        let path = recorder.path(of: node)
        let address = host.address
        let message = """
            step "\(path)" of \(address) failed on attempt \(progress.attempts); retrying in \
            \(Timestamp(rawValue: progress.retryAt).since(host.now)): \(last.summary)
            """
        guard isWarning else {
            host.logger.debug("\(message)")
            return
        }
        host.report(
            .retrying(message, ["actor": "\(address)", "step": "\(path)", "attempt": "\(progress.attempts)"]))
    }

    /// Logs the step's outcome at the level `debug`.
    func logEnd(as state: StepState) {
        let subject = "step \"\(recorder.path(of: node))\" of \(host.address)"
        switch state {
        case .completed: host.logger.debug("\(subject) completed")
        case .failed(let failure, _), .uncommitted(_, let failure):
            host.logger.debug("\(subject) failed: \(failure.summary)")
        case .commitPending(_, let reason): host.logger.debug("\(subject) awaits its commit: \(reason)")
        case .started, .retrying, .leased, .inDoubt: break
        }
    }

    /// Adds a line to the step's stored log. Callable from any thread.
    func log(_ text: String, level: Logger.Level, attempt: UInt64) {
        let line = LogTail.Line(time: 0, attempt: attempt, level: level.rawValue, text: text)
        let isFlushQueued: Bool = unflushedLines.withLock { lines in
            var tail: LogTail = lines ?? LogTail()
            tail.append(line)
            return exchange(&lines, with: tail) != nil
        }
        if !isFlushQueued { host.executor.perform { self.flushLog() } }
    }

    /// Passes the logged lines to the run, which stores them with the step's next entry.
    func flushLog() {
        let lines: LogTail? = unflushedLines.withLock { $0.take() }
        guard let lines else { return }
        shared.core.addLogLines(lines, to: ticket, at: host.now)
    }

    /// Removes the attempt from the `ExitLedger`, so that it is not suspected of a later process exit.
    func clearExitMarker() { ExitLedger.free(marker.take()) }

    /// Ends the running attempt and reports its duration. `error`, if set, is recorded on the attempt's span.
    func endAttempt(error: String? = nil) {
        span.take()?.end(error: error)
        clearExitMarker()
        task = nil
        isRunning = false
        if let start = effectStart.take() {
            host.report(.attemptEnded(micros: SystemClock.uptimeMicros - start))
        }
    }

    /// Passes the task of an attempt that has timed out to `OverdueTasks`, unless that attempt has trapped.
    func watchOverdueTask() {
        guard let task, trappedAttempt != attempt else { return }
        host.executor.overdueTasks.watch(task, of: self, on: host.executor)
    }

    /// Cancels the running attempt and ignores its outcome. `reason` is recorded on its span.
    func abandonAttempt(reason: String) {
        host.cancel(task)
        endAttempt(error: reason)
        lastAbandonedAttempt = attempt
    }
}

extension StepExecution: UserCode {
    var blamedActor: any UserCode { host }

    func enqueue(_ job: consuming ExecutorJob) { host.executor.enqueue(UnownedJob(job), of: self) }

    func describe(isTurn: Bool) -> String {
        "the effect of step \"\(request.name)\" of \(host.address)"
    }

    /// Returns nil, because the step's timeout already limits the attempt.
    func blockingTimeLimit(isTurn: Bool) -> Duration? { nil }

    /// Starts the timeout of a body that blocks its thread before it first suspends.
    func didDetach() {
        if unsuspendedAttempt == attempt {
            runner.startTimeout(of: self)
        }
    }

    func didTrap() { trappedAttempt = attempt }

    func didLoseThread(_ loss: ThreadLoss, isTurn: Bool) {
        runner.failures.attemptLost(self, to: loss)
        host.settleRun()
    }
}

extension StepExecution: AttemptControl {
    func logger(for attempt: StepAttempt) -> Logger {
        var logger: Logger = host.logger
        logger.handler = StepLogHandler(of: attempt, in: self, forwardingTo: host.logger)
        return logger
    }

    var isSingleAttempt: Bool { request.retry.retries == 0 }

    func heartbeat(attempt: Int) {
        host.executor.perform { self.runner.heartbeat(of: self, attempt: UInt64(attempt)) }
    }

    /// Appends a value to a stream on the shard. Throws `CancellationError` if the call is lost.
    @concurrent func emit(_ value: [UInt8], to stream: StreamSettings, attempt: Int) async throws {
        try await withUnsafeThrowingContinuation { (continuation: UnsafeContinuation<Void, any Error>) in
            host.executor.perform { [self] in
                let call = OpenOperation(continuation, of: host, lost: CancellationError())
                host.handleEvent {
                    self.runner.emitter.emit(value, to: stream, from: self, attempt: UInt64(attempt), call)
                }
            }
        }
    }

    /// Performs a blob request of an attempt at `address`, or at the step's own actor if it is nil.
    @concurrent func perform(
        _ request: BlobRequest, at address: ActorAddress?, attempt: Int
    ) async throws -> Payload {
        try await withUnsafeThrowingContinuation { (continuation: UnsafeContinuation<Payload, any Error>) in
            host.executor.perform { [self] in
                let call = OpenOperation(continuation, of: host, lost: CancellationError())
                host.handleEvent {
                    self.runner.emitter.perform(
                        request, at: address, from: self, attempt: UInt64(attempt), call)
                }
            }
        }
    }

    func pauseLimit(for delay: Duration, attempt: Int) {
        host.executor.perform {
            if self.isRunning, self.attempt == attempt { self.requestedLimitPause = delay }
        }
    }

    func delayHandover(upTo limit: Duration, attempt: Int) {
        host.executor.perform { if self.attempt == attempt { self.handoverDelay = limit } }
    }
}

extension StepRequest {
    /// Whether the step has no rollback and is none, so that nothing undoes an unknown effect.
    var isPlain: Bool { rollback == nil && !isRollback }
}

typealias StepContinuation = UnsafeContinuation<OperationResult, any Error>
