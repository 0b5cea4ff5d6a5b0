import Apus
import ApusModels

/// A tool call that has no result yet.
struct PendingCall: Codable, Sendable {
    var key: CallKey
    var call: ToolCall
    var needsApproval: Bool
    var isWorkflow: Bool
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
        case respond(attempt: Int, step: MessageKey, contextTokens: Int, repair: ContextRepair?)
        case summarize(attempt: Int, lastCovered: MessageKey, contextTokens: Int)
        /// Run these tool calls, which were unfinished when the run was restarted.
        case resume(calls: [PendingCall])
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
        if let stored = try transcript.message(row.step) {
            let pending = stored.calls.filter { !$0.row.state.isFinished }.map { call, row in
                PendingCall(
                    key: row.key, call: call, needsApproval: row.state == .awaitingApproval,
                    isWorkflow: toolbox.isWorkflow(call), workflowKind: toolbox.workflowKind(of: call))
            }
            guard pending.isEmpty else {
                turn.open(row.step.stream)
                return .resume(calls: pending)
            }
            turn.finish(row.step.stream)
            row.position += 1
            try turn.db.execute(
                "UPDATE agent_exchanges SET position = \(row.position) WHERE number = \(exchange)")
        }
        var (repair, error) = (progress.repair, toolbox.schemaProblem)
        if let reason = progress.rejection {
            repair = try nextRepair(after: repair, reason, at: row.step, turn.db)
            if repair == nil {
                error =
                    ModelCallFailed(
                        code: reason.code, message: reason.message, attempts: progress.retries.attemptCount
                    ).description
            }
        }
        if let error {
            try turn.interrupt(row, as: .failed, error: error)
            return .end
        }
        var context = try ModelContext(exchange: exchange, trying: repair, db: turn.db)
        let summary = repair == nil ? summaryRequest(context, progress) : nil
        if summary == nil, let limit = progress.contextTokensMax { context.clipResults(toFit: limit) }
        let request = try summary?.request ?? request(context, toolbox.definitions, at: row.step, turn.db)
        // Count a summary as a retry, so that it uses the token budget but not the step budget.
        let admission = try attempt.admit(
            request, in: UsageLedger.scope(ofExchange: exchange),
            isRetry: summary != nil || progress.retries.attemptCount > 0, runsTools: true, db: turn.db)
        switch admission {
        case .denied(let error):
            try turn.interrupt(row, as: .failed, error: error.description)
            return .end
        case .admitted(let id):
            turn.publish(.reset, in: row.step)
            return summary.map {
                .summarize(attempt: id, lastCovered: $0.lastCovered, contextTokens: context.tokenEstimate)
            }
                ?? .respond(attempt: id, step: row.step, contextTokens: context.tokenEstimate, repair: repair)
        }
    }

    private func summaryRequest(
        _ context: ModelContext, _ progress: CallProgress
    ) -> (request: ModelRequest, lastCovered: MessageKey)? {
        guard let compaction = options.compaction, !progress.skipsCompaction else { return nil }
        return context.summaryRequest(
            thresholdTokens: min(compaction.thresholdTokens, progress.contextTokensMax ?? .max),
            instructions: compaction.instructions)
    }

    /// Returns the first candidate repair that omits more messages than `tried` and produces a different
    /// request, or nil if there is none.
    private func nextRepair(
        after tried: ContextRepair?, _ reason: AttemptFailureReason, at step: MessageKey, _ db: Database
    ) throws -> ContextRepair? {
        let rejected = try ModelContext(exchange: step.exchange, trying: tried, db: db).messages()
        return try ContextRepair.candidates(at: step, after: reason, db: db).first { repair in
            try (tried.map { repair.omitsFrom < $0.omitsFrom } ?? true)
                && ModelContext(exchange: step.exchange, trying: repair, db: db).messages() != rejected
        }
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
        return ModelRequest(
            system: parts.isEmpty ? nil : parts.joined(separator: "\n\n"),
            messages: conversation.messages(with: versions.dropFirst()), tools: tools)
    }
}
