import Apus
import ApusModels

/// Describes which content to leave out of a conversation that the provider has rejected. If the provider
/// accepts the reduced request, the repair is stored and applies to later requests too.
struct ContextRepair: Codable, Sendable {
    /// `exchange` and `position` identify the step whose request was rejected. Provider-specific data is
    /// removed from all messages before that step.
    var exchange: Int
    var position: Int
    /// The start of the range of omitted messages. The range ends before the first message of `exchange`. If
    /// it starts in exchange 0, the conversation's summary is omitted too.
    var omitsFrom: MessageKey

    /// Returns the repairs to try after a rejection, starting with the repair that omits the least.
    static func candidates(
        at step: MessageKey, after reason: AttemptFailureReason, db: Database
    ) throws -> [Self] {
        let condition: SQL = """
            number < \(step.exchange) AND status = 'completed' AND \(ExchangeRow.isNotDeleted)
            ORDER BY number DESC LIMIT 1
            """
        let lastAnswer =
            try db.first(ExchangeRow.self, ExchangeRow.query(where: condition))?.step ?? .start(of: 0)
        let accepted = lastAnswer.exchange
        // Omit earlier exchanges only in an answer's first step; by a later step, the provider has accepted
        // them. For `contextTooLong`, omit them only after the user has already seen that error.
        let suspectsHistory =
            step.position == 1 && (reason.code != .contextTooLong || accepted < step.exchange - 1)
        var starts: [MessageKey] =
            suspectsHistory || reason.isReasoningRejected ? [.start(of: step.exchange)] : []
        if suspectsHistory {
            starts += [.start(of: accepted + 1), lastAnswer, .start(of: accepted), .start(of: 0)]
        }
        return starts.map { Self(exchange: step.exchange, position: step.position, omitsFrom: $0) }
    }

    func store(in db: Database) throws {
        try AgentSchema.repairs.create(in: db)
        try db.execute("INSERT INTO agent_repairs VALUES (\(exchange), \(position), \(omitsFrom))")
        if omitsFrom.exchange == 0 { try db.execute("DELETE FROM agent_summaries") }
    }
}

/// Removes the messages that a provider rejected or a user withdrew from a conversation.
struct ContextFilter {
    private var repairs: [ContextRepair]
    /// Maps an exchange number to the position from which its messages are omitted.
    private var omissions: [Int: Int] = [:]
    private var stoppedExchanges: Set<Int> = []

    init(from first: Int, trying repair: ContextRepair?, db: Database) throws {
        repairs = repair.map { [$0] } ?? []
        if try AgentSchema.repairs.exists(in: db) {
            repairs += try db.query(
                ContextRepair.self, "SELECT * FROM agent_repairs WHERE exchange >= \(first)")
        }
        let condition: SQL =
            "number >= \(first) AND status IN ('stopped', 'failed') AND \(ExchangeRow.isNotDeleted)"
        for row in try db.query(ExchangeRow.self, ExchangeRow.query(where: condition)) {
            // Parse the cause from the description of `ModelCallFailed`, the only form that all releases
            // store.
            let cause = row.error?.prefix { $0 != ":" } ?? ""
            if row.finishReason == .contentFilter || cause.hasSuffix("(invalidRequest)")
                || cause.hasSuffix("(contextTooLong)")
            {
                omissions[row.number] = row.position - 1
            } else if row.status == .stopped, row.position == 1 {
                let hasBegun =
                    try UsageLedger(db: db).usage(of: UsageLedger.scope(ofExchange: row.number)).steps > 0
                if hasBegun { stoppedExchanges.insert(row.number) } else { omissions[row.number] = 0 }
            }
        }
    }

    func apply(to messages: [StoredMessage]) -> [StoredMessage] {
        let answered = Set(
            messages.filter {
                stoppedExchanges.contains($0.key.exchange) && $0.key.position > 0 && !$0.modelMessages.isEmpty
            }.map(\.key.exchange))
        let signedFrom = repairs.map { MessageKey(exchange: $0.exchange, position: $0.position) }.max()
        return messages.compactMap { stored in
            var stored = stored
            let key = stored.key
            if key.position >= omissions[key.exchange] ?? .max
                || repairs.contains(where: { $0.omitsFrom <= key && key.exchange < $0.exchange })
            {
                // Leave a note about the omitted calls that succeeded, so that the model does not repeat
                // them.
                let names = stored.calls.filter { $0.row.state == .succeeded }.map(\.call.name).joined(
                    separator: ", ")
                let note = "[These tools ran successfully, but their results were removed: \(names).]"
                return names.isEmpty ? nil : StoredMessage(key: key, message: .user(note))
            }
            if let signedFrom, key < signedFrom { stored.message = stored.message.withoutProviderData }
            if key.position == 0, stoppedExchanges.contains(key.exchange), !answered.contains(key.exchange) {
                stored.message = .user(
                    stored.message.text + "\n\n[The user stopped this request.]", files: stored.message.files)
            }
            return stored
        }
    }
}

extension ChatMessage {
    /// The message without reasoning, signatures and other data that is valid only in its original context.
    var withoutProviderData: ChatMessage {
        ChatMessage(
            role: role,
            parts: parts.compactMap { part in
                switch part {
                case .text, .toolResult: return part
                case .toolCall(var call):
                    call.providerFields = nil
                    return .toolCall(call)
                case .reasoning, .opaque: return part.blob == nil ? nil : part
                }
            })
    }
}
