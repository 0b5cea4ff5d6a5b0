import ApusAgents
import ApusHTTP
import ApusTesting

/// Assembles an assistant message from UI chunks, and rejects the sequences that the AI SDK rejects.
struct UIReader {
    struct Part: Equatable {
        var type: String
        var text = ""
        var callID: String?
        var state = "done"
        var input: RawJSON?
        var output: RawJSON?
    }

    private(set) var parts: [Part] = []
    private(set) var types: [String] = []
    /// The longest value that `text` has had. It is kept when a step is reset or the reader restarts.
    private(set) var longestText = ""
    private var openPartIndices: [String: Int] = [:]

    var text: String { parts.filter { $0.type == "text" }.map(\.text).joined() }
    var content: [Part] { parts.filter { $0.type != "step-start" } }
    var awaitedApproval: String? { parts.first { $0.state == "approval-requested" }?.callID }

    mutating func restart() {
        parts = []
        openPartIndices = [:]
        types = []
    }

    mutating func apply(_ chunk: RawJSON) throws {
        let type = chunk["type"]?.string ?? ""
        let id = chunk["id"]?.string ?? ""
        types.append(type)
        switch type {
        case "start", "finish-step", "finish", "abort", "error", "message-metadata": break
        case "start-step": parts.append(Part(type: "step-start"))
        case "file", "source-url": parts.append(Part(type: type, state: ""))
        case "reset-step":
            guard let start = parts.lastIndex(where: { $0.type == "step-start" }) else {
                throw invalidChunkError(chunk)
            }
            parts.removeSubrange((start + 1)...)
            openPartIndices = [:]
        case "text-start", "reasoning-start":
            openPartIndices[id] = parts.count
            parts.append(Part(type: String(type.dropLast("-start".count)), state: "streaming"))
        case "text-delta", "reasoning-delta":
            guard let index = openPartIndices[id], let delta = chunk["delta"]?.string else {
                throw invalidChunkError(chunk)
            }
            parts[index].text += delta
            if text.count > longestText.count { longestText = text }
        case "text-end", "reasoning-end":
            guard let index = openPartIndices.removeValue(forKey: id) else { throw invalidChunkError(chunk) }
            parts[index].state = "done"
        case "tool-input-start":
            let name = chunk["toolName"]?.string ?? ""
            parts.append(
                Part(type: "tool-\(name)", callID: chunk["toolCallId"]?.string, state: "input-streaming"))
        default: try applyToTool(type, chunk)
        }
    }

    private mutating func applyToTool(_ type: String, _ chunk: RawJSON) throws {
        guard let id = chunk["toolCallId"]?.string, let index = parts.firstIndex(where: { $0.callID == id })
        else { throw invalidChunkError(chunk) }
        switch type {
        case "tool-input-delta": return
        case "tool-input-available": parts[index].input = chunk["input"]
        case "tool-approval-request":
            parts[index].state = "approval-requested"
            return
        case "tool-output-available": parts[index].output = chunk["output"]
        case "tool-output-error": parts[index].output = chunk["errorText"]
        case "tool-output-denied": break
        default: throw invalidChunkError(chunk)
        }
        parts[index].state = String(type.dropFirst("tool-".count))
    }

    private func invalidChunkError(_ chunk: RawJSON) -> ToolError {
        ToolError("invalid chunk \(chunk) after \(types)")
    }

    /// Returns the parts of a stored UI message, without the `step-start` markers.
    static func content(of message: RawJSON) -> [Part] {
        (message["parts"]?.elements ?? []).map {
            Part(
                type: $0["type"]?.string ?? "", text: $0["text"]?.string ?? "",
                callID: $0["toolCallId"]?.string,
                state: $0["state"]?.string ?? "", input: $0["input"], output: $0["output"] ?? $0["errorText"])
        }.filter { $0.type != "step-start" }
    }
}

/// Simulates a browser that uses the chat actor `support/a` over HTTP.
struct ChatPage: Sendable {
    let base: String

    init(_ node: TestNode<Shop>) { base = "\(node.url)/v2/actors/support/a/request/chat" }

    func call(_ method: String, _ path: String, _ body: RawJSON? = nil) -> HTTPCall {
        var call = HTTPCall(method, base + path, timeout: .seconds(60))
        call.body = body?.bytes ?? []
        return call
    }

    static func submission(_ id: String, _ text: String) -> RawJSON {
        let part: RawJSON = ["type": "text", "text": .string(text)]
        let message: RawJSON = ["id": .string(id), "role": "user", "parts": [part]]
        return ["id": "chat", "trigger": "submit-message", "messages": [message]]
    }

    /// Sends `call` and feeds the streamed chunks to `reader`. Returns whether the stream ended with
    /// `[DONE]`.
    @discardableResult
    func read(
        _ call: HTTPCall, into reader: inout UIReader, onChunk: (UIReader) async throws -> Void = { _ in }
    ) async throws -> Bool {
        for try await event in try await HTTP.stream(call).events {
            guard event.data != "[DONE]" else { return true }
            try reader.apply(RawJSON(parsing: event.data) ?? .null)
            try await onChunk(reader)
        }
        return false
    }

    /// Follows an answer to its end, and reconnects if the connection is cut.
    func follow(_ id: String, onChunk: (UIReader) async throws -> Void = { _ in }) async throws -> UIReader {
        var reader = UIReader()
        for _ in 0..<20 {
            reader.restart()
            do {
                let call = call("GET", "/chat/stream?hold=true&message=\(id)-answer")
                if try await read(call, into: &reader, onChunk: onChunk) { return reader }
            } catch is HTTPCallError {} catch let error as HTTPStatusError where error.status == 503 {}
        }
        throw ToolError("the answer to \(id) did not end")
    }

    func messages(_ query: String = "") async throws -> RawJSON {
        RawJSON(bytes: try await HTTP.get("\(base)/messages\(query)").body) ?? .null
    }

    func storedContent(_ id: String) async throws -> [UIReader.Part]? {
        let all = try await messages()["messages"]?.elements ?? []
        return all.first { $0["id"]?.string == "\(id)-answer" }.map(UIReader.content)
    }
}
