import ApusModels

/// The response to one request. It is also the JSON body of `POST /_script`, where every member is optional.
package struct ScriptedReply: Codable, Sendable {
    package struct Call: Codable, Sendable {
        package var name: String
        /// The call's arguments as JSON text, which a test may make invalid on purpose.
        package var arguments: String

        package init(_ name: String, _ arguments: String = "{}") {
            self.name = name
            self.arguments = arguments
        }
    }

    /// A failure in the middle of a stream.
    package enum Fault: String, Codable, Sendable {
        /// Closes the connection.
        case cut
        /// Sends nothing more until the client disconnects.
        case stall
        /// Sends an error event in a response whose HTTP status is 200.
        case error
        /// Ends the HTTP response normally, but without a finish reason.
        case end
    }

    /// The reply text. If `text`, `reasoning` and `calls` are all nil, the server's responder supplies them.
    package var text: String?
    package var reasoning: String?
    package var calls: [Call]?
    /// Whether the response ends because of the output limit.
    package var isTruncated: Bool?
    /// An error status to send instead of a stream.
    package var status: Int?
    /// The error's code (OpenAI) or type (Anthropic).
    package var errorCode: String?
    package var headers: [String: String]?
    package var fault: Fault?
    /// The number of content pieces, such as words, that precede the fault. The default is 0.
    package var afterPieces: Int?
    /// The pause before each content piece.
    package var delayMs: Int?

    package init(
        text: String? = nil, reasoning: String? = nil, calls: [Call]? = nil, isTruncated: Bool? = nil,
        status: Int? = nil, errorCode: String? = nil, headers: [String: String]? = nil, fault: Fault? = nil,
        afterPieces: Int? = nil, delayMs: Int? = nil
    ) {
        self.text = text
        self.reasoning = reasoning
        self.calls = calls
        self.isTruncated = isTruncated
        self.status = status
        self.errorCode = errorCode
        self.headers = headers
        self.fault = fault
        self.afterPieces = afterPieces
        self.delayMs = delayMs
    }
}

/// The parsed content of a request, in a form that is the same for all three APIs.
package struct Conversation: Sendable {
    package var system = ""
    /// The text of each user message.
    package var prompts: [String] = []
    /// The tool results since the last prompt.
    package var results: [String] = []
    /// The tools that the model may call.
    package var tools: [(name: String, schema: RawJSON)] = []
    package var outputSchema: RawJSON?
    package var messageCount = 0

    package var prompt: String { prompts.last ?? "" }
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

/// Returns whether a tool name or call ID matches `^[a-zA-Z0-9_-]+$` and has at most `lengthMax` characters.
func isIdentifier(_ text: String?, lengthMax: Int) -> Bool {
    guard let text, 1...lengthMax ~= text.count else { return false }
    return text.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "_" || $0 == "-") }
}
