import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// Whether a management command has changed a run.
enum RunCommandResult {
    /// The change is recorded, and its commit sends the response.
    case recorded
    /// Nothing was recorded. The caller responds with `detail`.
    case unchanged(detail: String)

    var detailIfUnchanged: String? {
        switch self {
        case .recorded: nil
        case .unchanged(let detail): detail
        }
    }
}

/// Performs a management command on a run, writing its effects in a single record.
/// The caller settles the run afterward.
struct RunCommands {
    /// The command, its origin, and the callbacks that complete it.
    struct Request {
        var steering: Steering
        /// The parent run, if it sent the command.
        var parent: ParentLink?
        /// Whether another run sent the command.
        var isFromRun = false
        /// Whether the actor's code is loaded.
        var hasCode = true
        /// Checks that the command can be applied. It throws if the actor is parked, or if `needsCode` is
        /// true and the actor's code cannot run.
        var claimActor: (_ needsCode: Bool) throws -> Void
        /// Adds the command to the run record, and prepares a response that contains `detail`.
        var recordCommand: (_ detail: String) -> RunChange
    }

    /// The number of retried operations, and of operations that a rewind repeats, that a response lists.
    private static let listedRetriesMax: Int = 5
    private static let listedRepeatsMax: Int = 10

    let run: RunComponents
    let request: Request
    private var host: any RunHost { run.host }
    private var shared: SharedRunState { run.shared }
    private var execution: RunExecution { RunExecution(run: run) }
    private var reset: RunReset { RunReset(run: run) }
    private var status: StoredRunStatus { shared.core.record.status }

    private func claimActor(needsCode: Bool) throws { try request.claimActor(needsCode) }

    /// Returns why a command would have no effect, or nil if it can proceed. Throws if the run's state
    /// forbids the command.
    private func reasonToSkip(_ command: RunCore.Command) throws(ActorError) -> String? {
        switch shared.core.decision(for: command, unretryableJob: run.steps.leases.unretryableStep) {
        case .perform, .compensateFirst: return nil
        case .noChange(let reason): return reason
        case .stepInProgress(let step):
            throw ActorError(
                .notPausable,
                """
                step "\(step)" is in progress and cannot be retried; repeat the command after the step \
                finishes
                """)
        case .impossible(let reason): throw .notRecoverable(reason)
        }
    }

    /// Records the command together with `operations` and `change`, and replays the run.
    private func replay(
        _ detail: String, with operations: [TurnOperation] = [], and change: RunChange = RunChange()
    ) {
        let change = RunChange(operations: operations) + change + request.recordCommand(detail)
        execution.recordAndReplay(change, hasCode: request.hasCode)
    }

    /// Interrupts the running steps, and suspends the run until it is resumed.
    func pause() throws -> RunCommandResult {
        if let reason = try reasonToSkip(.pause) { return .unchanged(detail: reason) }
        try claimActor(needsCode: false)
        run.interruptions.suspend()
        shared.core.pause(request.steering.describe("paused"), at: host.now)
        host.record(request.recordCommand("the run was paused"))
        execution.close()
        host.touch()
        return .recorded
    }

    func resume() throws -> RunCommandResult {
        if let reason = try reasonToSkip(.resume) { return .unchanged(detail: reason) }
        try claimActor(needsCode: true)
        shared.core.resume(at: host.now)
        replay("the run was resumed")
        return .recorded
    }

    /// Ends the run. If `rollback` is true, a replay first compensates its finished steps.
    func cancel(rollback: Bool) throws -> RunCommandResult {
        // A cancellation withdraws a waiting restart, but does not abandon the rollback that it awaits.
        let rollback: Bool = rollback || isRollingBackWholeRun
        let command: RunCore.Command =
            request.isFromRun ? .cancelByRun(rollback: rollback) : .cancel(rollback: rollback)
        if let reason = try reasonToSkip(command) { return .unchanged(detail: reason) }
        let compensates = shared.core.decision(for: command) == .compensateFirst
        // Another run never repeats its command, so accept that even if the code cannot run yet.
        try claimActor(needsCode: compensates && !request.isFromRun)
        run.interruptions.interrupt(isFinal: true)
        let interrupted = summary(for: InterruptedSteps(in: shared.core.history.entries))
        let released = run.taken.releaseAll(in: run.forks.activeScopes, because: ActorError.runEnded)
        if compensates {
            shared.core.cancelWithRollback(request.steering.describe("cancelled"), at: host.now)
            host.report(.unstalled)
            replay("the run will be rolled back and then cancelled" + interrupted, and: released)
        } else {
            let confirmation = request.recordCommand("the run was cancelled" + interrupted + unreversedWork())
            execution.close()
            // `recover` retries a failed rollback only if the run records the cause of a rollback.
            let keepsCause: Bool = shared.core.record.isReopenedAfterCancellation || retryBeforeRestart != nil
            let cause: FailureRecord = .cancellation(request.steering.describe("cancelled"))
            shared.core.end(.cancelled, failure: keepsCause ? cause : nil, at: host.now)
            execution.recordEnd(released + confirmation)
        }
        return .recorded
    }

    private var isRollingBackWholeRun: Bool {
        status == .rollingBack && shared.core.record.failure?.isPostponedCommand == false
    }

    /// Ends the retry delays of all steps and compensations.
    func retryNow() throws -> RunCommandResult {
        guard !status.hasEnded, !status.isSuspended else {
            return .unchanged(detail: "the run is \(status.name), not retrying")
        }
        try execution.loadHistory()
        guard shared.core.hasDelayedRetries(at: host.now) else {
            return .unchanged(detail: "no step is waiting for a retry")
        }
        try claimActor(needsCode: false)
        let entries = shared.core.skipRetryDelays(at: host.now)
        let detail = "the run will retry \(Self.list(entries.map(\.path), upTo: Self.listedRetriesMax)) now"
        let operations = entries.map(TurnOperation.init)
        guard request.hasCode else {
            // The next activation, which loads the code, performs the retries.
            replay(detail, with: operations)
            return .recorded
        }
        // Do not replay, because that would interrupt running attempts in other branches.
        host.record(RunChange(operations: operations) + request.recordCommand(detail))
        return .recorded
    }

    /// Removes a message that a stalled run has taken but not used, and replays the run without it.
    func cancelTakenMessage(
        _ number: UInt64, in queue: String, with error: ActorError
    ) throws -> RunCommandResult {
        let notFound = RunCommandResult.unchanged(detail: "message \(number) is not in queue \"\(queue)\"")
        guard status == .stalled else { return notFound }
        try execution.loadHistory()
        guard let (message, entry) = shared.core.history.removingUnusedMessage(number),
            host.kind.storedNames.queue(message.queue) == queue
        else { return notFound }
        try claimActor(needsCode: true)
        let reply = host.queues.storeReply(message.requester, .failure(error), host)
        replay(
            "message \(number) in queue \"\(queue)\" was cancelled",
            with: reset.apply(RunRecovery(replacing: entry)) + reply,
            and: RunChange(onCommit: { [host] in host.notifyWaiters(of: number, .failure(error)) })
        )
        return .recorded
    }

    // MARK: Recovering

    /// Reopens a run that has failed or stalled, or whose rollback after a cancellation has failed. The
    /// caller records the operations.
    /// - Returns: nil if the run needs no recovery.
    func recover() throws -> (operations: [TurnOperation], detail: String)? {
        guard var recovery = try planRecovery() else { return nil }
        let detail = try recovery.reopenedPaths.isEmpty ? describeReplay() : Self.describe(recovery)
        // Only a run that has ended has dead-lettered its messages and closed its streams.
        if status.hasEnded {
            if !recovery.isRollback { recovery = reset.recallingDeadLetters(for: recovery) }
            try reset.resumeStreams(for: recovery)
        }
        let operations = reset.apply(recovery)
        return (operations, detail)
    }

    /// Plans the history changes that retry a failed run, or that reset the crash counts of a stalled run.
    private func planRecovery() throws -> RunRecovery? {
        if status == .cancelled { return try planRollbackRetry() }
        guard status == .failed || status == .stalled else { return nil }
        let time = host.now.rawValue
        try execution.loadHistory()
        if status == .failed { return try planRetry(at: time) }
        return retryBeforeRestart ?? planCrashReset(at: time)
    }

    /// The retry of the failed compensations that block a postponed restart, if there are any.
    private var retryBeforeRestart: RunRecovery? {
        guard let command = shared.core.record.pendingCommand else { return nil }
        return shared.core.history.rollbackRecovery(before: command, at: host.now.rawValue)
    }

    private func planRollbackRetry() throws -> RunRecovery? {
        let wasRolledBack: Bool = shared.core.record.failure != nil
        guard wasRolledBack else { return nil }
        try execution.loadHistory()
        guard let recovery = shared.core.history.rollbackRecovery(at: host.now.rawValue) else {
            let remainingWork: String = unreversedWork()
            guard !remainingWork.isEmpty, !host.isParked else { return nil }
            throw ActorError.notRecoverable("the cancelled run has no rollback to retry" + remainingWork)
        }
        guard host.formatVersion >= .v7 else {
            throw ActorError.upgradePending("retrying the rollback of a cancelled run", needs: .v7)
        }
        return recovery
    }

    private func planCrashReset(at time: UInt64) -> RunRecovery {
        let person = request.steering.by.isEmpty ? "an operator" : request.steering.by
        let resetRecord = FailureRecord(type: "Recovered", message: "\(person) reset the step's attempts")
        return shared.core.history.resettingCrashes(
            at: time, type: RunCore.crashFailureType, by: resetRecord)
    }

    /// Plans to repeat the operations that failed the run. Throws if its history does not allow that.
    private func planRetry(at time: UInt64) throws -> RunRecovery {
        do throws(RecoveryRejection) {
            return try shared.core.history.recovery(
                at: time, isFailure: Self.isFailure, isQueued: host.queues.mailbox.containsMessage)
        } catch {
            throw ActorError.notRecoverable(error.description)
        }
    }

    private static func isFailure(_ reply: [UInt8]) -> Bool {
        // An undecodable reply is not known to be a failure, so its call is not repeated.
        guard case .failure? = try? ReplyRecord.decode(reply) else { return false }
        return true
    }

    /// Describes a recovery that has no operation to retry, and so helps only if the code has changed.
    /// - Throws: If the same code would handle the same recorded failure again.
    private func describeReplay() throws(ActorError) -> String {
        guard status == .failed else {
            return "the run will replay its history, and stalls again unless the cause is fixed"
        }
        let remedy = "use `restart`, or `rewind` to the first operation that must run again"
        if host.isCodeUnchanged, let path = shared.core.history.lastFailedOperation(isFailure: Self.isFailure)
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

    // MARK: Rewinding and restarting

    /// Discards the history from `step` onward, and replays the run. A preview only describes the effect.
    func rewind(to step: String, isPreview: Bool) throws -> RunCommandResult {
        // A preview interrupts nothing, so it is allowed even while a non-retryable step is running.
        let unretryableStep = shared.core.runningUnretryableStep ?? run.steps.leases.unretryableStep
        let skipsAdmission = isPreview && unretryableStep != nil
        if !skipsAdmission, let reason = try reasonToSkip(.rewind) { return .unchanged(detail: reason) }
        try execution.loadHistory()
        let entries = shared.core.entriesIfInterrupted(at: host.now)
        let plan = try reset.plan(rewindTo: step, in: entries)
        var interrupted = InterruptedSteps(in: entries)
        interrupted.keepOnly(plan.recovery.deletedSequences)
        let discarded = entries.filter { plan.recovery.deletedSequences.contains($0.sequence) }
        let consequences =
            summary(discarding: interrupted) + Self.describe(plan) + childRunSummary(for: discarded)
        let outcome = "\"\(plan.target)\"" + consequences
        if isPreview { return .unchanged(detail: "the run would be rewound to \(outcome)") }
        let discardedWork = handlerRollbacks.intersection(plan.recovery.deletedSequences)
        let due = try rollbacks(of: interrupted).union(discardedWork)
        let command = PendingCommand(.rewind(to: "\(plan.target)"), after: due)
        try claimActor(needsCode: true)
        run.interruptions.interrupt(isFinal: true)
        try perform(command, outcome: "rewound to \(outcome)")
        return .recorded
    }

    /// Starts the run again with an empty history, and with `input` if it is not nil. The restart is
    /// postponed while compensations must run first.
    func restart(input: [UInt8]?) throws -> RunCommandResult {
        let awaitsRollback: Bool = restartAwaitsRollback
        if !awaitsRollback, let reason = try reasonToSkip(.restart) { return .unchanged(detail: reason) }
        if let input { try host.turns.validate { try host.kind.validate(input: input) } }
        try execution.loadHistory()
        if awaitsRollback {
            try restartAfterRollback(input: input)
        } else {
            try interruptAndRestart(input: input)
        }
        return .recorded
    }

    /// Whether a rollback is in progress that a restart must let finish (W154).
    private var restartAwaitsRollback: Bool {
        guard shared.core.canFinishRollback else { return false }
        // A restarted parent cancels its child before it starts it again.
        if request.parent != nil { return true }
        return host.formatVersion >= .v3 && shared.core.record.failure?.isPostponedCommand == false
    }

    /// Restarts the run. Unless it has ended, first interrupts its steps and requeues its messages.
    private func interruptAndRestart(input: [UInt8]?) throws {
        if let paths = retryBeforeRestart?.reopenedPaths {
            throw ActorError.notRecoverable(
                "the rollback of \(Self.list(paths)) has failed; recover the run, or cancel it first")
        }
        let entries = shared.core.entriesIfInterrupted(at: host.now)
        let hasEnded = status.hasEnded
        let interrupted = InterruptedSteps(in: hasEnded ? [] : entries)
        let due = try rollbacks(of: interrupted).union(handlerRollbacks)
        let outcome: String =
            (input == nil ? "" : " with new input") + summary(discarding: interrupted)
            + childRunSummary(for: entries) + unreversedWork(besides: due)
        let command = PendingCommand(.restart(input: input), after: due)
        try claimActor(needsCode: true)
        // Requeue uncompleted messages, so that the restarted run receives them. A consumer holds its
        // messages until the outcome of its rollback is known.
        let handlers = MessageHandlers(in: shared.core.history)
        let scopes = hasEnded ? [] : run.forks.activeScopes
        let released = scopes.filter { due.isEmpty || !handlers.needsCompensation($0) }
        if let obstacle = run.taken.obstacleToRelease(of: released) {
            throw ActorError.notRecoverable("\(obstacle), and repeat the restart")
        }
        if let parent = request.parent { shared.core.link(to: parent, isNew: false) }
        if !hasEnded { run.interruptions.interrupt(isFinal: true) }
        let returned: RunChange = run.taken.releaseInterrupted(in: released)
        try perform(command, with: returned, outcome: "restarted" + outcome)
    }

    /// Postpones a restart until all pending compensations have run.
    private func restartAfterRollback(input: [UInt8]?) throws {
        try claimActor(needsCode: true)
        let history = shared.core.history
        let pending = Set(history.rollbacks(under: .root).compactMap(history.sequence))
        let due: Set<UInt64> = pending.union(shared.core.record.pendingCommand?.rollbacks ?? [])
        let command = PendingCommand(.restart(input: input), after: due)
        if let parent = request.parent { shared.core.link(to: parent, isNew: false) }
        shared.core.postponeUntilRollbackEnds(command)
        let detail: String =
            "the run will be restarted after its rollback" + childRunSummary(for: history.entries)
            + unreversedWork(besides: due)
        // Only an operator ends a pause.
        guard status == .paused, request.parent == nil else {
            host.record(request.recordCommand(detail))
            return
        }
        shared.core.resume(at: host.now)
        replay(detail)
    }

    /// Performs a rewind or a restart, or postpones it until the interrupted steps are compensated.
    private func perform(
        _ command: PendingCommand, with released: RunChange = RunChange(), outcome: String
    ) throws {
        guard !command.rollbacks.isEmpty else {
            let changes = try reset.apply(command.action)
            replay("the run was \(outcome)", and: released + RunChange(operations: changes))
            return
        }
        shared.core.postpone(
            command, reason: "interrupted steps are compensated before the \(command.name)", at: host.now)
        replay("the run will be \(outcome); the interrupted work is compensated first", and: released)
    }

    /// Returns the sequence numbers of the compensations to run before a command discards the interrupted
    /// steps. Returns none for a stalled run, which cannot execute them.
    private func rollbacks(of interrupted: InterruptedSteps) throws(ActorError) -> Set<UInt64> {
        let rollbacks = status == .stalled ? [] : declaredRollbacks(of: interrupted)
        guard rollbacks.isEmpty || host.formatVersion >= .v3 else {
            throw .upgradePending("compensating an interrupted step before a rewind or a restart", needs: .v3)
        }
        return rollbacks
    }

    /// The pending compensations of the consumers, whose messages a rewind or a restart handles again.
    private var handlerRollbacks: Set<UInt64> {
        guard !status.hasEnded, status != .stalled else { return [] }
        return MessageHandlers(in: shared.core.history).pendingRollbacks(under: .root)
    }

    /// Returns the sequence numbers of the pending compensations of the interrupted steps.
    private func declaredRollbacks(of interrupted: InterruptedSteps) -> Set<UInt64> {
        guard !status.hasEnded else { return [] }
        let due = shared.core.history.rollbacksOfOpenSteps(under: .root)
        let paths = Set(interrupted.entries.map(\.path.components))
        // A compensation's path is its step's path with one more component.
        let rollbacks = shared.core.history.entries.filter {
            due.contains($0.sequence) && paths.contains(Array($0.path.components.dropLast()))
        }
        return Set(rollbacks.map(\.sequence))
    }

    // MARK: Describing the outcome

    private func summary(for steps: InterruptedSteps) -> String {
        steps.summary(
            runName: host.runName(shared.core.record.lineage), lineage: shared.core.record.lineage)
    }

    /// Describes the interrupted steps that a rewind or restart discards, for the command's response.
    private func summary(discarding steps: InterruptedSteps) -> String {
        let skipsRollbacks = status == .stalled && !declaredRollbacks(of: steps).isEmpty
        return summary(for: steps) + (skipsRollbacks ? "; a stalled run cannot compensate these steps" : "")
    }

    /// Names the operations whose compensations have failed, or are pending but not `due` (W154).
    private func unreversedWork(besides due: Set<UInt64> = []) -> String {
        let paths: [HistoryPath] = shared.core.history.entries.compactMap { entry in
            guard case .rollback(let state, _, _, _) = entry.operation, !due.contains(entry.sequence) else {
                return nil
            }
            switch state {
            case .completed, .uncommitted: return nil
            case .failed, .started, .retrying, .leased: return HistoryPath(entry.path.components.dropLast())
            }
        }
        return paths.isEmpty ? "" : "; these operations are not rolled back: \(Self.list(paths))"
    }

    /// Describes, for the command's response, how child runs are affected if the discarded entries run again.
    private func childRunSummary(for discarded: [HistoryEntry]) -> String {
        guard discarded.contains(where: { $0.operation.kind == .call }) else { return "" }
        return host.formatVersion >= .v3
            ? "; a child run is restarted when this run starts it again, unless it predates release 0.3"
            : "; any child run that exists already keeps its input and its result"
    }

    /// Quotes the first `count` paths, followed by the number of the others.
    private static func list(_ paths: [HistoryPath], upTo count: Int = listedRepeatsMax) -> String {
        let quoted = paths.prefix(count).map { "\"\($0)\"" }.joined(separator: ", ")
        return paths.count > count ? "\(quoted) and \(paths.count - count) more" : quoted
    }

    /// Lists the work that a recovery retries.
    private static func describe(_ recovery: RunRecovery) -> String {
        let paths = recovery.reopenedPaths
        let quoted = list(paths, upTo: listedRetriesMax)
        if recovery.isRollback { return "the rollback of \(quoted) will be retried" }
        let commits = paths.filter(recovery.reopenedCommits.contains)
        if commits.count == paths.count { return "the run will retry only the commit of \(quoted)" }
        let exception = commits.isEmpty ? "" : ", but only the commit of \(list(commits))"
        return "the run will retry \(quoted)\(exception)"
    }

    /// Lists the work that a rewind repeats, as clauses to append to the response.
    private static func describe(_ rewind: RunRewind) -> String {
        var parts: [String] = []
        if !rewind.repeatedEffects.isEmpty {
            parts.append("these external effects will be repeated: \(list(rewind.repeatedEffects))")
        }
        if !rewind.repeatedTurns.isEmpty {
            parts.append("these turns keep their changes and will run again: \(list(rewind.repeatedTurns))")
        }
        if !rewind.messagesToRequeue.isEmpty {
            let count = rewind.messagesToRequeue.count
            parts.append(
                count == 1 ? "1 message will be redelivered" : "\(count) messages will be redelivered")
        }
        return parts.map { "; " + $0 }.joined()
    }
}

extension ActorError {
    static let runEnded = ActorError(.runEnded, "the run that reads this queue has ended")

    static func notRecoverable(_ reason: String) -> ActorError { ActorError(.notRecoverable, reason) }
}
