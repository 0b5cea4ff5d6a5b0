import Apus
import ApusModels
import ApusProviders
import ApusTracing
import Synchronization

/// One request to a model. A turn records the attempt in the `UsageLedger`, and this object passes the
/// request in memory to the step that sends it.
///
/// This keeps the conversation out of the run's history, and ensures that each recorded attempt is sent at
/// most once. After a crash, the replayed turn does not execute, so the step finds no request and reports an
/// interruption.
final class ModelAttempt: Sendable {
    typealias Observer = @Sendable (ModelDelta, StepAttempt) async throws -> Void

    /// How long to wait for the provider to start responding before aborting a cancelled request. A response
    /// shows that the provider received the request, which keeps the attempt count accurate.
    private static let cancellationGrace = Duration.seconds(1)

    private struct State {
        var id: Int?
        /// The request to send, or nil once the step has taken it.
        var request: ModelRequest?
        var cost = AttemptCost()
        var hasResponded = false
        var unreadableFiles: [Blob] = []
    }

    private let state = Mutex(State())
    /// The names of the tools that come from tool sets. A retry can omit one that the provider rejects.
    private let listedTools: [String]

    init(listedTools: [String]) { self.listedTools = listedTools }

    /// The files that the sent request lacked, because they were deleted or have an unsupported format.
    var unreadableFiles: [Blob] { state.withLock { $0.unreadableFiles } }

    /// Charges the request to the budget of `scope`. If the budget allows it, keeps the request for the step
    /// to send.
    func admit(
        _ request: ModelRequest, in scope: String, isRetry: Bool, runsTools: Bool, db: Database
    ) throws -> UsageLedger.Admission {
        var request = request
        let admission = try UsageLedger(db: db).admit(
            &request, in: scope, isRetry: isRetry, runsTools: runsTools)
        if case .admitted(let id) = admission { state.withLock { $0 = State(id: id, request: request) } }
        return admission
    }

    /// Records the final usage of an attempt whose step was cancelled, and discards the request if it has not
    /// been sent.
    func settleAsStopped<Definition>(in turn: inout Turn<Definition>) throws {
        let last = state.withLock { state in
            defer { state.request = nil }
            return state
        }
        guard let id = last.id else { return }
        let wasOpen = try UsageLedger(db: turn.db).settle(
            id, as: last.request == nil ? .stopped : .unsent, last.cost)
        if wasOpen { turn.count(tokens: last.cost.reported) }
    }

    /// Sends the request. Throws only if the step is cancelled.
    /// - Parameter accept: Converts the response. An error fails the attempt.
    fileprivate func send<Value>(
        to model: any ChatModel, isFallback: Bool, _ options: ModelOptions, step: StepAttempt,
        observer: Observer?,
        accept: @Sendable (ModelResponse, StepAttempt) async throws -> Value
    ) async throws -> AttemptOutcome<Value> {
        try Task.checkCancellation()
        let (request, wasAdmitted) = state.withLock { ($0.request.take(), $0.id != nil) }
        let result: AttemptOutcome<Value>.Result
        var refusal: String?
        if var request {
            request.outputTokensMax = request.outputTokensMax ?? options.outputTokensMax
            request.temperature = request.temperature ?? options.temperature
            step.delayHandover(upTo: options.handoverDelay)
            do {
                try await request.loadFiles(in: step)
                state.withLock { [request] in $0.unreadableFiles = request.unreadableFiles(for: model) }
                let response = try await respond(model, to: request, step: step, observer: observer)
                // The size of an encoded image is unrelated to its tokens.
                let parts = response.message.parts.compactMap { GeneratedImage.extract(from: $0).rest }
                let bytes = ChatMessage(role: .assistant, parts: parts).contentBytes
                state.withLock {
                    $0.cost = .init(reported: response.usage, outputBytes: bytes, isFinal: true)
                }
                result = .success(value: try await accept(response, step))
                if response.finishReason == .contentFilter { refusal = response.finishDetail ?? "refusal" }
            } catch let error as ActorError where error.is(.streamEnded) {
                try Task.checkCancellation()
                // A stop ends the answer's stream before the run cancels the request.
                result = .failure(reason: .interruption)
            } catch {
                try Task.checkCancellation()
                let reason = AttemptFailureReason(
                    error, of: request, listedTools: listedTools, isFallback: isFallback)
                if let delay = reason.retryAfter { step.pauseLimit(for: delay) }
                result = .failure(reason: reason)
            }
        } else if wasAdmitted {
            // The step is being retried after a timeout. Report the timeout instead of resending the request.
            let message = "the model sent no data for \(options.silence)"
            result = .failure(reason: AttemptFailureReason(ModelError(.interrupted, message)))
        } else {
            result = .failure(reason: .interruption)
        }
        return AttemptOutcome(
            result: result, cost: state.withLock { $0.cost }, model: model.identity?.name, refusal: refusal)
    }

    private func respond(
        _ model: any ChatModel, to request: ModelRequest, step: StepAttempt, observer: Observer?
    ) async throws -> ModelResponse {
        let isCancelled = CancellationFlag()
        let span = TraceSpan.startModelCall(request, to: model)
        let call = Task {
            try await span.asCurrent {
                try await model.respond(to: request) { delta in
                    self.recordProgress(delta)
                    guard !isCancelled.isSet else { throw CancellationError() }
                    step.heartbeat()
                    try await observer?(delta, step)
                }
            }
        }
        return try await withTaskCancellationHandler {
            let result = await call.result
            span?.end(result, usage: state.withLock { $0.cost.reported })
            return try result.get()
        } onCancel: {
            isCancelled.set()
            guard !state.withLock({ $0.hasResponded }) else { return call.cancel() }
            Task {
                try? await Task.sleep(for: Self.cancellationGrace)
                call.cancel()
            }
        }
    }

    private func recordProgress(_ delta: ModelDelta) {
        state.withLock { state in
            state.hasResponded = true
            switch delta {
            case .text(let text), .reasoning(let text), .toolCallArguments(_, let text):
                state.cost.outputBytes += text.utf8.count
            case .usage(let usage): state.cost.reported = usage
            case .toolCallStart, .keepAlive: break
            }
        }
    }
}

private final class CancellationFlag: Sendable {
    private let value = Atomic(false)
    var isSet: Bool { value.load(ordering: .sequentiallyConsistent) }
    func set() { value.store(true, ordering: .sequentiallyConsistent) }
}

extension Workflow {
    private static var modelStepName: String { "model" }

    /// Waits for capacity under the step limit. Call it before the turn that counts an attempt, because
    /// hibernating after that turn would lose the in-memory request.
    func reserveModelCall(_ options: ModelOptions, before turn: String) async throws {
        try await reserve(options.limit, forStep: Self.modelStepName, after: turn)
    }

    /// Sends the request in a step. The step's turn records the usage and, on success, calls `commit`. After
    /// a failure, it calls `onFailure` with the time that `backOff` will wait.
    mutating func send<Value>(
        _ attempt: ModelAttempt, id: Int, to model: any ChatModel, _ options: ModelOptions,
        after retries: RetryState,
        observer: ModelAttempt.Observer? = nil,
        onFailure: (@Sendable (inout Turn<Definition>, AttemptFailureReason, Duration) throws -> Void)? = nil,
        accept: @escaping @Sendable (ModelResponse, StepAttempt) async throws -> Value,
        commit: @escaping @Sendable (inout Turn<Definition>, Value) throws -> Void
    ) async throws -> AttemptOutcome<Value>.Result {
        // A retry of this step only reports a timeout. Resending the request takes a new step.
        let retry = RetryPolicy(retries: 3, initial: .zero, retryOnTimeout: true)
        let outcome: AttemptOutcome<Value> = try await step(
            Self.modelStepName, limit: options.limit, retry: retry, timeout: options.silence
        ) {
            (step: StepAttempt) in
            let models = ([model] + options.fallbacks).dropFirst((retries.fallback ?? -1) + 1)
            var outcome = try await attempt.send(
                to: models.first ?? model, isFallback: retries.fallback != nil, options, step: step,
                observer: observer, accept: accept)
            if models.count > 1, case .failure(var reason) = outcome.result, reason.allowsFallback {
                reason.hasFallback = true
                outcome.result = .failure(reason: reason)
            }
            return outcome
        } commit: { turn, outcome in
            try UsageLedger(db: turn.db).settle(id, outcome)
            turn.count(outcome, isFallback: retries.fallback != nil)
            switch outcome.result {
            case .success(let value): try commit(&turn, value)
            case .failure(let reason):
                var retries = retries
                let delay = try? retries.nextDelay(after: reason, policy: options.retry, jitter: 0)
                try onFailure?(&turn, reason, delay ?? .zero)
            }
        }
        return outcome.result
    }

    /// Waits before the next attempt.
    /// - Throws: ``ModelCallFailed`` if no retries remain.
    mutating func backOff(
        after reason: AttemptFailureReason, _ retries: inout RetryState, _ options: ModelOptions
    ) async throws {
        let delay = try retries.nextDelay(after: reason, policy: options.retry, jitter: random())
        if delay > .zero { try await sleep("backoff", for: delay) }
    }
}
