import ApusAgents
import ApusProtocol
import Foundation

/// Responds at once. The prompt "tools N" makes N tool calls, one after another.
private struct InstantModel: ChatModel {
    func respond(to request: ModelRequest, onDelta: ModelDeltaHandler) async throws -> ModelResponse {
        let results = request.messages.reversed().prefix { $0.role != .user }.count { $0.role == .tool }
        let prompt = request.messages.last { $0.role == .user }?.text ?? ""
        guard prompt.hasPrefix("tools "), results < Int(prompt.dropFirst("tools ".count)) ?? 0 else {
            let text = String(repeating: "a", count: 400)
            try await onDelta(.text(text))
            return ModelResponse(message: .assistant(text), finishReason: .stop)
        }
        let call = ToolCall(id: "call-\(results)", name: "add", arguments: #"{"value":\#(results)}"#)
        return ModelResponse(
            message: ChatMessage(role: .assistant, parts: [.toolCall(call)]), finishReason: .toolCalls)
    }
}

struct Assistant: ChatAgent {
    func run(_ workflow: inout Workflow<Self>) async throws {
        try await workflow.chat(
            model: InstantModel(), tools: [.step("add", "Add one") { (number: Int) in number + 1 }],
            options: ChatOptions(compaction: nil))
    }
}

extension Sections {
    @Sendable static func agents() async throws -> [BenchResult] {
        let bench = try await BenchNode()
        defer { bench.remove() }
        let plain = Samples()
        let withTools = Samples()
        let calls = 10
        for round in 0..<220 {
            for (samples, count) in [(plain, 0), (withTools, calls)] {
                // The first prompt creates the actor and its tables.
                let key = "t\(round)-\(count)"
                try await ask(bench, key, "Hello")
                let began = ContinuousClock.now
                try await ask(bench, key, "tools \(count)")
                if round >= 20 { samples.add(ContinuousClock.now - began) }
            }
        }
        let overhead = (withTools.percentile(0.5) - plain.percentile(0.5)) / Double(calls) / 1_000

        var bytes: [Double] = []
        for _ in 0..<1_005 {
            let before = bench.node.committedBytes
            try await ask(bench, "long", String(repeating: "q", count: 200))
            bytes.append(Double(bench.node.committedBytes - before))
        }
        try await bench.stop()
        // Single messages vary, because some of them split a database page.
        let early = Array(bytes[4..<15]).median
        let late = Array(bytes[994..<1_005]).median
        return [
            BenchResult("agent: a tool call and its model checkpoint, p50", overhead, "ms"),
            BenchResult(
                "agent: bytes written by message 1,000, median of 11", late, "B",
                beside: (early, "message 10")),
        ]
    }

    private static func ask(_ bench: BenchNode, _ key: String, _ prompt: String) async throws {
        let body = Payload(#"{"content":"\#(prompt)"}"#)
        let reply = try await bench.perform(
            "assistant", key, .request(queue: "prompts", body: body, timeoutMillis: nil))
        guard case .completed(let answer) = reply, answer.text.contains(#""status":"completed""#) else {
            throw BenchError("the agent did not complete its answer: \(reply)")
        }
    }
}
