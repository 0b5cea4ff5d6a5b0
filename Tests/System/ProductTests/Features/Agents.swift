import Apus
import ApusAgents

/// Tests an agent's tool loop inside a workflow. The results must match the crash-free reference run, which
/// shows that each tool call executes once.
struct Agents: Feature {
    enum Operation: Codable { case generate(Int) }

    /// A fake model that calls `remember` with the number in the prompt, and answers with the tool's result.
    /// If the MCP tool `echo` is available, the model first passes the number through it. If the tool
    /// `validate` is available, the model takes its arguments from that tool's rejection.
    private struct Model: ChatModel {
        func respond(to request: ModelRequest, onDelta: ModelDeltaHandler) async throws -> ModelResponse {
            var call = ToolCall(id: "1", name: "remember", arguments: request.messages.last?.text ?? "")
            if let result = request.messages.last?.toolResults.first {
                let arguments = String(result.content.trimmingPrefix("\(Rejection.status): "))
                guard arguments.hasPrefix("{") else {
                    // Map a tool error to -1, which no tool call uses, so that `check` reports it.
                    let text = result.isError ? "-1" : result.content
                    return ModelResponse(message: .assistant(text), finishReason: .stop)
                }
                call = ToolCall(id: "2", name: "remember", arguments: arguments)
            } else if request.tools.contains(where: { $0.name == "validate" }) {
                call = ToolCall(id: "1", name: "validate", arguments: call.arguments)
            } else if request.tools.contains(where: { $0.name == "server_echo" }) {
                call = ToolCall(id: "1", name: "server_echo", arguments: call.arguments)
            }
            return ModelResponse(
                message: ChatMessage(role: .assistant, parts: [.toolCall(call)]), finishReason: .toolCalls)
        }
    }

    /// A response with status 400, whose body contains the correct arguments.
    private struct Rejection: SummarizedError, RetryAdvising {
        static let status: String = "an HTTP request returned 400"

        let rejectionReason: String?
        var summary: String { Self.status }
        var retryAdvice: RetryAdvice { .never }
    }

    private static let callsList: String = "agent-calls"
    private static let answersList: String = "agent-answers"

    static var targets: [String] { ActorKeys.workers }

    static func randomOperation(_ dice: inout Dice) -> Operation { .generate(dice.nextID()) }

    func perform(_ operation: Operation, on actor: TestActor) async throws {
        try await ToolService.start()
        try await actor.enqueue("jobs", Call(Self.self, operation).json)
    }

    func check(_ actor: TestActor) async throws {
        let calls = actor.list(Self.callsList)
        let answers = actor.list(Self.answersList)
        try verify(
            Set(answers).isSubset(of: calls), "an answer contains the result of a committed tool call",
            "calls \(calls), answers \(answers)")
    }

    static func run(
        _ operation: Operation, _ workflow: inout Workflow<Subject>, _ services: ServiceClient
    ) async throws -> Int {
        guard case .generate(let id) = operation else { return 0 }
        let remember = Tool<Subject>.turn("remember", "") { (turn, value: Int) -> Int in
            turn.append(value, to: callsList)
            return value
        }
        var tools = [remember]
        if id.isMultiple(of: 2), let client = ToolService.client { tools.append(.mcp("server", client)) }
        if id.isMultiple(of: 3) {
            let validate = Tool<Subject>.step("validate", "") { (value: Int) -> Void in
                throw Rejection(rejectionReason: #"{"value":\#(value)}"#)
            }
            tools.append(validate)
        }
        let answer = try await workflow.generate(
            "agent", model: Model(), messages: [.user(#"{"value":\#(id)}"#)], tools: tools,
            output: Int.self)
        try await workflow.turn("answer") { $0.append(answer.output, to: answersList) }
        return answer.output
    }
}
