import Apus

/// The body that the AI SDK's `useChat` posts. Only its last message is used, because the actor has the rest.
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
    }

    enum Command {
        case submit(Prompt)
        /// Answers a prompt again, or for the first time if it never reached the actor.
        case regenerate(Prompt)
        /// Approves or denies one or more tool calls.
        case decide([Approval])
    }

    var messages: [Message]?
    /// The last message alone, which a client can send instead of `messages`.
    var message: Message?
    var trigger: String?
    /// The message that the user has edited or regenerates.
    var messageId: String?
    var whenBusy: Prompt.BusyPolicy?

    func command() throws(ActorError) -> Command {
        guard let last = message ?? messages?.last else {
            throw Self.unsupported("the request has no message")
        }
        if last.role == "user" {
            if let other = last.parts.first(where: { $0.type != "text" }) {
                throw Self.unsupported("a prompt can contain only text, not \"\(other.type.prefix(50))\"")
            }
            let content = last.parts.compactMap(\.text).joined(separator: "\n")
            var prompt = Prompt(content, id: last.id, whenBusy: whenBusy)
            if trigger == "regenerate-message" { return .regenerate(prompt) }
            if messageId == last.id { prompt.replacing = last.id }
            return .submit(prompt)
        }
        let approvals = last.parts.compactMap { part -> Approval? in
            guard part.state == "approval-responded", let decision = part.approval else { return nil }
            return decision.approved.map { Approval(id: decision.id, approved: $0, reason: decision.reason) }
        }
        guard !approvals.isEmpty else {
            throw Self.unsupported("the last message is neither a user message nor a response to an approval")
        }
        return .decide(approvals)
    }

    private static func unsupported(_ message: String) -> ActorError {
        ActorError("unsupported_request", message)
    }
}
