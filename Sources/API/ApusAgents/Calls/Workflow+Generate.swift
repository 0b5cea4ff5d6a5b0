import Apus
import ApusModels

/// The result of a tool loop.
public struct Generation<Output: Sendable>: Sendable {
    /// The text of the last response, or its decoded value.
    public var output: Output
    /// The messages that the loop added: the responses and the tool results.
    public var messages: [ChatMessage]
    /// The reason why the model stopped generating.
    public var finishReason: ModelResponse.FinishReason
    /// The usage of the loop, including its sub-agents.
    public var usage: Usage
}

extension Workflow {
    /// Calls a model and runs its tool calls until it responds without one. Each call is checkpointed.
    ///
    /// The messages are stored in the run's history. For a long conversation with streaming, approval and
    /// stop, use ``chat(model:system:tools:options:context:onAnswer:)``.
    ///
    /// ```swift
    /// let reply = try await workflow.generate("reply", model: model, messages: [.user(question)], tools: [
    ///     .step("getWeather", "Get the weather") { (city: String) in try await weather(in: city) }
    /// ]).output
    /// ```
    ///
    /// A response that was cut short or refused fails the call. To accept partial text, use `callModel`.
    /// - Throws: ``ModelCallFailed``, ``BudgetExceeded`` or ``InvalidTools``.
    public mutating func generate(
        _ name: String, model: any ChatModel, system: String? = nil, messages: [ChatMessage],
        tools: [Tool<Definition>] = [], budget: Budget = .default, options: ModelOptions = ModelOptions()
    ) async throws -> Generation<String> {
        let loop = ToolLoop(model: model, tools: tools, budget: budget, options: options) {
            $0.message.answerText
        }
        return try await loop.run(name, ModelRequest(system: system, messages: messages), in: &self)
    }

    /// Runs a tool loop and decodes its last response. A response that does not match the type is retried.
    /// - Throws: ``ModelCallFailed``, ``BudgetExceeded`` or ``InvalidTools``.
    public mutating func generate<Output: Codable & Sendable>(
        _ name: String, model: any ChatModel, system: String? = nil, messages: [ChatMessage],
        tools: [Tool<Definition>] = [], output: Output.Type, budget: Budget = .default,
        options: ModelOptions = ModelOptions()
    ) async throws -> Generation<Output> {
        let schema = TypedSchema(output)
        try await checkSchema(schema.problem, unlessRecorded: "\(name)-budget")
        let loop = ToolLoop(model: model, tools: tools, budget: budget, options: options) {
            // Pass `.stop` so that a replay cannot fail here. `ToolLoop` checks the actual finish reason.
            try ModelResponse(message: $0.message, finishReason: .stop).output(schema)
        }
        let request = ModelRequest(system: system, messages: messages, outputSchema: schema.json)
        let generation = try await loop.run(name, request, in: &self)
        guard let reportFinding, let response = generation.messages.last else { return generation }
        do {
            try schema.validate(response.outputText)
        } catch {
            reportFinding(DeployFinding("\(output) ignores part of \"\(name)\": \(error)", .undecided(name)))
        }
        return generation
    }
}

struct ToolLoop<Definition: DurableActor, Output: Sendable>: Sendable {
    let model: any ChatModel
    let tools: [Tool<Definition>]
    let budget: Budget
    let options: ModelOptions
    /// The origin of the prompt that a sub-agent works on.
    var origin: PromptOrigin?
    /// Whether the caller checks the finish reason of a text itself.
    var acceptsPartialText: Bool = false
    let decode: @Sendable (ModelResponse) throws -> Output

    func run(
        _ name: String, _ request: ModelRequest, in workflow: inout Workflow<Definition>
    ) async throws -> Generation<Output> {
        let toolbox = try await Toolbox(tools, name: "\(name)-tools", in: &workflow)
        try toolbox.rejectApprovals()
        try await workflow.checkSchema(toolbox.schemaProblem, unlessRecorded: "\(name)-budget")
        let scope = "generate-\(workflow.uuid())"
        let outer = UsageLedger.toolScope
        try await workflow.turn("\(name)-budget") { turn in
            let ledger = UsageLedger(db: turn.db)
            try ledger.open(scope, parent: try ledger.enclosingScope(outer), budget: budget)
            toolbox.reportUnavailableSets(in: &turn)
        }
        try await ScopeEffects.markRepeatable("\(name)-budget", in: workflow)
        let inputCount = request.messages.count
        var request = request
        request.tools = toolbox.definitions
        var round = 0
        while true {
            let response: ModelResponse = try await workflow.callModel(
                round == 0 ? name : "\(name)-\(round)", model, request, options, scope: scope,
                runsTools: true, listedTools: toolbox.listedNames
            ) { response in
                if response.isPaused == true { return response }
                let hasCalls = !response.message.toolCalls.isEmpty
                let rejectsText: Bool = !acceptsPartialText || response.message.text.isEmpty
                if let failure = response.failure, hasCalls ? response.finishReason != .length : rejectsText {
                    throw failure
                }
                if !hasCalls { _ = try decode(response) }
                return toolbox.markingInvalidCalls(response)
            }
            request.messages.append(response.message)
            defer { round += 1 }
            if response.isPaused == true { continue }
            let calls = response.message.toolCalls
            guard !calls.isEmpty else {
                let usage: Usage = try await workflow.turn("\(name)-usage") {
                    try UsageLedger(db: $0.db).close(scope)
                }
                try await ScopeEffects.markRepeatable("\(name)-usage", in: workflow)
                return Generation(
                    output: try decode(response), messages: Array(request.messages[inputCount...]),
                    finishReason: response.finishReason, usage: usage)
            }
            let delegations = toolbox.delegationCount(in: calls)
            let outputs: [ToolOutput] = try await workflow.fanOut("\(name)-calls-\(round)", over: calls) {
                branch, call in
                try await toolbox.run(
                    ToolCallContext(
                        call: call, delegationCount: delegations, usageScope: scope, origin: origin),
                    in: &branch)
                    ?? .toolChanged
            }
            request.messages.append(.tool(zip(calls, outputs).map { $1.result(of: $0) }))
        }
    }
}
