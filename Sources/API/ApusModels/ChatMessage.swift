/// One message of a conversation with a model.
public struct ChatMessage: Hashable, Sendable, Codable {
    /// The author of a message.
    public enum Role: String, Hashable, Sendable, Codable {
        case user
        case assistant
        /// The message contains the results of the preceding assistant message's tool calls.
        case tool
    }

    /// The role of the message's author.
    public var role: Role
    /// The message's content, in order.
    public var parts: [MessagePart]

    /// Creates a message from its parts.
    public init(role: Role, parts: [MessagePart]) {
        self.role = role
        self.parts = parts
    }

    /// Returns a user message that contains `text`.
    public static func user(_ text: String) -> Self { Self(role: .user, parts: [.text(text)]) }

    /// Returns an assistant message that contains `text`.
    public static func assistant(_ text: String) -> Self { Self(role: .assistant, parts: [.text(text)]) }

    /// Creates a message with tool results. The results may also be spread over consecutive messages.
    public static func tool(_ results: [ToolResult]) -> Self {
        Self(role: .tool, parts: results.map(MessagePart.toolResult))
    }

    /// The concatenation of all text parts.
    public var text: String {
        parts.compactMap { part -> String? in
            guard case .text(let text) = part else { return nil }
            return text
        }.joined()
    }

    /// The tool calls in `parts`, in order.
    public var toolCalls: [ToolCall] {
        parts.compactMap {
            guard case .toolCall(let call) = $0 else { return nil }
            return call
        }
    }

    /// Whether the message contains a call or a result of Anthropic's own tools, or its compaction.
    package var hasServerToolParts: Bool {
        parts.contains { part in
            guard case .opaque(let fields) = part, fields.provider == "anthropic" else { return false }
            let type = fields.json["type"]?.string ?? ""
            return type.contains("_tool_") || type == "compaction"
        }
    }

    /// Whether the message contains nothing but whitespace and reasoning. Providers reject such a message.
    package var isBlank: Bool {
        text.allSatisfy(\.isWhitespace) && toolCalls.isEmpty && toolResults.isEmpty && files.isEmpty
            && !hasServerToolParts
    }

    /// The tool results in `parts`, in order.
    public var toolResults: [ToolResult] {
        parts.compactMap {
            guard case .toolResult(let result) = $0 else { return nil }
            return result
        }
    }
}
