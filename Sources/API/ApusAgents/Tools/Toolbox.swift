import Apus
import ApusBase
import ApusModels
import ApusTracing

/// The tools of one answer. Running a call through the toolbox always yields exactly one result.
struct Toolbox<Definition: DurableActor>: Sendable {
    private(set) var definitions: [ToolDefinition] = []
    private var functions: [String: ToolFunction<Definition>] = [:]
    /// The names of the tools that come from tool sets, and can therefore change without a deploy.
    private(set) var listedNames: [String] = []
    /// The optional tool sets that could not be listed.
    private(set) var unavailableSets: [(name: String, error: String)] = []

    /// Collects the tools, and expands each tool set by listing it in a step whose name starts with `name`.
    ///
    /// If a deploy adds a set while an answer is running, the set is skipped until the next answer.
    /// - Throws: ``InvalidTools``, or a `StepFailure` if a set cannot be listed.
    init(_ tools: [Tool<Definition>], name: String, in workflow: inout Workflow<Definition>) async throws {
        var remaining = Array(tools.reversed())
        var setNames: Set<String> = []
        var recorded = try await workflow.remainingOperations()
        while let tool = remaining.popLast() {
            switch tool.content {
            case .function(let function): try add(function)
            case .set(let setName, let isOptional, let list):
                guard setNames.insert(setName).inserted else {
                    throw InvalidTools(description: "two tool sets are named \"\(setName)\"; rename one")
                }
                let step = "\(name)-\(setName)"
                guard recorded.removeValue(forKey: step) != nil || recorded.isEmpty else { continue }
                do {
                    let listed = try await list(step, &workflow)
                    try await ScopeEffects.markRepeatable(step, in: workflow)
                    remaining += listed.reversed()
                    for case .function(let function) in listed.map(\.content) {
                        listedNames.append(function.definition.name)
                    }
                } catch var failure as StepFailure {
                    try await ScopeEffects.markRepeatable(step, in: workflow)
                    // If the history shows that the answer continued, the tool set was optional in the code
                    // that recorded it, so ignore the failure.
                    let wasOptional = name == "tools" && recorded["answer"] != nil
                    if isOptional || wasOptional {
                        unavailableSets.append((setName, failure.message))
                        continue
                    }
                    failure.message = "cannot list the tools of \"\(setName)\": \(failure.message)"
                    throw failure
                }
            }
        }
        try await workflow.skip(recorded.filter { $0.hasPrefix("\(name)-") && $1 == .step })
    }

    private mutating func add(_ function: ToolFunction<Definition>) throws(InvalidTools) {
        let name = function.definition.name
        let isValid = name.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "_" || $0 == "-") }
        guard isValid, 1...64 ~= name.count else {
            throw InvalidTools(
                description:
                    "the tool name \"\(name)\" is invalid; use 1 to 64 ASCII letters, digits, _ and -")
        }
        guard functions.updateValue(function, forKey: name) == nil else {
            throw InvalidTools(description: "two tools are named \"\(name)\"; rename one")
        }
        definitions.append(function.definition)
    }

    func reportUnavailableSets(in turn: inout Turn<Definition>) {
        for (name, error) in unavailableSets {
            turn.count(.toolsOmitted(message: "cannot list the tools of \(name): \(error)"))
        }
    }

    /// Throws if any tool may require approval. `generate` calls this because it cannot receive approvals.
    func rejectApprovals() throws(InvalidTools) {
        for definition in definitions where functions[definition.name]?.needsApproval != nil {
            throw InvalidTools(
                description: "the tool \"\(definition.name)\" needs approval, which only `chat` supports")
        }
    }

    /// The first `schemaProblem` among the tools, or nil if all their schemas are complete.
    var schemaProblem: String? { definitions.compactMap { functions[$0.name]?.schemaProblem }.first }

    /// Sets `isTruncated` on tool calls that must never run, even after a deploy. This applies to all calls
    /// of a response that ended abnormally, and to calls with invalid arguments whose tool has an approval
    /// rule.
    func markingInvalidCalls(_ response: ModelResponse) -> ModelResponse {
        var response = response
        for case (let index, .toolCall(var call)) in response.message.parts.enumerated() {
            let isGuarded = functions[call.name]?.needsApproval != nil
            if response.finishReason.isNormal {
                guard isGuarded, (try? bind(call, isNew: true)) == nil else { continue }
            }
            call.isTruncated = true
            response.message.parts[index] = .toolCall(call)
        }
        return response
    }

    /// Returns whether a call needs approval. A call that cannot run needs none.
    func needsApproval(_ call: ToolCall) -> Bool {
        guard functions[call.name]?.needsApproval?(call) == true else { return false }
        return (try? bind(call, isNew: true)) != nil
    }

    func isWorkflow(_ call: ToolCall) -> Bool { functions[call.name]?.isWorkflow ?? false }

    func workflowKind(of call: ToolCall) -> WorkflowToolKind? {
        guard let function = functions[call.name], function.isWorkflow else { return nil }
        guard function.isAgent else { return .workflow }
        return function.endDelegation == nil ? .localAgent : .remoteAgent
    }

    func delegationCount(in calls: [ToolCall]) -> Int { calls.count { functions[$0.name]?.isAgent == true } }

    /// Runs the work of a tool call, optionally while listening for a stop signal. Returns `nil` if the call
    /// was stopped or denied.
    typealias Supervisor =
        @Sendable (
            inout Workflow<Definition>,
            @escaping @Sendable (inout Workflow<Definition>) async throws -> ToolOutput
        ) async throws -> ToolOutput?

    /// Runs a tool call and stores its result. If the call fails, compensates its steps and stores an error
    /// result.
    ///
    /// This must be the last operation in its workflow scope.
    /// - Returns: The result, or `nil` if a deploy has changed the tool and its history was skipped.
    func run(
        _ site: ToolCallContext<Definition>, in workflow: inout Workflow<Definition>,
        supervisor: Supervisor = { try await $1(&$0) }
    ) async throws -> ToolOutput? {
        do {
            return try await workflow.withDerivedKeys(from: "\(site.call.name) \(site.call.arguments)") {
                try await execute(site, in: &$0, supervisor: supervisor)
            }
        } catch {
            reviewUnfinished(site.call, in: workflow)
            throw error
        }
    }

    private func execute(
        _ site: ToolCallContext<Definition>, in workflow: inout Workflow<Definition>, supervisor: Supervisor
    ) async throws -> ToolOutput? {
        let call = site.call
        let endDelegation = functions[site.call.name]?.endDelegation
        var prepared = site
        if endDelegation != nil { prepared.delegationID = workflow.unrecordedUUID() }
        let site = prepared
        let recorded = try await workflow.remainingOperations()
        let hasBegun = ["tool", "tool-or-stop", "call", "tool-changed"].contains { recorded[$0] != nil }
        let execution: ToolFunction<Definition>.Execution
        do {
            execution = try bind(call, isNew: !hasBegun)
        } catch {
            if hasBegun { return try await abandon(site, recorded, in: &workflow) }
            return try await fail(ToolOutput(error: "\(error)"), site, in: &workflow)
        }
        let hasSameKind =
            site.workflowKind == nil || !isWorkflow(call) || site.workflowKind == workflowKind(of: call)
        let wasWorkflow = recorded["call"] != nil
        let beganInSameForm = hasBegun && isWorkflow(call) == wasWorkflow
        guard hasSameKind, recorded.isEmpty || (beganInSameForm && canReplay(call, recorded)) else {
            return try await abandon(site, recorded, in: &workflow)
        }
        let work: @Sendable (inout Workflow<Definition>) async throws -> ToolOutput = { scope in
            if hasBegun, case let inner = try await scope.remainingOperations(), !canReplay(call, inner) {
                return try await abandon(site, inner, in: &scope) ?? .toolChanged
            }
            return try await execution(&scope, site)
        }
        guard isWorkflow(call) else {
            do {
                if let output = try await supervisor(&workflow, work) { return output }
                return try await fail(.stopped, site, in: &workflow)
            } catch let failure as StepFailure {
                workflow.logToolFailure(failure, of: call)
                let visible = ChatFailure(toolCallError: failure)
                let output = ToolOutput(visible, mayHaveHadEffect: failure.isOutcomeUnknown)
                return try await fail(output, site, in: &workflow)
            }
        }
        // Store the result inside the `attempt`, so that the tool's steps are compensated if and only if no
        // result is stored.
        let start = workflow.now
        let result = try await workflow.attempt("call", rollback: true) { scope in
            let output = try await supervisor(&scope, work)
            let store: @Sendable (inout Turn<Definition>) throws -> ToolOutput = { turn in
                guard let output else { throw ToolError(ToolOutput.stopped.content) }
                try site.storeOrThrow(output, in: &turn)
                TraceSpan.startToolCall(call, elapsed: turn.now.since(start))?.end()
                return output
            }
            guard site.key != nil else { return try await scope.turn("result", store) }
            // A chat's transcript outlives a rollback of the run, so the same record discards the rollbacks.
            return try await FinalTurn.run("result", in: &scope, store)
        }
        let failure: ChatFailure
        switch result {
        case .success(let output): return output
        case .failure(let error): failure = ChatFailure(toolCallError: error)
        }
        try await endDelegation?(&workflow, site)
        let output = try await errorResult(of: call, after: failure, in: workflow)
        return try await fail(output, site, since: start, in: &workflow)
    }

    /// Returns the result of a workflow tool that has failed, and whose compensation has ended.
    private func errorResult(
        of call: ToolCall, after failure: ChatFailure, in workflow: borrowing Workflow<Definition>
    ) async throws -> ToolOutput {
        // A sub-agent's finished calls can stay in effect, and the caller's model has not seen them.
        if functions[call.name]?.isAgent == true { return ToolOutput(failure, mayHaveHadEffect: true) }
        let owesRollbacks: Bool = try await ScopeEffects.oweRollbacks(in: workflow)
        let hasWarning: Bool = failure.text.hasSuffix(ToolOutput.effectWarning)
        return ToolOutput(failure, mayHaveHadEffect: owesRollbacks && !hasWarning)
    }

    /// Returns whether the recorded operations of a call are compatible with the tool's current kind.
    private func canReplay(_ call: ToolCall, _ recorded: [String: RemovedOperation]) -> Bool {
        recorded["tool-changed"] == nil && [nil, functions[call.name]?.operation].contains(recorded["tool"])
    }

    /// Skips the history of a call that the current code cannot replay. A stored result is kept.
    private func abandon(
        _ site: ToolCallContext<Definition>, _ recorded: [String: RemovedOperation],
        in workflow: inout Workflow<Definition>
    ) async throws -> ToolOutput? {
        if recorded["tool-changed"] == nil, functions[site.call.name] != nil {
            let reason = "the tool \"\(site.call.name)\" has changed, so a call in progress is abandoned"
            workflow.reportFinding?(DeployFinding(reason, .undecided(site.call.name)))
        }
        if recorded["call"] != nil {
            // This precedes the skip, which would owe the rollbacks without naming the tool.
            try await ScopeEffects.abandonRollbacks(
                in: workflow, because: "the tool \"\(site.call.name)\" was changed or removed")
        }
        try await workflow.skip(recorded.filter { !$0.key.hasPrefix("tool-changed") })
        // `Rollbacks.canReplay` recognizes this name, so that no command offers to retry skipped rollbacks.
        try await workflow.turn("tool-changed") { turn in
            _ = try site.store(&turn, .toolChanged)
            if let key = site.key { try turn.releaseGrants(of: key) }
        }
        // Recorded runs have this entry, with which earlier releases discarded the rollbacks.
        if recorded["call"] != nil { try await ScopeEffects.checkpoint("tool-changed-final", in: workflow) }
        return nil
    }

    /// Reports to a deploy check if the current tools cannot run a call. In such a check, the replay of an
    /// unfinished call throws.
    func reviewUnfinished(_ call: ToolCall, in workflow: borrowing Workflow<Definition>) {
        guard let report = workflow.reportFinding else { return }
        do {
            _ = try bind(call, isNew: true)
        } catch {
            let subject = "a call of the tool \"\(call.name)\" in an unfinished answer"
            // The model may have made a call that no release can run.
            report(DeployFinding("\(subject) cannot run: \(error)").identified(by: subject + call.arguments))
        }
    }

    private func bind(_ call: ToolCall, isNew: Bool) throws(ToolError) -> ToolFunction<Definition>.Execution {
        guard let function = functions[call.name] else {
            let names = definitions.map(\.name).joined(separator: ", ")
            throw ToolError("There is no tool named \"\(call.name)\". The available tools are: \(names).")
        }
        do {
            if isNew, !call.isTruncated || RawJSON(parsing: call.arguments) != nil {
                try function.validate(call.arguments)
            }
            return try function.bind(call)
        } catch { throw ToolError("Invalid arguments: \(error).") }
    }

    /// Stores an error result for a call. For a workflow tool, pass its `start` time to record its span;
    /// other tools record their own spans.
    private func fail(
        _ output: ToolOutput, _ site: ToolCallContext<Definition>, since start: Timestamp? = nil,
        in workflow: inout Workflow<Definition>
    ) async throws -> ToolOutput {
        try await workflow.turn("error") { turn in
            _ = try site.store(&turn, output)
            if !site.delegationID.isEmpty { try turn.releaseGrant(site.delegationID) }
            if let start {
                TraceSpan.startToolCall(site.call, elapsed: turn.now.since(start))?.end(error: "ToolError")
            }
        }
        return output
    }
}

extension Workflow {
    fileprivate mutating func skip(_ operations: [String: RemovedOperation]) async throws {
        for (name, operation) in operations.sorted(by: { $0.key < $1.key }) {
            try await removed(name, was: operation, abandoningAttempt: true)
        }
    }
}
