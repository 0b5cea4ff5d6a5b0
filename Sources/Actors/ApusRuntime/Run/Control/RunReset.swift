import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// Changes a run's history, queues and status for a recovery, a rewind or a restart.
struct RunReset {
    let run: RunComponents

    private var host: any RunHost { run.host }
    private var shared: SharedRunState { run.shared }

    /// Mixes the run's input into its idempotency keys. Call this before the run starts.
    func digestInput() {
        if let input = run.state.input { shared.core.setDigest(input: input) }
    }

    /// Plans a command without changing the run. Throws if the command must not take effect.
    func plan(_ command: RunPlan.Command) throws -> RunPlan {
        let plan: RunPlan = try uncheckedPlan(command)
        if let refusal = PlanText(plan).refusal(given: Rollbacks(in: shared.core.history)) { throw refusal }
        return plan
    }

    func uncheckedPlan(_ command: RunPlan.Command) throws -> RunPlan {
        try run.plans.storedRun().plan(command)
    }

    /// Closes the current execution, and rewinds or restarts the run. The plan must await no rollback.
    func apply(_ plan: RunPlan, of command: PendingCommand) throws -> RunChange {
        run.ledger.adoptEarlierFailures()
        run.ledger.abandon(plan.abandoned, because: "the \(command.name) did not wait for the rollback")
        defer { if command.options.abandons { shared.core.removeEndingChildren() } }
        let answers: RunChange = run.taken.answerDiscarded(by: plan)
        if case .restart(let input) = command.action {
            let released: RunChange = run.taken.apply(plan.messages, keeping: plan.discardedRollbacks)
            return answers + released + RunChange(operations: restart(input: input))
        }
        return answers + RunChange(operations: try plan.rewind.map(rewind) ?? [])
    }

    /// Fails the requests that an earlier release has left in the queues of an ended run.
    func failLeftoverRequests() -> RunChange {
        // A kind without a workflow keeps its queues open.
        let isClosed: Bool = shared.core.record.hasWorkflowEnded && (try? host.rejectsMessages) == true
        return isClosed ? run.leftovers.failRequests() : RunChange()
    }

    /// Discards the history from the target onward, and requeues the messages that it had received.
    private func rewind(_ rewind: RunRewind) throws -> [TurnOperation] {
        let recovery = recallingRetries(for: recallingDeadLetters(for: rewind.recovery))
        try resumeStreams(for: recovery)
        host.execution.close(isCancelled: true)
        shared.core.recordRewind()
        let discardedCalls = run.awaitedRuns.calls(under: .root, among: recovery.deletedSequences)
        var operations = apply(recovery) + run.awaitedRuns.withdraw(discardedCalls)
        for message in rewind.messagesToRequeue {
            operations.append(run.taken.reinsert(message))
        }
        return operations
    }

    /// Begins a new run with an empty history. It keeps the current input if `input` is nil.
    private func restart(input: [UInt8]?) -> [TurnOperation] {
        host.execution.close(isCancelled: true)
        // The previous run ends here, and the new run may give its children other keys.
        var operations: [TurnOperation] = run.releaseOtherRuns()
        // Delete the history of older runs, because only the most recent previous run is kept.
        let first = shared.core.record.lineage.firstSequence
        let hasOlderRuns = first > RunLineage().firstSequence
        if hasOlderRuns {
            let from = TurnOperation.itemID(0)
            let through = TurnOperation.itemID(first - 1)
            operations.append(.deleteRange(.history, from: from, through: through))
        }
        run.state.previousEntries = shared.core.restart(at: host.now)
        if let input {
            run.state.input = input
            operations.append(.set(.input, input))
        }
        digestInput()
        host.streams.runReplaced(host)
        host.report(.restarted)
        return operations
    }

    /// Extends `recovery` to delete the dead letters and completion entries of the messages that will be
    /// reprocessed. A message that fails again is dead-lettered again.
    func recallingDeadLetters(for recovery: RunRecovery) -> RunRecovery {
        let letters = Dictionary(grouping: host.queues.mailbox.movedMessages, by: \.origin)
        guard !letters.isEmpty else { return recovery }
        // A dead letter has a higher number than the delivery that failed.
        func deadLetterNumber(of message: TakenMessage) -> UInt64? {
            letters[message.firstNumber]?.first { $0.number > message.number }?.number
        }
        var extended = recovery
        let reopened = ReopenedMessages(in: shared.core.history, by: recovery)
        for (message, completion) in reopened.all(where: { deadLetterNumber(of: $0) != nil }) {
            if let number = deadLetterNumber(of: message) { extended.reclaimedMessages.insert(number) }
            extended.deletedSequences.insert(completion.sequence)
        }
        return extended
    }

    /// Extends `recovery` to take back the queued retries of the messages whose failed scopes it reopens.
    private func recallingRetries(for recovery: RunRecovery) -> RunRecovery {
        var extended = recovery
        let mailbox = host.queues.mailbox
        let reopened = ReopenedMessages(in: shared.core.history, by: recovery)
        for (message, completion) in reopened.all(where: { mailbox.containsMessage($0.number) })
        where !recovery.deletedSequences.contains(completion.sequence) {
            extended.reclaimedMessages.insert(message.number)
            extended.deletedSequences.insert(completion.sequence)
        }
        return extended
    }

    /// Reopens the streams that closed when the run ended, and marks the output of the steps that will run
    /// again as abandoned.
    func resumeStreams(for recovery: RunRecovery) throws {
        try host.streams.runResumed(
            discarding: Set(recovery.discardedPaths(in: shared.core.history.entries).map(\.description)),
            host)
    }

    /// Changes the history and the queues in memory, and returns the operations that store the changes.
    func apply(_ recovery: RunRecovery) -> [TurnOperation] {
        shared.core.apply(recovery, at: host.now)
        run.ledger.withdraw(recovery.withdrawnLists)
        host.report(.unstalled)
        host.queues.remove(numbers: recovery.reclaimedMessages)
        return recovery.changedEntries.map(TurnOperation.init)
            + recovery.deletedSequences.sorted().map(TurnOperation.deleteEntry)
            + recovery.reclaimedMessages.sorted().map(TurnOperation.deleteMessage)
    }
}
