import ApusModels

/// The response to one request. It is also the JSON body of `POST /_script`, where every member is optional.
public struct ScriptedReply: Codable, Sendable {
    public struct Call: Codable, Sendable {
        public var name: String
        /// JSON text, which may be invalid on purpose.
        public var arguments: String

        public init(_ name: String, _ arguments: String = "{}") {
            self.name = name
            self.arguments = arguments
        }
    }

    /// A failure in the middle of a stream.
    public enum Fault: String, Codable, Sendable {
        /// Closes the connection.
        case cut
        /// Sends nothing more until the client disconnects.
        case stall
        /// Sends an error event under the status 200.
        case error
        /// Ends the HTTP response normally, but without a finish reason.
        case end
    }

    /// If the text, reasoning and calls are all absent, the server's responder supplies them.
    public var text: String?
    public var reasoning: String?
    public var calls: [Call]?
    /// Whether the response ends because of the output limit.
    public var isTruncated: Bool?
    /// An error status to send instead of a stream.
    public var status: Int?
    /// The error's code (OpenAI) or type (Anthropic).
    public var errorCode: String?
    public var headers: [String: String]?
    public var fault: Fault?
    /// The number of content pieces, such as words, that precede the fault. The default is 0.
    public var afterPieces: Int?
    /// The pause before each content piece.
    public var delayMs: Int?

    public init(
        text: String? = nil, reasoning: String? = nil, calls: [Call]? = nil, isTruncated: Bool? = nil,
        status: Int? = nil, errorCode: String? = nil, headers: [String: String]? = nil, fault: Fault? = nil,
        afterPieces: Int? = nil, delayMs: Int? = nil
    ) {
        (self.text, self.reasoning, self.calls, self.isTruncated) = (text, reasoning, calls, isTruncated)
        (self.status, self.errorCode, self.headers) = (status, errorCode, headers)
        (self.fault, self.afterPieces, self.delayMs) = (fault, afterPieces, delayMs)
    }
}

/// A valid request, independent of its protocol.
public struct Conversation: Sendable {
    public var system = ""
    /// The text of each user message.
    public var prompts: [String] = []
    /// The tool results since the last prompt.
    public var results: [String] = []
    /// The tools that the model may call.
    public var tools: [(name: String, schema: RawJSON)] = []
    public var outputSchema: RawJSON?
    public var messageCount = 0

    public var prompt: String { prompts.last ?? "" }
}

/// The reason that a request is invalid.
struct Rejection: Error {
    var message: String
    var status = 400
    var code: String?
}

func require(_ condition: Bool, _ message: @autoclosure () -> String) throws(Rejection) {
    if !condition { throw Rejection(message: message()) }
}

/// Whether a tool name or call ID matches `^[a-zA-Z0-9_-]+$`.
func isIdentifier(_ text: String?, lengthMax: Int) -> Bool {
    guard let text, 1...lengthMax ~= text.count else { return false }
    return text.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "_" || $0 == "-") }
}
