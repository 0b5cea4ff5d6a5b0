import ApusActorCore
import ApusActorData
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

    /// The oldest undelivered messages, for one record.
    private struct Batch {
        var messages: [ActorMessage] = []
        /// The calls that failed after a change. They return to the list, as if they had failed again.
        var refusedCalls: [UndeliveredMessage] = []

        var count: Int { messages.count + refusedCalls.count }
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
        _ request: ShardRequest, repeatsChanges: Bool, noteCommand: (_ detail: String) -> Void,
        deferUntilApplied: () -> Bool
    ) throws -> String? {
        try outbox.loadUndelivered(actor)
        switch request.resendStage {
        case nil:
            return try beginResend(request, repeatsChanges: repeatsChanges, noteCommand, deferUntilApplied)
        case .sending(let resend): try continueResend(resend, request, deferUntilApplied)
        case .awaitingEnd(let detail): actor.record(recordCommand(detail))
        }
        return nil
    }

    private func beginResend(
        _ request: ShardRequest, repeatsChanges: Bool, _ noteCommand: (String) -> Void,
        _ deferUntilApplied: () -> Bool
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
        guard let batch = try oldestBatch(of: numbers, repeatsChanges: repeatsChanges, deferUntilApplied)
        else {
            return nil
        }
        guard batch.refusedCalls.count < numbers.count else {
            let isCertain: Bool = batch.refusedCalls.allSatisfy { $0.failure?.followsChange == true }
            throw ActorError.repeatRequired("each undelivered call", isCertain: isCertain)
        }
        try actor.checkRoom(for: batch.messages)
        let posted = post(batch)
        var detail: String = "\(Self.subject(numbers.count - batch.refusedCalls.count)) sent again"
        if !batch.refusedCalls.isEmpty {
            detail += "; calls that failed after a change stay undelivered unless you pass --repeat"
        }
        guard batch.count < numbers.count else {
            actor.record(RunChange(operations: posted.operations) + recordCommand(detail))
            return nil
        }
        // The request may end before the last batch, so record its author now.
        noteCommand("began to resend \(numbers.count) messages")
        let resend = Resend(
            address: actor.address, sender: actor.id, endNumber: numbers.upperBound,
            repeatsChanges: repeatsChanges)
        actor.record(posted.operations + resends.insertion(of: resend)) {}
        guard !actor.commit.isDiscarded else { return nil }
        request.resendStage = .awaitingEnd(detail: detail)
        resends.add(request, awaiting: actor.id)
        actor.partition.outbox.whenAcknowledged(posted.lastNumbers, flow: .request) { [resends] in
            resends.sendRemainder(of: resend)
        }
        return nil
    }

    private func followsChange(_ message: UndeliveredMessage) -> Bool {
        guard case .call(let action, _) = message.content, let error = message.failure else { return false }
        return RepeatedActions(kinds: actor.shard.kinds).followsChange(
            error, calling: action, of: message.target)
    }

    private func continueResend(
        _ resend: Resend, _ request: ShardRequest, _ deferUntilApplied: () -> Bool
    ) throws {
        guard resend.sender == actor.id else { throw ActorError.destroyed(actor.address) }
        let numbers = outbox.undeliveredMessages(actor).numbers.clamped(to: 0..<resend.endNumber)
        guard
            let batch = try oldestBatch(of: numbers, repeatsChanges: resend.repeatsChanges, deferUntilApplied)
        else { return }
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
        _ batch: Batch
    ) -> (operations: [TurnOperation], lastNumbers: [PartitionID: UInt64]) {
        let posts = batch.messages.map(actor.partition.outbox.post)
        let deletions = batch.count == 0 ? [] : outbox.removeUndelivered(batch.count)
        let returns: [TurnOperation] = batch.refusedCalls.flatMap { outbox.appendUndelivered($0, actor) }
        let lastNumbers = Dictionary(posts.map { ($0.destination, $0.number) }, uniquingKeysWith: max)
        return (posts.map(\.operation) + deletions + returns, lastNumbers)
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
        of numbers: Range<UInt64>, repeatsChanges: Bool, _ deferUntilApplied: () -> Bool
    ) throws -> Batch? {
        var batch = Batch()
        var bytes = 0
        for number in numbers.prefix(UndeliveredMessages.batchCountMax) {
            guard bytes < UndeliveredMessages.batchBytesMax else { break }
            guard let kept = try outbox.undeliveredMessage(number, actor) else {
                let isDeferred = deferUntilApplied()
                guard isDeferred else { throw WireError.invalid("an undelivered message is missing") }
                return nil
            }
            var message = actor.unawaitedMessage(kept.content, to: kept.target, in: nil)
            if actor.admission.version.supports(.repeatedActionKeys) {
                message.repeatedWorkID = kept.failure?.workID
            }
            if repeatsChanges || !followsChange(kept) {
                batch.messages.append(message)
            } else {
                batch.refusedCalls.append(kept)
                bytes += kept.error.count
            }
            bytes += message.byteCount
        }
        return batch
    }

    private static func subject(_ count: Int) -> String {
        count == 1 ? "1 message was" : "\(count) messages were"
    }
}

extension UndeliveredMessage {
    fileprivate var failure: ActorError? {
        guard case .failure(let failure)? = try? ReplyRecord.decode(error) else { return nil }
        return failure
    }
}
