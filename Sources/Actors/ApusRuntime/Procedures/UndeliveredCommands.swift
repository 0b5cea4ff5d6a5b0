import ApusActorCore
import ApusBase
import ApusProtocol

/// Performs the management commands that resend and discard undelivered messages.
///
/// Each method returns a message that explains why nothing changed, or nil if it takes care of the reply.
struct UndeliveredCommands {
    /// The role of a request in a resend of several batches.
    enum ResendStage {
        /// The partition's own request, which is repeated for each batch after the first.
        case sending(Resend)
        /// A command that is repeated after the last batch, and then responds with `detail`.
        case awaitingEnd(detail: String)
    }

    private static let nothingToDo: String = "the actor has no undelivered messages"

    let actor: LiveActor
    /// Adds the command to the run record, and prepares a response that contains `detail`.
    let recordCommand: (_ detail: String) -> RunChange

    private var outbox: OutboxPart { actor.parts.outbox }
    private var resends: UnfinishedResends { actor.partition.calls.resends }

    /// Moves all messages to the outbox, oldest first. Those that fail again return under new numbers, so
    /// they keep their order only because no older message stays behind.
    ///
    /// Each batch is one record, and waits until the previous batch has arrived.
    /// - Parameter deferUntilApplied: Repeats the command later, unless the state store is up to date.
    /// - Parameter noteCommand: Adds the command to the run record, without a response.
    func resend(
        _ request: ShardRequest, noteCommand: (_ detail: String) -> Void, deferUntilApplied: () -> Bool
    ) throws -> String? {
        try outbox.loadUndelivered(actor)
        switch request.resendStage {
        case nil: return try beginResend(request, noteCommand, deferUntilApplied)
        case .sending(let resend): try continueResend(resend, request, deferUntilApplied)
        case .awaitingEnd(let detail): actor.record(recordCommand(detail))
        }
        return nil
    }

    private func beginResend(
        _ request: ShardRequest, _ noteCommand: (String) -> Void, _ deferUntilApplied: () -> Bool
    ) throws -> String? {
        let hasEarlierResend = try resends.resumeResend(of: actor.id)
        if hasEarlierResend {
            request.resendStage = .awaitingEnd(
                detail: "an earlier resend has finished; repeat the command for messages that have returned")
            resends.add(request, awaiting: actor.id)
            return nil
        }
        let numbers = outbox.undeliveredMessages(actor).numbers
        guard !numbers.isEmpty else { return Self.nothingToDo }
        guard let batch = try oldestBatch(of: numbers, deferUntilApplied) else { return nil }
        try actor.checkRoom(for: batch)
        let posted = post(batch)
        // The later batches are not read yet.
        let mayRepeatTurns: Bool = batch.count < numbers.count || batch.contains(where: callsAsyncAction)
        let warning: String = mayRepeatTurns ? Remedy.resentActionWarning : ""
        let detail: String = "\(Self.subject(numbers.count)) sent again" + warning
        guard batch.count < numbers.count else {
            actor.record(RunChange(operations: posted.operations) + recordCommand(detail))
            return nil
        }
        // The request may end before the last batch, so record its author now.
        noteCommand("began to resend \(numbers.count) messages")
        let resend = Resend(address: actor.address, sender: actor.id, endNumber: numbers.upperBound)
        actor.record(posted.operations + resends.insertion(of: resend)) {}
        guard !actor.commit.isDiscarded else { return nil }
        request.resendStage = .awaitingEnd(detail: detail)
        resends.add(request, awaiting: actor.id)
        actor.partition.outbox.whenAcknowledged(posted.lastNumbers, flow: .request) { [resends] in
            resends.sendRemainder(of: resend)
        }
        return nil
    }

    private func callsAsyncAction(_ message: ActorMessage) -> Bool {
        guard case .call(let action, _) = message.content else { return false }
        return RepeatedActions(kinds: actor.shard.kinds).mayBeAsynchronous(action, of: message.target)
    }

    private func continueResend(
        _ resend: Resend, _ request: ShardRequest, _ deferUntilApplied: () -> Bool
    ) throws {
        guard resend.sender == actor.id else { throw ActorError.destroyed(actor.address) }
        let numbers = outbox.undeliveredMessages(actor).numbers.clamped(to: 0..<resend.endNumber)
        guard let batch = try oldestBatch(of: numbers, deferUntilApplied) else { return }
        let posted = post(batch)
        guard batch.count < numbers.count else {
            actor.record(posted.operations + [resends.deletion(of: resend)]) {
                request.reply(.success(.output(.null)))
            }
            return
        }
        actor.record(posted.operations) {}
        guard !actor.commit.isDiscarded else { return }
        let partition = actor.partition
        partition.outbox.whenAcknowledged(posted.lastNumbers, flow: .request) {
            partition.dispatcher.retry(request)
        }
    }

    /// Moves the oldest messages to the outbox, and returns the last number of each stream.
    private func post(
        _ batch: [ActorMessage]
    ) -> (operations: [TurnOperation], lastNumbers: [PartitionID: UInt64]) {
        let posts = batch.map(actor.partition.outbox.post)
        let deletions = batch.isEmpty ? [] : outbox.removeUndelivered(batch.count)
        let lastNumbers = Dictionary(posts.map { ($0.destination, $0.number) }, uniquingKeysWith: max)
        return (posts.map(\.operation) + deletions, lastNumbers)
    }

    func discard() throws(ActorError) -> String? {
        try outbox.loadUndelivered(actor)
        let count = outbox.undeliveredMessages(actor).numbers.count
        guard count > 0 else { return Self.nothingToDo }
        let deletions = outbox.removeUndelivered(count)
        actor.record(RunChange(operations: deletions) + recordCommand("\(Self.subject(count)) deleted"))
        return nil
    }

    /// Returns the messages for one record, or nil if the command must wait for the state store.
    private func oldestBatch(
        of numbers: Range<UInt64>, _ deferUntilApplied: () -> Bool
    ) throws -> [ActorMessage]? {
        var batch: [ActorMessage] = []
        var bytes = 0
        for number in numbers.prefix(UndeliveredMessages.batchCountMax) {
            guard bytes < UndeliveredMessages.batchBytesMax else { break }
            guard let kept = try outbox.undeliveredMessage(number, actor) else {
                let isDeferred = deferUntilApplied()
                guard isDeferred else { throw WireError.invalid("an undelivered message is missing") }
                return nil
            }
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
