import ApusActorCore
import ApusBase
import ApusProtocol

/// Performs the management commands that resend and discard undelivered messages.
///
/// Each method returns a message that explains why nothing changed, or nil if it takes care of the reply.
struct UndeliveredCommands {
    /// The state of a resend between two batches.
    struct ResendProgress {
        var sender: ActorID
        var sentCount: Int = 0
        /// The number of messages that were undelivered when the command began, and are not sent yet.
        var remainingCount: Int
    }

    private static let nothingToDo: String = "the actor has no undelivered messages"

    let actor: LiveActor
    /// Adds the command to the run record, and prepares a response that contains `detail`.
    let recordCommand: (_ detail: String) -> RunChange

    private var outbox: OutboxPart { actor.parts.outbox }

    /// Moves all messages to the outbox, oldest first. Those that fail again return under new numbers, so
    /// they keep their order only because no older message stays behind.
    ///
    /// Each batch is one record. The request is repeated when the batch has arrived, and replies after the
    /// last one.
    /// - Parameter deferUntilApplied: Repeats the command later, unless the state store is up to date.
    /// - Parameter noteCommand: Adds the command to the run record, without a response.
    func resend(
        _ request: ShardRequest, noteCommand: (_ detail: String) -> Void, deferUntilApplied: () -> Bool
    ) throws -> String? {
        try outbox.loadUndelivered(actor)
        let numbers = outbox.undeliveredMessages(actor).numbers
        var progress =
            request.resendProgress ?? ResendProgress(sender: actor.id, remainingCount: numbers.count)
        guard progress.sender == actor.id else { throw ActorError.destroyed(actor.address) }
        // Another command may have taken messages since the last batch.
        progress.remainingCount = min(progress.remainingCount, numbers.count)
        guard progress.sentCount + progress.remainingCount > 0 else { return Self.nothingToDo }
        guard let batch = try oldestBatch(of: numbers.prefix(progress.remainingCount)) else {
            let isDeferred = deferUntilApplied()
            guard isDeferred else { throw WireError.invalid("an undelivered message is missing") }
            return nil
        }
        if progress.sentCount == 0 { try actor.checkRoom(for: batch) }
        let partition = actor.partition
        let posts = batch.map(partition.outbox.post)
        let deletions = batch.isEmpty ? [] : outbox.removeUndelivered(batch.count)
        let operations = posts.map(\.operation) + deletions
        progress.sentCount += batch.count
        progress.remainingCount -= batch.count
        guard progress.remainingCount > 0 else {
            let detail = "\(Self.subject(progress.sentCount)) sent again"
            actor.record(RunChange(operations: operations) + recordCommand(detail))
            return nil
        }
        // The request may end before the last batch, so record its author now.
        if request.resendProgress == nil { noteCommand("began to resend \(numbers.count) messages") }
        request.resendProgress = progress
        actor.record(operations) {}
        let lastNumbers = Dictionary(posts.map { ($0.destination, $0.number) }, uniquingKeysWith: max)
        partition.outbox.whenAcknowledged(lastNumbers, flow: .request) { partition.dispatcher.retry(request) }
        return nil
    }

    func discard() throws(ActorError) -> String? {
        try outbox.loadUndelivered(actor)
        let count = outbox.undeliveredMessages(actor).numbers.count
        guard count > 0 else { return Self.nothingToDo }
        let deletions = outbox.removeUndelivered(count)
        actor.record(RunChange(operations: deletions) + recordCommand("\(Self.subject(count)) deleted"))
        return nil
    }

    /// Returns the messages for one record, or nil if the state store lacks one of them.
    private func oldestBatch(of numbers: Range<UInt64>) throws -> [ActorMessage]? {
        var batch: [ActorMessage] = []
        var bytes = 0
        for number in numbers.prefix(UndeliveredMessages.batchCountMax) {
            guard bytes < UndeliveredMessages.batchBytesMax else { break }
            guard let kept = try outbox.undeliveredMessage(number, actor) else { return nil }
            let message = actor.unawaitedMessage(kept.content, to: kept.target, in: nil)
            batch.append(message)
            bytes += message.byteCount
        }
        return batch
    }

    private static func subject(_ count: Int) -> String {
        count == 1 ? "1 message was" : "\(count) messages were"
    }
}
