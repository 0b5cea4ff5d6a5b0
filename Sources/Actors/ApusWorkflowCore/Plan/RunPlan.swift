/// The options of a command that repeats work.
package struct RepeatOptions: Hashable, Sendable {
    /// Whether to reverse the work first, and to deliver its messages again.
    package let rollsBack: Bool
    /// Whether to repeat work whose rollback is owed. Without `rollsBack`, the command awaits no rollback.
    package let abandons: Bool
    /// Whether to continue without the used messages that would otherwise return.
    package var discardsMessages: Bool

    package init(rollsBack: Bool = false, abandons: Bool = false, discardsMessages: Bool = false) {
        self.discardsMessages = discardsMessages
        self.rollsBack = rollsBack
        self.abandons = abandons
    }
}

/// The consequences of a command for a run's work and messages (W154).
///
/// A plan depends only on stored data, and not on whether the run is awake, hibernated, paused or stalled.
/// `docs/operating/managing-runs.md` lists its rules.
package struct RunPlan: Sendable {
    package enum Command: Sendable {
        /// Ends the run. A failure of its code has the plan of a cancellation with a rollback.
        case cancel(rollback: Bool)
        /// Retries the failed rollbacks that a replay can reach, and the operation that stopped the run.
        /// If `repeating` has the names or paths of operations in doubt, repeats only those instead.
        case recover(by: String, repeating: [String] = [])
        /// Fails or completes the step with this name or path, or else the only one that is being retried.
        case settle(String?, fails: Bool)
        case restart(RepeatOptions)
        case rewind(to: String, RepeatOptions)
        /// Completes the run's `PendingCommand`, whose rollbacks have ended.
        case finishPending
        /// Moves dead letters back, but no more than `room`.
        case redeliver([TakenMessage], abandons: Bool, room: Int)
        /// Abandons the loop iteration that holds the messages with these numbers.
        case skip(Set<UInt64>, iteration: WorkflowCore.Node, abandons: Bool)
        case purge([TakenMessage])
        case delete
        /// Ends a join, a race or a deadline. The plan has only the rollbacks that the fork awaits.
        case endFork(WorkflowCore.Node)
        /// Code destroys the actor. `operation` is the workflow's turn or step that does so, if any.
        case destroy(operation: WorkflowCore.Node?)
    }

    package enum Refusal: Sendable {
        case rewind(RewindRejection)
        /// The command would repeat the operations of these owed rollbacks.
        case owed([RollbackReference])
        case recovery(RecoveryRejection)
        /// The run would continue with these messages, which an operator has deleted.
        case deletedMessages([TakenMessage])
        /// The queue to which the messages would return has no room.
        case queueFull
        /// The command does not say which of these steps it means.
        case severalSteps([HistoryPath])
        /// The command would repeat these operations in doubt, or treat them as failed.
        case inDoubt([HistoryPath])
        /// The command would repeat these irreversible steps, which are still finding out their outcome.
        case unsettled([HistoryPath])
    }

    /// The reason why the command must not take effect, if there is one.
    package var refusal: Refusal?
    /// The rollbacks that run before the command takes effect. Those that have failed are retried.
    package var awaited: [RollbackReference] = []
    /// The due rollbacks that are not awaited, and therefore become owed.
    package var abandoned: [RollbackReference] = []
    /// The owed rollbacks that the command does not retry.
    package var owed: [RollbackReference] = []
    /// The rollbacks that are not due, and whose operations the command leaves in effect.
    package var unreversed: [RollbackReference] = []
    /// The operations of `unreversed`, and the starts with a rollback among `cancelledChildren`, which may
    /// have completed.
    package var discardedRollbacks: [HistoryPath] = []
    /// The starts of the child runs whose work stays, although the command ends or discards the start.
    package var unreversedChildren: [HistoryPath] = []
    /// The starts of the child runs that end with this run, and are rolled back unless they have completed.
    package var cancelledChildren: [HistoryPath] = []
    /// The starts that are rolled back and run again. Their children have not reported that no work remains.
    package var restartedChildren: [HistoryPath] = []
    /// The steps, calls and sends that run again without having been reversed. A recovery lists only the
    /// steps that were limited to one attempt.
    package var repeatedEffects: [HistoryPath] = []
    /// The operations in doubt that the command neither settles nor repeats.
    package var doubts: [HistoryPath] = []
    /// The irreversible steps for whose outcome a cancellation waits (W320).
    package var awaitedSteps: [HistoryPath] = []
    /// The operations in doubt that `recover` attempts again.
    package var repeatedDoubts: [HistoryPath] = []
    /// The loops that repeat iterations which the history no longer has, and whose work is not reversed.
    package var repeatedLoops: [HistoryPath] = []
    /// The turns that run again, and keep their earlier changes.
    package var repeatedTurns: [HistoryPath] = []
    package var messages: [PlannedMessage] = []
    /// The returning messages that the run has already used, unless the command discards them.
    package var usedMessages: [TakenMessage] = []
    /// The requests that the run takes back from a dead-letter queue, although their senders have received
    /// an error.
    package var failedRequests: [TakenMessage] = []
    /// The messages with which the run continues, although their dead letters have probably expired.
    package var expiredMessages: [TakenMessage] = []
    /// The changes that a rewind makes to the history.
    package var rewind: RunRewind?
    /// The changes with which `recover` or `complete` continues the workflow, or nil if it does not.
    package var recovery: RunRecovery?
    /// The step or the rollback that receives an operator's outcome. Both are nil if none matches.
    package var settledStep: HistoryPath?
    package var settledRollback: RollbackReference?
    /// Whether a replay must run rollbacks before a cancellation, a restart or a rewind takes effect.
    package var isPostponed: Bool = false
    /// Whether a restart waits for the rollback of a failure or a cancellation, and for its hook.
    package var followsRollback: Bool = false

    /// Refuses the command if it affects any of these unsettled operations.
    mutating func refuse(affecting unsettled: [HistoryEntry]) {
        if unsettled.isEmpty { return }
        let doubts: [HistoryPath] = unsettled.filter(\.operation.isInDoubt).map(\.path)
        refusal = doubts.isEmpty ? .unsettled(unsettled.map(\.path)) : .inDoubt(doubts)
    }

    package var isRefusedAsUnsettled: Bool {
        switch refusal {
        case .inDoubt, .unsettled: true
        default: false
        }
    }

    package var awaitedIDs: Set<UInt64> { Set(awaited.map(\.id)) }

    package func messages(_ fates: PlannedMessage.Fate...) -> [PlannedMessage] {
        messages.filter { fates.contains($0.fate) }
    }
}

/// A message, and what a command does with it.
package struct PlannedMessage: Sendable {
    package enum Fate: Sendable {
        case returned
        /// The message returns if the rollbacks of its handler succeed, and otherwise becomes a dead letter.
        case returnedAfterRollback
        /// The message uses one of its queue's `attempts`, and becomes a dead letter if that was the last.
        case retried
        /// The message becomes or remains a dead letter.
        case deadLetter
        /// The message is not delivered again.
        case consumed
        /// The request has chosen not to deliver the message again. A waiting sender receives an error.
        case discarded
        case deleted
    }

    /// Where the message is before the command.
    package enum Place: Hashable, Sendable {
        /// The run has taken the message in this `next` operation, and has not settled it.
        case held(next: HistoryPath, index: Int)
        /// The message waits for a delivery.
        case queued
        /// A dead-letter queue has the message under this number.
        case deadLetter(UInt64)
        /// Only the history has the message.
        case history
    }

    package let message: TakenMessage
    package let place: Place
    package let fate: Fate
}

/// The stored data from which a `RunPlan` is derived.
package struct StoredRun {
    package let record: RunRecord
    package let history: WorkflowCore
    /// The time of the command, in microseconds since 1970.
    package let time: UInt64
    /// Whether the recorded response to a call is an error.
    package let isFailure: ([UInt8]) -> Bool
    /// The stored owed rollbacks. A failed rollback in the history is owed even if it is not listed.
    package var owed: [OwedWork] = []
    /// Returns the queued messages that wait for another attempt.
    package var retries: () -> [TakenMessage] = { [] }
    /// Whether a queue has the message with this number.
    package var isQueued: (UInt64) -> Bool = { _ in false }
    /// Finds a message in the queues by its first number.
    package var place: (UInt64) -> PlannedMessage.Place = { _ in .history }
    /// Whether a message becomes a dead letter if its run ends while holding it.
    package var keepsAsDeadLetter: (TakenMessage, _ isInLoop: Bool) -> Bool = { $1 }
    /// Whether a `completion` entry of this message can be the code's answer, instead of a release.
    package var mayBeAnswered: (TakenMessage) -> Bool = { _ in true }
    /// Whether the retention of a message that was released at this time can have ended.
    package var mayHaveExpired: (TakenMessage, _ releasedAt: UInt64) -> Bool = { _, _ in false }
    /// Whether a message only wakes a library's code, so that a repeated delivery repeats no work.
    package var isSignal: (TakenMessage) -> Bool = { _ in false }
    /// Whether the response to the rollback of a child run shows that some of its work may remain.
    package var childKeepsWork: ([UInt8]) -> Bool = { _ in false }
    /// Whether the response to the rollback of a child run shows that its restart repeats no effect.
    package var isChildRepeatable: ([UInt8]) -> Bool = { _ in false }
    /// Whether the dead letter with this number is a request whose sender has received an error.
    package var isFailedRequest: (TakenMessage, _ letter: UInt64) -> Bool = { _, _ in false }
    /// Whether a failed call's action may have made changes.
    package var followsChange: (HistoryOperation) -> Bool = { _ in false }
    /// Whether the deployed code is known to have recorded the whole history.
    package var isCodeUnchanged: Bool = false

    package init(
        _ record: RunRecord, _ history: WorkflowCore, at time: UInt64, isFailure: @escaping ([UInt8]) -> Bool
    ) {
        self.record = record
        self.history = history
        self.time = time
        self.isFailure = isFailure
    }

    /// All owed rollbacks, oldest first.
    package var allOwed: [OwedWork] {
        let rollbacks = Rollbacks(in: history)
        let stored = Set(owed.map(\.rollback.id))
        let unlisted = rollbacks.failed(except: stored.contains)
        return (owed + rollbacks.work(of: unlisted)).sorted { $0.rollback.id < $1.rollback.id }
    }

    /// The messages that the run is handling, each with the scope that took it.
    package var heldMessages: [(message: TakenMessage, scope: WorkflowCore.Node)] {
        MessageFates(run: self).held
    }

    /// Whether the end of a scope without a result can release a message, depending on its rollbacks.
    package func holdsMessages(in scope: WorkflowCore.Node) -> Bool {
        !ScopeMessages(run: self) { _ in true }.all(in: scope).isEmpty
    }

    /// Whether a scope has work that no rollback can reverse anymore, and that must not be repeated.
    package func hasFinalWork(in scope: WorkflowCore.Node) -> Bool {
        ScopeMessages(run: self) { _ in true }.work(in: scope).isFinal
    }

    /// Decides on the messages of a scope that has failed or was interrupted. Its rollbacks must have ended.
    package func messages(releasedBy scope: WorkflowCore.Node, hasFailed: Bool) -> [PlannedMessage] {
        MessageFates(run: self).atEnd(of: scope, hasFailed: hasFailed)
    }

    /// The held messages whose loop iterations a command can abandon.
    package var skippableMessages: [TakenMessage] {
        guard record.failure == nil, !record.status.hasEnded else { return [] }
        return heldMessages.filter { history.loop(of: $0.scope) != nil }.map(\.message)
    }

    /// Whether the history has a step, a call or a send that is not reversed, also in a child run.
    package var hasUnreversedEffects: Bool { RunPlanner(run: self).hasUnreversedEffects }

    /// Whether a rollback has anything to reverse. A call that returned an error has had no effect.
    package func mayHaveEffect(_ rollback: WorkflowCore.Node) -> Bool {
        let operation = history.parent(of: rollback).flatMap(history.recordedOperation)
        guard case .call(_, _, .answered(let reply))? = operation else { return true }
        return !isFailure(reply)
    }

    /// Decides what a command does, without changing anything.
    package func plan(_ command: RunPlan.Command) -> RunPlan {
        var plan: RunPlan = RunPlanner(run: self).plan(command)
        plan.discardedRollbacks = plan.unreversed.map(\.operation)
        switch command {
        case .cancel, .restart, .delete: plan.separateCancelledChildren(of: self)
        default: break
        }
        return plan
    }
}
