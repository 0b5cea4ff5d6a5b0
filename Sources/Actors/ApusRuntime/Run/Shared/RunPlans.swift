import ApusActorCore
import ApusBase
import ApusWorkflowCore

/// Collects the data from which the core plans a command (W154).
struct RunPlans {
    typealias Node = WorkflowCore.Node

    let host: any RunHost
    private let shared: SharedRunState

    init(_ host: any RunHost, _ shared: SharedRunState) {
        self.host = host
        self.shared = shared
    }

    /// Returns the run as it would be stored if it were interrupted now. Its history must be loaded.
    func storedRun() throws -> StoredRun {
        // Rebuild the history, because the live one also has the operations that are not recorded.
        var history: WorkflowCore = shared.core.record.emptyHistory
        history.restore(all: shared.core.entriesIfInterrupted(at: host.now))
        var run: StoredRun = withQueues(history)
        run.owed = try RollbackLedger(host, shared).items.work()
        return run
    }

    func planFailure() -> RunPlan { withQueues(shared.core.history).plan(.cancel(rollback: true)) }

    func planEnd(of fork: Node, cancelling branches: [Node] = []) -> RunPlan {
        withoutQueues(shared.core.history).plan(.endFork(fork, cancelling: branches))
    }

    private func withoutQueues(_ history: WorkflowCore) -> StoredRun {
        StoredRun(shared.core.record, history, at: host.now.rawValue, isFailure: ReplyRecord.isFailure)
    }

    private func withQueues(_ history: WorkflowCore) -> StoredRun {
        var run: StoredRun = withoutQueues(history)
        run.retries = { host.queues.mailbox.redeliveredMessages.map(TakenMessage.init) }
        run.isQueued = { host.queues.mailbox.containsMessage($0) }
        run.place = MessageFinder(host).place
        run.keepsAsDeadLetter = { message, isInLoop in
            // Outside a loop, a plain message is part of the run's own input, and stays in its history.
            (isInLoop && host.formatVersion >= .v7) || host.queues.requiresCompletion(message, host)
        }
        return run
    }
}

/// Finds messages by their first numbers. It lists the moved messages only if a plan asks for one.
private final class MessageFinder {
    private let host: any RunHost
    private lazy var movedNumbers: [UInt64: UInt64] = Dictionary(
        host.queues.mailbox.movedMessages.map { ($0.origin, $0.number) }, uniquingKeysWith: max)

    init(_ host: any RunHost) { self.host = host }

    func place(of firstNumber: UInt64) -> PlannedMessage.Place {
        if host.queues.mailbox.containsMessage(firstNumber) { return .queued }
        guard let number = movedNumbers[firstNumber], let moved = host.queues.mailbox.message(number) else {
            return .history
        }
        return host.kind.deadLetters.contains(moved.queue) ? .deadLetter(number) : .queued
    }
}
