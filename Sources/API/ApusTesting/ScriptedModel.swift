import Apus
import ApusModels
import Synchronization

/// A model for tests that streams prepared replies word by word.
///
/// The reply depends only on the request, so an attempt that is repeated after a crash gets the same reply.
/// Like a real provider, the model rejects a conversation in which a tool call does not have exactly one
/// result.
///
/// ```swift
/// let model = ScriptedModel(.call("getWeather", ["city": "Paris"]), .text("It is sunny."))
/// let node = try await TestNode(App(model: model))
/// ```
public final class ScriptedModel: ChatModel {
    /// One scripted model response. Combine replies with `+` to put text before a tool call, or to make
    /// parallel calls.
    public struct Reply: Sendable {
        fileprivate var parts: [MessagePart]

        /// Returns a reply that contains text.
        public static func text(_ text: String) -> Reply { Reply(parts: [.text(text)]) }

        /// Returns a reply that contains reasoning.
        public static func reasoning(_ text: String) -> Reply {
            Reply(parts: [.reasoning(Reasoning(text: text))])
        }

        /// Returns a reply that calls a tool. If the tool's input is not a struct, pass `["value": …]` as the
        /// arguments.
        public static func call(_ tool: String, _ arguments: RawJSON = [:]) -> Reply {
            Reply(parts: [.toolCall(ToolCall(id: "", name: tool, arguments: arguments.description))])
        }

        /// Returns a reply that calls a tool with arguments that are not all literals.
        ///
        /// An argument that cannot be encoded as JSON, such as infinity, becomes `null`.
        @_disfavoredOverload
        public static func call(_ tool: String, _ arguments: KeyValuePairs<String, any Encodable>) -> Reply {
            call(tool, RawJSON.object(arguments.map { (name: $0.key, value: json(of: $0.value)) }))
        }

        private static func json(of value: any Encodable) -> RawJSON {
            if let json = value as? RawJSON { return json }
            guard let bytes = try? PayloadCoding.encode(value) else { return .null }
            return RawJSON(bytes: bytes) ?? .null
        }

        /// Returns a reply with the parts of both replies, in order.
        public static func + (left: Reply, right: Reply) -> Reply { Reply(parts: left.parts + right.parts) }
    }

    private struct Fault {
        var wordCount: Int
        /// The error to throw, or `nil` to wait until the attempt is cancelled.
        var error: (any Error)?
    }

    private let script: @Sendable (ModelRequest) throws -> Reply
    private let state = Mutex<(requests: [ModelRequest], faults: [Fault])>(([], []))

    /// Creates a model that computes each reply from the request.
    public init(_ script: @escaping @Sendable (ModelRequest) throws -> Reply) { self.script = script }

    /// Creates a model that returns `replies` in order. A request with `n` assistant messages receives
    /// `replies[n]`.
    public convenience init(_ replies: Reply...) {
        self.init { request in
            let index = request.messages.count { $0.role == .assistant }
            guard index < replies.count else {
                throw ModelError(.invalidRequest, "the script has no reply \(index + 1)", status: 400)
            }
            return replies[index]
        }
    }

    /// All requests that the model has received, including those that failed.
    public var requests: [ModelRequest] { state.withLock { $0.requests } }

    /// Makes each of the next `times` attempts stream `words` words and then throw `error`.
    public func fail(with error: any Error, afterWords words: Int = 0, times: Int = 1) {
        state.withLock { $0.faults += Array(repeating: Fault(wordCount: words, error: error), count: times) }
    }

    /// Makes the next attempt stream `words` words and then hang until it is cancelled. Use it to test
    /// stopping an answer.
    public func stall(afterWords words: Int) { state.withLock { $0.faults.append(Fault(wordCount: words)) } }

    /// Streams the scripted reply. The reported usage counts one token per input message and one per output
    /// word.
    public func respond(to request: ModelRequest, onDelta: ModelDeltaHandler) async throws -> ModelResponse {
        let fault = state.withLock { state in
            state.requests.append(request)
            return state.faults.isEmpty ? nil : state.faults.removeFirst()
        }
        try Self.validate(request.messages)
        let parts = try script(request).parts.enumerated().map { index, part in
            guard case .toolCall(var call) = part else { return part }
            call.id = "call_\(request.messages.count)_\(index)"
            return MessagePart.toolCall(call)
        }
        let deltas = parts.flatMap(Self.deltas)
        for delta in deltas.prefix(fault?.wordCount ?? .max) { try await onDelta(delta) }
        if let fault {
            if let error = fault.error { throw error }
            try await onDelta(.keepAlive)
            while true { try await Task.sleep(for: .seconds(3_600)) }
        }
        let message = ChatMessage(role: .assistant, parts: parts)
        return ModelResponse(
            message: message, finishReason: message.toolCalls.isEmpty ? .stop : .toolCalls,
            usage: TokenUsage(inputTokens: request.messages.count, outputTokens: deltas.count))
    }

    private static func deltas(of part: MessagePart) -> [ModelDelta] {
        func words(_ text: String) -> [String] {
            text.split(separator: " ", omittingEmptySubsequences: false).enumerated()
                .map { $0 == 0 ? String($1) : " \($1)" }
        }
        switch part {
        case .text(let text): return words(text).map(ModelDelta.text)
        case .reasoning(let reasoning): return words(reasoning.text).map(ModelDelta.reasoning)
        case .toolCall(let call):
            return [
                .toolCallStart(id: call.id, name: call.name),
                .toolCallArguments(id: call.id, text: call.arguments),
            ]
        case .toolResult, .opaque: return []
        }
    }

    private static func validate(_ messages: [ChatMessage]) throws(ModelError) {
        func rejection(_ message: String) -> ModelError { ModelError(.invalidRequest, message, status: 400) }
        guard let last = messages.last, last.role != .assistant else {
            throw rejection("the conversation must end with a user message or a tool result")
        }
        var open: Set<String> = []
        for message in messages {
            if message.role != .tool, !open.isEmpty { break }
            guard !message.parts.isEmpty else { throw rejection("a message is empty") }
            for result in message.toolResults where open.remove(result.callID) == nil {
                throw rejection("the result for \(result.callID) has no tool call, or is repeated")
            }
            open.formUnion(message.toolCalls.map(\.id))
        }
        if let id = open.min() { throw rejection("the tool call \(id) has no result") }
    }
}
