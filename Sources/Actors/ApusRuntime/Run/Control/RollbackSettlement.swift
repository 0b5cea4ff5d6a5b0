import Apus
import ApusBase
import ApusProtocol
import ApusWorkflowCore
import Logging

/// Settles the rollbacks that an operator has performed by hand, and that no step is executing (W158).
struct RollbackSettlement {
    typealias Node = WorkflowCore.Node

    /// The number of rollbacks that one command resolves.
    private static let resolvedCountMax: Int = 1_000

    let commands: RunCommands

    private var run: RunComponents { commands.run }
    private var request: RunCommands.Request { commands.request }
    private var steering: Steering { request.steering }
    private var host: any RunHost { run.host }
    private var shared: SharedRunState { run.shared }
    private var record: RunRecord { shared.core.record }
    private var rollbacks: Rollbacks { Rollbacks(in: shared.core.history) }

    // MARK: Completing

    /// Records that the effect of an operation is reversed, and then changes the actor's state as the
    /// rollback would have done.
    func complete(_ reference: RollbackReference, with json: Payload?) throws -> RunCommandResult {
        let subject: String = "the rollback of \"\(reference.operation)\""
        guard json == nil || json == Payload.null else {
            throw ActorError.validation("\(subject) returns nothing; omit the result", field: "result")
        }
        guard let node = rollbacks.node(of: reference), rollbacks.canReplay(node) else {
            throw ActorError.notRecoverable(
                """
                a replay cannot reach \(subject), so its changes to the actor's state cannot run; use \
                `resolve --id \(reference.id)`, and correct the state yourself
                """)
        }
        let outcome: String = "\(subject) \(steering.isPreview ? "would be" : "was") completed"
        let hasCommitted: Bool = !rollbacks.calls(of: node).isEmpty
        switch shared.core.history.parent(of: node).flatMap(shared.core.history.recordedOperation) {
        case _ where hasCommitted:
            return try end([reference], outcome + "; its calls to other actors are not repeated")
        case .step(.completed, _, _, _)?:
            return try commit(reference, at: node, outcome + "; only its `rollbackCommit:`, if any, runs")
        case .turn?: return try commit(reference, at: node, outcome + "; its turn runs")
        case .step?: return try end([reference], outcome)
        case let operation:
            let code: String = operation?.startsChild == true ? "the child's rollbacks" : "its turn"
            return try end([reference], outcome + " without running \(code), which `recover` would run")
        }
    }

    /// Replays the run to apply the part of a rollback that changes the actor's state.
    private func commit(
        _ reference: RollbackReference, at node: Node, _ outcome: String
    ) throws -> RunCommandResult {
        // Only `resume` continues a paused rollback, or a paused command.
        let staysPaused: Bool = record.status == .paused && record.failure != nil
        let condition: String = staysPaused ? " when you resume the run" : " next"
        let detail: String = outcome + condition + ", and `runs owed` lists it if that fails" + interruptions
        func claim() throws {
            try commands.requireInterruptibleSteps()
            try request.claimActor(true)
        }
        if steering.isPreview { return commands.preview(detail, of: nil, check: claim) }
        try claim()
        if staysPaused {
            run.ledger.adoptEarlierFailures()
            shared.core.awaitRollback(reference.id)
        } else {
            RecoveryCommands(commands: commands).retry([reference])
        }
        run.ledger.confirmEffect(at: node, noting: decision("completed"))
        if staysPaused {
            host.record(request.recordCommand(detail))
        } else {
            host.report(.unstalled)
            commands.replay(detail)
        }
        return .recorded
    }

    private var interruptions: String {
        guard record.isExecuting else { return "" }
        let steps = InterruptedSteps(in: shared.core.entriesIfInterrupted(at: host.now))
        guard !steps.entries.isEmpty else { return "" }
        return steps.summary(runName: host.runName(record.lineage), lineage: record.lineage)
            + "; their next attempts use the same keys"
    }

    // MARK: Failing

    /// Ends the attempts of a pending rollback, which is then owed.
    func fail(_ reference: RollbackReference, plan: RunPlan) throws -> RunCommandResult {
        let subject: String = "the rollback of \"\(reference.operation)\""
        guard !plan.abandoned.isEmpty else {
            return .unchanged(detail: "\(subject) has already failed, and is owed")
        }
        let detail: String =
            "\(subject) \(steering.isPreview ? "would fail" : "has failed"); it is then owed"
            + "; the outcome of its last attempt is unknown"
        return try apply(to: [reference], detail, plan: plan) {
            run.ledger.abandon([reference], because: decision("failed"))
        }
    }

    // MARK: Resolving

    /// Records that an operator has reversed an operation by hand, without running any code.
    /// - Parameter id: The ID of a rollback that is owed or being retried, or nil for all of them.
    func resolve(_ id: UInt64?) throws -> RunCommandResult {
        guard steering.isPreview || !steering.reason.allSatisfy(\.isWhitespace) else {
            throw ActorError.validation("resolving a rollback requires a reason", field: "reason")
        }
        if record.status.hasEnded { try RunExecution(run: run).loadHistory() }
        let open: [RollbackReference] = try run.plans.runWithOwedRollbacks().unsettledRollbacks
        let matching: [RollbackReference] = open.filter { id == nil || $0.id == id }
        if let id, matching.isEmpty {
            let known: String = PlanText.joined([PlanText.clause("these rollbacks can be resolved", open)])
            return .unchanged(detail: "rollback \(id) is not owed" + known)
        }
        guard !matching.isEmpty else { return .unchanged(detail: "no rollback is owed") }
        let selected = Array(matching.prefix(Self.resolvedCountMax))
        let outcome: String = steering.isPreview ? "would be resolved" : "was \(decision("resolved"))"
        var detail: String = "the rollback of \(PlanText.list(selected)) \(outcome)" + skipped(by: selected)
        if selected.count < matching.count {
            detail += "; repeat the command for the other \(matching.count - selected.count)"
        }
        return try end(selected, detail, as: "resolved")
    }

    /// Describes the changes to the actor's state that `resolve` omits.
    private func skipped(by selected: [RollbackReference]) -> String {
        let skipping: [RollbackReference] = selected.filter { reference in
            rollbacks.node(of: reference).map(rollbacks.mayChangeState) ?? true
        }
        guard !skipping.isEmpty else { return "" }
        let completable: [HistoryPath] = skipping.filter(rollbacks.canRetry).map(\.path)
        let alternative: String? = PlanText.clause(
            "to apply them, use `complete` instead of `resolve`, with --step and the path", completable)
        return """
            ; this skips any `rollbackCommit:` or rollback turn of \
            \(PlanText.list(skipping.map(\.operation))), so their changes to the actor's state are not applied
            """ + PlanText.joined([steering.isPreview ? alternative : nil])
    }

    // MARK: Recording

    private func decision(_ action: String) -> String { steering.describe(action).prefix(bytes: 1_024) }

    /// Records rollbacks as done, without running any code.
    private func end(
        _ selected: [RollbackReference], _ detail: String, as action: String = "completed"
    ) throws -> RunCommandResult {
        try apply(to: selected, detail, plan: nil) {
            for reference in selected { run.ledger.resolve(reference, noting: decision(action)) }
        }
    }

    /// Previews or records `change`, and continues a run that waits for one of the rollbacks.
    private func apply(
        to selected: [RollbackReference], _ detail: String, plan: RunPlan?, change: () -> Void
    ) throws -> RunCommandResult {
        let isAwaited: Bool = selected.compactMap(rollbacks.node).contains(where: rollbacks.isPending)
        let endsStall: Bool = record.status == .stalled && record.failure != nil
        let replays: Bool = (record.isExecuting && isAwaited) || endsStall
        func claim() throws {
            guard replays else { return }
            try commands.requireInterruptibleSteps()
            try request.claimActor(true)
        }
        if steering.isPreview { return commands.preview(detail, of: plan, check: claim) }
        try claim()
        run.deferredRetries.cancelAttempt(among: selected.compactMap(rollbacks.node))
        if replays { run.interruptions.interrupt() }
        change()
        shared.core.updateCancellationDetail()
        host.logger.notice("\(host.address): \(detail)")
        guard replays else {
            host.record(request.recordCommand(detail))
            return .recorded
        }
        if endsStall {
            shared.core.resume(at: host.now)
            host.report(.unstalled)
        }
        commands.replay(detail)
        return .recorded
    }
}
