import ApusModels

/// The meaning of each error and finish reason that providers report.
///
/// `ReplyTableTests` compares the table with the lists in the official SDKs.
enum ReplyTable {
    /// A class of errors. An error matches by one of its lowercase codes, or else by a phrase, or else by
    /// its HTTP status.
    struct Row {
        var code: ModelError.Code
        var cause: ModelError.Cause?
        var labels: Set<String> = []
        /// Lowercase parts of the message, for the errors that providers report without a code.
        var phrases: [String] = []
        var statuses: Set<Int> = []
    }

    private static let refusal: Row = .init(
        code: .invalidRequest, cause: .refusal,
        labels: [
            "misalignment_policy_violation", "bio_policy", "cyber_policy", "invalid_prompt", "content_filter",
            "content_policy_violation", "image_content_policy_violation", "moderation_blocked",
            "responsibleaipolicyviolation", "flagged_input", "data_inspection_failed", "datainspectionfailed",
        ], phrases: ["blocked by content filtering policy", "litellm.contentpolicyviolationerror"])
    private static let outage: Row = .init(code: .unavailable, statuses: [408, 409, 425])
    private static let misconfiguration: Row = .init(
        code: .invalidRequest, cause: .account,
        labels: [
            "model_not_found", "deploymentnotfound", "data_residency_mismatch", "inference_geo_required",
            "failed_precondition",
        ])

    /// The first matching row applies.
    private static let rows: [Row] = [
        refusal,
        Row(
            code: .quotaExceeded, cause: .account,
            labels: [
                "insufficient_quota", "billing_error", "billing_not_active", "billing_hard_limit_reached",
                "credit_balance_exhausted", "usage_limit_exceeded", "organization_usage_limit_exceeded",
                "organization_spend_limit_exceeded", "project_spend_limit_exceeded",
                "api_key_spend_limit_exceeded", "contract_spend_limit_reached",
                "enforced_spend_limit_reached",
                "linked_organization_spend_limit_reached", "linked_billing_required",
            ], phrases: ["credit balance is too low", "api usage limits"], statuses: [402]),
        Row(
            code: .unauthorized, cause: .account,
            labels: ["invalid_api_key", "api_key_invalid", "organization_on_hold"],
            phrases: ["api key expired", "api key not valid", "organization has been disabled"],
            statuses: [401, 403]),
        misconfiguration,
        Row(
            code: .contextTooLong, cause: .content,
            labels: ["context_length_exceeded", "exceed_context_size_error", "too_many_prompt_tokens"],
            phrases: [
                "prompt is too long", "context length", "context window", "context limit",
                "exceeds the maximum number of tokens", "context size", "prompt length", "input is too long",
                "input length", "reduce the length", "too large for model", "maximum model length",
                "model token limit", "too many input tokens",
            ], statuses: [413]),
        Row(
            code: .invalidRequest, cause: .content,
            labels: [
                "invalid_image", "invalid_image_format", "invalid_base64_image", "invalid_image_url",
                "image_too_large", "image_too_small", "image_parse_error", "invalid_image_mode",
                "image_file_too_large", "unsupported_image_media_type", "empty_image_file",
                "failed_to_download_image", "image_file_not_found",
            ],
            phrases: [
                "could not process image", "image exceeds", "image dimensions exceed", ".image.source.",
                "could not process pdf", ".pdf.source.", ".document.source.", "unable to process input image",
                "provided image is not valid", "the document has no pages", "unsupported image",
            ]),
        Row(code: .rateLimited, statuses: [429]),
        outage,
    ]

    /// The status for each general code. An error inside a stream has only the code.
    private static let statusByLabel: [String: Int] = [
        "invalid_request_error": 400, "authentication_error": 401, "permission_error": 403,
        "not_found_error": 404, "conflict_error": 409, "request_too_large": 413, "rate_limit_error": 429,
        "rate_limit_exceeded": 429, "api_error": 500, "server_error": 500, "timeout_error": 504,
        "vector_store_timeout": 504, "overloaded_error": 529,
    ]

    static func isKnown(label: String) -> Bool {
        statusByLabel[label] != nil || rows.contains { $0.labels.contains(label) }
    }

    /// Classifies an error. `labels` contains its lowercase codes, the most specific first.
    static func row(status: Int?, labels: [String], message: String) -> Row {
        if let row = rows.first(where: { !$0.labels.isDisjoint(with: labels) }) { return row }
        let message = message.lowercased()
        let impliedStatus = status ?? labels.compactMap { statusByLabel[$0] }.first ?? 500
        if impliedStatus == 429, exceedsTokenLimitAlone(message) {
            return Row(code: .contextTooLong, cause: .content)
        }
        let isRejection = status.map { [400, 413, 422].contains($0) } ?? (impliedStatus != 429)
        if isRejection, let row = rows.first(where: { $0.phrases.contains { message.contains($0) } }) {
            return row
        }
        // llama.cpp and Ollama report an image for a text-only model with status 500, which no retry can fix.
        if status == 500, message.contains("image input") {
            return Row(code: .invalidRequest, cause: .content)
        }
        if let row = rows.first(where: { $0.statuses.contains(impliedStatus) }) { return row }
        return 300..<500 ~= impliedStatus ? Row(code: .invalidRequest, cause: .unknown) : outage
    }

    /// Whether a rate limit is lower than the tokens of this one request, so that waiting cannot help.
    private static func exceedsTokenLimitAlone(_ message: String) -> Bool {
        let limitsInput = message.contains("tokens per") && !message.contains("output tokens per")
        return message.contains("request too large") && limitsInput
    }

    // MARK: Finish reasons

    enum Finish {
        case complete, length, refusal
        /// The provider continues the response if it is sent back.
        case paused
        /// The response is incomplete, and a retry is unlikely to help.
        case incomplete
        /// The response must be discarded.
        case failed(ModelError.Code)
    }

    /// Returns the meaning of a finish reason in any protocol, or `nil` if the reason is unknown.
    static func finish(_ name: String) -> Finish? {
        // Gemini's chat completions API appends its own reason, as in "content_filter: RECITATION".
        switch String(name.lowercased().prefix { $0 != ":" }) {
        case "stop", "tool_calls", "function_call", "tool_use", "end_turn", "stop_sequence", "eos",
            "eos_token":
            .complete
        case "length", "model_length", "max_tokens", "max_output_tokens", "model_context_window_exceeded",
            "continuation":
            .length
        case "content_filter", "refusal", "safety", "sensitive", "recitation", "blocklist",
            "prohibited_content", "spii", "image_safety", "image_prohibited_content", "image_recitation",
            "escalation", "model_armor", "pup_limited_disabled", "guardrail_intervened", "content_filtered":
            .refusal
        case "pause_turn", "compaction": .paused
        case "max_messages", "steered", "reasoning_deadline_exceeded", "finish_reason_unspecified", "other",
            "language", "image_other", "no_image", "too_many_tool_calls", "missing_thought_signature":
            .incomplete
        case "error", "network_error", "insufficient_system_resource", "server_timeout",
            _ where name.lowercased().contains("malformed"):
            .failed(.unavailable)
        case "schema_enforcement_failed", "unexpected_tool_call": .failed(.invalidResponse)
        default: nil
        }
    }

    /// Converts a finish reason. The result is `.stop` for a complete response, even if it has tool calls.
    /// - Throws: An error if the response must be discarded.
    static func finishReason(_ name: String) throws(ModelError) -> ModelResponse.FinishReason {
        switch finish(name) {
        case .complete: return .stop
        case .length: return .length
        case .refusal: return .contentFilter
        case .paused, .incomplete, nil: return .other
        case .failed(let code): throw ModelError(code, "the generation failed: \(name.prefix(100))")
        }
    }
}

extension ModelResponse {
    /// Creates a decoded response. `detail` is kept only if the response ended abnormally.
    init(parts: [MessagePart], reason: FinishReason, detail: String?, usage: TokenUsage) {
        let message = ChatMessage(role: .assistant, parts: parts)
        let callsTools = reason == .stop && !message.toolCalls.isEmpty
        self.init(message: message, finishReason: callsTools ? .toolCalls : reason, usage: usage)
        if !reason.isNormal { finishDetail = detail.map { String($0.unicodeScalars.prefix(500)) } }
    }
}
