import Apus
import ApusBase
import ApusModels

/// The commands of a chat. Each command updates the database in the caller's turn, so its effect is durable
/// when the caller gets a response. It then signals the run to cancel or continue its work.
extension Turn where Definition: ChatAgent {
    private static var promptBytesMax: Int { 256 << 10 }
    private static var unfinishedAnswersMax: Int { 100 }
    /// A query that generates a prompt ID. IDs increase, so that new entries are appended to the index
    /// instead of shifting existing entries.
    private static var nextIDQuery: SQL {
        """
        SELECT printf('%08x', coalesce(max(number), 0) + 1) || lower(hex(randomblob(4)))
        FROM agent_exchanges
        """
    }

    /// Adds a prompt to the chat, and returns its ID.
    /// - Throws: The `ActorError` `invalid_prompt`, `prompt_id_reused`, `chat_busy` or `chat_full`.
    ///   If the run has ended, the turn fails with `actor.run_ended`. In a ``SubAgent``, a client's
    ///   turn fails with `access.forbidden`.
    @discardableResult
    public mutating func submit(_ prompt: Prompt) throws -> String {
        try submit(prompt, origin: PromptOrigin(caller: caller, metadata: prompt.metadata))
    }

    /// - Parameter reusesID: Whether this is a regeneration, which has just deleted the prompt's exchange.
    @discardableResult
    mutating func submit(_ prompt: Prompt, origin: PromptOrigin, reusesID: Bool = false) throws -> String {
        try Definition.checkPrompt(from: caller)
        try Self.validate(prompt)
        try AgentSchema.chat.create(in: db)
        let transcript = Transcript(db: db)
        if let id = prompt.id, !reusesID, prompt.replacing == nil, try transcript.isDeleted(id: id) {
            // The deleted content cannot be compared, so this may be a late duplicate whose tools have run.
            throw ActorError("prompt_id_reused", "a deleted prompt had the ID \"\(id)\"; use a new ID")
        }
        let message = try message(of: prompt)
        if let withdrawn = try prompt.id.flatMap(transcript.exchange(id:)),
            try transcript.prompt(of: withdrawn) == nil
        {
            try insert(message.parts, at: .start(of: withdrawn.number))
            try origin.store(for: withdrawn.number, in: db)
            return withdrawn.id
        }
        if let old = prompt.replacing { try deleteForEdit(old, by: prompt.id, message) }
        if let id = prompt.id, let known = try transcript.exchange(id: id) {
            guard try transcript.prompt(of: known) == message else {
                throw ActorError("prompt_id_reused", "another prompt has the ID \"\(id)\"; use a new ID")
            }
            return id
        }
        try applyBusyPolicy(prompt.whenBusy ?? .queue)
        let id = try prompt.id ?? db.first(String.self, Self.nextIDQuery) ?? ""
        let number = try db.executeSecurely(
            "INSERT INTO agent_exchanges (id, status) VALUES (\(id), 'queued')")
        let exchange = Int(number.lastRowID)
        try origin.store(for: exchange, in: db)
        if let budget = prompt.budget {
            let scope = UsageLedger.scope(ofExchange: exchange)
            try UsageLedger(db: db).open(scope, parent: UsageLedger.rootScope, budget: budget)
        }
        try insert(message.parts, at: MessageKey(exchange: exchange, position: 0))
        open(MessageKey(exchange: exchange, position: 1).stream)
        requireRun()
        signal(.submitted)
        broadcast(\.chat.prompted, id)
        return id
    }

    /// Stops the running answer and all queued answers, or only the answer to one prompt.
    ///
    /// The text that was streamed so far is stored, and each unfinished tool call gets an error result.
    /// - Returns: The IDs of the prompts whose answers were unfinished.
    @discardableResult
    public mutating func stopAnswers(id: String? = nil) throws -> [String] {
        var stopped = try stopStoredAnswers(id: id)
        for (number, body) in try waitingMessages(in: \.chat.prompts) {
            guard let prompt = try? PayloadCoding.decode(Prompt.self, from: body),
                (try? Self.validate(prompt)) != nil
            else { continue }
            let waiting = prompt.id(inMessage: number)
            guard id == nil || id == waiting else { continue }
            let wasWithdrawn = try withdraw(waiting)
            if wasWithdrawn { stopped.append(waiting) }
        }
        return stopped
    }

    /// Stores a stopped placeholder for a prompt ID, so that the prompt is not answered when it is submitted
    /// later. Returns `false` if the ID already exists.
    @discardableResult
    func withdraw(_ id: String) throws -> Bool {
        try AgentSchema.chat.create(in: db)
        return try db.executeSecurely(
            "INSERT OR IGNORE INTO agent_exchanges (id, status) VALUES (\(id), 'stopped')"
        )
        .changedRows > 0
    }

    /// Stops the unfinished answers in the transcript, or only the answer to prompt `id`. Unlike
    /// `stopAnswers`, ignores prompts that are still in the `prompts` queue.
    @discardableResult
    mutating func stopStoredAnswers(id: String? = nil) throws -> [String] {
        guard try AgentSchema.chat.exists(in: db) else { return [] }
        let rows = try Transcript(db: db).unfinishedExchanges().filter { id == nil || $0.id == id }
        for row in rows { try abort(row, as: .stopped) }
        return rows.map(\.id)
    }

    /// Ends an unfinished answer, and signals the run to cancel the answer's work.
    mutating func abort(_ row: ExchangeRow, as status: AnswerStatus, error: String? = nil) throws {
        let calls = try interrupt(row, as: status, error: error)
        guard row.status == .running else { return }
        signal(.stopped(exchange: row.number))
        for call in calls { signal(.callStopped(id: call.id)) }
        // The run cannot stop the sub-agents while it is paused or stalled.
        try stopSubAgents()
    }

    /// Approves or denies a tool call. Repeating a decision has no effect.
    /// - Throws: The `ActorError` `unknown_approval` or `approval_closed`.
    public mutating func decide(_ approval: Approval) throws {
        guard try toolUse(approval.id).use.parentID == nil else {
            throw ActorError(
                "unknown_approval", "\(approval.id) belongs to a sub-agent; use the action approve")
        }
        try record(approval, by: caller?.name)
    }

    fileprivate mutating func record(_ approval: Approval, by person: String?) throws {
        let (key, use) = try toolUse(approval.id)
        guard use.isApproved != approval.approved else { return }
        guard use.state == .awaitingApproval else {
            throw ActorError(
                "approval_closed", "the call \(use.id) does not await approval; its state is \(use.state)")
        }
        let reason = approval.reason.map { " Reason: \($0.truncated(to: 4 << 10))" } ?? ""
        let output = approval.approved ? nil : "The user denied this call, so it was not run.\(reason)"
        try db.executeSecurely(
            """
            UPDATE agent_calls SET state = \(approval.approved ? ToolUse.State.running : .denied),
                approved = \(approval.approved), output = coalesce(output, \(output))
            WHERE \(key.condition)
            """)
        let time = try db.first(String.self, "SELECT \(AgentSchema.now)")
        try CallDetails(decidedBy: person, decidedAt: time).store(for: key, in: db)
        // Notify readers only if the step is in progress: a sub-agent can finish before this decision is
        // recorded.
        if try Transcript(db: db).isInProgress(key.message) { try publishChange(of: key.message) }
        audit("\(approval.approved ? "approve" : "deny") tool \(use.name) \(use.id)", by: person)
        guard use.parentID == nil else { return }
        requireRun()
        signal(.callDecided(id: key.id))
    }

    func toolUse(_ id: String) throws -> (key: CallKey, use: ToolUse) {
        guard let key = CallKey(publicID: id), try AgentSchema.chat.exists(in: db),
            let uses = try Transcript(db: db).message(key.message)?.visibleParts.toolUses,
            let use = uses.first(where: { $0.id == id })
        else { throw ActorError("unknown_approval", "the chat has no tool call \"\(id.prefix(100))\"") }
        return (key, use)
    }

    /// Returns the user message for a prompt. File metadata is read from storage, because a client could
    /// forge it.
    private func message(of prompt: Prompt) throws -> ChatMessage {
        let files = try (prompt.files ?? []).prefix(ModelRequest.filesMax + 1).map { try blobs.get($0.id) }
        guard files.count <= ModelRequest.filesMax,
            files.reduce(0, { $0 + $1.size }) <= ModelRequest.fileBytesMax
        else {
            throw ActorError(
                "invalid_prompt",
                "a prompt is limited to \(ModelRequest.filesMax) files of \(ModelRequest.fileBytesMax) bytes")
        }
        return .user(prompt.content, files: files)
    }

    private static func validate(_ prompt: Prompt) throws {
        if prompt.content.allSatisfy(\.isWhitespace), prompt.files ?? [] == [] {
            throw ActorError("invalid_prompt", "the prompt is empty")
        }
        if prompt.content.utf8.count > promptBytesMax {
            throw ActorError("invalid_prompt", "the prompt exceeds the limit of \(promptBytesMax) bytes")
        }
        if prompt.metadata?.isWithinLimits == false {
            let limits = "\(PromptMetadata.bytesMax) bytes and \(PromptMetadata.depthMax) levels"
            throw ActorError("invalid_prompt", "the prompt's metadata is limited to \(limits)")
        }
        if min(prompt.budget?.steps ?? 0, prompt.budget?.tokens ?? 0) < 0 {
            throw ActorError("invalid_prompt", "the prompt's budget must not be negative")
        }
        if let id = prompt.id, !(1...128).contains(id.utf8.count) || UIMessage.promptID(ofAnswer: id) != nil {
            throw ActorError(
                "invalid_prompt", "a prompt's ID must have 1 to 128 bytes and not end in -answer")
        }
    }

    private mutating func applyBusyPolicy(_ policy: Prompt.BusyPolicy) throws {
        let unfinished = try Transcript(db: db).unfinishedExchanges().count
        switch policy {
        case .interrupt: try stopStoredAnswers()
        case .reject where unfinished > 0:
            throw ActorError("chat_busy", "an answer is in progress; wait for it or stop it")
        case .queue where unfinished >= Self.unfinishedAnswersMax:
            throw ActorError("chat_full", "\(unfinished) prompts are unanswered; wait for them or stop them")
        case .reject, .queue: break
        }
    }

    // MARK: Shared with the run

    mutating func signal(_ signal: ChatSignal) { send(signal, to: \.chat.signals) }

    /// Prepares the unfinished answers so that a restarted run can continue them from the transcript.
    ///
    /// A tool call that was running gets an error result. Repeating it would be unsafe, because its steps
    /// would get new idempotency keys.
    mutating func resumeAnswers() throws {
        try releaseGrants()
        for row in try Transcript(db: db).unfinishedExchanges() {
            open(row.step.stream)
            signal(.submitted)
            let calls = try Transcript(db: db).message(row.step)?.calls.map(\.row) ?? []
            for call in calls where call.state == .running {
                try fail(call.key, with: ToolOutput.restarted.content)
                try publishChange(of: row.step)
            }
        }
    }
}

extension QueueOf: CleanupHook where Body == ChatSignal {
    package func awaitsApproval(in db: Database) throws -> Bool {
        guard try AgentSchema.chat.exists(in: db) else { return false }
        return try Transcript(db: db).awaitsApproval()
    }

    /// Fails the unfinished answers when the run is cancelled, so that no approval request remains open.
    package func cleanUp<Definition>(_ turn: inout Turn<Definition>) throws {
        guard try AgentSchema.chat.exists(in: turn.db) else { return }
        for row in try Transcript(db: turn.db).unfinishedExchanges() {
            try turn.interrupt(row, as: .failed, error: "the actor's run was cancelled")
        }
        try turn.stopSubAgents()
        try turn.releaseGrants()
    }

    package func requireIdle(in db: Database) throws(ActorError) {
        // A damaged database must remain replaceable, and no answer can continue in it.
        let rows: [ExchangeRow] = (try? Transcript(db: db).unfinishedExchanges()) ?? []
        guard rows.contains(where: { $0.status == .running }) else { return }
        throw ActorError(
            "chat_busy", "an answer is in progress; wait for it, call the action `stop`, or cancel the run")
    }

    /// The sub-agents of these answers need no stop: they have ended with the answer, or with the deleted
    /// chat.
    package func failUnfinishedWork<Definition>(_ turn: inout Turn<Definition>) throws {
        guard try AgentSchema.chat.exists(in: turn.db) else { return turn.report(attention: []) }
        for row in try Transcript(db: turn.db).unfinishedExchanges() {
            let calls: [CallKey] = try turn.interrupt(
                row, as: .failed, error: "the chat was restored or imported before this answer ended")
            guard row.status == .running else { continue }
            // A deleted chat returns with the run that was producing this answer.
            try turn.send(.stopped(exchange: row.number), toDeclared: self)
            for call in calls { try turn.send(.callStopped(id: call.id), toDeclared: self) }
        }
        try turn.releaseGrants()
        try turn.reportAttention()
    }
}

extension Turn {
    /// Reports whether the chat needs an operator's attention because of a pending approval or a failed
    /// answer.
    mutating func reportAttention() throws {
        var reasons: Set<AttentionReason> = []
        if try Transcript(db: db).awaitsApproval() { reasons.insert(.approval) }
        if try Transcript(db: db).hasFailedAnswer() { reasons.insert(.failedAnswer) }
        report(attention: reasons)
    }

    /// Appends to the stream of a step that is in progress.
    mutating func publish(_ event: LiveEvent, in step: MessageKey) {
        // Reopen the stream, because a restart of the run ends all streams.
        open(step.stream)
        append(event, to: step.stream)
    }

    func insert(_ parts: [MessagePart], at key: MessageKey) throws {
        try db.executeSecurely(
            "INSERT INTO agent_messages VALUES (\(key.exchange), \(key.position), \(parts))")
    }

    /// Ends an answer early, keeps its streamed text, and gives each unfinished call an error result.
    /// - Returns: The calls that were unfinished.
    @discardableResult
    mutating func interrupt(
        _ row: ExchangeRow, as status: AnswerStatus, error: String? = nil
    ) throws -> [CallKey] {
        let stored = try Transcript(db: db).message(row.step)
        if stored == nil {
            let parts = try read(row.step.stream).shownParts
            if !parts.isEmpty { try insert(parts, at: row.step) }
        }
        let calls = (stored?.calls ?? []).map(\.row).filter { !$0.state.isFinished }
        for call in calls {
            let output =
                call.state == .running
                ? ToolOutput.stopped.content : "The answer was stopped before this call was approved."
            try fail(call.key, with: output)
        }
        try endAnswer(row, as: status, error: error)
        return calls.map(\.key)
    }

    private func fail(_ call: CallKey, with output: String) throws {
        try db.executeSecurely(
            "UPDATE agent_calls SET state = 'failed', output = \(output) WHERE \(call.condition)")
    }

    /// Stores the final status of an answer, and ends its stream so that no more output can be written.
    mutating func endAnswer(
        _ row: ExchangeRow, as status: AnswerStatus, error: String? = nil,
        reason: ModelResponse.FinishReason? = nil
    ) throws {
        try AgentSchema.chat.addColumn("finished_at TEXT", in: db)
        try db.executeSecurely(
            """
            UPDATE agent_exchanges SET status = \(status), error = \(error), finish_reason = \(reason),
                finished_at = \(AgentSchema.now)
            WHERE number = \(row.number)
            """)
        if row.notes?.deadline != nil { cancelSchedule(Self.deadlineSchedule) }
        if status != .stopped { count(status == .failed ? .answerFailed : .answerCompleted) }
        try reportAttention()
        finish(row.step.stream)
    }
}

extension ActionContext where Definition: ChatAgent {
    /// Applies a caller's decisions in one turn, if `mayDecide` allows all of them.
    func decide(_ approvals: [Approval], as caller: RequestContext?) async throws {
        let uses: [ToolUse] = try await turn("tool-uses") { turn in
            try approvals.map { try turn.toolUseWithAsker($0.id) }
        }
        for (use, approval) in zip(uses, approvals) where use.isApproved != approval.approved {
            try await checkDecision(on: use, by: caller)
        }
        if uses.contains(where: { $0.parentID != nil }) { try await forward(approvals, as: caller) }
        try await turn { turn in for approval in approvals { try turn.record(approval, by: caller?.name) } }
    }

    /// Throws unless `mayDecide` allows `decider`. If a chat has forwarded the decision, `caller` is nil.
    private func checkDecision(on use: ToolUse, by decider: RequestContext?) async throws {
        let isDirect: Bool = Definition.isSubAgent && caller?.scopes.allow(.operate) == false
        try await definition.requireDecision(on: use, caller: decider)
        let isAllowed: Bool = try await DecisionContext.$bypassesCallingChat.withValue(isDirect) {
            var definition = definition
            return try await definition.mayDecide(on: use, caller: decider)
        }
        if isAllowed { return }
        var reasons: [String] = ["you may not approve or deny \(use.name)"] + definition.mayDecideWarnings
        if isDirect { reasons.append("a sub-agent accepts only the users that its own `mayDecide` allows") }
        throw ActorError(.forbidden, reasons.joined(separator: ": "))
    }
}
