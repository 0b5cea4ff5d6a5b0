import ApusModels
import ApusStubServer
import Foundation
import Synchronization

/// A mock language model server for the OpenAI Chat Completions, OpenAI Responses and Anthropic Messages
/// APIs. It rejects malformed conversations as the real APIs do.
package final class ScriptedModelServer: Sendable {
    package struct Configuration: Sendable {
        /// The key that requests must carry, or `nil` to accept any.
        package var apiKey: String?
        /// The default delay before each chunk of a reply, in milliseconds.
        package var delayMs = 0
        /// The maximum request size in tokens. Four bytes count as one token.
        package var contextTokensMax = Int.max
        /// The maximum number of PNG images in a request.
        package var imagesMax: Int = .max
        /// Whether chat completions must also follow the rules of Mistral's API and chat templates.
        package var enforcesMistralRules: Bool = false
        /// Whether signatures must be returned byte for byte instead of as equal JSON strings.
        package var comparesSignatureBytes = true
        /// Generates the reply to a conversation, unless a queued reply provides the content.
        package var responder: @Sendable (Conversation) -> ScriptedReply = KeywordResponder.reply

        package init() {}
    }

    /// A recorded request to one of the model endpoints.
    package struct Request: Codable, Sendable {
        /// The API that was called: `openai`, `responses` or `anthropic`.
        package var api: String
        package var headers: [String: String]
        package var body: String
        /// The validation error, or nil if the request was valid.
        package var rejection: String?
        /// The token usage that the server reports for this request if the response completes.
        package var usage = TokenUsage()
    }

    private let http: StubHTTPServer
    private let routes: ScriptedRoutes

    /// Starts a server whose replies come from `responder`, unless a reply is queued.
    package static func start(
        host: String = "127.0.0.1", port: Int = 0, configuration: Configuration = Configuration(),
        responder: (@Sendable (Conversation) -> ScriptedReply)? = nil
    ) async throws -> ScriptedModelServer {
        var configuration = configuration
        configuration.responder = responder ?? configuration.responder
        let routes = ScriptedRoutes(configuration)
        let http = try await StubHTTPServer(host: host, port: port) { try await routes.handle($0, $1) }
        return ScriptedModelServer(http: http, routes: routes)
    }

    private init(http: StubHTTPServer, routes: ScriptedRoutes) {
        self.http = http
        self.routes = routes
    }

    package var port: Int { http.port }

    /// The base URL for all protocols.
    package var url: String { http.url }

    /// Queues replies for the next valid requests.
    package func enqueue(_ replies: ScriptedReply...) { routes.state.withLock { $0.queue += replies } }

    /// The number of requests to the model routes, including invalid ones.
    package var requestCount: Int { routes.state.withLock(\.count) }

    /// The most recent requests, up to 1,000.
    package var requests: [Request] { routes.state.withLock(\.recent) }

    /// The reasons for the most recent rejections of invalid requests, up to 1,000.
    package var rejections: [String] { routes.state.withLock(\.rejections) }

    package func stop() async { await http.stop() }
}

private final class ScriptedRoutes: Sendable {
    struct State: Encodable {
        var count = 0
        var recent: [ScriptedModelServer.Request] = []
        var rejections: [String] = []
        var queue: [ScriptedReply] = []
    }

    private static let recordsMax = 1_000
    private static let jsonHeaders = ["Content-Type": "application/json"]
    let state = Mutex(State())
    private let configuration: ScriptedModelServer.Configuration

    init(_ configuration: ScriptedModelServer.Configuration) { self.configuration = configuration }

    func handle(_ request: StubRequest, _ response: StubResponse) async throws {
        let signer = Signer(comparesBytes: configuration.comparesSignatureBytes)
        switch (request.method, request.target.prefix { $0 != "?" }) {
        case ("POST", "/v1/chat/completions"):
            try await serve(request, response, OpenAIDialect(signer: signer))
        case ("POST", "/v1/responses"): try await serve(request, response, ResponsesDialect(signer: signer))
        case ("POST", "/v1/messages"): try await serve(request, response, AnthropicDialect(signer: signer))
        case ("GET", "/_requests"):
            let body = try JSONEncoder().encode(state.withLock { $0 })
            try await response.send(headers: Self.jsonHeaders, body: Array(body))
        case ("DELETE", "/_requests"):
            state.withLock { $0 = State() }
            try await response.send()
        case ("POST", "/_script"):
            guard let reply = try? JSONDecoder().decode(ScriptedReply.self, from: Data(request.body)) else {
                return try await response.send(400, body: Array("the body is not a valid reply\n".utf8))
            }
            state.withLock { $0.queue.append(reply) }
            try await response.send()
        default: try await response.send(404)
        }
    }

    private func serve<Dialect: ModelDialect>(
        _ request: StubRequest, _ response: StubResponse, _ dialect: Dialect
    ) async throws {
        let body = RawJSON(bytes: request.body) ?? .null
        let number = state.withLock { state in
            state.count += 1
            return state.count
        }
        var record = ScriptedModelServer.Request(
            api: Dialect.name, headers: request.headers, body: String(decoding: request.body, as: UTF8.self))
        let conversation: Conversation
        do { conversation = try validate(body, of: request, dialect) } catch {
            record.rejection = error.message
            appendRequest(record)
            return try await response.send(
                error.status, headers: Self.jsonHeaders, body: dialect.error(error).bytes)
        }
        let reply = nextReply(to: conversation)
        let generation = Generation(
            id: "\(conversation.messageCount)_\(number)", model: body["model"] ?? "", reply: reply,
            inputTokens: request.body.count / 4)
        record.usage = TokenUsage(inputTokens: generation.inputTokens, outputTokens: generation.outputTokens)
        appendRequest(record)
        let headers = Self.jsonHeaders.merging(reply.headers ?? [:]) { $1 }
        if let status = reply.status {
            let error = dialect.error(
                Rejection(message: "scripted failure", status: status, code: reply.errorCode))
            try await response.send(status, headers: headers, body: error.bytes)
        } else if body["stream"] == true {
            try await stream(dialect.events(generation, for: body), reply, dialect.errorEvent, to: response)
        } else {
            try await response.send(headers: headers, body: dialect.document(generation).bytes)
        }
    }

    private func validate(
        _ body: RawJSON, of request: StubRequest, _ dialect: some ModelDialect
    ) throws(Rejection) -> Conversation {
        if let key = configuration.apiKey, dialect.apiKey(of: request) != key {
            throw Rejection(message: "invalid API key", status: 401)
        }
        try require(body["model"]?.string != nil, "the body must be a JSON object with a model")
        let tokens = request.body.count / 4
        let limit = configuration.contextTokensMax
        guard tokens <= limit else { throw dialect.contextRejection(tokens: tokens, limit: limit) }
        if configuration.imagesMax < .max {
            let images = body.description.ranges(of: "image/png").count
            try require(images <= configuration.imagesMax, "too many images")
        }
        if configuration.enforcesMistralRules { try MistralRules.validate(body["messages"]?.elements ?? []) }
        return try dialect.validate(body, of: request)
    }

    private func nextReply(to conversation: Conversation) -> ScriptedReply {
        guard var reply = state.withLock({ $0.queue.isEmpty ? nil : $0.queue.removeFirst() }) else {
            return configuration.responder(conversation)
        }
        if reply.text == nil, reply.reasoning == nil, reply.calls == nil {
            let content = configuration.responder(conversation)
            reply.text = content.text
            reply.reasoning = content.reasoning
            reply.calls = content.calls
        }
        return reply
    }

    private func appendRequest(_ request: ScriptedModelServer.Request) {
        state.withLock { state in
            state.recent = state.recent.suffix(Self.recordsMax - 1) + [request]
            if let reason = request.rejection {
                state.rejections = state.rejections.suffix(Self.recordsMax - 1) + [reason]
            }
        }
    }

    private func stream(
        _ events: [StreamEvent], _ reply: ScriptedReply, _ errorEvent: StreamEvent, to response: StubResponse
    ) async throws {
        try await response.start(headers: ["Content-Type": "text/event-stream"])
        let delayMs = reply.delayMs ?? configuration.delayMs
        var pieces = 0
        for event in events {
            if let fault = reply.fault, event.isFinish || event.isContent && pieces >= reply.afterPieces ?? 0
            {
                switch fault {
                case .cut: return try await response.disconnect()
                case .stall: return try await response.stall()
                case .error: try await response.write(errorEvent.bytes)
                case .end: break
                }
                break
            }
            if event.isContent {
                pieces += 1
                if delayMs > 0 { try await Task.sleep(for: .milliseconds(delayMs)) }
            }
            try await response.write(event.bytes)
        }
        try await response.end()
    }
}
