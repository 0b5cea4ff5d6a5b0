import Apus
import ApusModels
import Foundation

/// The request body that the AI SDK's `useChat` posts. Only the last message is used, because the actor
/// already stores the earlier messages.
struct ChatRequest: Codable, Sendable {
    struct Message: Codable, Sendable {
        var id: String
        var role: String
        var parts: [Part]
    }

    struct Part: Codable, Sendable {
        struct Decision: Codable, Sendable {
            var id: String
            var approved: Bool?
            var reason: String?
        }

        var type: String
        var text: String?
        var state: String?
        var approval: Decision?
        var url: String?
        var mediaType: String?
        var filename: String?
    }

    enum Command {
        case submit(Prompt, files: [Part])
        /// Regenerates the answer to a prompt. If the actor never received the prompt, submits it.
        case regenerate(Prompt, files: [Part])
        /// Approves or denies one or more tool calls.
        case decide([Approval])
    }

    var messages: [Message]?
    /// The last message alone, which a client can send instead of `messages`.
    var message: Message?
    var trigger: String?
    /// The ID of the message that the user is editing or regenerating.
    var messageId: String?
    var whenBusy: Prompt.BusyPolicy?

    func command() throws(ActorError) -> Command {
        guard let last = message ?? messages?.last else {
            throw Self.unsupportedError("the request has no message")
        }
        if last.role == "user" {
            if let other = last.parts.first(where: { $0.type != "text" && $0.type != "file" }) {
                throw Self.unsupportedError(
                    "a prompt can contain only text and files, not \"\(other.type.prefix(50))\"")
            }
            let content = last.parts.compactMap(\.text).joined(separator: "\n")
            var prompt = Prompt(content, id: last.id, whenBusy: whenBusy)
            let files = last.parts.filter { $0.type == "file" }
            if trigger == "regenerate-message" { return .regenerate(prompt, files: files) }
            if messageId == last.id { prompt.replacing = last.id }
            return .submit(prompt, files: files)
        }
        let approvals = last.parts.compactMap { part -> Approval? in
            guard part.state == "approval-responded", let decision = part.approval else { return nil }
            return decision.approved.map { Approval(id: decision.id, approved: $0, reason: decision.reason) }
        }
        guard !approvals.isEmpty else {
            throw Self.unsupportedError(
                "the last message is neither a user message nor a response to an approval")
        }
        return .decide(approvals)
    }

    fileprivate static func unsupportedError(_ message: String) -> ActorError {
        ActorError("unsupported_request", message)
    }
}

extension Turn {
    /// Returns the blob that a file part refers to, or stores the content of its data URL as a blob.
    mutating func blob(of part: ChatRequest.Part) throws -> Blob {
        let url = (part.url ?? "").utf8
        guard url.starts(with: "data:".utf8) else {
            let path = Substring(url.prefix { $0 != UInt8(ascii: "?") }).split(separator: "/").suffix(2)
            guard path.first == "blobs", let id = path.last else {
                throw ChatRequest.unsupportedError(
                    "a file needs a data URL, or the path of a blob of this chat")
            }
            return try blobs.get(String(id))
        }
        let header = url.prefix { $0 != UInt8(ascii: ",") }
        guard Substring(header).hasSuffix(";base64"),
            let bytes = Data(base64Encoded: Data(url.dropFirst(header.count + 1)))
        else {
            throw ChatRequest.unsupportedError("the data URL of a file is not valid Base64")
        }
        let limit = definition.options.uploadBytesMax
        guard limit > 0 else {
            throw ChatRequest.unsupportedError(
                "this chat accepts no files; set uploadBytesMax in its options")
        }
        guard bytes.count <= limit else { throw ActorError.tooLarge("the file", limit: limit) }
        return blobs.store(bytes, name: part.filename, contentType: part.mediaType)
    }
}
