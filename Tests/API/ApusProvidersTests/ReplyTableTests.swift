import Apus
import TestSupport
import TestTiers
import Testing

@testable import ApusProviders

@Suite("The meaning of providers' replies", .timeLimit(.minutes(10)))
struct ReplyTableTests {
    private func error(_ json: String, status: Int?) -> ModelError {
        ModelError(body: Array(#"{"error":\#(json)}"#.utf8), status: status)
    }

    @Test("The safety stops of Qwen and of a LiteLLM proxy are refusals")
    func compatibleServersRefuse() {
        #expect(
            ReplyTable.row(status: 400, labels: ["data_inspection_failed"], message: "").cause == .refusal)
        let proxied = "litellm.ContentPolicyViolationError: filtered"
        #expect(ReplyTable.row(status: 400, labels: ["400"], message: proxied).cause == .refusal)
    }

    #if SYSTEM_TIER
    @Test("The table has every error code and finish reason of the official SDKs", .systemTier)
    func tableCoversTheSDKs() async throws {
        let lists = RawJSON(parsing: try await PythonProgram("model_codes.py").finish())
        let codes = lists?["errors"]?.elements?.compactMap(\.string) ?? []
        let reasons = lists?["reasons"]?.elements?.compactMap(\.string) ?? []
        #expect(codes.contains("bio_policy") && reasons.contains("max_output_tokens"))
        #expect(codes.filter { !ReplyTable.isKnown(label: $0) } == [])
        #expect(reasons.filter { ReplyTable.finish($0) == nil } == [])
        for code in codes where code.contains("policy") {
            #expect(error(#"{"code":"\#(code)"}"#, status: nil).cause == .refusal)
        }
    }
    #endif

    @Test("A specific code has the same meaning under every status", arguments: [nil, 400, 403, 429, 500])
    func codeOverridesStatus(status: Int?) {
        let cases: [String: ModelError.Cause] = [
            #"{"code":"cyber_policy","type":"invalid_request_error"}"#: .refusal,
            #"{"metadata":{"raw":"{\"error\":{\"code\":\"bio_policy\"}}"}}"#: .refusal,
            #"{"type":"rate_limit_error","details":{"error_code":"enforced_spend_limit_reached"}}"#: .account,
            #"{"status":"INVALID_ARGUMENT","details":[{"reason":"API_KEY_INVALID"}]}"#: .account,
            #"{"code":"image_parse_error"}"#: .content,
        ]
        for (json, cause) in cases {
            let found = error(json, status: status)
            #expect(found.cause == cause && found.retryAdvice == .never, "\(json)")
        }
    }

    @Test("Status 429 asks for compaction only if one request's input exceeds the whole limit")
    func oversizedRequestIsTooLong() {
        let cases: [String: ModelError.Code] = [
            "Request too large for gpt-4o on tokens per min (TPM): Limit 30000, Requested 31000":
                .contextTooLong,
            "Rate limit reached for gpt-4o on tokens per min (TPM): Limit 30000, Used 29000": .rateLimited,
        ]
        for (message, code) in cases {
            #expect(
                error(#"{"code":"rate_limit_exceeded","message":"\#(message)"}"#, status: 429).code == code)
        }
    }

    @Test("An invalid attachment is recognized without a code")
    func invalidAttachmentIsContent() {
        for message in [
            "Could not process image", "messages.2.content.0.image.source.base64: image exceeds 5 MB maximum",
            "Provided image is not valid.", "Unable to process input image.",
        ] {
            let found = error(#"{"message":"\#(message)"}"#, status: 400)
            #expect(found.code == .invalidRequest && found.cause == .content, "\(message)")
        }
    }

    @Test("Gemini's safety stops are refusals, and a response that violates its schema is discarded")
    func finishReasonsAreClassified() throws {
        for name in ["PROHIBITED_CONTENT", "content_filter: RECITATION", "SPII", "MODEL_ARMOR"] {
            #expect(try ReplyTable.finishReason(name) == .contentFilter)
        }
        #expect(throws: ModelError.self) { try ReplyTable.finishReason("schema_enforcement_failed") }
    }

    @Test("Each provider's reference to a rejected tool is resolved")
    func rejectedToolIsFound() {
        let tools = (0...12).map { ToolDefinition(name: "t\($0)", description: "", inputSchema: [:]) }
        for json in [
            #"{"message":"tools.12.custom.input_schema: invalid"}"#,
            #"{"message":"Invalid schema","param":"tools[12].parameters"}"#,
            #"{"message":"Invalid schema for function 't12'"}"#,
            #"{"message":"tools[0].function_declarations[12].parameters: missing field"}"#,
        ] {
            #expect(error(json, status: 400).rejectedTool(among: tools) == "t12")
        }
    }
}
