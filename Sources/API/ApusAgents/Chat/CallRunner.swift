import Apus
import ApusModels

/// Runs the tool calls of one step of a chat in parallel, each after its approval.
struct CallRunner<Definition: ChatAgent>: Sendable {
    private typealias Work = @Sendable (inout Workflow<Definition>) async throws -> ToolOutput

    let toolbox: Toolbox<Definition>
    /// Whether each tool call must listen for its own stop signal. It is false if the caller already listens
    /// for one.
    let watchesForStop: Bool
    let origin: PromptOrigin?

    func run(_ calls: [PendingCall], in workflow: inout Workflow<Definition>) async throws {
        // Run a single call directly, which saves the commit that starting branches would need.
        guard calls.count > 1 else { return try await run(calls[0], delegations: 1, in: &workflow) }
        let delegations = toolbox.delegationCount(in: calls.map(\.call))
        try await workflow.fanOut("calls", over: calls) { branch, call in
            try await run(call, delegations: delegations, in: &branch)
            return NoOutput()
        }
    }

    private func run(
        _ pending: PendingCall, delegations: Int, in workflow: inout Workflow<Definition>
    ) async throws {
        let key = pending.key
        do {
            guard try await obtainApproval(for: pending, &workflow) else { return }
        } catch {
            toolbox.reviewUnfinished(pending.call, in: workflow)
            throw error
        }
        let site = ToolCallContext<Definition>(
            call: pending.call, delegationCount: delegations, key: key, workflowKind: pending.workflowKind,
            origin: origin
        ) {
            turn, output in
            let changes = try turn.db.executeSecurely(
                """
                UPDATE agent_calls SET state = \(output.isError ? ToolUse.State.failed : .succeeded),
                    output = \(output.publicContent)
                WHERE \(key.condition) AND state = 'running'
                """)
            guard changes.changedRows > 0 else { return false }
            if output.isWithheld == true { try WithheldErrors(db: turn.db).store(output.content, of: key) }
            try CallDetails(files: output.files).store(for: key, in: turn.db)
            try turn.publishChange(of: key.message)
            return true
        }
        let output = try await toolbox.run(site, in: &workflow) { [watchesForStop] scope, work in
            watchesForStop ? try await Self.runUntilStopped(key, work, &scope) : try await work(&scope)
        }
        // The result's turn discards the call's rollbacks, except in the histories of earlier releases. The
        // checkpoint covers those, and those releases expect it after any call with this flag.
        guard pending.runsInAnswerLoop, output != nil else { return }
        try await ScopeEffects.checkpoint("result-stored", in: workflow)
    }

    /// Waits for a call's approval if it needs one, and returns whether the call may run.
    ///
    /// Another release may have planned the call, so the current tools also decide until it has begun (A77).
    private func obtainApproval(
        for pending: PendingCall, _ workflow: inout Workflow<Definition>
    ) async throws -> Bool {
        if pending.needsApproval { return try await waitForApproval(pending.key, &workflow) }
        let recorded = try await workflow.remainingOperations()
        let waits = recorded.isEmpty ? toolbox.needsApproval(pending.call) : recorded["approval"] != nil
        guard waits else { return true }
        // A crash can hide a step's first attempt, whose idempotency key the approved attempt must reuse.
        return try await UnchangedKeys.run(in: &workflow) { try await waitForApproval(pending.key, &$0) }
    }

    /// Waits until a tool call is approved, denied or stopped, and returns whether it may run. Signals only
    /// wake the run; the decision is read from the database.
    private func waitForApproval(_ key: CallKey, _ workflow: inout Workflow<Definition>) async throws -> Bool
    {
        try await workflow.loop("approval") { loop in
            let state: ToolUse.State? = try await loop.turn("read") { turn in
                try turn.requireApproval(of: key)
                return try Transcript(db: turn.db).call(key)?.state
            }
            guard state == .awaitingApproval else { return .done(state == .running) }
            _ = try await loop.next("wait", from: \.chat.signals) {
                $0 == .callDecided(id: key.id) || $0 == .callStopped(id: key.id)
            }
            return .again
        }
    }

    private static func runUntilStopped(
        _ key: CallKey, _ work: @escaping Work, _ workflow: inout Workflow<Definition>
    ) async throws -> ToolOutput? {
        let isStop: @Sendable (ChatSignal) -> Bool = { $0 == .callStopped(id: key.id) }
        let outcome = try await workflow.run("tool-or-stop", until: \.chat.signals, where: isStop) {
            branch -> ToolOutput in
            do {
                return try await work(&branch)
            } catch let failure as BranchesFailed {
                throw ChatFailure(failure).toolError
            }
        }
        guard case .finished(let output) = outcome else { return nil }
        return output
    }
}
