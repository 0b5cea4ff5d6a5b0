import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusProtocol
import ApusWorkflowCore
import Logging

/// Continues a run that has failed or stalled, and retries the rollbacks that its actor owes.
struct RecoveryCommands {
    let commands: RunCommands

    private var run: RunComponents { commands.run }
    private var request: RunCommands.Request { commands.request }
    private var host: any RunHost { run.host }
    private var shared: SharedRunState { run.shared }
    private var reset: RunReset { RunReset(run: run) }
    private var status: StoredRunStatus { shared.core.record.status }
    private var acceptsInputs: Bool { request.steering.options.contains(.acceptInputs) }
    private var isPreview: Bool { request.steering.isPreview }
    private var isQuarantined: Bool { shared.core.record.parking != nil }
    private var rollbacks: Rollbacks { Rollbacks(in: shared.core.history) }

    // MARK: Recovering

    /// Ends a quarantine, retries the failed rollbacks that a replay can reach, and then retries the
    /// operation that stopped the run.
    /// - Parameters:
    ///   - resume: Records a change, ends any quarantine, and replays the run.
    ///   - repeatDoubts: Performs a plan that repeats operations in doubt.
    func recover(
        resume: (RunChange) -> Void,
        repeatDoubts: (RunPlan) throws -> RunCommandResult
    ) throws -> RunCommandResult {
        if status.hasEnded { try RunExecution(run: run).loadHistory() }
        let stored: StoredRun = try run.plans.storedRun()
        var plan: RunPlan = stored.plan(
            .recover(by: request.steering.by, repeating: request.steering.repeats))
        if !plan.repeatedDoubts.isEmpty { return try repeatDoubts(plan) }
        // A changed input ends a retry of owed rollbacks without a stall, so the option also applies to them.
        if acceptsInputs, plan.awaited.isEmpty { return endStallByInput(resume: resume) }
        if status.hasEnded, shared.core.record.forbidsRepetition(by: request.steering) {
            if !plan.awaited.isEmpty || isQuarantined {
                // Only retry the rollbacks, and end the quarantine.
                plan = RunPlan(retryingRollbacksOf: plan)
            } else {
                let repetition: RunCommands.Request.Repetition =
                    stored.isContinuableChild ? .continuesAtFailure : .repeatsWork
                if let result = try request.checkRepetition(repetition) { return result }
            }
        }
        if let refusal = PlanText(plan).refusal(given: rollbacks) {
            guard case .inDoubt? = plan.refusal, request.steering.isBulk else { throw refusal }
            return .skipped(reason: "an operation is in doubt, and --repeat does not name it")
        }
        let hazards: Hazards = hazards(of: plan)
        if !isPreview {
            try hazards.refuse(request.steering, at: host.address, alternatives: completions(of: plan))
        }
        if retriesOnlyDeferredRollbacks(plan) { return retryDeferredRollbacks(plan, hazards) }
        let clauses: [String] = releaseClauses + describe(plan)
        guard !clauses.isEmpty else { return try finishWithoutReopening(plan) }
        let detail: String = clauses.joined(separator: "; ") + consequences(of: plan)
        // Like a restart, a retry must not interrupt a step that has only one attempt.
        let check = { if !plan.awaited.isEmpty { try commands.requireInterruptibleSteps() } }
        if isPreview { return commands.preview(detail, of: plan, hazards: hazards, check: check) }
        try check()
        let failures: RunChange = plan.recovery == nil ? RunChange() : reset.failLeftoverRequests()
        var operations: [TurnOperation] = try plan.recovery.map(apply) ?? []
        operations += allowChangedCalls(of: plan.awaited)
        let repeated: [WorkflowCore.Node] = repeatedRollbacks
        if !plan.awaited.isEmpty { retry(plan.awaited) }
        renewKeys(of: repeated)
        if acceptsInputs { shared.core.acceptRecordedInputs() }
        resume(request.recordCommand(detail) + failures + RunChange(operations: operations))
        return .recorded
    }

    /// Returns the hazards of a plan that continues the run. An ordinary step keeps its key, and has none.
    func hazards(of plan: RunPlan) -> Hazards {
        var hazards = Hazards(accepting: request.steering.repeats)
        hazards.add("these steps may have taken effect", plan.repeatedEffects)
        hazards.add(
            "the actions of these calls may have made changes before they failed, and start over",
            request.actions.changedCalls(in: plan, of: shared.core.history))
        if plan.recovery != nil { hazards.addContinuation(of: plan, shared.core.record) }
        return hazards
    }

    private func completions(of plan: RunPlan) -> [Remedy] {
        plan.repeatedEffects.prefix(PlanText.listedMax).map { step in
            let options: [String] = Remedy.option("--step", step.description) + ["--result", "@result.json"]
            return Remedy(
                "If \"\(step)\" has taken effect, record its result", "runs complete", options: options,
                at: host.address)
        }
    }

    /// Returns the operations that let rollbacks resend the calls that failed after a change.
    private func allowChangedCalls(of retried: [RollbackReference]) -> [TurnOperation] {
        let recorder = RunRecorder(host, shared)
        let calls: [Rollbacks.Call] = retried.compactMap(rollbacks.node).flatMap(rollbacks.calls)
        return calls.compactMap { call in
            guard var error = call.state.changedFailure else { return nil }
            error.followsChange = false
            let reply: [UInt8] = ReplyRecord.encode(.failure(error))
            return recorder.addEntry(.call(call.sent, deadline: nil, .answered(reply)), at: call.node)
        }
    }

    private func retriesOnlyDeferredRollbacks(_ plan: RunPlan) -> Bool {
        guard plan.recovery == nil, !plan.awaited.isEmpty, !status.isSuspended, !isQuarantined, !acceptsInputs
        else { return false }
        return plan.awaited.allSatisfy { rollbacks.node(of: $0).map(rollbacks.isDeferred) == true }
    }

    /// Ends the delay of the background retries, which neither interrupts nor blocks the workflow.
    private func retryDeferredRollbacks(_ plan: RunPlan, _ hazards: Hazards) -> RunCommandResult {
        let detail: String =
            "the rollback of \(PlanText.list(plan.awaited.map(\.operation))) \(will) be retried in the "
            + "background" + consequences(of: plan)
        if isPreview { return hazards.preview(detail, PlanText(plan).totals) }
        let repeated: [WorkflowCore.Node] = repeatedRollbacks
        run.deferredRetries.cancelAttempt(among: repeated)
        renewKeys(of: repeated)
        run.deferrals.retryNow()
        host.record(request.recordCommand(detail))
        return .recorded
    }

    /// Responds to `recover` if it has nothing to reopen.
    private func finishWithoutReopening(_ plan: RunPlan) throws -> RunCommandResult {
        let owed: [OwedWork] = try run.ledger.items.work()
        let isRetrying: Bool = owed.compactMap { rollbacks.node(of: $0.rollback) }.contains(
            where: rollbacks.isPending)
        let expired: [WorkflowCore.Node] = rollbacks.withExpiredKey
        if !expired.isEmpty, rollbacks.begun.allSatisfy(expired.contains) {
            return .unchanged(detail: "nothing can be retried" + consequences(of: plan))
        }
        if isRetrying { return try commands.retryNow() }
        if let result = try commands.retryChildRollbacks() { return result }
        guard plan.owed.isEmpty else {
            return .unchanged(detail: "nothing can be retried" + PlanText(plan).recoveryConsequences)
        }
        return .unchanged(detail: "the run is \(status.name) and does not need recovery")
    }

    /// Makes failed rollbacks pending again, and makes the next replay run them.
    func retry(_ failed: [RollbackReference]) {
        let continuesRollback: Bool = shared.core.record.isRollingBackWholeRun
        if !shared.core.isClosed, request.hasCode { shared.core.updateStatus() }
        run.interruptions.suspend()
        run.ledger.adoptEarlierFailures()
        run.ledger.reopen(failed)
        let ids = Set(failed.map(\.id))
        if var command = shared.core.record.pendingCommand {
            command.rollbacks.formUnion(ids)
            shared.core.postpone(command, at: host.now)
            shared.core.resume(at: host.now)
        } else if continuesRollback {
            shared.core.reopenRollback(at: host.now)
        } else {
            let command = PendingCommand(.resume(SavedStatus(of: shared.core.record)), after: ids)
            shared.core.postpone(command, at: host.now)
        }
    }

    private func endStallByInput(resume: (RunChange) -> Void) -> RunCommandResult {
        let isStalled: Bool = shared.core.record.isStalledByInput
        var clauses: [String] = releaseClauses
        if isStalled { clauses.append("the run \(will) continue with the recorded inputs of its steps") }
        guard !clauses.isEmpty else {
            return .unchanged(
                detail: "the run is not known to be stalled by a changed input; use `recover` alone")
        }
        let detail: String = clauses.joined(separator: "; ")
        if isPreview { return .previewed(detail: detail) }
        if isStalled {
            shared.core.acceptRecordedInputs()
            shared.core.resume(at: host.now)
            host.report(.unstalled)
        }
        resume(request.recordCommand(detail))
        return .recorded
    }

    func apply(_ recovery: RunRecovery) throws -> [TurnOperation] {
        // Only a run that has ended has dead-lettered its messages and closed its streams.
        guard status.hasEnded else { return reset.apply(recovery) }
        let extended: RunRecovery = reset.recallingDeadLetters(for: recovery)
        try reset.resumeStreams(for: extended)
        // A recovery repeats no start, and its replay registers the children again.
        shared.core.removeEndingChildren()
        return reset.apply(extended)
    }

    // MARK: Expired keys

    /// The rollbacks whose expired keys the request sends again.
    private var repeatedRollbacks: [WorkflowCore.Node] {
        rollbacks.withExpiredKey(namedIn: request.steering.repeats)
    }

    private func renewKeys(of nodes: [WorkflowCore.Node]) {
        run.ledger.renewKeys(of: nodes, noting: request.steering.describe("repeated").prefix(bytes: 1_024))
    }

    // MARK: Describing the outcome

    private func consequences(of plan: RunPlan) -> String {
        let expired: [RollbackReference] = rollbacks.withExpiredKey.map(rollbacks.reference)
        let names: [String] = request.steering.repeats
        let repeated: String? = PlanText.clause(
            "these rollbacks \(will) send an expired key again, and may take effect twice",
            expired.filter { $0.isNamed(in: names) }.map(\.path))
        let withheld: String? = PlanText.clause(
            "these rollbacks do not send their expired key unless --repeat names them",
            expired.filter { !$0.isNamed(in: names) }.map(\.path))
        return PlanText.joined([repeated, withheld]) + PlanText(plan).recoveryConsequences
    }

    private func describeRetry(of failed: [RollbackReference]) -> String {
        let inputs: String = acceptsInputs ? " with the recorded inputs" : ""
        var text: String =
            "the rollback of \(PlanText.list(failed.map(\.operation))) \(will) be retried\(inputs)"
        // A skip can have ended a stall, so the status does not show that the code is incompatible.
        if failed.compactMap(rollbacks.node).contains(
            where: SkippedIterations(in: shared.core.history).contains)
        {
            text += " if the code can replay it; check the outcome with `runs owed`"
        }
        guard shared.core.record.isExecuting else { return text }
        let steps = InterruptedSteps(in: shared.core.entriesIfInterrupted(at: host.now))
        guard !steps.entries.isEmpty else { return text }
        let lineage: RunLineage = shared.core.record.lineage
        return text + steps.summary(runName: host.runName(lineage), lineage: lineage)
            + "; their next attempts use the same keys"
    }

    private var will: String { isPreview ? "would" : "will" }

    private var releaseClauses: [String] {
        isQuarantined ? ["the actor \(isPreview ? "would be" : "was") released"] : []
    }

    /// Lists the work that the plan of `recover` retries.
    private func describe(_ plan: RunPlan) -> [String] {
        let retries: [String] = plan.awaited.isEmpty ? [] : [describeRetry(of: plan.awaited)]
        guard let recovery = plan.recovery else { return retries }
        if !recovery.reopenedPaths.isEmpty { return retries + [describe(recovery)] }
        return retries.isEmpty ? [replayDescription] : retries
    }

    /// Describes a recovery that has no operation to retry, and so helps only if the code has changed.
    private var replayDescription: String {
        guard status == .failed else {
            return "the run \(will) replay its history, and stalls again unless the cause is fixed"
        }
        return """
            no operation is retried: the run \(will) replay its history, which helps only if its code was \
            fixed; otherwise use `restart --rollback`, or `rewind` to the first operation that must run again
            """
    }

    private func describe(_ recovery: RunRecovery) -> String {
        let paths = recovery.reopenedPaths
        let quoted = PlanText.list(paths)
        let commits = paths.filter(recovery.reopenedCommits.contains)
        if commits.count == paths.count { return "the run \(will) retry only the commit of \(quoted)" }
        let exception = commits.isEmpty ? "" : ", but only the commit of \(PlanText.list(commits))"
        return "the run \(will) retry \(quoted)\(exception)"
    }
}
