import Apus
import ApusBase
import ApusHTTP
import ApusModels
import Foundation

/// The URL and API key of a model provider, and the HTTP request logic that all providers share.
struct ProviderEndpoint: Sendable {
    let url: String
    let apiKey: String?

    /// Resolves the URL and the API key.
    ///
    /// `variables` is the prefix of the environment variables that supply defaults. `path` appends the API's
    /// path to a base path that has no trailing slash.
    init(
        baseURL: String?, apiKey: String?, variables: String, defaultURL: String,
        environment: [String: String] = ProcessInfo.processInfo.environment, path: (String) -> String
    ) {
        func trimmed(_ text: String?) -> String? {
            let scalars = text?.unicodeScalars.filter { !$0.properties.isWhitespace }
            return scalars.flatMap { $0.isEmpty ? nil : String($0) }
        }
        // Never send the API key from the environment to a server that the caller specified.
        let environmentKey = trimmed(baseURL) == nil ? environment[variables + "_API_KEY"] : nil
        self.apiKey = trimmed(apiKey) ?? trimmed(environmentKey)
        let base = trimmed(baseURL) ?? trimmed(environment[variables + "_BASE_URL"]) ?? defaultURL
        guard var components = URLComponents(string: base), components.host != nil else {
            // Keep the invalid URL, so that the first request reports it.
            url = base
            return
        }
        while components.percentEncodedPath.hasSuffix("/") { components.percentEncodedPath.removeLast() }
        components.percentEncodedPath = path(components.percentEncodedPath)
        url = components.string ?? base
    }

    /// Sends exactly one request, and decodes its stream.
    func respond(
        body: RawJSON, headers: [String: String], settings: ProviderSettings, decoder: some ResponseDecoder,
        onDelta: ModelDeltaHandler
    ) async throws -> ModelResponse {
        do {
            return try await exchange(body, headers, settings, decoder, onDelta)
        } catch var error as ModelError {
            // Some servers quote the key, and the message is stored and logged. A short key is a placeholder.
            if let apiKey, apiKey.count >= 12 { error.message.replace(apiKey, with: "[API key]") }
            throw error
        }
    }

    private func exchange(
        _ body: RawJSON, _ headers: [String: String], _ settings: ProviderSettings,
        _ decoder: some ResponseDecoder, _ onDelta: ModelDeltaHandler
    ) async throws -> ModelResponse {
        var call = HTTPCall("POST", url, headers: headers, body: body.bytes, timeout: nil)
        // Do not reuse plain HTTP connections, which are cheap to open. llama.cpp silently closes its
        // connection after a stream, which would fail the next request.
        if url.lowercased().hasPrefix("http:") { call.headers["connection"] = "close" }
        for (name, value) in settings.headers { call.headers[name.lowercased()] = value }
        call.headers["Content-Type"] = "application/json"
        call.headers["Accept"] = "text/event-stream"
        // Disable compression, because a compressing proxy buffers tokens until it has a full block.
        call.headers["Accept-Encoding"] = "identity"
        call.idleTimeout = settings.idleTimeout
        call.answerBytesMax = 16 << 20
        // Omit the idempotency key, which also disables automatic resending. The provider bills every
        // request.
        call.sendsIdempotencyKey = false
        let stream = try await open(call)
        var decoder = decoder
        // Read raw chunks rather than events, so that SSE comments and partial events count as progress.
        var chunks = stream.body.makeAsyncIterator()
        var parser = EventStreamParser(eventBytesMax: call.answerBytesMax)
        while !decoder.hasEnded {
            let chunk: [UInt8]?
            do {
                chunk = try await chunks.next(isolation: #isolation)
            } catch let error as HTTPCallError {
                // The stream was interrupted. Keep the response if its finish reason has arrived, because
                // only the token usage can be missing.
                guard let response = try? decoder.response() else { throw Self.mapError(error) }
                return response
            } catch { throw Self.mapError(error) }
            guard let chunk else { break }
            guard let events = try? parser.parse(chunk) else {
                throw ModelError(
                    .invalidResponse, "an event exceeds \(call.answerBytesMax) bytes", retryAdvice: .never)
            }
            if events.isEmpty { try await onDelta(.keepAlive) }
            for event in events where !decoder.hasEnded {
                let deltas = try decoder.consume(event)
                for delta in deltas.isEmpty ? [.keepAlive] : deltas { try await onDelta(delta) }
            }
        }
        stream.discardRemainder()
        return try decoder.response()
    }

    private func open(_ call: HTTPCall) async throws -> HTTPStream {
        do {
            let stream = try await HTTP.stream(call)
            let type = stream.header("Content-Type")?.lowercased() ?? ""
            guard type.hasPrefix("application/json") || type.hasPrefix("text/html") else { return stream }
            let answer = try await stream.collect()
            let json = RawJSON(bytes: answer.body).map { $0.elements?.first ?? $0 }
            guard json?["error"] == nil else { throw ModelError(body: answer.body, status: nil) }
            throw ModelError(
                .invalidResponse, "expected an event stream but received \(type); check the base URL",
                retryAdvice: .never)
        } catch { throw Self.mapError(error) }
    }

    private static func mapError(_ error: any Error) -> any Error {
        switch error {
        case let error as HTTPStatusError:
            let answer = error.answer
            var failure = ModelError(
                body: answer.body, status: answer.status, retryAfter: answer.retryAfter, header: answer.header
            )
            if answer.status == 404 || answer.body.isEmpty { failure.message += " (POST \(error.url))" }
            return failure
        case HTTPCallError.unreachable:
            return ModelError(.unreachable, "\(error)").shown(as: "cannot connect to the provider")
        case HTTPCallError.timedOut: return ModelError(.interrupted, "the provider stopped sending")
        case is HTTPCallError:
            return ModelError(.interrupted, "\(error)").shown(as: "the connection to the provider failed")
        case is Unretryable:
            var failure = ModelError(.invalidRequest, "\(error)").shown(as: "cannot send the request")
            failure.cause = .account
            return failure
        default: return error
        }
    }
}
