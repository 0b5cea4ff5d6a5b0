import Apus
import ApusBase
import ApusModels

extension Tool {
    /// A tool that gives a task to a chat of another kind, and returns that chat's answer.
    ///
    /// The other chat's model calls count against `budget` and against the budgets of its callers. Parallel
    /// calls divide the remaining budget equally. If the calling answer is stopped, the other one is too.
    /// - Parameters:
    ///   - name: Up to 64 ASCII letters, digits, underscores and hyphens.
    ///   - description: Tells the model when to use the tool.
    ///   - kind: The other chat's kind, as a key path into the registry. It must be a ``SubAgent``.
    ///   - key: The other chat's key. By default, each call creates a new chat.
    ///   - budget: The most that one call may use.
    public static func agent<R: Registry, Other: SubAgent>(
        _ name: String, _ description: String, kind: any KeyPath<R, Other> & Sendable, key: String? = nil,
        budget: Budget = .default
    ) -> Tool where Other.Actions: ChatActionGroup, Other.Actions.Definition == Other {
        agent(name, description, kind: kind, key: key, budget: budget, sharesApprovals: false)
    }

    /// Creates a tool that delegates a task to another chat, optionally letting this chat's users approve
    /// that chat's tool calls.
    ///
    /// If `sharesApprovals` is true, an authenticated user can approve or deny those calls without access to
    /// the other chat. The `mayDecide` methods of both chats still apply.
    public static func agent<R: Registry, Other: SubAgent>(
        _ name: String, _ description: String, kind: any KeyPath<R, Other> & Sendable, key: String? = nil,
        budget: Budget = .default, sharesApprovals: Bool
    ) -> Tool where Other.Actions: ChatActionGroup, Other.Actions.Definition == Other {
        let schema = TypedSchema(SubAgentInput.self)
        let delegation = Delegation<Definition, R, Other>(
            kind: kind, key: key, budget: budget, sharesApprovals: sharesApprovals)
        var function = ToolFunction<Definition>(
            ToolDefinition(name: name, description: description, inputSchema: schema.json), isWorkflow: true,
            approval: false, decode: { try schema.decode($0) },
            execute: { workflow, input, site in
                try await workflow.runToolBranch(name, site) {
                    try await delegation.ask(input.task, site, &$0)
                }
            })
        function.isAgent = true
        function.endDelegation = { workflow, site in
            guard let input = try? schema.decode(site.call) else { return }
            try await delegation.stop(input.task, site, &workflow)
        }
        return Tool(content: .function(function))
    }
}

/// Starts and stops the task of a sub-agent in another actor. The budget grant and the sub-agent's prompt
/// share one ID.
private struct Delegation<Definition: DurableActor, R: Registry, Other: SubAgent>: Sendable
where Other.Actions: ChatActionGroup, Other.Actions.Definition == Other {
    /// The timeout of each request that stops a sub-agent, which may be parked or busy with other prompts.
    private static var stopTimeout: Duration { .seconds(30) }

    let kind: any KeyPath<R, Other> & Sendable
    let key: String?
    let budget: Budget
    let sharesApprovals: Bool

    func ask(
        _ task: String, _ site: ToolCallContext<Definition>, _ workflow: inout Workflow<Definition>
    ) async throws -> String {
        let id = site.delegationID
        let addLink: @Sendable (inout Turn<Definition>, String) throws -> Void = { turn, scope in
            let address = try ActorAddress.of(kind, [key ?? id])
            try turn.add(
                SubAgentLink(
                    address: "\(address)", scope: scope, call: site.key, sharesApprovals: sharesApprovals),
                id: id)
        }
        // A chat ends its own calls with `stop`. A call of `generate` can be in a branch or a run that is
        // cancelled, where only a rollback still runs.
        let abandon: @Sendable (inout Turn<Definition>) throws -> Void = { try $0.abandonTask(id) }
        let grant = try await workflow.reserveBudget(
            "reserve", upTo: budget, id: id, shares: site.delegationCount, granted: addLink,
            rollback: site.key == nil ? abandon : nil)
        let prompt = Prompt(task, id: id, budget: grant.budget)
        let answer = try await workflow.request("ask", prompt, to: \.chat.prompts, of: kind, key ?? id)
        // Discard the rollback, which a loop would otherwise keep, and owe once it is pruned.
        try await FinalTurn.run("settle", in: &workflow) { turn in
            try UsageLedger(db: turn.db).settle(grant: id, answer.usage)
            if let call = site.key { try turn.refreshRelayedCalls(of: id, beside: call) }
        }
        guard answer.status == .completed else {
            throw ToolError(answer.error ?? "the sub-agent's answer was \(answer.status)")
        }
        return answer.text
    }

    /// Stops the sub-agent and charges its usage. If the sub-agent does not respond in time, the grant stays
    /// reserved and the caller must release it.
    func stop(
        _ task: String, _ site: ToolCallContext<Definition>, _ workflow: inout Workflow<Definition>
    ) async throws {
        let id = site.delegationID
        let timeout = Self.stopTimeout
        let reserved: Budget? = try await workflow.turn("grant") {
            try UsageLedger(db: $0.db).grantBudget(id)
        }
        guard let reserved else { return }
        let prompt = Prompt(task, id: id, budget: reserved)
        let key = key ?? id
        do {
            // Submit the prompt first: it may still be in the queue, where `stop` cannot find it.
            guard
                try await workflow.call("submit", kind, key, within: timeout, action: { $0.prompt(prompt) })
                    != nil
            else { return }
            _ = try await workflow.call("stop", kind, key, within: timeout) { $0.stop(.init(id: id)) }
            let answer = try await workflow.request(
                "stopped", prompt, to: \.chat.prompts, of: kind, key, within: timeout)
            guard let answer else { return }
            try await workflow.settleBudget(
                "settle", BudgetGrant(id: id, budget: reserved), usage: answer.usage)
        } catch is ActorError {}
    }
}
