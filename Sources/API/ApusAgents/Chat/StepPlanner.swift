import Apus
import ApusModels

/// A tool call that has no result yet.
struct PendingCall: Codable, Sendable {
    private enum CodingKeys: String, CodingKey {
        case key, call, needsApproval, workflowKind
        case runsInAnswerLoop = "isWorkflow"
    }

    var key: CallKey
    var call: ToolCall
    var needsApproval: Bool
    /// Whether the call's batch runs outside the loop of model attempts. Earlier releases set this only for a
    /// workflow tool, but follow it for any tool, so every release gives a recorded call the same path.
    var runsInAnswerLoop: Bool
    var workflowKind: WorkflowToolKind?
}

/// The progress of an answer's current model call, which is recorded between attempts.
struct CallProgress: Codable, Sendable {
    /// The maximum number of times that the context is halved before the answer fails.
    private static let overflowsMax = 4

    var retries = RetryState()
    /// The token limit to which the conversation must be reduced. It is set after the provider rejects a
    /// request as too long.
    private(set) var contextTokensMax: Int?
    private var overflows = 0
    /// Set after summarizing has failed. The answer then uses the full context.
    var skipsCompaction = false
    /// The size of the last context that the provider rejected as too long.
    var rejectedTokens = Int.max
    /// The reason why the provider rejected the last request. If set, the next plan tries a reduced
    /// conversation.
    var rejection: AttemptFailureReason?
    /// The content that the current attempt omits after a provider's rejection, or nil if it omits nothing
    /// new.
    var repair: ContextRepair?
    /// The number of times that the provider has rejected the content of the current summary request.
    var summaryRejections: Int?
    /// The progress of asking the fallback models after the primary model gave an unknown rejection.
    var detour: Detour?

    /// An unknown rejection may be unrelated to the conversation, so a repair is the last resort.
    enum Detour: Codable, Sendable {
        case tryingFallbacks(rejection: AttemptFailureReason)
        case fallbacksFailed
    }

    /// Decides whether the next attempt repairs the request, and records the rejection for its plan.
    mutating func beginRepair(after reason: AttemptFailureReason) -> Bool {
        let blamesContent = reason.blamesContent == true || reason.code == .contextTooLong
        guard blamesContent, !reason.isRetryable else { return false }
        let canOmitReasoning = reason.isReasoningRejected && repair == nil
        if !canOmitReasoning {
            // Do not remove messages just because a fallback model rejected them.
            guard retries.fallback == nil else { return false }
            if reason.cause == .unknown, reason.hasFallback == true, !haveFallbacksFailed {
                detour = .tryingFallbacks(rejection: reason)
                return false
            }
        }
        retries.countRedirection()
        rejection = reason
        return true
    }

    /// Whether the provider has rejected the conversation of the current step as too long.
    var hasOverflowed: Bool { rejectedTokens < .max }

    /// Whether an overflow or a failed summary also affects the answer's later model calls.
    var limitsLaterCalls: Bool { contextTokensMax != nil || skipsCompaction }

    private var haveFallbacksFailed: Bool {
        guard case .fallbacksFailed = detour else { return false }
        return true
    }

    /// Halves the context size limit after the provider rejected `tokens` as too long. Returns whether to
    /// retry.
    mutating func shrink(from tokens: Int) -> Bool {
        overflows += 1
        contextTokensMax = min(tokens, contextTokensMax ?? tokens) / 2
        retries = RetryState()
        return overflows <= Self.overflowsMax && !skipsCompaction
    }
}

/// Determines an answer's next action from the transcript. `AnswerRun` calls it in a turn before each model
/// call.
struct StepPlanner: Sendable {
    enum Plan: Codable, Sendable {
        /// The answer is finished.
        case end
        /// `hasImages` is true if a repair can omit images from the request.
        case respond(
            attempt: Int, step: MessageKey, contextTokens: Int, repair: ContextRepair?, hasImages: Bool?)
        /// `canReduce` is true if a request with less content can be tried after a rejection.
        case summarize(attempt: Int, lastCovered: MessageKey, contextTokens: Int, canReduce: Bool?)
        /// Run these tool calls, which were unfinished when the run was restarted.
        case resume(calls: CallBatch)
    }

    let systemPrompt: String?
    let context: (@Sendable (Database) throws -> String)?
    let options: ChatOptions

    /// Plans the next action. For a model call, also checks the budget and passes the request to `attempt`.
    func plan<Definition: ChatAgent>(
        _ exchange: Int, _ progress: CallProgress, _ toolbox: Toolbox<Definition>, _ attempt: ModelAttempt,
        in turn: inout Turn<Definition>
    ) throws -> Plan {
        let transcript = Transcript(db: turn.db)
        guard var row = try transcript.exchange(exchange), row.status == .running else { return .end }
        if turn.now >= row.notes?.deadline ?? .distantFuture {
            try turn.expireAnswer(exchange)
            return .end
        }
        if let stored = try transcript.message(row.step) {
            let pending = stored.calls.filter { !$0.row.state.isFinished }.map { call, row in
                PendingCall(
                    key: row.key, call: call, needsApproval: row.state == .awaitingApproval,
                    runsInAnswerLoop: toolbox.isWorkflow(call), workflowKind: toolbox.workflowKind(of: call))
            }
            guard pending.isEmpty else {
                turn.open(row.step.stream)
                return .resume(calls: CallBatch(calls: pending, origin: row.origin))
            }
            turn.finish(row.step.stream)
            row.position += 1
            try turn.db.executeSecurely(
                "UPDATE agent_exchanges SET position = \(row.position) WHERE number = \(exchange)")
        }
        if let problem = toolbox.schemaProblem { return try fail(row, problem, &turn) }
        if !toolbox.unavailableSets.isEmpty, row.notes?.unavailableSets == nil {
            toolbox.reportUnavailableSets(in: &turn)
            try AnswerNotes.update(of: exchange, in: turn.db) {
                $0.unavailableSets = toolbox.unavailableSets.map(\.name)
            }
        }
        return try planCall(row, progress, toolbox, attempt, in: &turn)
    }

    /// Plans a request for a summary or a response, and records the content that the request omits.
    private func planCall<Definition: ChatAgent>(
        _ row: ExchangeRow, _ progress: CallProgress, _ toolbox: Toolbox<Definition>, _ attempt: ModelAttempt,
        in turn: inout Turn<Definition>
    ) throws -> Plan {
        let step = row.step
        let db = turn.db
        let whole = try ModelContext(exchange: row.number, db: db)
        let last = try AnswerNotes.lastAccepted(in: db)
        var repair = progress.repair
        let earlier = row.notes?.accepted?.exclusions ?? Exclusions()
        if let reason = progress.rejection {
            let candidates = try ContextRepair.candidates(
                at: step, after: reason, in: whole, last: last, compacts: options.compaction != nil,
                listedTools: toolbox.listedNames, db: db)
            repair = (repair ?? ContextRepair(at: step, earlier)).next(
                after: reason, from: candidates, in: whole)
            guard repair != nil else {
                let error = reason.error(afterAttempts: progress.retries.attemptCount).redacted
                return try fail(row, error.description, &turn)
            }
        }
        var exclusions = repair?.exclusions ?? earlier
        var context = whole.applying(exclusions).withinFileLimits
        let summaries = try summaryRequests(whole, last, progress, db).dropFirst(
            progress.summaryRejections ?? 0)
        let summary = summaries.first
        if summary == nil, let limit = progress.contextTokensMax { context.clipResults(toFit: limit) }
        let omitted = [exclusions.tools, row.notes?.rejectedTools, progress.retries.omittedTools].flatMap {
            $0 ?? []
        }
        let tools = toolbox.definitions.filter { !omitted.contains($0.name) }
        let request = try summary?.request ?? request(context, tools, at: step, db)
        // Count a summary as a retry, so that it uses the token budget but not the step budget.
        let admission = try attempt.admit(
            request, in: UsageLedger.scope(ofExchange: row.number),
            isRetry: summary != nil || progress.retries.attemptCount > 0, runsTools: true, db: db)
        switch admission {
        case .denied(let error): return try fail(row, error.description, &turn)
        case .admitted(let id):
            if repair?.isSpeculative != true { exclusions.reasoningBefore = earlier.reasoningBefore }
            let pending = AnswerNotes.Request(
                step: step, exclusions: exclusions, contextTokens: whole.tokenEstimate,
                estimatedTokens: request.estimatedInputTokens)
            try AnswerNotes.update(of: row.number, in: db) { notes in
                notes.pending = summary == nil ? pending : nil
                notes.wait = nil
                notes.pendingOmissions = summary?.omissions ?? context.omissions
            }
            turn.publish(.reset, in: step)
            if let summary {
                return .summarize(
                    attempt: id, lastCovered: summary.lastCovered, contextTokens: whole.tokenEstimate,
                    canReduce: summaries.count > 1)
            }
            return .respond(
                attempt: id, step: step, contextTokens: context.tokenEstimate, repair: repair,
                hasImages: !context.imageKeys.isEmpty)
        }
    }

    private func fail<Definition>(
        _ row: ExchangeRow, _ error: String, _ turn: inout Turn<Definition>
    ) throws
        -> Plan
    {
        try AnswerNotes.update(of: row.number, in: turn.db) { $0.pendingOmissions = nil }
        try turn.interrupt(row, as: .failed, error: error)
        return .end
    }

    /// Returns the requests to try for a summary, starting with the most complete, or none if no summary is
    /// due.
    private func summaryRequests(
        _ context: ModelContext, _ last: AnswerNotes.Request?, _ progress: CallProgress, _ db: Database
    ) throws -> [SummaryRequest] {
        guard let compaction = options.compaction, !progress.skipsCompaction, progress.rejection == nil
        else { return [] }
        var threshold = compaction.thresholdTokens
        // Lower the threshold by the share of tokens that the estimate missed, unless the counted messages
        // have changed since. A summary cannot remove the files of the current prompt.
        if let last, let reported = last.reportedTokens, reported > last.estimatedTokens,
            context.tokenEstimate(before: last.step) == last.contextTokens,
            context.coveredPrompt?.message.files.isEmpty ?? true
        {
            let estimate = context.tokenEstimate
            let missed = min(reported, 1 << 32) - last.estimatedTokens
            threshold = min(threshold, 1 << 30) * estimate / (estimate + missed)
        }
        threshold = min(threshold, progress.contextTokensMax ?? .max)
        // The whole conversation determines whether a summary is due, even if a reduced one would fit.
        guard context.tokenEstimate > threshold else { return [] }
        let refused = try AnswerNotes.refusedSummary(of: context, in: db)
        // Summarize without the refused messages only if the conversation cannot continue otherwise.
        guard refused == nil || progress.hasOverflowed else { return [] }
        let allowed = refused.map { context.applying(Exclusions(messages: [$0])) } ?? context
        func request(_ exclusions: Exclusions) -> SummaryRequest? {
            SummaryRequest(
                allowed.applying(exclusions), thresholdTokens: threshold,
                truncates: progress.contextTokensMax != nil, instructions: compaction.instructions)
        }
        guard let complete = request(Exclusions()) else { return [] }
        let messages = last?.exclusions.messages ?? []
        let files = last?.exclusions.files ?? []
        var reductions = [Exclusions(messages: messages, files: files + context.imageKeys)]
        // Summarize without a document only if the conversation cannot continue otherwise.
        if progress.hasOverflowed {
            reductions.append(Exclusions(messages: messages, files: context.fileGroups.flatMap(\.self)))
        }
        return reductions.compactMap(request).reduce(into: [complete]) { if $0.last != $1 { $0.append($1) } }
    }

    private func request(
        _ conversation: ModelContext, _ tools: [ToolDefinition], at step: MessageKey, _ db: Database
    ) throws -> ModelRequest {
        let versions =
            try context.map {
                try ContextVersion.update(
                    to: $0(db), at: step, keepsPrefix: conversation.hasProviderData, db: db)
            } ?? []
        let parts = [systemPrompt, versions.first?.text].compactMap(\.self).filter { !$0.isEmpty }
        var request = ModelRequest(
            system: parts.isEmpty ? nil : parts.joined(separator: "\n\n"),
            messages: conversation.messages(with: versions.dropFirst()), tools: tools)
        let suffix = (request.system ?? "").utf8.dropFirst(systemPrompt?.utf8.count ?? 0)
        request.systemSuffix = String(decoding: suffix, as: UTF8.self)
        return request
    }
}
