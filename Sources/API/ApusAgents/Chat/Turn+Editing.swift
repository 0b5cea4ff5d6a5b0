import Apus
import ApusModels

/// The commands that change earlier messages. They do not undo the effects or the usage of an answer.
extension Turn where Definition: ChatAgent {
    /// Deletes a prompt and its answer. An unfinished answer is stopped first.
    /// - Throws: The `ActorError` `unknown_message`.
    public mutating func deleteExchange(id: String) throws {
        let row = try exchange(id)
        try deleteExchanges(row.number...row.number)
        broadcast(\.chat.prompted, row.id)
    }

    /// Answers a prompt again, and deletes all later exchanges.
    ///
    /// The new answer continues after the last tool results, so a repeated request does not repeat those
    /// calls. An answer that is running a tool is not replaced.
    /// In a turn without a caller, such as a turn of the run, the prompt keeps its ``PromptOrigin``.
    /// - Throws: The `ActorError` `unknown_message`.
    public mutating func regenerateAnswer(id: String) throws {
        // A client replaces the original caller, so that no user can run tools as another user.
        let original = caller == nil ? try exchange(id).origin : nil
        try regenerateAnswer(id: id, origin: original ?? PromptOrigin(caller: caller))
    }

    /// Answers a prompt again. The prompt keeps its author, and its metadata if `origin` has none.
    mutating func regenerateAnswer(id: String, origin: PromptOrigin) throws {
        try Definition.checkPrompt(from: caller)
        let old = try exchange(id)
        if try isRunningTool(old) {
            // A stop would discard the call's result, and the model could then repeat its effect.
            try deleteExchanges((old.number + 1)...Int.max)
            broadcast(\.chat.prompted, old.id)
            return
        }
        // Stop first, so that every copied call has a result.
        try stopStoredAnswers(id: old.id)
        let messages = try Transcript(db: db).messages(where: "exchange = \(old.number)")
        let withheld = try WithheldErrors(db: db).texts(where: "exchange = \(old.number)")
        try deleteExchanges(old.number...Int.max)
        let prompt = messages.first?.message
        var origin = origin
        origin.metadata = origin.metadata ?? old.origin?.metadata
        origin.askedBy = old.origin?.askedBy
        let repeated = Prompt(prompt?.text ?? "", files: prompt?.files ?? [], id: old.id)
        try submit(repeated, origin: origin, reusesID: true)
        let kept = messages.dropFirst().prefix { message in
            guard message.key == old.step else { return true }
            return !message.calls.isEmpty && old.finishReason == nil
        }
        guard let last = kept.last?.key.position else { return }
        let new = try exchange(old.id)
        for stored in kept {
            try insert(
                stored.message.parts, at: MessageKey(exchange: new.number, position: stored.key.position))
            for (_, row) in stored.calls {
                let key = CallKey(
                    message: MessageKey(exchange: new.number, position: row.position), place: row.place)
                try CallDetails(decidedBy: row.decidedBy, decidedAt: row.decidedAt, files: row.files).store(
                    for: key, in: db)
                if let text = withheld[row.key] { try WithheldErrors(db: db).store(text, of: key) }
                try db.executeSecurely(
                    """
                    INSERT INTO agent_calls VALUES (\(new.number), \(row.position), \(row.place),
                        \(row.state), \(row.approved), \(row.output), \(row.tag))
                    """)
            }
        }
        try db.executeSecurely(
            "UPDATE agent_exchanges SET position = \(last + 1) WHERE number = \(new.number)")
        finish(new.step.stream)
        open(MessageKey(exchange: new.number, position: last + 1).stream)
    }

    private func isRunningTool(_ row: ExchangeRow) throws -> Bool {
        guard row.status == .running, let step = try Transcript(db: db).message(row.step) else {
            return false
        }
        return step.calls.contains { $0.row.state == .running }
    }

    /// Deletes the exchange `id` and all later exchanges to make room for an edited prompt. Does nothing if
    /// the edited prompt is already stored, as in a retried request.
    mutating func deleteForEdit(_ id: String, by newID: String?, _ message: ChatMessage) throws {
        let transcript = Transcript(db: db)
        if let known = try newID.flatMap(transcript.exchange(id:)),
            try transcript.prompt(of: known) == message
        {
            return
        }
        try deleteExchanges(try exchange(id).number...Int.max)
    }

    private func exchange(_ messageID: String) throws -> ExchangeRow {
        let id = UIMessage.promptID(ofAnswer: messageID) ?? messageID
        guard try AgentSchema.chat.exists(in: db), let row = try Transcript(db: db).exchange(id: id) else {
            throw ActorError("unknown_message", "the chat has no prompt \"\(id.prefix(128))\"")
        }
        return row
    }

    private mutating func deleteExchanges(_ numbers: ClosedRange<Int>) throws {
        for row in try Transcript(db: db).unfinishedExchanges() where numbers.contains(row.number) {
            try stopStoredAnswers(id: row.id)
        }
        let range: SQL = "BETWEEN \(numbers.lowerBound) AND \(numbers.upperBound)"
        try deleteRows(of: "agent_messages", exchanges: range, content: "parts")
        try deleteRows(of: "agent_calls", exchanges: range, content: "output")
        if try AgentSchema.details.exists(in: db) {
            try deleteRows(of: "agent_details", exchanges: range, content: "files")
        }
        try WithheldErrors(db: db).delete(where: "exchange \(range)")
        try deleteRows(of: "agent_summaries", exchanges: ">= \(numbers.lowerBound)", content: "text")
        try AgentSchema.chat.addColumn("origin TEXT", in: db)
        try db.executeSecurely(
            """
            UPDATE agent_exchanges SET id = id || '~' || number || '-answer', error = NULL, origin = NULL
            WHERE number \(range) AND \(ExchangeRow.isNotDeleted)
            """)
        try reportAttention()
    }

    /// Deletes rows, and overwrites them if the turn's size limit allows. `content` is their large column.
    private func deleteRows(of table: SQL, exchanges: SQL, content: SQL) throws {
        let rows: SQL = "FROM \(table) WHERE exchange \(exchanges)"
        let otherColumnsBytes: Int = 128
        let size: SQL = "coalesce(length(CAST(\(content) AS BLOB)), 0) + \(otherColumnsBytes)"
        let bytes: Int? = try db.first(Int.self, "SELECT coalesce(sum(\(size)), 0) \(rows)")
        try db.executeSecurely("DELETE \(rows)", deletingBytes: bytes ?? 0)
    }
}
