import Apus
import ApusActorCore
import ApusBase
import ApusWorkflowCore

/// Answers a plan's questions about an actor's queues. It lists the moved messages only if a plan asks.
final class PlannedQueues {
    private let kind: any ActorKindDefinition
    private let now: Timestamp
    /// A stored copy would make the next change of a live mailbox copy it.
    private let mailbox: () -> MailboxCore
    private lazy var movedNumbers: [UInt64: UInt64] = Dictionary(
        mailbox().movedMessages.map { ($0.origin, $0.number) }, uniquingKeysWith: max)

    init(of kind: any ActorKindDefinition, at now: Timestamp, mailbox: @escaping () -> MailboxCore) {
        self.kind = kind
        self.now = now
        self.mailbox = mailbox
    }

    func attach(to run: inout StoredRun) {
        run.retries = { self.mailbox().redeliveredMessages.map(TakenMessage.init) }
        run.isQueued = { self.mailbox().containsMessage($0) }
        run.place = place
        run.isSignal = { self.kind.queues[$0.queue] is any CleanupHook }
        run.keepsAsDeadLetter = { message, isInLoop in
            // A chat's signals only wake its run, so an operator has nothing to redeliver.
            if self.kind.queues[message.queue] is any CleanupHook { return false }
            // Outside a loop, a plain message is part of the run's own input, and stays in its history.
            return isInLoop || self.kind.requiresCompletion(message)
        }
        run.mayHaveExpired = { message, releasedAt in
            let queue: String = self.kind.storedNames.queue(message.queue)
            return [queue, self.kind.deadLetters.queue(for: queue)].contains {
                releasedAt < self.kind.expiryCutoff(ofQueue: $0, at: self.now)
            }
        }
        run.isFailedRequest = { message, number in
            guard self.kind.expectsReply(to: message), let letter = self.mailbox().message(number) else {
                return false
            }
            // Only a dead letter of format version 11 records whether it was a request.
            return letter.failure?.unreversed == nil || letter.isFailedRequest
        }
        run.mayBeAnswered = { self.kind.expectsReply(to: $0) }
    }

    private func place(of firstNumber: UInt64) -> PlannedMessage.Place {
        if mailbox().containsMessage(firstNumber) { return .queued }
        guard let number = movedNumbers[firstNumber], let moved = mailbox().message(number),
            moved.availableAt >= kind.expiryCutoff(ofQueue: moved.queue, at: now)
        else { return .history }
        return kind.deadLetters.contains(moved.queue) ? .deadLetter(number) : .queued
    }
}

extension ActorKindDefinition {
    /// Whether the code can answer a message. It assumes so if the kind no longer declares the queue.
    func expectsReply(to message: TakenMessage) -> Bool {
        queues[storedNames.queue(message.queue)]?.isCompletable ?? true
    }

    /// Returns whether a received message must be tracked until it is completed, because it expects a reply
    /// or its queue has retries or a dead-letter queue.
    func requiresCompletion(_ message: TakenMessage) -> Bool {
        if message.requester != nil { return true }
        guard let queue = queues[message.queue] else { return false }
        return queue.isCompletable || queue.rules.attemptsMax > 1 || queue.rules.deadLetterQueue != nil
    }
}
