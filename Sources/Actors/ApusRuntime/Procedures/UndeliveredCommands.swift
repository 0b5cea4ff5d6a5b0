import ApusActorCore
import ApusBase
import ApusProtocol

/// Performs the management commands that resend and discard undelivered messages, each as one record.
///
/// Each method returns a message that explains why nothing changed, or nil if it takes care of the reply.
struct UndeliveredCommands {
    private static let batchBytesMax: Int = 4 << 20
    private static let nothingToDo: String = "the actor has no undelivered messages"

    let actor: LiveActor
    /// Adds the command to the run record, and prepares a response that contains `detail`.
    let recordCommand: (_ detail: String) -> RunChange

    private var outbox: OutboxPart { actor.parts.outbox }

    /// Moves the oldest messages to the outbox. Those that fail again return under new numbers.
    /// - Parameter deferUntilApplied: Repeats the command later, unless the state store is up to date.
    func resend(deferUntilApplied: () -> Bool) throws -> String? {
        try outbox.loadUndelivered(actor)
        let undelivered = outbox.undeliveredMessages(actor)
        guard !undelivered.numbers.isEmpty else { return Self.nothingToDo }
        guard let batch = try oldestBatch(of: undelivered) else {
            let isDeferred = deferUntilApplied()
            guard isDeferred else { throw WireError.invalid("an undelivered message is missing") }
            return nil
        }
        try actor.checkRoom(for: batch)
        let posts = batch.map { actor.partition.outbox.post($0).operation }
        let deletions = outbox.removeUndelivered(batch.count)
        let remaining = undelivered.numbers.count - batch.count
        let rest = remaining > 0 ? "; repeat the command for the other \(remaining)" : ""
        let detail = "\(Self.subject(batch.count)) sent again" + rest
        actor.record(RunChange(operations: posts + deletions) + recordCommand(detail))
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

    /// Returns the messages for one command, or nil if the state store lacks one of them.
    private func oldestBatch(of undelivered: UndeliveredMessages) throws -> [ActorMessage]? {
        var batch: [ActorMessage] = []
        var bytes = 0
        // Leave half of a stream to the partition's other actors.
        for number in undelivered.numbers.prefix(OutboxCore.countMax / 2) where bytes < Self.batchBytesMax {
            guard let kept = try undelivered.recentMessage(number) ?? storedMessage(number) else {
                return nil
            }
            let message = actor.unawaitedMessage(kept.content, to: kept.target, in: nil)
            batch.append(message)
            bytes += message.byteCount
        }
        return batch
    }

    private func storedMessage(_ number: UInt64) throws -> UndeliveredMessage? {
        let item = try actor.storage.item(TurnOperation.itemID(number), in: .undelivered)
        return try item.map { try UndeliveredMessage.decode($0) }
    }

    private static func subject(_ count: Int) -> String {
        count == 1 ? "1 message was" : "\(count) messages were"
    }
}
