import Apus
import ApusModels
import ApusTracing
import Logging

extension Tool {
    /// The text that the model receives from a tool that returns `Void`.
    static var emptyResult: String { ToolOutput.emptyText }

    // MARK: Steps

    /// A tool that performs a side effect. Pass `StepAttempt.current?.idempotencyKey` to the service.
    /// - Parameters:
    ///   - name: Up to 64 ASCII letters, digits, underscores and hyphens.
    ///   - description: Tells the model when to use the tool.
    ///   - needsApproval: Which calls wait for approval.
    ///   - retry: Applies to errors that advise a retry, such as HTTP status 503. Other errors reach the
    ///     model immediately. With `.never`, a call that a crash interrupted is not repeated.
    ///   - timeout: The time limit of one attempt.
    ///   - effect: The side effect.
    public static func step<Input: Codable & Sendable, Output: Encodable & SendableMetatype>(
        _ name: String, _ description: String, needsApproval: ApprovalRule<Input> = false,
        retry: RetryPolicy = .upTo(3), timeout: Duration? = .seconds(30),
        _ effect: @escaping @Sendable (Input) async throws -> Output
    ) -> Tool {
        step(name, description, needsApproval: needsApproval, retry: retry, timeout: timeout) {
            (input: Input, _: PromptOrigin) -> Output in try await effect(input)
        }
    }

    /// A tool that performs a side effect and has no result.
    public static func step<Input: Codable & Sendable>(
        _ name: String, _ description: String, needsApproval: ApprovalRule<Input> = false,
        retry: RetryPolicy = .upTo(3), timeout: Duration? = .seconds(30),
        _ effect: @escaping @Sendable (Input) async throws -> Void
    ) -> Tool {
        step(name, description, needsApproval: needsApproval, retry: retry, timeout: timeout) {
            (input: Input) -> String in
            try await effect(input)
            return emptyResult
        }
    }

    /// A tool that performs a side effect, and whose schema is known only at run time.
    ///
    /// The arguments of the call are a JSON object, but they are not checked against the schema.
    public static func step(
        _ definition: ToolDefinition, needsApproval: ApprovalRule<ToolCall> = false,
        retry: RetryPolicy = .upTo(3), timeout: Duration? = .seconds(30),
        _ effect: @escaping @Sendable (ToolCall) async throws -> String
    ) -> Tool {
        untypedStep(definition, needsApproval, retry, timeout) { ToolOutput(try await effect($0)) }
    }

    static func untypedStep(
        _ definition: ToolDefinition, _ needsApproval: ApprovalRule<ToolCall>, _ retry: RetryPolicy,
        _ timeout: Duration?,
        _ effect: @escaping @Sendable (ToolCall) async throws -> ToolOutput
    ) -> Tool {
        let function = ToolFunction<Definition>(definition, approval: needsApproval) { call in
            guard !call.isTruncated, RawJSON(parsing: call.arguments)?.isObject == true else {
                throw SchemaMismatch("the arguments are not a complete JSON object")
            }
            return call
        } execute: { workflow, call, site in
            try await workflow.runToolStep(site, retry, timeout) { try await effect(call) }
        }
        return Tool(content: .function(function))
    }

    // MARK: Turns

    /// A tool that runs exactly once. Its state changes, SQL, messages and result commit in one record.
    ///
    /// If the closure throws, nothing is changed.
    public static func turn<Input: Codable & Sendable, Output: Encodable & SendableMetatype>(
        _ name: String, _ description: String, needsApproval: ApprovalRule<Input> = false,
        _ body: @escaping @Sendable (inout Turn<Definition>, Input) throws -> Output
    ) -> Tool {
        turn(name, description, needsApproval: needsApproval) { (turn, input: Input, _) -> Output in
            try body(&turn, input)
        }
    }

    /// A tool that runs exactly once in a turn and has no result.
    public static func turn<Input: Codable & Sendable>(
        _ name: String, _ description: String, needsApproval: ApprovalRule<Input> = false,
        _ body: @escaping @Sendable (inout Turn<Definition>, Input) throws -> Void
    ) -> Tool {
        turn(name, description, needsApproval: needsApproval) { (turn, input: Input) -> String in
            try body(&turn, input)
            return emptyResult
        }
    }

    // MARK: Workflows

    /// A tool that is a workflow, which can sleep for days, call other actors and run sub-agents.
    ///
    /// If the closure throws or the answer is stopped, the rollbacks of its operations run.
    public static func workflow<Input: Codable & Sendable, Output: Encodable & SendableMetatype>(
        _ name: String, _ description: String, needsApproval: ApprovalRule<Input> = false,
        _ body: @escaping @Sendable (inout Workflow<Definition>, Input) async throws -> Output
    ) -> Tool {
        workflow(name, description, needsApproval: needsApproval) { (scope, input: Input, _) -> Output in
            try await body(&scope, input)
        }
    }

    /// A tool that is a workflow and has no result.
    @_disfavoredOverload  // Otherwise a returned step can resolve to its form without a result.
    public static func workflow<Input: Codable & Sendable>(
        _ name: String, _ description: String, needsApproval: ApprovalRule<Input> = false,
        _ body: @escaping @Sendable (inout Workflow<Definition>, Input) async throws -> Void
    ) -> Tool {
        workflow(name, description, needsApproval: needsApproval) { (scope, input: Input) -> String in
            try await body(&scope, input)
            return emptyResult
        }
    }

    /// A tool that gives a task to a sub-agent with its own conversation, and returns that agent's answer.
    ///
    /// The sub-agent's model calls count against its own budget and against the budgets of its callers.
    public static func agent(
        _ name: String, _ description: String, model: any ChatModel, system: String? = nil,
        tools: [Tool] = [], budget: Budget = .default, options: ModelOptions = ModelOptions()
    ) -> Tool {
        typedTool(name, description, false, operation: .join, isAgent: true) {
            (workflow, input: SubAgentInput, site) in
            try await workflow.runToolBranch(name, site) { scope -> String in
                let loop = ToolLoop(
                    model: model, tools: tools, budget: budget, options: options, origin: site.origin,
                    acceptsPartialText: true
                ) { $0.message.answerText }
                let request = ModelRequest(system: system, messages: [.user(input.task)])
                let answer = try await loop.run("agent", request, in: &scope)
                guard answer.finishReason.isNormal else {
                    throw ToolError("The answer is incomplete (\(answer.finishReason)): \(answer.output)")
                }
                return answer.output
            }
        }
    }

    static func typedTool<Input: Codable & Sendable>(
        _ name: String, _ description: String, _ approval: ApprovalRule<Input>,
        operation: RemovedOperation = .step, isAgent: Bool = false,
        execute:
            @escaping @Sendable (inout Workflow<Definition>, Input, ToolCallContext<Definition>) async throws
            ->
            ToolOutput
    ) -> Tool {
        let schema = TypedSchema(Input.self)
        var function = ToolFunction(
            ToolDefinition(name: name, description: description, inputSchema: schema.json),
            isWorkflow: operation == .join, approval: approval, decode: { try schema.decode($0) },
            execute: execute)
        function.operation = operation
        function.isAgent = isAgent
        function.schemaProblem = schema.problem
        function.validate = { try schema.validate($0) }
        return Tool(content: .function(function))
    }
}

struct SubAgentInput: Codable, Sendable { var task: String }

extension Workflow {
    /// Runs the body of a workflow tool. A sub-agent needs no `warnsOfEffects`, because the toolbox
    /// adds the warning to all its failures.
    mutating func runToolBranch<Output: Encodable & SendableMetatype>(
        _ name: String, _ site: ToolCallContext<Definition>, warnsOfEffects: Bool = false,
        _ body: @escaping @Sendable (inout Workflow<Definition>) async throws -> Output
    ) async throws -> ToolOutput {
        // Use a single-branch join, which records any error as a failure that triggers compensation.
        let branch = Branch<Definition, ToolOutput>(name) { scope in
            try await UsageLedger.$toolScope.withValue(site.usageScope) {
                do {
                    return try await ToolTask.$isInTool.withValue(true) {
                        ToolOutput(try await body(&scope))
                    }
                } catch  where !(error is RunClosed) {
                    scope.logToolFailure(error, of: site.call)
                    var failure = ChatFailure(toolCallError: error)
                    if warnsOfEffects, try await ToolOutcome.mayHaveHadEffect(in: scope, after: error) {
                        failure = failure.warningOfEffect()
                    }
                    throw failure.toolError
                }
            }
        }
        return try await join("tool", branch)
    }

    /// Logs the error of a tool, unless the tool has written it for the model and the chat's users.
    func logToolFailure(_ error: any Error, of call: ToolCall) {
        let failure = ChatFailure(error)
        let message: String = (error as? StepFailure)?.message ?? "\(error)"
        guard !failure.isPublic || (failure.text != message && !(error is ActorError)) else { return }
        logger.warning("the tool \"\(call.name)\" failed: \(message.debugDescription)")
    }

    mutating func runToolStep(
        _ site: ToolCallContext<Definition>, _ retry: RetryPolicy, _ timeout: Duration?,
        _ effect: @escaping @Sendable () async throws -> ToolOutput
    ) async throws -> ToolOutput {
        try await step(
            "tool", retry: retry, retryIf: { $0 is any RetryAdvising }, timeout: timeout,
            { try await TraceSpan.startToolCall(site.call).enclosing(effect) },
            commit: { turn, output in _ = try site.store(&turn, output) })
    }
}
