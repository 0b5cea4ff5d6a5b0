import ApusActorCore
import ApusBase
import ApusProtocol
import ApusWorkflowCore

/// Changes a run's history, queues and status for a recovery, a rewind or a restart.
struct RunReset {
    let run: RunContext

    /// Performs a rewind or restart that was postponed until the end of the rollback that `cause` began.
    func perform(_ command: PendingCommand, after cause: FailureRecord) {
        let hook: RecordableTurn = RunHooks(run: run).beforeRestart(after: cause)
        do {
            run.execution.recordAndReplay(hook, also: try apply(command.action))
        } catch {
            assert(hook.isEmpty, "only a restart follows a hook, and a restart cannot fail")
            let reason = run.host.turns.publicError(error, of: command.name).message
            run.stall("the \(command.name) cannot be completed: \(reason)")
        }
    }

    /// Plans a rewind without changing the run. Throws if the run cannot be rewound to `step`.
    func plan(rewindTo step: String, in entries: [HistoryEntry]) throws -> RunRewind {
        // Rebuild the history from the entries, because the live history also contains unrecorded operations.
        var history = run.state.core.record.emptyHistory
        history.restore(all: entries)
        do throws(RewindRejection) {
            return try history.planRewind(
                to: step, at: run.now.rawValue, isQueued: run.host.queues.mailbox.containsMessage)
        } catch {
            throw ActorError.notRecoverable(error.description)
        }
    }

    /// Closes the current execution, and rewinds or restarts the run.
    func apply(_ action: PendingCommand.Action) throws -> [TurnOperation] {
        switch action {
        case .rewind(let step): try rewind(to: step)
        case .restart(let input): restart(input: input)
        }
    }

    /// Discards the history from `step` onward, and requeues the messages that it had received.
    private func rewind(to step: String) throws -> [TurnOperation] {
        let rewind = try plan(rewindTo: step, in: run.state.core.history.entries)
        let recovery = recallingDeadLetters(for: rewind.recovery)
        try resumeStreams(for: recovery)
        run.execution.close()
        run.state.core.recordRewind()
        var operations = apply(recovery)
        for message in rewind.messagesToRequeue {
            operations.append(run.messages.reinsert(message))
        }
        return operations
    }

    /// Begins a new run with an empty history. It keeps the current input if `input` is nil.
    private func restart(input: [UInt8]?) -> [TurnOperation] {
        run.execution.close()
        // The previous run ends here, and the new run may give its children other keys.
        var operations: [TurnOperation] = ChildRuns(run: run).cancelAll()
        // Delete the history of older runs, because only the most recent previous run is kept.
        let first = run.state.core.record.lineage.firstSequence
        let hasOlderRuns = first > RunLineage().firstSequence
        if hasOlderRuns {
            let from = TurnOperation.itemID(0)
            let through = TurnOperation.itemID(first - 1)
            operations.append(.deleteRange(.history, from: from, through: through))
        }
        run.state.previousEntries = run.state.core.restart(at: run.now)
        if let input {
            run.state.input = input
            operations.append(.set(.input, input))
        }
        run.execution.digestInput()
        run.host.streams.runReplaced(run.host)
        run.host.report(.restarted)
        return operations
    }

    /// Extends `recovery` to delete the dead letters and completion entries of the messages that will be
    /// reprocessed. A message that fails again is dead-lettered again.
    func recallingDeadLetters(for recovery: RunRecovery) -> RunRecovery {
        let letters = Dictionary(grouping: run.host.queues.mailbox.movedMessages, by: \.origin)
        guard !letters.isEmpty else { return recovery }
        // A dead letter has a higher number than the delivery that failed.
        func deadLetterNumber(of message: TakenMessage) -> UInt64? {
            letters[message.firstNumber]?.first { $0.number > message.number }?.number
        }
        var extended = recovery
        let reopened = ReopenedMessages(in: run.state.core.history, by: recovery)
        for (message, completion) in reopened.all(where: { deadLetterNumber(of: $0) != nil }) {
            if let number = deadLetterNumber(of: message) { extended.reclaimedMessages.insert(number) }
            extended.deletedSequences.insert(completion.sequence)
        }
        return extended
    }

    /// Reopens the streams that closed when the run ended, and marks the output of the steps that will run
    /// again as abandoned.
    func resumeStreams(for recovery: RunRecovery) throws {
        try run.host.streams.runResumed(
            discarding: Set(recovery.discardedPaths(in: run.state.core.history.entries).map(\.description)),
            run.host)
    }

    /// Changes the history and the queues in memory, and returns the operations that store the changes.
    func apply(_ recovery: RunRecovery) -> [TurnOperation] {
        run.state.core.apply(recovery, at: run.now)
        run.host.report(.unstalled)
        run.host.queues.remove(numbers: recovery.reclaimedMessages)
        return recovery.changedEntries.map(TurnOperation.init)
            + recovery.deletedSequences.sorted().map(TurnOperation.deleteEntry)
            + recovery.reclaimedMessages.sorted().map(TurnOperation.deleteMessage)
    }
}
