import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import ApusWorkflowCore
import Logging

/// Keeps the messages that have no attempts left.
extension QueuePart {
    /// Fails messages that will not be delivered again, and moves them to their dead-letter queues.
    /// - Parameter cause: The failure that the dead letters keep, if it differs from `error`.
    /// - Returns: the operations to record, and a closure that notifies the senders after the commit.
    /// - Parameter unreversed: The work that a redelivery would repeat, by the number of the message.
    func fail(
        _ messages: [TakenMessage], _ error: any Error, cause: DeliveryFailure? = nil,
        unreversed: [UInt64: [String]] = [:], _ host: any QueueHost
    ) -> (operations: [TurnOperation], notify: () -> Void) {
        guard !messages.isEmpty else { return ([], {}) }
        let cause: DeliveryFailure = cause ?? describe(error, host)
        let error = host.turns.publicError(error, of: "a message handler")
        var operations: [TurnOperation] = []
        var failures = messages.map { ($0.number, error) }
        let byQueue = Dictionary(grouping: messages) { host.kind.deadLetters.queue(for: $0.queue) }
        for (queue, letters) in byQueue.sorted(by: { $0.key < $1.key }) {
            // A dead-letter queue may have no consumer, so expire its old messages when new ones arrive.
            if let (expired, expiry) = removeExpired(from: queue, host) {
                operations += expired.flatMap { delete($0, with: expiry, host) }
                failures += expired.map { ($0.number, expiry) }
            }
            operations += deadLetter(letters, in: queue, because: cause, unreversed: unreversed, host)
        }
        operations += messages.flatMap { storeReply(to: $0, .failure(error), host) }
        return (
            operations,
            { for (number, error) in failures { host.notifyWaiters(of: number, .failure(error)) } }
        )
    }

    private func describe(_ error: any Error, _ host: any QueueHost) -> DeliveryFailure {
        let record: FailureRecord = host.turns.failureRecord(of: error)
        let step: StepFailure? = error as? StepFailure
        return DeliveryFailure(
            type: step?.type ?? record.type, message: step?.message ?? record.message,
            errorDescription: record.errorDescription,
            step: step.map { DeliveryFailure.Step(path: $0.step, attempts: UInt64(clamping: $0.attempts)) })
    }

    private func deadLetter(
        _ messages: [TakenMessage], in queue: String, because cause: DeliveryFailure,
        unreversed: [UInt64: [String]], _ host: any QueueHost
    ) -> [TurnOperation] {
        logDeadLetters(count: messages.count, in: queue, host)
        // Ignore all limits, because the messages were already acknowledged. A run that can wait for room
        // has stalled before this point (A30).
        let rules = Queue<NoInput>(capacity: .max).rules
        return messages.compactMap { message in
            host.increment(\.deadLetters)
            let letter = OutgoingMessage(
                queue: queue, body: message.body, rules: rules, delay: .zero, options: MessageOptions(),
                sender: message.sender)
            var failure: DeliveryFailure = cause
            failure.deliveryCount = message.deliveryCount
            if host.admission.version.supports(.unreversedWork) {
                failure.isAnswered = message.requester != nil || host.hasWaiters(of: message.number)
                failure.unreversed = unreversed[message.number] ?? []
            }
            return enqueue(letter, origin: message.firstNumber, failure: failure, host).map { .put($0) }
        }
    }

    /// Returns why a dead-letter queue rejects messages, or nil if it accepts them. Only a default one is
    /// bounded, because it uses space that the program has not asked for.
    func deadLetterRejection(by queue: String, _ host: any PartHost) -> DeadLetterRejection? {
        if host.kind.queues[queue] != nil { return nil }
        let bytes: Int = mailbox.byteCount(in: queue)
        if bytes < host.backlogBytesMax { return nil }
        return bytes < host.settings.queueBacklogBytesMax ? .lowDiskSpace : .full
    }

    private func logDeadLetters(count: Int, in queue: String, _ host: any PartHost) {
        guard let capacity = host.kind.queues[queue]?.rules.capacity else {
            host.logger.warning(
                """
                new dead letters in queue "\(queue)" of \(host.address): \(count); retry them with \
                `apus queues redeliver` before they expire
                """)
            return
        }
        let before = mailbox.count(in: queue)
        if (before..<before + count).contains(capacity) {
            host.logger.warning("dead-letter queue \"\(queue)\" of \(host.address) exceeds its capacity")
        }
    }
}
