import Apus
import ApusModels

/// The part of a transcript that a model receives: the latest summary and the messages after it.
///
/// Each reduction is a pure function that also records its omissions, so that none is silent (A72).
struct ModelContext {
    struct Summary: Decodable {
        var exchange: Int
        var position: Int
        var text: String
    }

    /// The size below which a message or a tool result is never shortened.
    static let excerptBytesMin = 256

    private(set) var summary: Summary?
    /// The current prompt if it is among the summarized messages, and otherwise nil. The model must always
    /// receive the current prompt verbatim.
    private(set) var coveredPrompt: StoredMessage?
    private(set) var recentMessages: [StoredMessage]
    private(set) var omissions: [Omission] = []

    /// Loads the context of an exchange, without the messages that a provider rejected or a user withdrew.
    /// Prompts that are queued behind the exchange are excluded.
    init(exchange: Int, db: Database) throws {
        let transcript = Transcript(db: db)
        let summary = try db.first(
            Summary.self,
            "SELECT * FROM agent_summaries ORDER BY exchange DESC, position DESC LIMIT 1"
        )
        self.summary = summary
        recentMessages = try WithheldErrors(db: db).messages(
            where: """
                (exchange, position) > (\(summary?.exchange ?? 0), \(summary?.position ?? 0))
                AND exchange <= \(exchange)
                """)
        if summary?.exchange == exchange { coveredPrompt = try transcript.message(.start(of: exchange)) }
        if let summary { omissions.add(.summarized, 1...summary.exchange) }
        var exclusions = Exclusions(reasoningBefore: try ContextRepair.stored(in: db).reasoningBefore)
        let condition: SQL = """
            number >= \(summary?.exchange ?? 0) AND status IN ('stopped', 'failed')
            AND \(ExchangeRow.isNotDeleted)
            """
        let rows = try db.query(ExchangeRow.self, ExchangeRow.query(where: condition))
        let refused = Set(rows.filter(\.wasRefused).map(\.number))
        exclusions.messages = try suspects(ofRefused: refused).filter {
            try Self.remainsSuspect($0, refused: refused, db: db)
        }
        for row in rows {
            let last = MessageKey(exchange: row.number, position: row.position - 1)
            guard let index = recentMessages.firstIndex(where: { $0.key >= last }),
                case let stored = recentMessages[index], stored.key.exchange == row.number
            else { continue }
            let isStoppedPrompt = row.status == .stopped && stored.key.position == 0
            func wasStoppedBeforeAnyStep() throws -> Bool {
                try isStoppedPrompt && transcript.answer(of: row).usage.steps == 0
            }
            if row.hasInvalidContent, stored.key.position == 0, !stored.message.files.isEmpty {
                // A file is the likely cause. If the text was the cause, a repair omits it.
                exclusions.files += stored.message.files.map(stored.key(of:))
            } else if try row.hasInvalidContent || row.wasRefused || wasStoppedBeforeAnyStep() {
                exclusions.messages.append(last..<MessageKey.start(of: row.number + 1))
            } else if isStoppedPrompt, try transcript.message(row.step)?.modelMessages.isEmpty ?? true {
                recentMessages[index].message = .user(
                    stored.message.text + "\n\n[The user stopped this request.]", files: stored.message.files)
            }
        }
        self = applying(exclusions)
    }

    /// Returns the messages to omit because several answers in a row were refused.
    ///
    /// A refused request is never repeated, so no repair can search for an earlier message that causes the
    /// refusals. Instead, the second refusal omits one earlier message, and each further one doubles that.
    private func suspects(ofRefused refused: Set<Int>) -> [Range<MessageKey>] {
        let keys = recentMessages.map(\.key)
        return keys.split { !refused.contains($0.exchange) }.compactMap { series in
            let refusals = series.count { $0.position == 0 }
            guard refusals > 1, let last = series.last else { return nil }
            let first = series.startIndex - (1 << min(refusals - 2, 30))
            let start = first < 0 ? MessageKey.start(of: 0) : keys[first]
            return start..<MessageKey.start(of: last.exchange + 1)
        }
    }

    /// Whether to omit messages that may have caused a series of refusals.
    ///
    /// They return after one completed answer. If the next answer is refused, they are omitted permanently.
    private static func remainsSuspect(
        _ messages: Range<MessageKey>, refused: Set<Int>, db: Database
    ) throws -> Bool {
        let condition: SQL = """
            number >= \(messages.upperBound.exchange) AND status = 'completed' AND \(ExchangeRow.isNotDeleted)
            ORDER BY number LIMIT 2
            """
        let completed = try db.query(ExchangeRow.self, ExchangeRow.query(where: condition))
        guard let first = completed.first else { return true }
        // An answer of an earlier release may have received the messages, which shows that they are harmless.
        let oldest = max(1, messages.lowerBound.exchange)
        let wereOmitted = (first.notes?.omissions ?? []).contains {
            $0.kind == .messages && $0.firstExchange <= oldest && oldest <= $0.lastExchange
        }
        let second = completed.dropFirst().first?.number ?? Int.max
        return wereOmitted && refused.contains { first.number < $0 && $0 < second }
    }

    var firstExchange: Int { recentMessages.first?.key.exchange ?? 1 }

    /// Returns the context without the excluded content.
    func applying(_ exclusions: Exclusions) -> Self {
        var result = self
        if let summary,
            exclusions.messages.contains(where: {
                $0.lowerBound.exchange == 0 && summary.exchange < $0.upperBound.exchange
            })
        {
            result.summary = nil
            result.omissions.removeAll { $0.kind == .summarized }
            result.omissions.add(.messages, 1...summary.exchange)
        }
        var omissions = result.omissions
        let files = Set(exclusions.files)
        func reduced(_ original: StoredMessage) -> StoredMessage? {
            var stored = original
            let key = stored.key
            let exchange = stored.key.exchange
            if exclusions.messages.contains(where: { $0.contains(key) }) {
                omissions.add(.messages, exchange...exchange)
                return stored.placeholder
            }
            if let cutoff = exclusions.reasoningBefore, key < cutoff {
                stored.message = stored.message.withoutProviderData
                if stored.message != original.message { omissions.add(.reasoning, firstExchange...exchange) }
            }
            let omitted = files.isEmpty ? [] : stored.files.filter { files.contains(stored.key(of: $0)) }
            if !omitted.isEmpty {
                stored.omit(omitted)
                omissions.add(.files, exchange...exchange, blobIDs: omitted.map(\.id))
            }
            return stored
        }
        result.coveredPrompt = coveredPrompt.flatMap(reduced)
        result.recentMessages = recentMessages.compactMap(reduced)
        result.omissions = omissions
        return result
    }

    /// The files in ascending order of value: images before other files, and older before newer. The files of
    /// the last message come after the older files of their type, in a group of their own.
    private var rankedFiles: [(key: String, blob: Blob, group: Int)] {
        let last = recentMessages.last?.key
        let files = ([coveredPrompt].compactMap(\.self) + recentMessages).flatMap { stored in
            stored.files.map { blob in
                let group = (blob.isImage ? 0 : 2) + (stored.key == last ? 1 : 0)
                return (
                    key: stored.key(of: blob), blob: blob,
                    group: last == stored.key && last?.position == 0 ? 4 : group
                )
            }
        }
        return files.sorted { $0.group < $1.group }
    }

    /// The groups of files that a repair can omit: old images, new images, other old files and other new
    /// files. A prompt that was just submitted keeps its files, so that its user sees the rejection.
    var fileGroups: [[String]] {
        let files = rankedFiles
        return (0..<4).map { group in files.filter { $0.group == group }.map(\.key) }
    }

    func omittingEveryOccurrence(of files: [Blob]) -> Self {
        applying(Exclusions(files: rankedFiles.filter { files.contains($0.blob) }.map(\.key)))
    }

    var imageKeys: [String] { fileGroups.prefix(2).flatMap(\.self) }

    /// Returns the context with only the most valuable files that fit into one request.
    var withinFileLimits: Self {
        var exclusions = Exclusions()
        var bytes = ModelRequest.fileBytesMax
        var count = ModelRequest.filesMax
        for (key, blob, _) in rankedFiles.reversed() {
            if blob.size <= bytes, count > 0 {
                bytes = bytes - blob.size
                count = count - 1
            } else {
                exclusions.files.append(key)
            }
        }
        return exclusions.files.isEmpty ? self : applying(exclusions)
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
            guard let output = call.row.output, output.utf8.count > limit else { continue }
            recentMessages[last].calls[index].row.output = output.truncated(to: limit)
            omissions.add(.shortened, call.row.exchange...call.row.exchange)
        }
    }

    /// Returns the messages for the model. Each context update is inserted before the first step that
    /// received it.
    func messages(with updates: ArraySlice<ContextVersion> = []) -> [ChatMessage] {
        let introduction = summary.map {
            [ChatMessage.user("Summary of the earlier conversation:\n\($0.text)")]
        }
        var messages = (introduction ?? []) + (coveredPrompt?.modelMessages ?? [])
        var updates = updates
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

    var tokenEstimate: Int { tokenEstimate(before: .start(of: .max)) }

    func tokenEstimate(before step: MessageKey) -> Int {
        let bytes = recentMessages.filter { $0.key < step }.contentBytes
        return estimatedTokens(bytes: (summary?.text.utf8.count ?? 0) + bytes)
    }
}

extension StoredMessage {
    fileprivate var files: [Blob] { message.files + calls.flatMap { $0.row.files ?? [] } }

    /// Identifies a file in this message. The same blob can also be attached to other messages.
    func key(of file: Blob) -> String { "\(key.exchange)-\(key.position)-\(file.id)" }

    /// The replacement for an omitted message: a note about its calls that had or may have had an effect, so
    /// that the model does not repeat them.
    fileprivate var placeholder: StoredMessage? {
        if key.position > 0, message.role == .user { return self }
        let succeeded: [String] = calls.filter { $0.row.state == .succeeded }.map(\.call.name)
        let uncertain: [String] = calls.filter { stored in
            stored.row.state == .failed && ToolOutput.reportsEffect(stored.row.output ?? "")
        }.map(\.call.name)
        var notes: [String] = []
        if !succeeded.isEmpty {
            let names: String = succeeded.joined(separator: ", ")
            notes.append("[These tools ran successfully, but their results were removed: \(names).]")
        }
        if !uncertain.isEmpty {
            let names: String = uncertain.joined(separator: ", ")
            notes.append("[These tools failed, but may have had an effect: \(names).]")
        }
        return notes.isEmpty ? nil : StoredMessage(key: key, message: .user(notes.joined(separator: "\n")))
    }

    /// Replaces files with notes.
    fileprivate mutating func omit(_ omitted: [Blob]) {
        func notes(for files: [Blob]) -> String {
            files.filter(omitted.contains).map {
                "\n[The file \($0.name ?? $0.contentType) is omitted from this request.]"
            }.joined()
        }
        if case let text = notes(for: message.files), !text.isEmpty {
            message.parts.removeAll { $0.blob.map(omitted.contains) ?? false }
            message.parts.append(.text(text))
        }
        for (index, call) in calls.enumerated() {
            guard let files = call.row.files else { continue }
            calls[index].row.output = (call.row.output ?? "") + notes(for: files)
            calls[index].row.files = files.filter { !omitted.contains($0) }
        }
    }
}
