import Apus
import ApusModels

/// Reads a chat's tables in a turn or a query.
struct Transcript {
    let db: Database

    func exchange(_ number: Int) throws -> ExchangeRow? {
        try db.first(ExchangeRow.self, ExchangeRow.query(where: "number = \(number)"))
    }

    func exchange(id: String) throws -> ExchangeRow? {
        try db.first(ExchangeRow.self, ExchangeRow.query(where: "id = \(id)"))
    }

    /// Returns whether a deleted exchange had the prompt ID `id`, and no exchange has it now.
    func isDeleted(id: String) throws -> Bool {
        // The range lets SQLite use the index of the IDs. A colon sorts after every digit.
        let condition: SQL = """
            id > \(id + "~") AND id < \(id + "~:") AND id = \(id) || '~' || number || '-answer' LIMIT 1
            """
        guard try db.first(ExchangeRow.self, ExchangeRow.query(where: condition)) != nil else { return false }
        return try exchange(id: id) == nil
    }

    /// Returns the running exchange, if any, followed by the queued exchanges.
    func unfinishedExchanges() throws -> [ExchangeRow] {
        try db.query(ExchangeRow.self, ExchangeRow.unfinishedQuery)
    }

    func isInProgress(_ step: MessageKey) throws -> Bool {
        try exchange(step.exchange).map { $0.status == .running && $0.step == step } ?? false
    }

    func prompt(of row: ExchangeRow) throws -> ChatMessage? { try message(.start(of: row.number))?.message }

    func awaitsApproval() throws -> Bool {
        let query: SQL = """
            SELECT exchange, position FROM agent_calls WHERE state = 'awaitingApproval' AND exchange =
                (SELECT min(number) FROM agent_exchanges WHERE status IN ('queued', 'running'))
            ORDER BY position DESC LIMIT 1
            """
        // Check `visibleParts` too, because the row of a sub-agent's call stays `awaitingApproval` after its
        // parent call has failed.
        let uses = try db.first(MessageKey.self, query).flatMap(message)?.visibleParts.toolUses ?? []
        return uses.contains { $0.state == .awaitingApproval }
    }

    /// Returns whether the most recent finished answer failed, ignoring stopped and deleted answers.
    func hasFailedAnswer() throws -> Bool {
        let query: SQL = """
            SELECT status FROM agent_exchanges WHERE status IN ('completed', 'failed')
            AND \(ExchangeRow.isNotDeleted) ORDER BY number DESC LIMIT 1
            """
        return try db.first(String.self, query) == AnswerStatus.failed.rawValue
    }

    func deletedCount() throws -> Int? {
        try db.first(Int.self, "SELECT count(*) FROM agent_exchanges WHERE NOT \(ExchangeRow.isNotDeleted)")
    }

    func messages(where condition: SQL) throws -> [StoredMessage] {
        let messages = try db.query(MessageRow.self, MessageRow.query(where: condition))
        guard !messages.isEmpty else { return [] }
        let calls = CallRow.query(where: condition, withDetails: try AgentSchema.details.exists(in: db))
        return StoredMessage.join(messages, try db.query(CallRow.self, calls))
    }

    func message(_ key: MessageKey) throws -> StoredMessage? {
        try messages(where: StoredMessage.condition(for: key)).first
    }

    func call(_ key: CallKey) throws -> CallRow? {
        try db.first(CallRow.self, CallRow.query(where: key.condition))
    }

    func answer(of row: ExchangeRow) throws -> Answer {
        row.answer(
            responses: try db.query(MessageRow.self, row.responsesQuery),
            usage: try UsageLedger(db: db).usage(of: UsageLedger.scope(ofExchange: row.number)))
    }
}

/// A range of a chat's transcript.
public struct TranscriptPage: Hashable, Sendable, Codable {
    /// Selects only exchanges whose ``Exchange/number`` is less than this value. If `nil`, selects the latest
    /// exchanges.
    public var before: Int?
    /// The maximum number of exchanges, up to 1,000. The default is 50.
    public var limit: Int?

    /// Selects a page of the transcript.
    public init(before: Int? = nil, limit: Int? = nil) {
        self.before = before
        self.limit = limit
    }

    /// The content size after which no more exchanges are added to a page.
    static let bytesMax = 1 << 20

    var query: SQL {
        ExchangeRow.query(
            where: """
                number < \(before ?? .max) AND \(ExchangeRow.isNotDeleted)
                ORDER BY number DESC LIMIT \(min(max(1, limit ?? 50), 1_000))
                """)
    }
}

extension Exchange {
    init(_ row: ExchangeRow, _ messages: [StoredMessage], usage: Usage) {
        var steps = messages.dropFirst().map(\.visibleParts)
        // Shorten the tool results of a very large exchange, so that the page fits in a response.
        if messages.contentBytes > TranscriptPage.bytesMax { steps = steps.map { $0.map(\.abbreviated) } }
        let responses = messages.dropFirst().map {
            MessageRow(exchange: row.number, position: $0.key.position, parts: $0.message.parts)
        }
        let files = messages.first?.message.files ?? []
        self.init(
            number: row.number, prompt: messages.first?.message.text ?? "", steps: steps,
            answer: row.answer(responses: responses, usage: usage), files: files.isEmpty ? nil : files,
            createdAt: row.createdAt.replacing(" ", with: "T") + "Z", finishedAt: row.finishedAt,
            askedBy: row.origin?.askedBy, metadata: row.origin?.metadata)
    }
}

extension Exchange.Part {
    fileprivate var abbreviated: Exchange.Part {
        guard case .tool(var use) = self else { return self }
        use.output = use.output?.truncated(to: 4 << 10)
        return .tool(use: use)
    }
}

extension [StoredMessage] {
    var contentBytes: Int { lazy.flatMap(\.modelMessages).reduce(0) { $0 + $1.contentBytes } }
}

extension Database {
    /// Returns exchanges of this actor's chat, oldest first. A page ends early after about 1 MiB.
    ///
    /// If one exchange is larger than that, its tool results are shortened to 4 KiB each.
    public func transcript(_ page: TranscriptPage = TranscriptPage()) throws -> [Exchange] {
        guard try AgentSchema.chat.exists(in: self) else { return [] }
        var exchanges = [Exchange]()
        var bytes = 0
        for row in try query(ExchangeRow.self, page.query) where bytes < TranscriptPage.bytesMax {
            let messages = try Transcript(db: self).messages(where: "exchange = \(row.number)")
            let usage = try UsageLedger(db: self).usage(of: UsageLedger.scope(ofExchange: row.number))
            exchanges.append(Exchange(row, messages, usage: usage))
            bytes += messages.contentBytes + row.metadataBytes
        }
        return exchanges.reversed()
    }
}
