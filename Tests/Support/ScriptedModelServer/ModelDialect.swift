import ApusModels
import ApusStubServer

/// The server side of one provider's protocol. It shares no code with the client side that it tests.
protocol ModelDialect: Sendable {
    static var name: String { get }

    func apiKey(of request: StubRequest) -> String?
    func validate(_ body: RawJSON, of request: StubRequest) throws(Rejection) -> Conversation
    func contextRejection(tokens: Int, limit: Int) -> Rejection
    func error(_ rejection: Rejection) -> RawJSON
    /// The event that reports a failure in the middle of a stream.
    var errorEvent: StreamEvent { get }
    func events(_ generation: Generation, for body: RawJSON) -> [StreamEvent]
    /// The response to a request that does not ask for a stream.
    func document(_ generation: Generation) -> RawJSON
}

struct StreamEvent {
    var name: String?
    var data: String
    /// Whether the event carries a piece of text, reasoning or arguments.
    var isContent = false
    /// Whether the event carries the finish reason. A scripted fault that has not occurred yet is injected
    /// just before this event.
    var isFinish = false

    var bytes: [UInt8] { Array(((name.map { "event: \($0)\n" } ?? "") + "data: \(data)\n\n").utf8) }
}

/// The content of one response.
struct Generation {
    /// The response's ID, which is unique for each request.
    var id: String
    var model: RawJSON
    var reply: ScriptedReply
    var inputTokens: Int

    var text: String { reply.text ?? "" }
    var calls: [ScriptedReply.Call] { reply.calls ?? [] }

    /// The output token count. Each streamed chunk counts as one token.
    var outputTokens: Int {
        ([text, reply.reasoning ?? ""] + calls.map(\.arguments)).map { Self.chunks($0).count }.reduce(0, +)
    }

    /// Splits text into streaming chunks. A chunk ends after a space or after 12 Unicode scalars, whichever
    /// comes first.
    static func chunks(_ text: String) -> [RawJSON] {
        var pieces: [RawJSON] = []
        var piece = String.UnicodeScalarView()
        for scalar in text.unicodeScalars {
            piece.append(scalar)
            guard scalar == " " || piece.count == 12 else { continue }
            pieces.append(.string(String(piece)))
            piece.removeAll()
        }
        return pieces + (piece.isEmpty ? [] : [.string(String(piece))])
    }
}

/// Signs content, so that the server can statelessly verify that a client sent the content back unchanged.
struct Signer: Sendable {
    /// Whether a signature must match byte for byte, including JSON escapes that re-encoding would change.
    var comparesBytes: Bool

    func signature(of content: String) -> RawJSON {
        let hash = content.utf8.reduce(14_695_981_039_346_656_037) { ($0 ^ UInt64($1)) &* 1_099_511_628_211 }
        return RawJSON(parsing: #""sig\/\#(String(hash, radix: 36))\u003d""#) ?? .null
    }

    func verify(_ returned: RawJSON?, of content: String) -> Bool {
        let expected = signature(of: content)
        return comparesBytes ? returned == expected : returned?.string == expected.string
    }
}
