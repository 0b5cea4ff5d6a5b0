import ApusModels

/// The policy that keeps a long chat within the model's context window.
///
/// The model summarizes the older messages, and later requests contain the summary instead of them. The
/// transcript keeps all messages.
public struct Compaction: Sendable {
    /// The size of the conversation above which it is summarized. The size is the provider's count, or an
    /// estimate if that is higher.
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

/// A request that summarizes the oldest messages of a conversation.
struct SummaryRequest: Equatable {
    private(set) var request: ModelRequest
    private(set) var lastCovered: MessageKey
    /// The content of the covered messages that the request lacks.
    private(set) var omissions: [Omission]

    /// Creates the request, or returns `nil` if no summary is possible.
    ///
    /// The request stays within `thresholdTokens` itself, so a very long context takes several summaries. It
    /// always covers at least one message, which is truncated to fit only if `truncates` is true.
    init?(_ context: ModelContext, thresholdTokens: Int, truncates: Bool, instructions: String) {
        // Exclude the newest messages from the summary: always the last message, and earlier ones while their
        // total fits in a quarter of the threshold.
        var older = context.recentMessages.dropLast()
        var keptBytes = Array(context.recentMessages.suffix(1)).contentBytes
        while older.count > 1, let last = older.last {
            keptBytes += [last].contentBytes
            guard estimatedTokens(bytes: keptBytes) <= thresholdTokens / 4 else { break }
            older.removeLast()
        }
        // Summarizing only the current prompt would save nothing.
        guard let first = older.first, let newest = context.recentMessages.last,
            older.count > 1 || first.key != .start(of: newest.key.exchange)
        else { return nil }
        var text = context.summary.map { "Summary of the earlier conversation:\n\($0.text)\n\n" } ?? ""
        let excerpt = Self.excerpt(
            of: first, bytesMax: truncates ? 4 * thresholdTokens - text.utf8.count : .max)
        text += excerpt
        var files = first.modelMessages.flatMap(\.files)
        var last = first.key
        for stored in older.dropFirst() {
            let more = Self.excerpt(of: stored)
            let all = files + stored.modelMessages.flatMap(\.files)
            let bytes = all.reduce(text.utf8.count + more.utf8.count) { $0 + $1.textEquivalentBytes }
            guard estimatedTokens(bytes: bytes) <= thresholdTokens, all.count <= ModelRequest.filesMax,
                all.reduce(0, { $0 + $1.size }) <= ModelRequest.fileBytesMax
            else { break }
            text += more
            files = all
            last = stored.key
        }
        request = ModelRequest(system: instructions, messages: [.user(text, files: files)])
        lastCovered = last
        omissions = context.omissions.filter { $0.firstExchange <= last.exchange }
        if excerpt != Self.excerpt(of: first) {
            omissions.add(.shortened, first.key.exchange...first.key.exchange)
        }
    }

    /// Renders a message as plain text, so that the request needs no tool definitions.
    private static func excerpt(of stored: StoredMessage, bytesMax: Int = .max) -> String {
        let limit =
            [stored].contentBytes <= bytesMax
            ? bytesMax : max(bytesMax / (1 + 2 * stored.calls.count), ModelContext.excerptBytesMin)
        var lines = ["\(stored.message.role): \(stored.message.text.truncated(to: limit))"]
        lines += stored.modelMessages.flatMap(\.files).map { "file: \($0.name ?? $0.contentType)" }
        for (call, row) in stored.calls {
            lines.append("tool call \(call.name): \(call.arguments.truncated(to: limit))")
            lines.append("tool \(row.state): \((row.output ?? "").truncated(to: limit))")
        }
        return lines.joined(separator: "\n") + "\n\n"
    }
}
