import Apus
import ApusModels
import ApusProviders
import Testing

@Suite("Messages, schemas and errors")
struct VocabularyTests {
    private enum Unit: String, Codable, CaseIterable { case metric, imperial }

    private struct Query: Codable, Equatable {
        var city: String
        var days: Int?
        var unit: Unit
    }

    @Test("A string that ends in half a surrogate pair keeps its text, but stays ambiguous")
    func unpairedSurrogateIsReplaced() throws {
        let json = try #require(RawJSON(parsing: #""late\n\ud83d""#))
        #expect(json.string == "late\n\u{FFFD}" && json.isAmbiguous)
    }

    @Test("The stored form of a message is stable")
    func storedFormIsStable() throws {
        let fields = ProviderFields(provider: "p", json: try #require(RawJSON(parsing: #"{"b": 1.0}"#)))
        let message = ChatMessage(
            role: .assistant,
            parts: [
                .reasoning(Reasoning(text: "r")), .text("t"), .toolCall(ToolCall(id: "1", name: "f")),
                .toolResult(ToolResult(callID: "1", content: "c")), .opaque(fields),
            ])
        let golden = #"""
            {"parts":[{"text":"r","type":"reasoning"},{"text":"t","type":"text"},\#
            {"arguments":"{}","id":"1","isTruncated":false,"name":"f","type":"toolCall"},\#
            {"callID":"1","content":"c","isError":false,"type":"toolResult"},\#
            {"json":"{\"b\": 1.0}","provider":"p","type":"opaque"}],"role":"assistant"}
            """#
        #expect(String(decoding: try PayloadCoding.encode(message), as: UTF8.self) == golden)
        #expect(try PayloadCoding.decode(ChatMessage.self, from: Array(golden.utf8)) == message)
    }

    @Test("A schema lists the fields in order, and a mismatch names its field")
    func schemaListsFieldsInOrder() throws {
        let schema = TypedSchema(Query.self)
        let expected = """
            {"type":"object","properties":{"city":{"type":"string"},"days":{"type":"integer"},\
            "unit":{"type":"string","enum":["metric","imperial"]}},"required":["city","unit"],\
            "additionalProperties":false}
            """
        #expect(schema.json.description == expected)
        let fenced = "Sure:\r\n```json\r\n{\"city\":\"Rome\",\"unit\":\"metric\"}\r\n```\r\n"
        #expect(try schema.decode(fenced) == Query(city: "Rome", unit: .metric))
        #expect(throws: SchemaMismatch(#""city" is missing"#)) { try schema.decode(#"{"unit":"metric"}"#) }
    }

    @Test("A type that is not an object is wrapped, and a truncated call is never decoded")
    func nonObjectTypeIsWrapped() throws {
        let schema = TypedSchema([Int].self)
        #expect(schema.json["properties"]?["value"]?["type"] == "array")
        #expect(try schema.decode(#"{"value":[1]}"#) == [1])
        #expect(throws: SchemaMismatch.self) {
            try TypedSchema(NoInput.self).decode(ToolCall(id: "1", name: "f", isTruncated: true))
        }
    }

    @Test("Provider errors are classified, with the retry advice of the official clients")
    func providerErrorsAreClassified() {
        let cases: [(Int, String, [String: String], ModelError.Code, RetryAdvice)] = [
            (429, #"{"error":{"code":"insufficient_quota"}}"#, [:], .quotaExceeded, .never),
            (429, "", ["retry-after-ms": "1500"], .rateLimited, .after(.milliseconds(1_500))),
            (500, "<html>", ["x-should-retry": "false"], .unavailable, .never),
            (400, "", ["x-should-retry": "true"], .invalidRequest, .byPolicy),
            (400, #"{"error":{"metadata":{"raw":"Input is too long"}}}"#, [:], .contextTooLong, .never),
            (409, "", [:], .unavailable, .byPolicy), (403, "", [:], .unauthorized, .never),
            (400, #"{"error":{"type":"exceed_context_size_error"}}"#, [:], .contextTooLong, .never),
            (400, #"{"message":"The maximum context length is 8"}"#, [:], .contextTooLong, .never),
        ]
        for (status, body, headers, code, advice) in cases {
            let error = ModelError(body: Array(body.utf8), status: status) { headers[$0] }
            #expect(error.code == code, "\(status) \(body)")
            #expect(error.retryAdvice == advice, "\(status) \(body)")
        }
    }
}
