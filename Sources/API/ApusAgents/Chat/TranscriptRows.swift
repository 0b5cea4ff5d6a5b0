import Apus
import ApusModels
import ApusProviders

/// Identifies a message by its exchange number and its position in that exchange. In each exchange, position
/// 0 is the prompt, and each later position is one model response.
struct MessageKey: Hashable, Comparable, Codable, Sendable {
    var exchange: Int
    var position: Int

    static func start(of exchange: Int) -> Self { Self(exchange: exchange, position: 0) }

    static func < (left: Self, right: Self) -> Bool {
        (left.exchange, left.position) < (right.exchange, right.position)
    }
}

/// Identifies a tool call by its position in a chat. Providers' call IDs are not used, because they can
/// repeat.
struct CallKey: Hashable, Codable, Sendable {
    var message: MessageKey
    /// The index among the message's tool calls.
    var place: Int

    var id: String { "call-\(message.exchange)-\(message.position)-\(place)" }

    /// Returns the call ID that clients see. The random `tag` keeps the ID unique if a different call gets
    /// the same position after a backup is restored.
    func publicID(tag: String) -> String { "\(id)-\(tag)" }

    var condition: SQL {
        "exchange = \(message.exchange) AND position = \(message.position) AND place = \(place)"
    }
}

extension CallKey {
    /// Parses a call's public ID, without verifying the tag.
    init?(publicID: String) {
        let numbers = publicID.split(separator: "-").dropLast().compactMap { Int($0) }
        guard numbers.count == 3 else { return nil }
        self.init(message: MessageKey(exchange: numbers[0], position: numbers[1]), place: numbers[2])
        guard publicID.hasPrefix(id) else { return nil }
    }
}

/// A row of `agent_exchanges`, which stores the status of one prompt and its answer.
struct ExchangeRow: Decodable, Sendable {
    var number: Int
    var id: String
    var status: AnswerStatus
    /// The position of the step that is in progress, or of the last step.
    var position: Int
    var error: String?
    var finishReason: ModelResponse.FinishReason?
    var createdAt: String
    var finishedAt: String?
    var notes: AnswerNotes?
    var origin: PromptOrigin?

    var metadataBytes: Int { origin?.metadata?.json.bytes.count ?? 0 }
    var wait: Answer.Wait? { status == .running ? notes?.wait : nil }

    /// Whether the answer failed because the provider rejected its request. The cause is parsed from the
    /// description of `ModelCallFailed`, the only form that all releases store.
    private var wasRejected: Bool {
        let cause = error?.prefix { $0 != ":" } ?? ""
        return cause.hasSuffix("(invalidRequest)") || cause.hasSuffix("(contextTooLong)")
    }

    /// Whether the answer ended with a safety stop.
    var wasRefused: Bool {
        finishReason == .contentFilter || (wasRejected && notes?.failureCause == .refusal)
    }

    /// Whether the answer failed because the provider cannot process its content.
    var hasInvalidContent: Bool { wasRejected && [nil, .content].contains(notes?.failureCause) }

    /// Selects the responses that `answer` needs: the last one, and those that can have sources or files.
    var responsesQuery: SQL {
        MessageRow.query(
            where: """
                exchange = \(number) AND position > 0
                AND (position = \(position) OR instr(parts, '"opaque"'))
                """)
    }

    /// The step that is in progress, or the last step.
    var step: MessageKey { MessageKey(exchange: number, position: position) }

    static func query(where condition: SQL) -> SQL {
        "SELECT * FROM agent_exchanges WHERE \(condition)"
    }

    /// The SQL condition that excludes deleted exchanges. A deleted exchange keeps its row, so that its
    /// number is not reused. Its ID becomes `ID~NUMBER-answer`, which is not a valid prompt ID.
    static var isNotDeleted: SQL { "id NOT GLOB '*-answer'" }

    /// The ID of the prompt, even if the exchange is deleted.
    var promptID: String {
        id.hasSuffix("-answer") ? String(id[..<(id.lastIndex(of: "~") ?? id.endIndex)]) : id
    }

    static var unfinishedQuery: SQL { query(where: "status IN ('queued', 'running') ORDER BY number") }

    func answer(responses: [MessageRow], usage: Usage) -> Answer {
        let last = ChatMessage(
            role: .assistant, parts: responses.last { $0.position == position }?.parts ?? [])
        let all = ChatMessage(role: .assistant, parts: responses.flatMap(\.parts))
        let sources = all.citedSources
        let files = all.files
        return Answer(
            id: promptID, status: status, text: last.answerText, error: error,
            finishReason: wasRefused ? .contentFilter : finishReason, usage: usage,
            omissions: notes?.omissions, wait: wait, omittedTools: notes?.omittedTools,
            sources: sources.isEmpty ? nil : sources, files: files.isEmpty ? nil : files)
    }
}

/// A row of `agent_calls`, which stores the state and result of one tool call.
struct CallRow: Decodable, Sendable {
    var exchange: Int
    var position: Int
    var place: Int
    var state: ToolUse.State
    var approved: Bool?
    var output: String?
    /// Identifies the model response that made the call.
    var tag: String
    var decidedBy: String?
    var decidedAt: String?
    var files: [Blob]?

    var key: CallKey { CallKey(message: MessageKey(exchange: exchange, position: position), place: place) }

    static func query(where condition: SQL, withDetails: Bool = false) -> SQL {
        let details: SQL = withDetails ? "LEFT JOIN agent_details USING (exchange, position, place)" : ""
        return "SELECT * FROM agent_calls \(details) WHERE \(condition) ORDER BY exchange, position, place"
    }
}

struct MessageRow: Decodable, Sendable {
    var exchange: Int
    var position: Int
    var parts: [MessagePart]

    static func query(where condition: SQL) -> SQL {
        "SELECT exchange, position, parts FROM agent_messages WHERE \(condition) ORDER BY exchange, position"
    }
}

/// A transcript message, joined with the rows that store the states and results of its tool calls.
struct StoredMessage: Sendable {
    let key: MessageKey
    var message: ChatMessage
    /// Each tool call of the message with its row.
    var calls: [(call: ToolCall, row: CallRow)] = []
    /// Tool calls of sub-agents that are copied into this transcript so that the user can approve them.
    var relayedCalls: [(call: RelayedCall, row: CallRow)] = []

    static func condition(for key: MessageKey) -> SQL {
        "exchange = \(key.exchange) AND position = \(key.position)"
    }

    static func join(_ messages: [MessageRow], _ calls: [CallRow]) -> [StoredMessage] {
        let rows = Dictionary(grouping: calls, by: \.key.message)
        return messages.map { row in
            let key = MessageKey(exchange: row.exchange, position: row.position)
            let message = ChatMessage(role: row.position == 0 ? .user : .assistant, parts: row.parts)
            let calls = message.toolCalls
            let own = rows[key] ?? []
            let relayed = own.dropFirst(calls.count).compactMap { row in
                (try? PayloadCoding.decode(RelayedCall.self, from: Array((row.output ?? "").utf8))).map {
                    ($0, row)
                }
            }
            return StoredMessage(
                key: key, message: message, calls: Array(zip(calls, own)), relayedCalls: relayed)
        }
    }

    /// The message and its tool results, as a model receives them.
    var modelMessages: [ChatMessage] {
        guard !calls.isEmpty else {
            // Omit an empty message, which providers reject. It occurs if an answer is stopped while
            // reasoning.
            return message.isBlank ? [] : [message]
        }
        let results = calls.map { call, row in
            var result = ToolResult(
                callID: call.id, content: row.output ?? "", isError: row.state != .succeeded)
            result.files = row.files
            return result
        }
        return [message, .tool(results)]
    }

    /// The message as a user sees it.
    var visibleParts: [Exchange.Part] {
        var parts: [Exchange.Part] = []
        var rows = calls.map(\.row).makeIterator()
        for part in message.parts {
            switch part {
            case .text(let text): parts.merge(.text(text: text))
            case .reasoning(let reasoning): parts.merge(.reasoning(text: reasoning.text))
            case .toolCall(let call):
                guard let row = rows.next() else { continue }
                let use = ToolUse(
                    id: row.key.publicID(tag: row.tag), name: call.name, arguments: call.arguments,
                    state: row.state,
                    isApproved: row.approved, output: row.output, decidedBy: row.decidedBy,
                    decidedAt: row.decidedAt, files: row.files)
                parts.append(.tool(use: use))
            case .toolResult, .opaque: continue
            }
        }
        for (call, row) in relayedCalls {
            guard let parent = calls.first(where: { $0.row.place == call.parentPlace })?.row else { continue }
            var use = call.use
            use.id = row.key.publicID(tag: row.tag)
            use.parentID = parent.key.publicID(tag: parent.tag)
            use.state = row.state
            use.isApproved = row.approved
            use.decidedBy = row.decidedBy
            use.decidedAt = row.decidedAt
            if parent.state == .failed, !use.state.isFinished {
                use.state = .failed
                use.output = parent.output
            }
            parts.append(.tool(use: use))
        }
        return parts
    }
}
