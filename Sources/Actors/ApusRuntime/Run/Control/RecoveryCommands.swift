import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusWorkflowCore
import Logging

/// Continues a run that has failed or stalled, and retries or resolves the rollbacks that its actor owes.
struct RecoveryCommands {
    /// The changes that reopen a run. The caller records them, and replays the run.
    typealias Reopening = (operations: [TurnOperation], detail: String)

    /// The number of rollbacks that one command resolves.
    private static let resolvedCountMax: Int = 1_000

    let commands: RunCommands

    private var run: RunComponents { commands.run }
    private var request: RunCommands.Request { commands.request }
    private var host: any RunHost { run.host }
    private var shared: SharedRunState { run.shared }
    private var reset: RunReset { RunReset(run: run) }
    private var status: StoredRunStatus { shared.core.record.status }
    private var acceptsInputs: Bool { request.steering.options.contains(.acceptInputs) }
    private var rollbacks: Rollbacks { Rollbacks(in: shared.core.history) }

    /// Returns the owed rollbacks, and loads the history if activation has not done so.
    private func loadOwed() throws -> [RollbackReference] {
        if status.hasEnded { try RunExecution(run: run).loadHistory() }
        return try run.plans.storedRun().allOwed.map(\.rollback)
    }

    // MARK: Recovering

    /// Retries the failed rollbacks that a replay can reach, and then the operation that stopped the run.
    /// - Returns: nil if there is neither.
    func recover() throws -> Reopening? {
        let unreachable: String = try describeUnreachable()
        let failed: [RollbackReference] = rollbacks.failed.filter(rollbacks.canReplay).map(
            rollbacks.reference)
        // A changed input ends a retry of owed rollbacks without a stall, so the option also applies to them.
        if acceptsInputs, failed.isEmpty || host.formatVersion < .v8 { return endStallByInput() }
        let recovery: RunRecovery?
        do throws(RecoveryRejection) {
            recovery = try planRecovery()
        } catch {
            guard !failed.isEmpty else { throw ActorError.notRecoverable(error.description + unreachable) }
            recovery = nil
        }
        let needed: FormatVersion = formatToRetry(isRecovered: recovery != nil)
        // If the format is too old for the rollbacks, the command still does its other work.
        let hasOtherWork: Bool = recovery != nil || shared.core.record.parking != nil
        let retries: Bool = !failed.isEmpty && (host.formatVersion >= needed || !hasOtherWork)
        var clauses: [String] = []
        if retries {
            guard host.formatVersion >= needed else {
                throw ActorError.upgradePending("retrying the rollback of this run", needs: needed)
            }
            // Like a restart, a retry must not interrupt a step that has only one attempt.
            _ = try commands.reasonToSkip(.restart)
            clauses.append(describeRetry(of: failed))
        }
        if let recovery, !recovery.reopenedPaths.isEmpty {
            clauses.append(Self.describe(recovery))
        } else if recovery != nil, !retries {
            clauses.append(try describeReplay())
        }
        guard !clauses.isEmpty else { return nil }
        let operations: [TurnOperation] = try recovery.map(apply) ?? []
        if retries { retry(failed) }
        if acceptsInputs { shared.core.acceptRecordedInputs() }
        return (operations, clauses.joined(separator: "; ") + unreachable)
    }

    /// Responds to `recover` if it has nothing to reopen.
    func finishWithoutReopening() throws -> RunCommandResult {
        if acceptsInputs {
            return .unchanged(
                detail: "the run is not known to be stalled by a changed input; use `recover` alone")
        }
        let unreachable: String = try describeUnreachable()
        let isRetrying: Bool = try loadOwed().compactMap(rollbacks.node).contains(where: rollbacks.isPending)
        if isRetrying { return try commands.retryNow() }
        guard unreachable.isEmpty else { return .unchanged(detail: "nothing can be retried" + unreachable) }
        return .unchanged(detail: "the run is \(status.name) and does not need recovery")
    }

    /// Whether the run has ended with a complete rollback, which a retry can simply continue.
    private var hasEndedWithRollback: Bool {
        status.hasEnded && shared.core.record.failure != nil
            && shared.core.history.lastRollback(under: .root) == nil
    }

    private func formatToRetry(isRecovered: Bool) -> FormatVersion {
        if !status.hasEnded, shared.core.record.failure != nil { return .v1 }
        guard hasEndedWithRollback, !isRecovered else { return .v8 }
        return status == .cancelled ? .v7 : .v1
    }

    /// Makes failed rollbacks pending again, and makes the next replay run them.
    func retry(_ failed: [RollbackReference]) {
        let continuesRollback: Bool = hasEndedWithRollback || shared.core.record.isRollingBackWholeRun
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

    private func endStallByInput() -> Reopening? {
        guard shared.core.record.isStalledByInput else { return nil }
        shared.core.acceptRecordedInputs()
        shared.core.resume(at: host.now)
        host.report(.unstalled)
        return ([], "the run will continue with the recorded inputs of its steps")
    }

    /// Plans the history changes that retry a failed run, or that reset the crash counts of a stalled run.
    private func planRecovery() throws(RecoveryRejection) -> RunRecovery? {
        switch status {
        case .failed:
            try shared.core.history.recovery(
                at: host.now.rawValue, isFailure: ReplyRecord.isFailure,
                isQueued: host.queues.mailbox.containsMessage)
        case .stalled: planCrashReset(at: host.now.rawValue)
        default: nil
        }
    }

    private func planCrashReset(at time: UInt64) -> RunRecovery {
        let person = request.steering.by.isEmpty ? "an operator" : request.steering.by
        let resetRecord = FailureRecord(type: "Recovered", message: "\(person) reset the step's attempts")
        return shared.core.history.resettingCrashes(
            at: time, type: RunCore.crashFailureType, by: resetRecord)
    }

    private func apply(_ recovery: RunRecovery) throws -> [TurnOperation] {
        // Only a run that has ended has dead-lettered its messages and closed its streams.
        guard status.hasEnded else { return reset.apply(recovery) }
        let extended: RunRecovery = reset.recallingDeadLetters(for: recovery)
        try reset.resumeStreams(for: extended)
        return reset.apply(extended)
    }

    // MARK: Resolving

    /// Records that an operator has reversed an operation by hand, and continues a run that waits for that.
    /// - Parameter id: The ID of a rollback that is owed or being retried, or nil for all of them.
    func resolve(_ id: UInt64?) throws -> RunCommandResult {
        guard request.steering.isPreview || !request.steering.reason.allSatisfy(\.isWhitespace) else {
            throw ActorError.validation("resolving a rollback requires a reason", field: "reason")
        }
        let owed: [RollbackReference] = try loadOwed()
        let open = Set(owed + rollbacks.begun.map(rollbacks.reference)).sorted { $0.id < $1.id }
        let matching: [RollbackReference] = open.filter { id == nil || $0.id == id }
        if let id, matching.isEmpty {
            let known: String = PlanText.joined([PlanText.clause("these rollbacks can be resolved", open)])
            return .unchanged(detail: "rollback \(id) is not owed" + known)
        }
        guard !matching.isEmpty else { return .unchanged(detail: "no rollback is owed") }
        let selected = Array(matching.prefix(Self.resolvedCountMax))
        let subject: String = "the rollback of \(PlanText.list(selected))"
        if request.steering.isPreview { return .previewed(detail: "\(subject) would be resolved") }

        let isRunning: Bool = !status.hasEnded && !status.isSuspended
        let isAwaited: Bool = selected.compactMap(rollbacks.node).contains(where: rollbacks.isPending)
        let endsStall: Bool = status == .stalled && shared.core.record.failure != nil
        let replays: Bool = (isRunning && isAwaited) || endsStall
        if replays {
            _ = try commands.reasonToSkip(.restart)
            try request.claimActor(true)
            run.interruptions.interrupt()
        }
        let decision: String = request.steering.describe("resolved").prefix(bytes: 1_024)
        for reference in selected { run.ledger.resolve(reference, noting: decision) }
        shared.core.updateCancellationDetail()
        var detail: String = "\(subject) was \(decision)"
        host.logger.notice("\(host.address): \(detail)")
        if selected.count < matching.count {
            detail += "; repeat the command for the other \(matching.count - selected.count)"
        }
        if replays {
            if endsStall {
                shared.core.resume(at: host.now)
                host.report(.unstalled)
            }
            commands.replay(detail)
        } else {
            host.record(request.recordCommand(detail))
        }
        return .recorded
    }

    // MARK: Describing the outcome

    private func describeRetry(of failed: [RollbackReference]) -> String {
        let inputs: String = acceptsInputs ? " with the recorded inputs" : ""
        var text: String =
            "the rollback of \(PlanText.list(failed.map(\.operation))) will be retried\(inputs)"
        // A skip can have ended a stall, so the status does not show that the code is incompatible.
        if failed.compactMap(rollbacks.node).contains(
            where: SkippedIterations(in: shared.core.history).contains)
        {
            text += " if the code can replay it; check the outcome with `runs owed`"
        }
        guard !status.hasEnded, !status.isSuspended else { return text }
        let steps = InterruptedSteps(in: shared.core.entriesIfInterrupted(at: host.now))
        guard !steps.entries.isEmpty else { return text }
        let lineage: RunLineage = shared.core.record.lineage
        return text + steps.summary(runName: host.runName(lineage), lineage: lineage)
            + "; their next attempts use the same keys"
    }

    private func describeUnreachable() throws -> String {
        let unreachable = try loadOwed().filter { !rollbacks.canRetry($0) }
        return PlanText.joined([PlanText.unreachable(unreachable)])
    }

    /// Describes a recovery that has no operation to retry, and so helps only if the code has changed.
    /// - Throws: If the same code would handle the same recorded failure again.
    private func describeReplay() throws(ActorError) -> String {
        guard status == .failed else {
            return "the run will replay its history, and stalls again unless the cause is fixed"
        }
        let remedy = "use `restart --rollback`, or `rewind` to the first operation that must run again"
        if host.isCodeUnchanged,
            let path = shared.core.history.lastFailedOperation(isFailure: ReplyRecord.isFailure)
        {
            throw .notRecoverable(
                """
                nothing can be retried, because the failure of "\(path)" was caught, or ended the body of \
                `withDeadline` or `run(until:)`; \(remedy)
                """)
        }
        return """
            no operation is retried: the run will replay its history, which helps only if its code was \
            fixed; otherwise \(remedy)
            """
    }

    /// Lists the work that a recovery retries.
    private static func describe(_ recovery: RunRecovery) -> String {
        let paths = recovery.reopenedPaths
        let quoted = PlanText.list(paths)
        let commits = paths.filter(recovery.reopenedCommits.contains)
        if commits.count == paths.count { return "the run will retry only the commit of \(quoted)" }
        let exception = commits.isEmpty ? "" : ", but only the commit of \(PlanText.list(commits))"
        return "the run will retry \(quoted)\(exception)"
    }
}
