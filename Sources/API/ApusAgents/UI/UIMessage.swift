import Apus
import ApusModels
import ApusProviders

/// Renders stored exchanges as the AI SDK's UI messages.
enum UIMessage {
    private static let answerSuffix = "-answer"
    /// The members of a user message's metadata that the chat sets. A client cannot supply them.
    static let promptFields: Set<String> = ["createdAt", "status", "wait", "askedBy"]

    static func answerID(for promptID: String) -> String { promptID + answerSuffix }

    /// Converts an assistant message's ID to the ID of its prompt. Returns `nil` if `id` is not an assistant
    /// message's ID.
    static func promptID(ofAnswer id: String) -> String? {
        id.hasSuffix(answerSuffix) ? String(id.dropLast(answerSuffix.count)) : nil
    }

    static func prompt(of exchange: Exchange) -> RawJSON {
        var parts = (exchange.files ?? []).map { file -> RawJSON in
            [
                "type": "file", "mediaType": .string(file.contentType),
                "filename": file.name.map(RawJSON.string), "url": .string(file.path),
            ]
        }
        if parts.isEmpty || !exchange.prompt.isEmpty {
            parts.append(["type": "text", "text": .string(exchange.prompt)])
        }
        let metadata: RawJSON = [
            "createdAt": exchange.createdAt.map(RawJSON.string),
            "status": .string(exchange.answer.status.rawValue), "wait": exchange.answer.wait?.json,
            "askedBy": exchange.askedBy.map(RawJSON.string),
        ]
        let custom = (exchange.metadata?.json.members ?? []).filter { !promptFields.contains($0.name) }
        return [
            "id": .string(exchange.answer.id), "role": "user", "parts": .array(parts),
            "metadata": metadata.merging(.object(custom.map { ($0, $1) })),
        ]
    }

    static func answer(of exchange: Exchange) -> RawJSON {
        let stepStart: RawJSON = ["type": "step-start"]
        let parts = exchange.steps.filter { !$0.isEmpty }.flatMap { [stepStart] + $0.map(part) }
        return [
            "id": .string(answerID(for: exchange.answer.id)), "role": "assistant",
            "parts": .array(parts + exchange.answer.uiAttachments),
            "metadata": exchange.answer.uiMetadata.merging([
                "finishedAt": exchange.finishedAt.map(RawJSON.string)
            ]),
        ]
    }

    private static func part(_ part: Exchange.Part) -> RawJSON {
        switch part {
        case .text(let text): ["type": "text", "text": .string(text), "state": "done"]
        case .reasoning(let text): ["type": "reasoning", "text": .string(text), "state": "done"]
        case .tool(let use): self.part(use)
        }
    }

    private static func part(_ use: ToolUse) -> RawJSON {
        let state: RawJSON =
            switch use.state {
            case .awaitingApproval: "approval-requested"
            case .running: "input-available"
            case .succeeded: "output-available"
            case .failed: "output-error"
            case .denied: "output-denied"
            }
        let approval: RawJSON = [
            "id": .string(use.id), "approved": use.isApproved.map(RawJSON.boolean),
            "decidedBy": use.decidedBy.map(RawJSON.string), "decidedAt": use.decidedAt.map(RawJSON.string),
        ]
        let endedAfterDecision = use.isApproved != nil && use.state.isFinished
        let showsApproval = use.state == .awaitingApproval || endedAfterDecision
        return .object([
            ("type", .string("tool-\(use.name)")), ("toolCallId", .string(use.id)), ("state", state),
            ("input", use.uiInput), ("output", use.state == .succeeded ? use.uiOutput : nil),
            ("errorText", use.state == .failed ? use.output.map(RawJSON.string) : nil),
            ("approval", showsApproval ? approval : nil),
        ])
    }
}

extension AnswerReader {
    /// Returns the exchange for the given user or assistant message ID.
    func exchange(messageID id: String) async throws -> ExchangeRow {
        try await exchange(id: UIMessage.promptID(ofAnswer: id) ?? id)
    }

    /// Passes an answer to `output` as UI message chunks. See `follow` and `UIMessageEncoder`.
    func followChunks(
        _ row: ExchangeRow, continuing: MessageKey? = nil, announced: Set<String> = [], endsAtPause: Bool,
        output: ([RawJSON]) async throws -> Void
    ) async throws {
        var encoder = UIMessageEncoder(announced: announced)
        var sentWait = Answer.Wait?.none
        func send(_ wait: Answer.Wait?) async throws {
            guard wait != sentWait else { return }
            sentWait = wait
            let metadata: RawJSON = ["status": "running", "wait": wait?.json ?? RawJSON.null]
            try await output([["type": "message-metadata", "messageMetadata": metadata]])
        }
        try await follow(row, continuing: continuing, endsAtPause: endsAtPause, onWait: send) { events in
            if case .end? = events.first { try await send(nil) }
            try await output(events.flatMap { encoder.chunks(for: $0) })
        }
    }

    /// Returns a page of UI messages, and the IDs of the assistant messages that are unfinished.
    func uiMessages(_ page: TranscriptPage) async throws -> RawJSON {
        var exchanges = [Exchange]()
        var bytes = 0
        for row in try await self.exchanges(page.query) where bytes < TranscriptPage.bytesMax {
            let stored = try await self.messages(where: "exchange = \(row.number)")
            exchanges.append(Exchange(row, stored, usage: try await usage(of: row)))
            bytes += stored.contentBytes + row.metadataBytes
        }
        var messages = [RawJSON]()
        var pending = [RawJSON]()
        for exchange in exchanges.reversed() {
            messages.append(UIMessage.prompt(of: exchange))
            let isFinished = exchange.answer.status.isFinished
            if !isFinished { pending.append(.string(UIMessage.answerID(for: exchange.answer.id))) }
            // Omit an answer that is still in progress. The client streams it from the beginning, and would
            // otherwise show its text twice.
            if isFinished || exchange.steps.last?.isPaused == true {
                messages.append(UIMessage.answer(of: exchange))
            }
        }
        let oldest = exchanges.last?.number ?? 0
        let hasOlder = try await !self.exchanges(TranscriptPage(before: oldest, limit: 1).query).isEmpty
        let before = hasOlder ? RawJSON.integer(oldest) : nil
        // Include the exchange numbers, because an edited or regenerated message can keep its ID. Clients
        // detect the change by its new number.
        let numbers =
            exchanges.isEmpty ? nil : RawJSON.array(exchanges.reversed().map { .integer($0.number) })
        return [
            "messages": .array(messages), "pending": .array(pending), "before": before, "numbers": numbers,
        ]
    }
}

extension Turn where Definition: ChatAgent {
    /// Stops the answer for the given user or assistant message ID. If `id` is nil, stops all answers.
    mutating func stopAnswers(messageID id: String?) throws -> [String] {
        try stopAnswers(id: id.map { UIMessage.promptID(ofAnswer: $0) ?? $0 })
    }
}

extension ToolUse {
    /// The arguments as a JSON object or array. They are returned as a string if `JSON.parse` could alter
    /// them, so that an approver sees the values that the tool receives.
    var uiInput: RawJSON {
        guard let json = Self.structure(in: arguments), !json.isAmbiguous,
            state != .awaitingApproval || !Self.hasLongNumber(json)
        else {
            return .string(arguments)
        }
        return json
    }

    private static func hasLongNumber(_ json: RawJSON) -> Bool {
        (json.members?.map(\.value) ?? json.elements)?.contains(where: hasLongNumber)
            ?? (abs(Double(json.description) ?? 0) >= 0x1p53)
    }

    var uiOutput: RawJSON { Self.structure(in: output ?? "") ?? .string(output ?? "") }

    /// Returns the JSON object or array that the text contains, on one line as server-sent events require.
    private static func structure(in text: String) -> RawJSON? {
        guard let json = RawJSON(parsing: text), json.isObject || json.bytes.first == UInt8(ascii: "[") else {
            return nil
        }
        // Removing line breaks is safe, because valid JSON contains them only as whitespace.
        return RawJSON(bytes: json.bytes.filter { $0 != UInt8(ascii: "\n") && $0 != UInt8(ascii: "\r") })
    }
}

extension Answer {
    /// The images and sources of a finished answer. Each is valid as a message part and as a stream chunk.
    var uiAttachments: [RawJSON] {
        guard status.isFinished else { return [] }
        let images = (files ?? []).map { file -> RawJSON in
            ["type": "file", "mediaType": .string(file.contentType), "url": .string(file.path)]
        }
        let citations = (sources ?? []).enumerated().map { index, source -> RawJSON in
            let part: RawJSON = [
                "sourceId": .string("source-\(index)"), "title": source.title.map(RawJSON.string),
            ]
            guard let url = source.url else {
                return part.merging(["type": "source-document", "mediaType": "application/octet-stream"])
            }
            return part.merging(["type": "source-url", "url": .string(url)])
        }
        return images + citations
    }

    var uiMetadata: RawJSON {
        let counts: RawJSON = [
            "steps": .integer(usage.steps), "attempts": .integer(usage.attempts),
            "inputTokens": .integer(usage.inputTokens), "outputTokens": .integer(usage.outputTokens),
            "cachedInputTokens": .integer(usage.cachedInputTokens),
            "reasoningTokens": usage.reasoningTokens.map(RawJSON.integer),
            "cacheWriteTokens": usage.cacheWriteTokens.map(RawJSON.integer),
        ]
        return [
            "status": .string(status.rawValue), "error": error.map(RawJSON.string), "usage": counts,
            "omittedTools": omittedTools.map { .array($0.map(RawJSON.string)) },
            "omissions": omissions.flatMap { try? PayloadCoding.encode($0) }.flatMap(RawJSON.init(bytes:)),
        ]
    }
}

extension Answer.Wait {
    fileprivate var json: RawJSON {
        ["code": .string(code.rawValue), "message": .string(message), "until": .string(until)]
    }
}
