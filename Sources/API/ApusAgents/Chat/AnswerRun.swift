import Apus
import ApusModels
import Synchronization

/// Produces one answer: calls the model and its tools until the model responds without a tool call.
///
/// The `stop` action updates the transcript first, and then signals the run to cancel its remaining work. The
/// run must therefore check that the answer is still running before each write.
final class AnswerRun<Definition: ChatAgent>: Sendable {
    /// The maximum number of tool calls in one response. Additional calls get an error result.
    private static var callsMax: Int { 128 }

    /// A model response, with a plan for running each of its tool calls. The plans are recorded in the
    /// history, so that a replay follows them even if a deploy changes the tools.
    private struct Reply: Codable, Sendable {
        struct CallPlan: Codable, Sendable {
            private enum CodingKeys: String, CodingKey {
                case needsApproval, workflowKind
                case runsInAnswerLoop = "isWorkflow"
            }

            var needsApproval, runsInAnswerLoop: Bool
            var workflowKind: WorkflowToolKind?
        }

        var response: ModelResponse
        var treatments: [CallPlan]
        var tag: String
        /// The origin of the prompt, if the response has calls that receive it.
        var origin: PromptOrigin?

        func calls(in step: MessageKey) -> CallBatch {
            let calls = zip(response.message.toolCalls, treatments).enumerated().map { place, pair in
                PendingCall(
                    key: CallKey(message: step, place: place), call: pair.0,
                    needsApproval: pair.1.needsApproval, runsInAnswerLoop: pair.1.runsInAnswerLoop,
                    workflowKind: pair.1.workflowKind)
            }
            return CallBatch(calls: calls, origin: origin)
        }
    }

    private let exchange: Int
    private let planner: StepPlanner
    private let model: any ChatModel
    /// The latest model attempt. It is kept so that its usage can be recorded if the answer is stopped
    /// mid-request.
    private let latestAttempt = Mutex<ModelAttempt?>(nil)
    /// The number of deleted exchanges when the latest summary was requested. A different count later means
    /// that the summary may be stale.
    private let deletedCountAtPlan: Mutex<Int?> = .init(nil)
    /// The origin that the latest plan read. A request is sent only after its plan has executed in this run.
    private let originAtPlan: Mutex<PromptOrigin?> = .init(nil)

    init(exchange: Int, planner: StepPlanner, model: any ChatModel) {
        self.exchange = exchange
        self.planner = planner
        self.model = model
    }

    func run(with tools: [Tool<Definition>], in workflow: inout Workflow<Definition>) async throws {
        let ending: (status: AnswerStatus, error: String?)
        do {
            let toolbox = try await Toolbox(tools, name: "tools", in: &workflow)
            guard try await !runUntilStopped(toolbox, &workflow) else { return }
            ending = (.stopped, nil)
        } catch let error as InvalidTools {
            ending = (.failed, error.description)
        } catch let failure as StepFailure {
            ending = (.failed, workflow.publicMessage(of: failure))
        } catch let failure as BranchesFailed {
            ending = (.failed, workflow.publicMessage(of: failure))
        }
        try await workflow.turn("end") { [self] turn in
            try latestAttempt.withLock { $0 }?.settleAsStopped(in: &turn)
            guard let row = try runningExchange(turn.db) else { return }
            try turn.interrupt(row, as: ending.status, error: ending.error)
        }
    }

    /// Runs the answer's steps. Returns `false` if a stop signal cancelled them.
    ///
    /// The steps run in a branch that a stop signal cancels. Tool calls run outside that branch, so that a
    /// stop does not cancel a tool's compensation. Their paths, and therefore their idempotency keys, then
    /// do not count the model's attempts, whose number can differ after a restore.
    private func runUntilStopped(
        _ toolbox: Toolbox<Definition>, _ workflow: inout Workflow<Definition>
    ) async throws -> Bool {
        let isStop: @Sendable (ChatSignal) -> Bool = { [exchange] in $0 == .stopped(exchange: exchange) }
        return try await workflow.loop("answer", state: AnswerProgress(), rollback: true) {
            (loop, answer) -> LoopStep<Bool> in
            let start: CallProgress = answer.nextCall ?? CallProgress()
            let outcome = try await loop.run("work", until: \.chat.signals, where: isStop) {
                [self] branch -> CallBatch in
                try await branch.loop("steps", state: start, rollback: true) { loop, progress in
                    try await runStep(toolbox, &progress, &loop)
                }
            }
            guard case .finished(let batch) = outcome else { return .done(false) }
            guard !batch.calls.isEmpty else { return .done(true) }
            try await CallRunner(toolbox: toolbox, watchesForStop: true, origin: batch.origin).run(
                batch.calls, in: &loop)
            answer.nextCall = batch.progress
            return .again
        }
    }

    /// Makes one model attempt.
    /// - Returns: `.again` to continue, an empty batch if the answer is finished, or `.done` with the pending
    ///   calls, which the caller runs.
    private func runStep(
        _ toolbox: Toolbox<Definition>, _ progress: inout CallProgress, _ workflow: inout Workflow<Definition>
    ) async throws -> LoopStep<CallBatch> {
        let attempt = ModelAttempt(listedTools: toolbox.listedNames)
        try await workflow.reserveModelCall(planner.options.model, before: "plan")
        let plan: StepPlanner.Plan = try await workflow.turn("plan") { [self, progress] turn in
            latestAttempt.withLock { $0 = attempt }
            let plan = try planner.plan(exchange, progress, toolbox, attempt, in: &turn)
            if case .summarize = plan, let count = try Transcript(db: turn.db).deletedCount() {
                deletedCountAtPlan.withLock { $0 = count }
            }
            let origin = try runningExchange(turn.db)?.origin
            originAtPlan.withLock { $0 = origin }
            return plan
        }
        var batch: CallBatch
        var isPaused = false
        switch plan {
        case .end: return .done(CallBatch())
        case .resume(let pending): batch = pending
        case .summarize(let id, let last, let tokens, let canReduce):
            try await summarize(attempt, id, through: last, tokens, canReduce == true, &progress, &workflow)
            return .again
        case .respond(let id, let key, let tokens, let repair, let hasImages):
            progress.repair = repair
            progress.rejection = nil
            switch try await respond(attempt, id, at: key, progress, toolbox, &workflow) {
            case .success(let reply):
                batch = reply.calls(in: key)
                isPaused = reply.response.isPaused == true
            case .failure(let reason):
                // If the request has too many bytes rather than tokens, omit images before summarizing text.
                if reason.code == .contextTooLong, planner.options.compaction != nil,
                    reason.isBodyTooLarge != true || hasImages != true || progress.retries.fallback != nil,
                    tokens < progress.rejectedTokens, progress.shrink(from: tokens)
                {
                    progress.rejectedTokens = tokens
                    return .again
                }
                try await prepareRetry(after: reason, &progress, &workflow)
                return .again
            }
        }
        progress.retries = RetryState()
        progress.rejectedTokens = .max
        progress.repair = nil
        progress.detour = nil
        let calls = batch.calls
        if isPaused, calls.isEmpty { return .again }
        if progress.limitsLaterCalls { batch.progress = progress }
        guard !calls.isEmpty, !calls.contains(where: \.runsInAnswerLoop) else { return .done(batch) }
        // These calls were planned by an earlier release, or are resumed before the first model attempt.
        try await CallRunner(toolbox: toolbox, watchesForStop: false, origin: batch.origin).run(
            calls, in: &workflow)
        return .again
    }

    /// Selects a repair or the next model, or waits for a retry.
    /// - Throws: ``ModelCallFailed`` if no further attempt is allowed.
    private func prepareRetry(
        after reason: AttemptFailureReason, _ progress: inout CallProgress,
        _ workflow: inout Workflow<Definition>
    ) async throws {
        let repairs = progress.beginRepair(after: reason)
        guard !repairs else { return }
        // A repair for one fallback model does not apply to the next model.
        if progress.retries.fallback != nil { progress.repair = nil }
        do {
            try await workflow.backOff(after: reason, &progress.retries, planner.options.model)
        } catch let error as ModelCallFailed {
            guard case .tryingFallbacks(let rejection) = progress.detour, reason.cause != .refusal else {
                throw error.redacted
            }
            progress.detour = .fallbacksFailed
            progress.rejection = rejection
        }
    }

    private func respond(
        _ attempt: ModelAttempt, _ id: Int, at key: MessageKey, _ progress: CallProgress,
        _ toolbox: Toolbox<Definition>,
        _ workflow: inout Workflow<Definition>
    ) async throws -> AttemptOutcome<Reply>.Result {
        let writer = LiveWriter(key)
        return try await workflow.send(
            attempt, id: id, to: model, planner.options.model, after: progress.retries,
            observer: { try await writer.write($0, in: $1) },
            onFailure: { [self] turn, reason, delay in
                try noteFailure(reason, isFallback: progress.retries.fallback != nil, in: turn.db)
                try noteWait(&turn, reason, delay)
            },
            accept: { [self] response, step in
                var response = toolbox.markingInvalidCalls(response)
                try await response.message.storeImages(in: step)
                // Only the first response must have content. After tool results, an empty response is valid.
                if key.position == 1, response.finishReason.isNormal, response.message.toolCalls.isEmpty,
                    response.message.files.isEmpty, response.message.text.allSatisfy(\.isWhitespace)
                {
                    throw ModelError(.invalidResponse, "the response is empty")
                }
                // Calls truncated by the output limit get error results, so that the model can try again.
                let continues = response.finishReason.isNormal || response.finishReason == .length
                let treatments = response.message.toolCalls.prefix(continues ? Self.callsMax : 0).map {
                    Reply.CallPlan(
                        needsApproval: toolbox.needsApproval($0), runsInAnswerLoop: true,
                        workflowKind: toolbox.workflowKind(of: $0))
                }
                let origin = treatments.isEmpty ? nil : originAtPlan.withLock { $0 }
                return Reply(response: response, treatments: treatments, tag: writer.tag, origin: origin)
            },
            commit: { [self] turn, reply in
                let response = reply.response
                if response.finishReason != .contentFilter {
                    // The primary model keeps the reasoning that a fallback model rejects.
                    if progress.retries.fallback == nil {
                        try progress.repair?.storeReasoningCutoff(in: turn.db)
                    }
                    // With server-side tools, the reported count is the sum of several internal requests.
                    let tokens = response.message.hasServerToolParts ? nil : response.usage.inputTokens
                    try noteAcceptance(of: attempt, reportedTokens: tokens, in: turn.db)
                }
                try reportOmittedTools(progress, in: &turn)
                try store(reply, at: key, in: &turn)
            })
    }

    private func reportOmittedTools(_ progress: CallProgress, in turn: inout Turn<Definition>) throws {
        if let tools = progress.repair?.exclusions?.tools {
            turn.count(.toolsOmitted(message: "the provider rejects one of \(tools.count) listed tools"))
        }
        guard let tools = progress.retries.fallbackOmissions?.tools, !tools.isEmpty else { return }
        try AnswerNotes.update(of: exchange, in: turn.db) { notes in
            notes.fallbackRejectedTools = Set(tools).union(notes.fallbackRejectedTools ?? []).sorted()
        }
    }

    /// Records that the provider has responded, and lists the files that the request could not include.
    private func noteAcceptance(of attempt: ModelAttempt, reportedTokens tokens: Int?, in db: Database) throws
    {
        let files = attempt.unreadableFiles
        let context = files.isEmpty ? nil : try ModelContext(exchange: exchange, db: db)
        let lost = context?.omittingEveryOccurrence(of: files).omissions.filter { $0.kind == .files }
        try AnswerNotes.update(of: exchange, in: db) { $0.accept(reportedTokens: tokens, adding: lost) }
    }

    private func noteFailure(_ reason: AttemptFailureReason, isFallback: Bool, in db: Database) throws {
        try AnswerNotes.update(of: exchange, in: db) { notes in
            // The primary model may accept content that a fallback model cannot process.
            notes.failureCause = isFallback && reason.cause != .refusal ? .unknown : reason.cause
            guard let tool = reason.rejectedTool, !isFallback else { return }
            notes.rejectedTools = (notes.rejectedTools ?? []) + [tool]
        }
    }

    /// Tells clients why the answer waits, and when the next attempt starts.
    private func noteWait(
        _ turn: inout Turn<Definition>, _ reason: AttemptFailureReason, _ delay: Duration
    ) throws {
        guard delay > .zero, let row = try runningExchange(turn.db) else { return }
        let message = reason.publicMessage ?? reason.message.text
        let seconds = "+\(min(delay, .days(36_500)) / .seconds(1)) seconds"
        let time = try turn.db.first(String.self, "SELECT strftime('%Y-%m-%dT%H:%M:%SZ', 'now', \(seconds))")
        try AnswerNotes.update(of: exchange, in: turn.db) {
            $0.wait = time.map { Answer.Wait(code: reason.code, message: message, until: $0) }
        }
        turn.publish(.changed, in: row.step)
    }

    private func store(_ reply: Reply, at key: MessageKey, in turn: inout Turn<Definition>) throws {
        let count = reply.response.message.toolCalls.count
        guard let row = try runningExchange(turn.db) else {
            // The answer was stopped, but the signal has not arrived. Fail the step so that no tool runs.
            if count > 0 { throw Unretryable("the answer was stopped") }
            return
        }
        try turn.insert(reply.response.message.parts, at: key)
        let error = reply.response.failure?.message
        let omission = error ?? "a response can have at most \(Self.callsMax) tool calls"
        for place in 0..<count {
            let isAllowed = place < reply.treatments.count
            var state: ToolUse.State = .failed
            if isAllowed {
                state = reply.treatments[place].needsApproval ? .awaitingApproval : .running
            }
            let output = isAllowed ? nil : "Not run: \(omission)."
            try turn.db.executeSecurely(
                """
                INSERT INTO agent_calls \
                VALUES (\(exchange), \(key.position), \(place), \(state), NULL, \(output), \(reply.tag))
                """
            )
        }
        for (place, plan) in reply.treatments.enumerated() where plan.needsApproval {
            turn.count(.approvalRequested)
            try turn.announceApproval(of: CallKey(message: key, place: place).publicID(tag: reply.tag))
        }
        guard reply.treatments.isEmpty, reply.response.isPaused != true else {
            return try turn.publishChange(of: key)
        }
        try turn.endAnswer(
            row, as: error == nil ? .completed : .failed, error: error, reason: reply.response.finishReason)
    }

    private func summarize(
        _ attempt: ModelAttempt, _ id: Int, through last: MessageKey, _ contextTokens: Int,
        _ canReduce: Bool, _ progress: inout CallProgress, _ workflow: inout Workflow<Definition>
    ) async throws {
        let options = planner.options
        let result: AttemptOutcome<String>.Result = try await workflow.send(
            attempt, id: id, to: options.compaction?.model ?? model, options.model, after: progress.retries,
            onFailure: { [self] turn, reason, delay in
                if reason.cause == .refusal {
                    try AnswerNotes.update(of: exchange, in: turn.db) { $0.refusedSummaryEnd = last }
                }
                try noteWait(&turn, reason, delay)
            },
            accept: { response, _ in
                if let failure = response.failure { throw failure }
                let text = response.message.answerText
                if text.allSatisfy(\.isWhitespace) {
                    throw ModelError(.invalidResponse, "the summary is empty")
                }
                return text
            },
            commit: { [self] turn, text in
                // Discard the summary if a message was deleted in the meantime, because it may describe that
                // message.
                guard try Transcript(db: turn.db).deletedCount() == deletedCountAtPlan.withLock({ $0 }) else {
                    return
                }
                try noteAcceptance(of: attempt, reportedTokens: nil, in: turn.db)
                try turn.db.executeSecurely(
                    """
                    INSERT OR REPLACE INTO agent_summaries \
                    VALUES (\(last.exchange), \(last.position), \(text))
                    """
                )
            })
        guard case .failure(let reason) = result else {
            progress.retries = RetryState()
            progress.summaryRejections = nil
            return
        }
        let isTooLong = reason.code == .contextTooLong
        if isTooLong, reason.isBodyTooLarge != true || !canReduce, progress.shrink(from: contextTokens) {
            return
        }
        // A summary is permanent, so an unknown error reduces it only if the conversation no longer fits.
        let mayOmit = reason.blamesContent == true && (reason.cause != .unknown || progress.hasOverflowed)
        if canReduce, isTooLong || mayOmit, progress.retries.fallback == nil {
            progress.summaryRejections = (progress.summaryRejections ?? 0) + 1
            return
        }
        do {
            try await workflow.backOff(after: reason, &progress.retries, options.model)
        } catch is ModelCallFailed {
            progress.retries = RetryState()
            progress.skipsCompaction = true
        }
    }

    private func runningExchange(_ db: Database) throws -> ExchangeRow? {
        try Transcript(db: db).exchange(exchange).flatMap { $0.status == .running ? $0 : nil }
    }
}
