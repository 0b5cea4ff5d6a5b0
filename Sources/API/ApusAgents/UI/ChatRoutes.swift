import Apus
import ApusModels
import Foundation
import HTTPTypes

extension ActionContext where Definition: ChatAgent {
    /// Serves the routes of the AI SDK's `useChat` below `/chat`, and returns `nil` for any other request.
    ///
    /// ``ChatAgent`` calls this method by default. Call it yourself if you implement `onRequest`.
    public func chatResponse(to request: ActorHTTPRequest) async throws -> ActorHTTPResponse? {
        let routes = ChatRoutes(reader: AnswerReader(context: self), request: request)
        let path = request.path
        guard path.first == "chat" else { return nil }
        switch (request.method, Array(path.dropFirst())) {
        case (.post, []): return try await routes.handlePost()
        case (.post, ["stop"]): return try await routes.stop()
        case (.post, ["approvals"]):
            try await decide([try request.decode(Approval.self)], as: caller)
            return try .json([String: String]())
        case (.delete, let rest) where rest.count == 2 && rest[0] == "messages":
            try await turn { try $0.deleteExchange(id: rest[1]) }
            return ActorHTTPResponse(status: .noContent)
        case (.get, ["messages"]): return try await routes.messages()
        case (.get, let rest) where rest.count <= 2 && rest.last == "stream": return try await routes.resume()
        default: return nil
        }
    }
}

private struct ChatRoutes<Definition: ChatAgent>: Sendable {
    let reader: AnswerReader<Definition>
    let request: ActorHTTPRequest

    /// Whether the response stays open while the answer awaits approval. By default it ends, as `useChat`
    /// requires.
    private var staysOpenForApproval: Bool { request.query("hold") == "true" }

    func handlePost() async throws -> ActorHTTPResponse {
        switch try request.decode(ChatRequest.self).command() {
        case .submit(let prompt, let files): return try await submit(prompt, files, regenerates: false)
        case .regenerate(let prompt, let files): return try await submit(prompt, files, regenerates: true)
        case .decide(let approvals):
            try await reader.context.decide(approvals, as: reader.context.caller)
            guard let step = approvals.last.flatMap({ CallKey(publicID: $0.id) })?.message,
                let row = try await reader.exchanges(ExchangeRow.query(where: "number = \(step.exchange)"))
                    .first
            else { return ActorHTTPResponse(status: .noContent) }
            let known = try await reader.parts(of: step)?.toolUses.map(\.id) ?? []
            return stream(row, continuing: step, announced: Set(known))
        }
    }

    private func submit(
        _ prompt: Prompt, _ parts: [ChatRequest.Part], regenerates: Bool
    ) async throws -> ActorHTTPResponse {
        let files: [ChatRequest.Part] = try await reusingStoredFiles(in: parts, of: prompt)
        let origin = ClientFields(body: request.body).origin(caller: reader.context.caller)
        let id: String = try await reader.context.turn { turn in
            if !origin.omittedFields.isEmpty {
                turn.audit("omit oversized prompt fields \(origin.omittedFields)", by: origin.caller?.name)
            }
            let replacesAnswer: Bool = regenerates || prompt.replacing != nil
            var prompt = prompt
            try AgentSchema.chat.create(in: turn.db)
            let transcript = Transcript(db: turn.db)
            let known = try prompt.id.flatMap(transcript.exchange(id:))
            let stored = try known.flatMap(transcript.prompt(of:))
            // Reuse the stored files if the message is a resend, so that its data URLs are not stored twice.
            let isRepeated =
                prompt.replacing == nil && stored?.text == prompt.content
                && stored?.files.count == files.count
            prompt.files = isRepeated ? stored?.files : try files.map { try turn.blob(of: $0) }
            if let known {
                // Treat an unchanged edit as a regeneration, because `useChat` has dropped the later
                // messages.
                if replacesAnswer, stored?.text == prompt.content, stored?.files == prompt.files {
                    try turn.regenerateAnswer(id: known.id, origin: origin)
                    return try overtake(known.id, prompt, in: &turn)
                }
                if regenerates { prompt.replacing = known.id }
            } else {
                prompt.replacing = nil
            }
            let id = try turn.submit(prompt, origin: origin)
            return try overtake(id, prompt, in: &turn)
        }
        return stream(try await reader.exchange(id: id))
    }

    /// Replaces the data URLs of an edit with the stored prompt's files if their content is equal. Otherwise
    /// a repeated edit would have new blobs, and count as another edit.
    private func reusingStoredFiles(
        in parts: [ChatRequest.Part], of prompt: Prompt
    ) async throws -> [ChatRequest.Part] {
        guard !parts.isEmpty, let id = prompt.replacing,
            let row = try await reader.exchanges(ExchangeRow.query(where: "id = \(id)")).first
        else { return parts }
        let query: SQL = MessageRow.query(where: StoredMessage.condition(for: .start(of: row.number)))
        guard let stored = try await reader.context.db.first(MessageRow.self, query) else { return parts }
        var reused: [ChatRequest.Part] = parts
        for (index, blob) in zip(parts.indices, ChatMessage(role: .user, parts: stored.parts).files) {
            let part: ChatRequest.Part = parts[index]
            guard let url = part.url, url.hasPrefix("data:"), part.filename == blob.name,
                part.mediaType == nil || part.mediaType == blob.contentType
            else { continue }
            // An edit can replace a file that was deleted.
            guard let bytes = try? await reader.context.blobs.bytes(of: blob) else { continue }
            if url.hasSuffix(";base64," + Data(bytes).base64EncodedString()) {
                reused[index].url = "blobs/\(blob.id)"
            }
        }
        return reused
    }

    /// Lets a prompt overtake earlier answers that wait for approval, unless the request chose a policy.
    private func overtake(_ id: String, _ prompt: Prompt, in turn: inout Turn<Definition>) throws -> String {
        let rows = try Transcript(db: turn.db).unfinishedExchanges()
        guard prompt.whenBusy == nil, !staysOpenForApproval,
            let row = rows.dropFirst().first(where: { $0.id == id })
        else { return id }
        try AnswerNotes.update(of: row.number, in: turn.db) { $0.overtakes = true }
        try turn.stopOvertakenAnswer()
        return id
    }

    func resume() async throws -> ActorHTTPResponse {
        if let id = request.query("message") {
            return stream(try await reader.exchange(messageID: id))
        }
        guard let row = try await reader.exchanges(ExchangeRow.unfinishedQuery).first else {
            return ActorHTTPResponse(status: .noContent)
        }
        if !staysOpenForApproval, try await reader.parts(of: row.step)?.isPaused == true {
            return ActorHTTPResponse(status: .noContent)
        }
        return stream(row)
    }

    func stop() async throws -> ActorHTTPResponse {
        let id = request.body.isEmpty ? nil : try request.decode(ChatActions<Definition>.Stop.self).id
        let stopped: [String] = try await reader.context.turn { try $0.stopAnswers(messageID: id) }
        return try .json(["stopped": stopped])
    }

    func messages() async throws -> ActorHTTPResponse {
        let page = TranscriptPage(
            before: try integerParameter("before"), limit: try integerParameter("limit"))
        let body = try await reader.uiMessages(page)
        return ActorHTTPResponse(
            headers: [.contentType: "application/json", .cacheControl: "no-store"], body: body.bytes)
    }

    private func integerParameter(_ name: String) throws -> Int? {
        guard let text = request.query(name) else { return nil }
        guard let value = Int(text) else {
            throw ActorError.validation("\(name) must be an integer", field: name)
        }
        return value
    }

    private func stream(
        _ row: ExchangeRow, continuing: MessageKey? = nil, announced: Set<String> = []
    ) -> ActorHTTPResponse {
        var headers = HTTPFields()
        if let version = HTTPField.Name("x-vercel-ai-ui-message-stream") { headers[version] = "v1" }
        return .eventStream(headers: headers) { writer in
            try await reader.followChunks(
                row, continuing: continuing, announced: announced, endsAtPause: !staysOpenForApproval
            ) { chunks in
                let bytes: [UInt8] = chunks.flatMap { Array("data: ".utf8) + $0.bytes + Array("\n\n".utf8) }
                if !bytes.isEmpty { try await writer.write(bytes) }
            }
            try await writer.event("[DONE]")
        }
    }
}
