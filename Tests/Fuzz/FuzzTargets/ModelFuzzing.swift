import ApusBase
import ApusModels
import ApusProviders

extension FuzzTarget {
    static let eventStream = FuzzTarget(
        "EventStream",
        corpus: [Array("\u{FEFF}event: a\r\nid: 1\r\ndata: b\rdata\n\n: c\n\ndata: d\n\n".utf8)]
    ) { bytes in
        var whole = EventStreamParser(eventBytesMax: 1 << 20)
        var split = whole
        let events = try? whole.parse(bytes)
        return events == (try? bytes.flatMap { try split.parse([$0]) }) ? nil : "chunking changes the events"
    }

}

extension FuzzTarget {
    static let models = [openAIStream, anthropicStream, responsesStream, toolArguments]

    static let responsesStream: FuzzTarget = modelStream(
        "ResponsesStream", ResponsesDecoder(),
        corpus: [
            #"{"type":"message","phase":"p","content":[{"text":"ab"}]}"#,
            #"{"type":"reasoning","encrypted_content":"e","summary":[{"text":"s"}]}"#,
            #"{"type":"function_call","call_id":"a","name":"f","arguments":"{}"}"#,
        ].map { item in
            [
                #"{"type":"response.output_item.added","output_index":0,"item":\#(item)}"#,
                #"{"type":"response.output_text.delta","delta":"a"}"#,
                #"{"type":"response.completed","response":{"output":[\#(item)],"usage":{"total_tokens":1}}}"#,
            ]
        }, write: { ResponsesRequest(model: "m").body(of: $0) })

    static let openAIStream = modelStream(
        "OpenAIStream", OpenAIDecoder(),
        corpus: [
            [
                #"{"choices":[{"delta":{"reasoning":"r","content":"a\ud83d","x":[1]}}]}"#,
                #"{"choices":[{"delta":{"content":"\ude00","x":[2]},"finish_reason":"stop"}]}"#,
            ],
            [
                #"{"choices":[{"delta":{"tool_calls":[{"index":0,"id":"a","#
                    + #""function":{"name":"f"},"x":1}]}}]}"#,
                #"{"choices":[{"delta":{"tool_calls":[{"function":{"arguments":"{}"}}]}}]}"#,
                #"{"choices":[{"finish_reason":"length"}],"usage":{"prompt_tokens":9223372036854775807}}"#,
            ],
            [#"[{"error":{"code":429,"message":"m"}}]"#],
        ], write: { OpenAIRequest(model: "m", outputLimitName: "max_tokens").body(of: $0) })

    static let anthropicStream = modelStream(
        "AnthropicStream", AnthropicDecoder(),
        corpus: [
            (#"{"type":"text","text":"a"}"#, #"{"text":"\ud83d\n","citation":{}}"#),
            (#"{"type":"thinking"}"#, #"{"thinking":"t","signature":"\u003d"}"#),
            (#"{"type":"tool_use","id":"a","name":"f"}"#, #"{"partial_json":"{}"}"#),
        ].map { start, delta in
            [
                #"{"type":"content_block_start","index":0,"content_block":\#(start)}"#,
                #"{"type":"content_block_delta","index":0,"delta":\#(delta)}"#,
                #"{"type":"message_delta","delta":{"stop_reason":"x"},"usage":{"input_tokens":-1}}"#,
            ]
        }, write: { AnthropicRequest(model: "m", defaultOutputTokensMax: 1).body(of: $0) })

    static let toolArguments = FuzzTarget(
        "ToolArguments", corpus: [#"{"value":[1,-2]}"#, "```json\n[3]\n```"].map { Array($0.utf8) }
    ) { bytes in
        guard let numbers = try? numbersSchema.decode(String(decoding: bytes, as: UTF8.self)) else {
            return nil
        }
        return (try? numbersSchema.decode("\(numbers)")) == numbers ? nil : "the value does not round-trip"
    }

    private static let numbersSchema = TypedSchema([Int].self)

    /// Creates a target for a model provider's stream decoder. Each input line is the data of one event. The
    /// target checks that the streamed deltas match the final response.
    private static func modelStream(
        _ name: String, _ fresh: some ResponseDecoder, corpus: [[String]],
        write: @escaping @Sendable (ModelRequest) -> RawJSON
    ) -> FuzzTarget {
        let fresh: any ResponseDecoder = fresh
        return FuzzTarget(name, corpus: corpus.map { Array($0.joined(separator: "\n").utf8) }) { bytes in
            var decoder = fresh
            // Skip events that the decoder rejects, so that the later events are still exercised.
            let deltas = bytes.split(separator: 0x0A).flatMap { line -> [ModelDelta] in
                var next = decoder
                let event = ServerSentEvent(data: String(decoding: line, as: UTF8.self))
                guard let deltas = try? next.consume(event) else { return [] }
                decoder = next
                return deltas
            }
            guard let response = try? decoder.response() else { return nil }
            var text = ""
            var started = Set<String>()
            for delta in deltas {
                switch delta {
                case .text(let piece): text += piece
                case .toolCallStart(let id, _) where !started.insert(id).inserted: return "\(id) starts twice"
                case .toolCallArguments(let id, _) where !started.contains(id): return "\(id) has not started"
                default: break
                }
            }
            guard text == response.message.text else { return "the deltas differ from the text" }
            let calls = response.message.toolCalls.map(\.id)
            // A server-side fallback withdraws the calls that precede it.
            if bytes.contains(#""fallback""#.utf8) { started.formIntersection(calls) }
            guard started.sorted() == calls.sorted() else {
                return "the started calls differ from the message's calls"
            }
            guard (response.usage + response.usage).totalTokens >= 0 else { return "the usage is negative" }
            let body = write(ModelRequest(messages: [response.message]))
            // Skip the check for deeply nested input. The request adds nesting around unknown fields, which
            // could exceed the parser's depth limit.
            let isShallow = bytes.count { $0 == UInt8(ascii: "[") || $0 == UInt8(ascii: "{") } < 50
            return isShallow && RawJSON(bytes: body.bytes) == nil ? "the next request is not valid JSON" : nil
        }
    }
}
