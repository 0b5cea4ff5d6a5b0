import Apus
import ApusModels

extension ModelError {
    /// Classifies an error response, or an error event in a stream if `status` is `nil`.
    /// - Parameter header: Returns a response header by its lowercase name.
    package init(
        body: [UInt8], status: Int?, retryAfter: Duration? = nil, header: (String) -> String? = { _ in nil }
    ) {
        // Gemini wraps the error in an array.
        let document = RawJSON(bytes: body).map { $0.elements?.first ?? $0 }
        let error = document?["error"] ?? document
        var text = error?["message"]?.string ?? error?.string ?? String(decoding: body, as: UTF8.self)
        // Append the upstream provider's error, which OpenRouter reports in `metadata.raw`.
        if let cause = error?["metadata"]?["raw"] { text += ": \(cause.string ?? cause.description)" }
        let message = String(text.unicodeScalars.prefix(500))
        let labels = Set(["code", "type", "status"].compactMap { error?[$0]?.string })
        let code = Self.code(
            status: status ?? error?["code"]?.integer, labels: labels, message: message.lowercased())
        self.init(code, message, status: status)
        switch header("x-should-retry") {
        case "true": retryAdvice = .byPolicy
        case "false": retryAdvice = .never
        default: break
        }
        let millis = header("retry-after-ms").flatMap(Double.init).flatMap {
            $0 >= 0 ? min($0, 3_600_000) : nil
        }
        if retryAdvice == .byPolicy, let delay = millis.map({ .milliseconds($0) }) ?? retryAfter {
            retryAdvice = .after(delay)
        }
    }

    private static func code(status: Int?, labels: Set<String>, message: String) -> Code {
        if let code = labels.sorted().lazy.compactMap({ specificLabels[$0] }).first { return code }
        let isRejection = status.map { [400, 413, 422].contains($0) } ?? !labels.contains("rate_limit_error")
        if isRejection, overflowPhrases.contains(where: { message.contains($0) }) { return .contextTooLong }
        // llama.cpp and Ollama report an image for a text-only model with status 500, which no retry can fix.
        if status == 500, message.contains("image input") { return .invalidRequest }
        if message.contains("credit balance is too low") { return .quotaExceeded }
        switch status ?? labels.sorted().lazy.compactMap({ statusByLabel[$0] }).first ?? 500 {
        case 401, 403: return .unauthorized
        case 402: return .quotaExceeded
        case 413: return .contextTooLong
        case 429: return .rateLimited
        case 408, 409, 425: return .unavailable
        case 300..<500: return .invalidRequest
        default: return .unavailable
        }
    }

    /// Error labels that take precedence over the HTTP status.
    private static let specificLabels: [String: Code] = [
        "insufficient_quota": .quotaExceeded, "billing_error": .quotaExceeded,
        "context_length_exceeded": .contextTooLong, "exceed_context_size_error": .contextTooLong,
        "too_many_prompt_tokens": .contextTooLong,
    ]

    /// The HTTP status that corresponds to each error label, for errors that arrive inside a stream.
    private static let statusByLabel = [
        "invalid_request_error": 400, "invalid_prompt": 400, "content_filter": 400,
        "authentication_error": 401, "permission_error": 403,
        "not_found_error": 404, "request_too_large": 413, "rate_limit_error": 429, "rate_limit_exceeded": 429,
    ]

    /// Phrases that indicate a context overflow, which some providers report only in the error message.
    private static let overflowPhrases = [
        "prompt is too long", "context length", "context window", "context limit",
        "exceeds the maximum number of tokens", "context size", "prompt length", "input is too long",
        "input length", "reduce the length", "too large for model", "maximum model length",
        "model token limit", "too many input tokens",
    ]
}
