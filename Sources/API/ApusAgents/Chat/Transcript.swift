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

    /// Returns the running exchange, if any, followed by the queued exchanges.
    func unfinished() throws -> [ExchangeRow] { try db.query(ExchangeRow.self, ExchangeRow.unfinished) }

    func isInProgress(_ step: MessageKey) throws -> Bool {
        try exchange(step.exchange).map { $0.status == .running && $0.step == step } ?? false
    }

    func deletedCount() throws -> Int? {
        try db.first(Int.self, "SELECT count(*) FROM agent_exchanges WHERE NOT \(ExchangeRow.isNotDeleted)")
    }

    func messages(where condition: SQL) throws -> [StoredMessage] {
        let messages = try db.query(MessageRow.self, MessageRow.query(where: condition))
        guard !messages.isEmpty else { return [] }
        return StoredMessage.join(messages, try db.query(CallRow.self, CallRow.query(where: condition)))
    }

    func message(_ key: MessageKey) throws -> StoredMessage? {
        try messages(where: StoredMessage.condition(for: key)).first
    }

    func call(_ key: CallKey) throws -> CallRow? {
        try db.first(CallRow.self, CallRow.query(where: key.condition))
    }

    func answer(of row: ExchangeRow) throws -> Answer {
        row.answer(
            text: try message(row.step)?.message.text ?? "",
            usage: try UsageLedger(db: db).usage(of: UsageLedger.scope(ofExchange: row.number)))
    }
}

/// A range of a chat's transcript.
public struct TranscriptPage: Hashable, Sendable, Codable {
    /// Selects the exchanges whose ``Exchange/number`` is lower. The default selects the latest exchanges.
    public var before: Int?
    /// The maximum number of exchanges, up to 1,000. The default is 50.
    public var limit: Int?

    /// Selects a page of the transcript.
    public init(before: Int? = nil, limit: Int? = nil) {
        self.before = before
        self.limit = limit
    }

    /// The size at which a page ends. The next page contains the remaining exchanges.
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
        // One huge exchange must not make its whole page exceed the size limit of a response.
        if messages.contentBytes > TranscriptPage.bytesMax { steps = steps.map { $0.map(\.abbreviated) } }
        let text = messages.last.flatMap { $0.key == row.step ? $0.message.text : nil } ?? ""
        self.init(
            number: row.number, prompt: messages.first?.message.text ?? "", steps: steps,
            answer: row.answer(text: text, usage: usage))
    }
}

extension Exchange.Part {
    fileprivate var abbreviated: Exchange.Part {
        guard case .tool(var use) = self else { return self }
        use.output = use.output?.clipped(to: 4 << 10)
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
        var (exchanges, bytes) = ([Exchange](), 0)
        for row in try query(ExchangeRow.self, page.query) where bytes < TranscriptPage.bytesMax {
            let messages = try Transcript(db: self).messages(where: "exchange = \(row.number)")
            let usage = try UsageLedger(db: self).usage(of: UsageLedger.scope(ofExchange: row.number))
            exchanges.append(Exchange(row, messages, usage: usage))
            bytes += messages.contentBytes
        }
        return exchanges.reversed()
    }
}
