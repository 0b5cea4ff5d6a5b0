import Apus
import ApusModels
import ApusTracing

/// Spans in OpenTelemetry's conventions for generative AI. They contain no messages, arguments or results.
extension TraceSpan {
    static func startModelCall(_ request: ModelRequest, to model: any ChatModel) -> TraceSpan? {
        let identity = model.identity
        return startChild(identity.map { "chat \($0.name)" } ?? "chat", kind: .client) {
            $0["gen_ai.operation.name"] = "chat"
            $0["gen_ai.provider.name"] = identity?.provider
            $0["gen_ai.request.model"] = identity?.name
            $0["gen_ai.request.max_tokens"] = request.outputTokensMax
            $0["gen_ai.request.temperature"] = request.temperature
            $0["gen_ai.conversation.id"] = StepAttempt.current?.actor
        }
    }

    /// Ends the span of a model call. If the call failed, the span records `usage`, the last token count that
    /// the provider reported.
    func end(_ result: Result<ModelResponse, any Error>, usage: TokenUsage?) {
        let response = try? result.get()
        annotate {
            let usage = response?.usage ?? usage
            $0["gen_ai.usage.input_tokens"] = usage?.inputTokens
            $0["gen_ai.usage.output_tokens"] = usage?.outputTokens
            $0["gen_ai.usage.cache_read.input_tokens"] = usage?.cachedInputTokens
            $0["gen_ai.response.finish_reasons"] = response.map { [$0.finishReason.rawValue] }
        }
        switch result {
        case .success: end()
        case .failure(let error as ModelError): end(error: "\(error.code)")
        case .failure(let error): end(throwing: error)
        }
    }

    /// Starts the span of a tool call. For a workflow tool, which may sleep for days or move to another node,
    /// call this when the tool ends and pass its duration as `elapsed`.
    static func startToolCall(_ call: ToolCall, elapsed: Duration = .zero) -> TraceSpan? {
        startChild("execute_tool \(call.name)", elapsed: elapsed) {
            $0["gen_ai.operation.name"] = "execute_tool"
            $0["gen_ai.tool.name"] = call.name
            $0["gen_ai.tool.call.id"] = call.id
            $0["gen_ai.tool.type"] = "function"
        }
    }
}
