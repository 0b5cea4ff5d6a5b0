import Apus
import ApusModels

/// The content that one request omits.
struct Exclusions: Codable, Sendable {
    /// The omitted messages. A range that starts in exchange 0 also omits a summary that ends in the range.
    var messages: [Range<MessageKey>] = []
    /// The omitted files, each identified by `StoredMessage.key(of:)`.
    var files: [String] = []
    /// Reasoning and other provider-specific data are omitted from the messages before this key.
    var reasoningBefore: MessageKey?
    /// The names of the omitted tools.
    var tools: [String]?
}

/// A reduced request to try after the provider has rejected a conversation.
///
/// A repair lasts until the end of its answer. The next answer starts with the whole conversation (A73).
struct ContextRepair: Codable, Sendable {
    /// `exchange`, `position` and `omitsFrom` are the only members that releases before 0.5 read or write.
    /// Those releases permanently omit the messages from `omitsFrom` to the start of `exchange`.
    private var exchange: Int
    private var position: Int
    private var omitsFrom: MessageKey
    private(set) var exclusions: Exclusions?
    /// The index of `exclusions` among the candidates.
    private var rank: Int?
    /// Whether the rejection's cause is unknown. Omitted reasoning then returns after the answer.
    private(set) var isSpeculative: Bool?

    private var step: MessageKey { MessageKey(exchange: exchange, position: position) }

    init(at step: MessageKey, _ exclusions: Exclusions, rank: Int? = nil) {
        exchange = step.exchange
        position = step.position
        omitsFrom = .start(of: step.exchange)
        self.exclusions = exclusions
        self.rank = rank
    }

    /// Returns the rows of `agent_repairs` as exclusions.
    static func stored(in db: Database) throws -> Exclusions {
        guard try AgentSchema.repairs.exists(in: db) else { return Exclusions() }
        let rows = try db.query(Self.self, "SELECT * FROM agent_repairs")
        return Exclusions(
            messages: rows.filter { $0.omitsFrom.exchange < $0.exchange }.map {
                $0.omitsFrom..<MessageKey.start(of: $0.exchange)
            }, reasoningBefore: rows.map(\.step).max())
    }

    /// Keeps omitted reasoning out of all later requests, whose signatures depend on its absence.
    func storeReasoningCutoff(in db: Database) throws {
        guard exclusions?.reasoningBefore != nil, isSpeculative != true else { return }
        try AgentSchema.repairs.create(in: db)
        try db.execute("INSERT INTO agent_repairs VALUES (\(exchange), \(position), \(omitsFrom))")
    }

    /// Returns the next repair that produces a different request, or nil if there is none.
    func next(
        after reason: AttemptFailureReason, from candidates: [Exclusions], in context: ModelContext
    )
        -> Self?
    {
        let tried = exclusions ?? Exclusions()
        let rejected = context.applying(tried).messages()
        var options: [(rank: Int?, exclusions: Exclusions)] =
            reason.isReasoningRejected ? [(rank, tried)] : []
        options += candidates.enumerated().dropFirst((rank ?? -1) + 1).map { ($0.offset, $0.element) }
        for (rank, var exclusions) in options {
            if reason.isReasoningRejected || tried.reasoningBefore != nil {
                exclusions.reasoningBefore = step
            }
            if position > 1 { exclusions.tools = tried.tools }
            guard exclusions.tools != tried.tools || context.applying(exclusions).messages() != rejected
            else { continue }
            var repair = Self(at: step, exclusions, rank: rank)
            if reason.cause == .unknown, !reason.isReasoningRejected { repair.isSpeculative = true }
            return repair
        }
        return nil
    }

    /// Returns the exclusions to try after a rejection, starting with the least valuable content.
    /// - Parameters:
    ///   - last: The latest request that the provider accepted.
    ///   - compacts: Whether the chat summarizes long conversations.
    ///   - listedTools: The names of the tools that come from tool sets.
    static func candidates(
        at step: MessageKey, after reason: AttemptFailureReason, in context: ModelContext,
        last: AnswerNotes.Request?, compacts: Bool, listedTools: [String], db: Database
    ) throws -> [Exclusions] {
        let known = try last?.exclusions ?? Exclusions(messages: stored(in: db).messages)
        let isKnownRequired = last?.step.exchange == step.exchange || known.messages.isEmpty
        var candidates: [Exclusions] = []
        for messages in isKnownRequired ? [known.messages] : [[], known.messages] {
            var reduced = Exclusions(messages: messages, files: known.files)
            candidates.append(reduced)
            for var group in context.applying(reduced).fileGroups {
                while !group.isEmpty {
                    reduced.files += group.dropLast(group.count / 2)
                    group = group.suffix(group.count / 2)
                    candidates.append(reduced)
                }
            }
        }
        let condition: SQL = """
            number < \(step.exchange) AND status = 'completed' AND \(ExchangeRow.isNotDeleted)
            ORDER BY number DESC LIMIT 1
            """
        let answer =
            try db.first(ExchangeRow.self, ExchangeRow.query(where: condition))?.step ?? .start(of: 0)
        let isTooLong = reason.code == .contextTooLong
        // By a later step, the provider has accepted the content of earlier exchanges. A chat without
        // compaction omits them for their length only after the user has seen that error.
        guard isTooLong ? compacts || answer.exchange < step.exchange - 1 : step.position == 1 else {
            return candidates
        }
        let end = MessageKey.start(of: step.exchange)
        let first = context.applying(known).firstExchange
        let middle = MessageKey.start(of: min(step.exchange, (first + step.exchange + 1) / 2))
        let failed = MessageKey.start(of: answer.exchange + 1)..<end
        let older = .start(of: 1)..<middle
        let recent = isTooLong ? [] : [answer..<end, .start(of: answer.exchange)..<end, middle..<end]
        let files = isTooLong ? candidates[candidates.count - 1].files : known.files
        let shorter = ([end..<end, failed] + recent + [older, .start(of: 0)..<end]).map { range in
            Exclusions(
                messages: known.messages + (range.isEmpty ? [] : [range]), files: files, reasoningBefore: step
            )
        }
        guard !listedTools.isEmpty else { return candidates + shorter }
        // A server can change its tools at any time, and not every provider names the tool that it rejects.
        let withoutTools = Exclusions(messages: known.messages, files: known.files, tools: listedTools)
        return candidates + (isTooLong ? shorter + [withoutTools] : [withoutTools] + shorter)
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
