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
        var message = String(text.unicodeScalars.prefix(500))
        if let parameter = error?["param"]?.nonEmptyString, !message.contains(parameter) {
            message += " (\(parameter.prefix(200)))"
        }
        let upstream = error?["metadata"]?["raw"].map { $0.string.flatMap(RawJSON.init(parsing:)) ?? $0 }
        let labels = Self.labels(of: upstream?["error"]) + Self.labels(of: error)
        let row = ReplyTable.row(status: status ?? error?["code"]?.integer, labels: labels, message: message)
        self.init(row.code, message, status: status)
        cause = row.cause
        let summary =
            cause == .refusal ? "the provider refused the request" : "the provider returned an error"
        let facts = [summary, status.map { "status \($0)" }, labels.first(where: ReplyTable.isKnown)]
        publicMessage = facts.compactMap(\.self).joined(separator: ", ")
        guard cause != .refusal else { return }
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

    /// Returns the lowercase codes of an error object, the most specific first.
    private static func labels(of error: RawJSON?) -> [String] {
        let fields = error?.fields ?? [:]
        // Google lists reasons, Anthropic has `details.error_code`, and Azure has `innererror.code`.
        var labels: [RawJSON?] = (fields["details"]?.elements ?? []).map { $0["reason"] }
        labels += [fields["details"]?["error_code"], fields["innererror"]?["code"]]
        labels += ["code", "type", "status"].map { fields[$0] }
        // OpenRouter's moderation has no code.
        if fields["metadata"]?["flagged_input"] != nil { labels.append(.string("flagged_input")) }
        return labels.compactMap { $0?.string?.lowercased() }
    }

    /// Returns a copy whose message is replaced by `text` for a chat's clients.
    func shown(as text: String) -> Self {
        var error = self
        error.publicMessage = text
        return error
    }

    /// Returns the name of the tool whose definition the provider rejected. No provider has a field for it,
    /// but their messages contain the path of the definition or its name.
    package func rejectedTool(among tools: [ToolDefinition]) -> String? {
        guard code == .invalidRequest, cause == .unknown else { return nil }
        // Gemini nests all functions in `tools[0]`.
        let list = message.contains("function_declarations[") ? "function_declarations" : "tools"
        return tools.enumerated().first { index, tool in
            let references = ["\(list)[\(index)]", "\(list).\(index).", "for function '\(tool.name)'"]
            return references.contains { message.contains($0) }
        }?.element.name
    }
}
