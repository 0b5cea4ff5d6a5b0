import Apus
import ApusModels

/// The policy that keeps a long chat within the model's context window.
///
/// The model summarizes the older messages, and later requests contain the summary instead of them. The
/// transcript keeps all messages.
public struct Compaction: Sendable {
    /// The estimated size of the conversation above which it is summarized.
    public var thresholdTokens: Int
    /// The model that writes summaries, or `nil` for the chat's model.
    public var model: (any ChatModel)?
    /// The system prompt of a request for a summary.
    public var instructions: String

    /// Creates the settings for summarizing a long conversation.
    public init(
        thresholdTokens: Int = 100_000, model: (any ChatModel)? = nil,
        instructions: String = """
        Summarize the conversation for an assistant that will continue it without the original. Keep the \
        user's goals, decisions, names, numbers and identifiers, the results of tools, and unfinished work.
        """
    ) {
        self.thresholdTokens = thresholdTokens
        self.model = model
        self.instructions = instructions
    }
}

/// The part of a transcript that a model receives: the latest summary and the messages after it.
struct ModelContext {
    struct Summary: Decodable {
        var exchange: Int
        var position: Int
        var text: String
    }

    /// The size below which a message or a tool result is never shortened.
    private static let excerptBytesMin = 256

    private let summary: Summary?
    /// The current prompt if it is among the summarized messages, and otherwise nil. The model must always
    /// receive the current prompt verbatim.
    private let coveredPrompt: StoredMessage?
    private var recentMessages: [StoredMessage]

    /// Loads the context of an exchange. Prompts that are queued behind the exchange are excluded.
    init(exchange: Int, trying repair: ContextRepair?, db: Database) throws {
        let transcript = Transcript(db: db)
        summary =
            repair?.omitsFrom.exchange == 0
            ? nil
            : try db.first(
                Summary.self,
                """
                SELECT exchange, position, text FROM agent_summaries \
                ORDER BY exchange DESC, position DESC LIMIT 1
                """
            )
        let stored = try transcript.messages(
            where: """
                (exchange, position) > (\(summary?.exchange ?? 0), \(summary?.position ?? 0))
                AND exchange <= \(exchange)
                """)
        recentMessages = try ContextFilter(from: summary?.exchange ?? 0, trying: repair, db: db).apply(
            to: stored)
        coveredPrompt =
            summary?.exchange == exchange
            ? try transcript.message(MessageKey(exchange: exchange, position: 0)) : nil
    }

    /// Whether any message contains provider-specific data, such as signed reasoning, which can become
    /// invalid if earlier content changes.
    var hasProviderData: Bool {
        // Consider only the built-in providers. Custom models expect the latest `context:` text in the system
        // prompt, which a true result would prevent.
        let protocols: Set<String?> = ["anthropic", "openai", "openai-output", "openai-responses"]
        return recentMessages.lazy.flatMap(\.message.parts).contains { part in
            switch part {
            case .reasoning(let reasoning): protocols.contains(reasoning.providerFields?.provider)
            case .opaque(let fields): protocols.contains(fields.provider)
            default: false
            }
        }
    }

    /// If the context exceeds `tokensMax`, truncates the tool results of the last message. Summarizing cannot
    /// shrink them, because it always excludes the last message.
    mutating func clipResults(toFit tokensMax: Int) {
        guard tokenEstimate > tokensMax, let last = recentMessages.indices.last else { return }
        let limit = max(Self.excerptBytesMin, 4 * tokensMax / max(1, recentMessages[last].calls.count))
        for (index, call) in recentMessages[last].calls.enumerated() {
            recentMessages[last].calls[index].row.output = call.row.output?.truncated(to: limit)
        }
    }

    /// Returns the messages for the model. Each context update is inserted before the first step that
    /// received it.
    func messages(with updates: ArraySlice<ContextVersion> = []) -> [ChatMessage] {
        let introduction = summary.map {
            [ChatMessage.user("Summary of the earlier conversation:\n\($0.text)")]
        }
        var (messages, updates) = ((introduction ?? []) + (coveredPrompt?.modelMessages ?? []), updates)
        // Append the update to the last tool result if there is one, because a separate user message would
        // end the model's turn.
        func add(_ update: ContextVersion) {
            guard var results = messages.last?.toolResults, !results.isEmpty else {
                return messages.insert(
                    update.message, at: messages.count - (messages.last?.role == .user ? 1 : 0))
            }
            results[results.count - 1].content += "\n\n" + update.message.text
            messages[messages.count - 1] = .tool(results)
        }
        for stored in recentMessages {
            while let next = updates.first, next.step <= stored.key,
                stored.key.position == 0 || messages.last?.role != .assistant
            { add(updates.removeFirst()) }
            messages += stored.modelMessages
        }
        // Add the remaining updates, unless the last message is the assistant's. The provider paused that
        // response, and can continue it only if it stays last.
        for update in updates where messages.last?.role != .assistant { add(update) }
        return messages
    }

    var tokenEstimate: Int {
        estimatedTokens(bytes: (summary?.text.utf8.count ?? 0) + recentMessages.contentBytes)
    }

    /// Returns a request that summarizes the oldest messages, or `nil` if no summary is needed or possible.
    ///
    /// The request stays within `thresholdTokens` itself, so a very long context takes several summaries.
    func summaryRequest(
        thresholdTokens: Int, instructions: String
    ) -> (request: ModelRequest, lastCovered: MessageKey)? {
        guard tokenEstimate > thresholdTokens else { return nil }
        // Exclude the newest messages from the summary: always the last message, and earlier ones while their
        // total fits in a quarter of the threshold.
        var older = recentMessages.dropLast()
        var keptBytes = Array(recentMessages.suffix(1)).contentBytes
        while older.count > 1, let last = older.last {
            keptBytes += [last].contentBytes
            guard estimatedTokens(bytes: keptBytes) <= thresholdTokens / 4 else { break }
            older.removeLast()
        }
        // Summarizing only the current prompt would save nothing.
        guard let first = older.first, let newest = recentMessages.last,
            older.count > 1 || first.key != MessageKey(exchange: newest.key.exchange, position: 0)
        else { return nil }
        var text = summary.map { "Summary of the earlier conversation:\n\($0.text)\n\n" } ?? ""
        var lastCovered = first.key
        for stored in older {
            // Truncate the first message to fit, because every summary must cover at least one message.
            let room = stored.key == first.key ? 4 * thresholdTokens - text.utf8.count : .max
            let excerpt = Self.excerpt(of: stored, bytesMax: room)
            let size = estimatedTokens(bytes: text.utf8.count + excerpt.utf8.count)
            guard stored.key == first.key || size <= thresholdTokens else { break }
            text += excerpt
            lastCovered = stored.key
        }
        return (ModelRequest(system: instructions, messages: [.user(text)]), lastCovered)
    }

    /// Renders a message as plain text, so that the request needs no tool definitions.
    private static func excerpt(of stored: StoredMessage, bytesMax: Int) -> String {
        let limit =
            [stored].contentBytes <= bytesMax
            ? bytesMax : max(bytesMax / (1 + 2 * stored.calls.count), excerptBytesMin)
        var lines = ["\(stored.message.role): \(stored.message.text.truncated(to: limit))"]
        lines += stored.modelMessages.flatMap(\.files).map { "file: \($0.name ?? $0.contentType)" }
        for (call, row) in stored.calls {
            lines.append("tool call \(call.name): \(call.arguments.truncated(to: limit))")
            lines.append("tool \(row.state): \((row.output ?? "").truncated(to: limit))")
        }
        return lines.joined(separator: "\n") + "\n\n"
    }
}
