import Apus

/// Reads a chat outside of turns, and follows an answer through its database rows and durable streams.
///
/// Other turns can run between two statements. An exchange's row is therefore read before its messages: if
/// the row reports that a step is over, the messages that are read afterward are final.
struct AnswerReader<Definition: ChatAgent>: Sendable {
    typealias Output = ([AnswerEvent]) async throws -> Void
    typealias WaitOutput = (Answer.Wait?) async throws -> Void

    let context: ActionContext<Definition>

    func exchanges(_ query: SQL) async throws -> [ExchangeRow] {
        guard try await !context.db.rows(AgentSchema.chat.existenceQuery).isEmpty else { return [] }
        return try await context.db.query(ExchangeRow.self, query)
    }

    func exchange(id: String) async throws -> ExchangeRow {
        guard let row = try await exchanges(ExchangeRow.query(where: "id = \(id)")).first else {
            throw ActorError("unknown_message", "the chat has no prompt \"\(id.prefix(128))\"")
        }
        return row
    }

    func messages(where condition: SQL) async throws -> [StoredMessage] {
        let messages = try await context.db.query(MessageRow.self, MessageRow.query(where: condition))
        guard !messages.isEmpty else { return [] }
        let hasDetails = try await !context.db.rows(AgentSchema.details.existenceQuery).isEmpty
        let calls = try await context.db.query(
            CallRow.self, CallRow.query(where: condition, withDetails: hasDetails))
        return StoredMessage.join(messages, calls)
    }

    func parts(of step: MessageKey) async throws -> [Exchange.Part]? {
        try await messages(where: StoredMessage.condition(for: step)).first?.visibleParts
    }

    func usage(of row: ExchangeRow) async throws -> Usage {
        let query = UsageLedger.usageQuery(UsageLedger.scope(ofExchange: row.number))
        return try await context.db.first(Usage.self, query) ?? Usage()
    }

    /// Passes all events of an answer to `output`, from the `.start` event to the `.end` event.
    /// - Parameters:
    ///   - continuing: A step whose stored message the reader already has, or `nil` to send all steps.
    ///   - endsAtPause: Whether to stop when the answer is blocked on an approval. The `.end` event then has
    ///     the status `running`.
    ///   - onWait: Receives the answer's wait whenever that may have changed.
    func follow(
        _ exchange: ExchangeRow, continuing: MessageKey? = nil, endsAtPause: Bool,
        onWait: WaitOutput = { _ in }, output: Output
    ) async throws {
        var cursor = AnswerCursor(step: continuing ?? MessageKey(exchange: exchange.number, position: 1))
        if let continuing, let parts = try await parts(of: continuing) {
            cursor = AnswerCursor(step: continuing, continuing: parts)
        }
        try await output([.start(id: exchange.id)])
        var hasStreamEnded = false
        while true {
            // Look the exchange up by number, because a regenerated answer reuses the ID.
            let current = try await exchanges(ExchangeRow.query(where: "number = \(exchange.number)")).first
            guard var row = current, row.promptID == exchange.promptID else {
                throw ActorError("unknown_message", "the chat has no prompt \"\(exchange.id)\"")
            }
            let stored = try await parts(of: cursor.step)
            let isOver = row.status.isFinished || row.position > cursor.step.position
            if stored != nil || isOver { try await output(cursor.reconcile(with: stored ?? [])) }
            if row.position > cursor.step.position {
                cursor = AnswerCursor(
                    step: MessageKey(exchange: row.number, position: cursor.step.position + 1))
                hasStreamEnded = false
                continue
            }
            let isPaused = stored?.isPaused == true
            if !isOver, hasStreamEnded, !isPaused {
                row.status = .failed
                row.error = "the actor's run was cancelled, restarted or restored"
            }
            let endsWhilePaused = isPaused && (endsAtPause || hasStreamEnded)
            if row.status.isFinished || endsWhilePaused {
                let responses = try await context.db.query(MessageRow.self, row.responsesQuery)
                let answer = row.answer(responses: responses, usage: try await usage(of: row))
                return try await output([.end(answer: answer)])
            }
            hasStreamEnded = try await relay(&cursor, endsAtPause: endsAtPause, onWait, output)
        }
    }

    /// Forwards the current step's live events to `output`. Returns `true` when the stream ends, or `false`
    /// if `endsAtPause` is set and the answer is waiting for approval.
    private func relay(
        _ cursor: inout AnswerCursor, endsAtPause: Bool, _ onWait: WaitOutput, _ output: Output
    ) async throws -> Bool {
        do {
            for try await event in context.events(of: cursor.step.stream, from: .oldest, waits: false) {
                guard case .value(let value, _) = event.kind else { continue }
                if case .reset = value { try await onWait(nil) }
                guard case .changed = value else {
                    try await output(cursor.apply(value))
                    continue
                }
                guard let stored = try await parts(of: cursor.step) else {
                    let query = ExchangeRow.query(where: "number = \(cursor.step.exchange)")
                    try await onWait(try await exchanges(query).first?.wait)
                    continue
                }
                try await output(cursor.reconcile(with: stored))
                if endsAtPause, stored.isPaused { return false }
            }
        } catch let error as ActorError where error.group == "stream" && error.code != "interrupted" {
            // Treat an expired stream as ended, because only ended streams expire.
        }
        return true
    }
}
