import ApusBase
import ApusModels
import ApusProviders
import Testing

private func decode(
    _ events: [String], with decoder: some ResponseDecoder
) throws(ModelError) -> (response: ModelResponse, deltas: [ModelDelta]) {
    var decoder = decoder
    var deltas = [ModelDelta]()
    for data in events { deltas += try decoder.consume(ServerSentEvent(data: data)) }
    return (try decoder.response(), deltas)
}

private func summary(_ response: ModelResponse) -> [String] {
    response.message.toolCalls.map { "\($0.id) \($0.name) \($0.arguments)\($0.isTruncated ? " cut" : "")" }
}

@Suite("OpenAI streams")
struct OpenAIDecoderTests {
    private func chunks(_ deltas: [String], finish: String = "stop") -> [String] {
        deltas.map { #"{"choices":[{"delta":\#($0),"finish_reason":null}],"usage":null}"# }
            + [#"{"choices":[{"finish_reason":"\#(finish)"}]}"#]
    }

    private func decodeCalls(_ pieces: String..., finish: String = "stop") throws -> ModelResponse {
        try decode(chunks(pieces.map { #"{"tool_calls":[\#($0)]}"# }, finish: finish), with: OpenAIDecoder())
            .response
    }

    private func reencodedMessage(_ response: ModelResponse) -> String {
        let writer = OpenAIRequest(model: "m", outputLimitName: "max_tokens")
        return writer.body(of: ModelRequest(messages: [response.message]))["messages"]?.description ?? ""
    }

    @Test("Text, reasoning under either name, split surrogate pairs and trailing usage are decoded")
    func decodesTextAndReasoning() throws {
        let deltas = [
            #"{"role":"assistant","content":null}"#, #"{"reasoning":"a","reasoning_content":"a"}"#,
            #"{"reasoning":"b"}"#, #"{"content":"x\n\ud83d"}"#, #"{"content":"\ude00\\u"}"#,
        ]
        let usage = #"{"prompt_tokens":9,"completion_tokens":4,"prompt_tokens_details":{"cached_tokens":5}}"#
        let events = chunks(deltas) + [#"{"choices":[],"usage":\#(usage)}"#, "[DONE]"]
        let (response, seen) = try decode(events, with: OpenAIDecoder())
        let expected = TokenUsage(inputTokens: 9, outputTokens: 4, cachedInputTokens: 5)
        #expect(seen == [.reasoning("a"), .reasoning("b"), .text("x\n"), .text("😀\\u"), .usage(expected)])
        #expect(response.message.text == "x\n😀\\u")
        #expect(response.usage == expected)
    }

    @Test("Content in parts, fragments of signed reasoning and separately counted tokens are kept")
    func providerDialectsKeepAllContent() throws {
        let deltas =
            [
                #"{"content":[{"type":"thinking","thinking":[{"text":"t"}]},{"type":"text","text":"1"}]}"#,
                #"{"content":"44"}"#, #"{"content":[{"type":"future"}]}"#,
            ]
            + [#""text":"a""#, #""text":"b""#, #""signature":"s""#].map {
                #"{"reasoning_details":[{"type":"reasoning.text",\#($0)}]}"#
            }
        let usage = #"{"usage":{"prompt_tokens":9,"completion_tokens":4,"total_tokens":113}}"#
        let response = try decode(chunks(deltas) + [usage], with: OpenAIDecoder()).response
        #expect(response.message.parts.prefix(2) == [.reasoning(Reasoning(text: "t")), .text("144")])
        #expect("\(response.message)".contains("future"))
        #expect(
            reencodedMessage(response).contains(#"[{"type":"reasoning.text","signature":"s","text":"ab"}]"#))
        #expect(response.usage == TokenUsage(inputTokens: 9, outputTokens: 104).withReasoningTokens(100))
        #expect(try decodeCalls(#"{"function":{"name":"f"}}"#, finish: "future").finishReason == .other)
    }

    @Test("Interleaved calls are assembled by index")
    func interleavedCallsAreAssembled() throws {
        let response = try decodeCalls(
            #"{"index":0,"id":"a","function":{"name":"f","arguments":"{"}}"#,
            #"{"index":1,"id":"b","function":{"name":"g"}}"#,
            #"{"index":0,"id":"","function":{"name":"f","arguments":"\"x\":1}"}}"#, finish: "tool_calls")
        #expect(summary(response) == [#"a f {"x":1}"#, "b g {}"])
    }

    @Test("Calls that share an index or an ID, or have neither, stay separate")
    func ambiguousCallsStaySeparate() throws {
        let function = #""function":{"name":"f","arguments":"{}"}"#
        let ollama = try decodeCalls(
            #"{"index":0,"id":"a",\#(function)}"#, #"{"index":0,"id":"b",\#(function)}"#)
        #expect(summary(ollama) == ["a f {}", "b f {}"])
        let gemini = try decodeCalls(
            #"{"id":"",\#(function)}"#, #"{"function":{"name":"f","arguments":{"x":1}}}"#)
        #expect(summary(gemini) == ["call_0 f {}", #"call_1 f {"x":1}"#])
        #expect(gemini.finishReason == .toolCalls)
        let repeated = try decodeCalls(
            #"{"index":0,"id":"a",\#(function)}"#, #"{"index":1,"id":"a",\#(function)}"#)
        #expect(summary(repeated) == ["a f {}", "a_1 f {}"])
    }

    @Test("A chunk that repeats a finished call adds no call, unless its arguments differ")
    func repeatedCallIsDropped() throws {
        func calls(endingWith arguments: String) throws -> [String] {
            let response = try decodeCalls(
                #"{"index":0,"id":"a","function":{"name":"f","arguments":"{\"x\":1,"}}"#,
                #"{"index":0,"function":{"arguments":"\"y\":2}"}}"#,
                #"{"index":0,"id":"a","function":{"name":"f","arguments":\#(arguments)}}"#)
            return summary(response)
        }
        for same in [#""{\"x\":1,\"y\":2}""#, #"{"y": 2, "x": 1}"#] {
            #expect(try calls(endingWith: same) == [#"a f {"x":1,"y":2}"#])
        }
        #expect(try calls(endingWith: #"{"x":1,"y":3}"#).count == 2)
    }

    @Test("Unknown fields of calls and messages are sent back byte for byte")
    func unknownFieldsRoundTrip() throws {
        let signature = #""extra_content":{"google": {"thought_signature":"a\/\u003d"},"n":1.50}"#
        let deltas = [
            #"{"reasoning_content":"why","reasoning_details":[{"z":1e0}]}"#, #"{"reasoning_details":[2]}"#,
            #"{"tool_calls":[{"id":"a","function":{"name":"f","arguments":"{ }"}}]}"#,
            #"{"tool_calls":[{"index":0,\#(signature)}]}"#,
        ]
        let expected = """
            [{"role":"assistant","content":null,"tool_calls":[{"id":"a","type":"function",\
            "function":{"name":"f","arguments":"{ }"},\(signature)}],"reasoning_content":"why",\
            "reasoning_details":[{"z":1e0},2]}]
            """
        #expect(reencodedMessage(try decode(chunks(deltas), with: OpenAIDecoder()).response) == expected)
    }

    @Test("A call that the output limit cut is marked, and is sent back with valid arguments")
    func truncatedCallIsMarked() throws {
        let response = try decodeCalls(
            #"{"index":0,"id":"a","function":{"name":"f","arguments":"{}"}}"#,
            #"{"index":1,"id":"b","function":{"name":"f","arguments":"{\"cit"}}"#, finish: "length")
        #expect(summary(response) == ["a f {}", #"b f {"cit cut"#])
        #expect(!reencodedMessage(response).contains("cit"))
    }

    @Test("Errors under status 200 and incomplete streams fail the attempt")
    func streamErrorsFailTheAttempt() {
        let cases: [([String], ModelError.Code)] = [
            ([#"{"error":{"message":"oops","type":"server_error"}}"#], .unavailable),
            ([#"[{"error":{"code":429,"message":"slow down"}}]"#], .rateLimited),
            ([#"{"choices":[{"delta":{"content":"a"}}]}"#, "[DONE]"], .interrupted),
            (["{"], .invalidResponse), (chunks([], finish: "error"), .unavailable),
            (chunks([#"{"tool_calls":[{"index":0,"function":{"arguments":"{}"}}]}"#]), .invalidResponse),
        ]
        for (events, code) in cases {
            let error = #expect(throws: ModelError.self) { try decode(events, with: OpenAIDecoder()) }
            #expect(error?.code == code, "\(events)")
        }
    }
}

@Suite("Anthropic streams")
struct AnthropicDecoderTests {
    private func block(_ index: Int, _ start: String, _ deltas: String...) -> [String] {
        [#"{"type":"content_block_start","index":\#(index),"content_block":\#(start)}"#]
            + deltas.map { #"{"type":"content_block_delta","index":\#(index),"delta":\#($0)}"# }
    }

    private func message(_ blocks: [[String]], stop: String) throws -> ModelResponse {
        let usage = #"{"input_tokens":1,"cache_creation_input_tokens":2,"cache_read_input_tokens":4}"#
        let head = [#"{"type":"message_start","message":{"usage":\#(usage)}}"#, #"{"type":"future"}"#]
        let end = #"{"type":"message_delta","delta":{"stop_reason":"\#(stop)"},"usage":{"output_tokens":8}}"#
        return try decode(head + blocks.joined() + [end], with: AnthropicDecoder()).response
    }

    @Test("All blocks are sent back unchanged and in order, and cached tokens count as input")
    func blocksRoundTrip() throws {
        let redacted = #"{"data": "x\u002b","type":"redacted_thinking"}"#
        let blocks = [
            block(0, #"{"type":"thinking","thinking":""}"#, #"{"signature":"a\/"}"#, #"{"signature":"b"}"#),
            block(1, redacted),
            block(2, #"{"type":"text","text":"A"}"#, #"{"text":"B"}"#, #"{"citation":{"n":1.0}}"#),
            block(3, #"{"type":"server_tool_use","input":{}}"#, #"{"partial_json":"{\"q\": 1}"}"#),
            block(4, #"{"type":"tool_use","id":"t","name":"f","caller":{"type":"direct"}}"#),
        ]
        let response = try message(blocks, stop: "tool_use")
        #expect(
            response.usage
                == TokenUsage(inputTokens: 7, outputTokens: 8, cachedInputTokens: 4).withCacheWriteTokens(2))
        let writer = AnthropicRequest(model: "m", defaultOutputTokensMax: 1)
        let expected = """
            [{"role":"assistant","content":[{"type":"thinking","thinking":"","signature":"a\\/b"},\
            \(redacted),\
            {"type":"text","text":"AB","citations":[{"n":1.0}]},{"type":"server_tool_use","input":{"q": 1}},\
            {"type":"tool_use","id":"t","name":"f","input":{},"caller":{"type":"direct"}}]}]
            """
        #expect(
            writer.body(of: ModelRequest(messages: [response.message]))["messages"]?.description == expected)
    }

    @Test("A call that max_tokens cut before its first piece is marked")
    func truncatedCallIsMarked() throws {
        let call = block(0, #"{"type":"tool_use","id":"t","name":"f","input":{}}"#)
        #expect(summary(try message([call], stop: "max_tokens")) == ["t f {} cut"])
        #expect(summary(try message([call], stop: "tool_use")) == ["t f {}"])
        let withdrawal = [#"{"type":"content_block_stop","index":0,"incomplete":true}"#]
        #expect(summary(try message([call, withdrawal], stop: "tool_use")) == ["t f {} cut"])
        #expect(try message([call], stop: "future").finishReason == .other)
    }

    @Test("A paused response is sent back with its container, and compaction tokens are counted")
    func pausedResponseKeepsItsContainer() throws {
        let end =
            #"{"type":"message_delta","delta":{"stop_reason":"pause_turn","container":{"id":"c"}},"#
            + #""usage":{"output_tokens":2,"iterations":[{"output_tokens":5},{"output_tokens":2}]}}"#
        let response = try decode(block(0, #"{"type":"server_tool_use"}"#) + [end], with: AnthropicDecoder())
            .response
        #expect(response.isPaused == true && response.usage.outputTokens == 7)
        let writer = AnthropicRequest(model: "m", defaultOutputTokensMax: 1)
        let body = writer.body(of: ModelRequest(messages: [response.message]))
        #expect(body["messages"] == [["role": "assistant", "content": [["type": "server_tool_use"]]]])
        #expect(body["container"] == "c")
        #expect(writer.body(of: ModelRequest(messages: [response.message, .user("a")]))["container"] == nil)
    }

    @Test("A server-side fallback withdraws the earlier calls and continues the text")
    func fallbackWithdrawsCalls() throws {
        let starts = [
            #"{"type":"thinking","thinking":"t"}"#, #"{"type":"text","text":"Boo"}"#,
            #"{"type":"tool_use","id":"a","name":"f"}"#, #"{"type":"server_tool_use","id":"s"}"#,
            #"{"type":"fallback"}"#, #"{"type":"text","text":"king."}"#,
            #"{"type":"tool_use","id":"b","name":"f"}"#,
        ]
        let response = try message(starts.enumerated().map { block($0, $1) }, stop: "tool_use")
        #expect(summary(response) == ["b f {}"])
        #expect(response.message.text == "Booking." && response.message.parts.count == 4)
    }

    @Test("Texts around a server-side tool are separate, and the last one is the typed output")
    func passagesAreSeparate() throws {
        let blocks = [
            block(0, #"{"type":"text","text":"12"}"#), block(1, #"{"type":"server_tool_use"}"#),
            block(2, #"{"type":"text","text":"[1"}"#, #"{"citation":{"url":"https://a.example"}}"#),
            block(3, #"{"type":"text","text":"5]"}"#, #"{"citation":{"url":"javascript:x"}}"#),
        ]
        let response = try message(blocks, stop: "end_turn")
        #expect(response.message.text == "12\n\n[15]")
        #expect(try response.output(TypedSchema([Int].self)) == [15])
        #expect(response.message.citedSources.map(\.url) == ["https://a.example"])
    }

    @Test("A refusal keeps the provider's explanation")
    func refusalIsExplained() throws {
        let delta: RawJSON = [
            "stop_reason": "refusal", "stop_details": ["category": "bio", "explanation": "No."],
        ]
        let event = #"{"type":"message_delta","delta":\#(delta)}"#
        let response = try decode([event], with: AnthropicDecoder()).response
        #expect(response.failure?.message == "the model refused (refusal: bio: No.)")
    }

    @Test("Stop reasons are mapped, including future ones")
    func mapsStopReasons() throws {
        let reasons = ["end_turn", "refusal", "model_context_window_exceeded", "future"]
        #expect(
            try reasons.map { try message([], stop: $0).finishReason } == [
                .stop, .contentFilter, .length, .other,
            ])
    }
}

@Suite("Responses streams")
struct ResponsesDecoderTests {
    @Test("Commentary is streamed and sent back, but is not part of the answer", arguments: [false, true])
    func commentaryIsSeparate(hasDeltas: Bool) throws {
        var events: [String] = []
        for (phase, text) in [("commentary", "[12]"), ("final_answer", "[15]")] {
            if hasDeltas { events.append(#"{"type":"response.output_text.delta","delta":"\#(text)"}"#) }
            let item = #"{"type":"message","phase":"\#(phase)","content":[{"text":"\#(text)"}]}"#
            events.append(#"{"type":"response.output_item.done","item":\#(item)}"#)
        }
        events.append(#"{"type":"response.completed","response":{}}"#)
        let (response, deltas) = try decode(events, with: ResponsesDecoder())
        var streamed = ""
        for case .text(let piece) in deltas { streamed += piece }
        #expect(streamed == "[12]\n\n[15]" && response.message.text == streamed)
        #expect(response.message.answerText == "[15]")
        #expect(try response.output(TypedSchema([Int].self)) == [15])
        let input = ResponsesRequest(model: "m").body(of: ModelRequest(messages: [response.message]))["input"]
        #expect(input?.elements?.map { $0["phase"]?.string } == ["commentary", "final_answer"])
        #expect(input?.elements?.map { $0["type"]?.string } == ["message", "message"])
    }

    @Test("A message that an earlier release recorded replays with the same text")
    func recordedMessageKeepsItsText() {
        let phase = ProviderFields(provider: "openai-responses", json: ["phase": "commentary"])
        let message = ChatMessage(role: .assistant, parts: [.text("12"), .opaque(phase), .text("15")])
        #expect(message.answerText == "1215" && message.outputText == "1215")
    }
}
