import Apus
import ApusIdentifiers
import ByteCoding
import ClientProtocol
import Logging
import MailboxCore
import PartitionStore
import TimeAndChance
import WorkflowCore

/// Takes messages of other actors, and its own that have come back (W60).
extension LiveActor {
    /// Puts a message from another actor into a queue.
    /// - Returns: false if the queue is full.
    func receive(
        _ body: [UInt8], to queue: String, _ delivery: MessageDelivery, at place: MessagePlace
    ) throws(ActorError) -> Bool {
        guard let declaration = kind.queues[queue] else {
            throw .queueUnknown(queue, kind: address.kind, known: Array(kind.queues.keys))
        }
        guard body.count <= declaration.rules.messageBytesMax else {
            throw .tooLarge("the message", limit: declaration.rules.messageBytesMax)
        }
        // To decode a message is to run its type's code.
        if run.record.parking?.cause != .quarantined { try validate(declaration, body) }
        let options = MessageOptions(
            priority: delivery.priority, deduplicationKey: delivery.deduplicationKey)
        try options.validate()
        touch()
        let identity = delivery.deduplicationKey.map {
            RequestIdentityID.message(queue: queue, key: $0, isAwaited: false)
        }
        if let identity, deduplication.check(identity) != .new {
            shard.record([shard.note(place)], in: log)
            return true
        }
        guard !refusesMessages else { throw Self.runEndedError }
        expireMessages(in: [queue])
        var rules = declaration.rules
        if isParked { rules.capacity += Self.parkedMessagesMax }
        let outgoing = OutgoingMessage(
            queue: queue, body: body, rules: rules,
            delay: .microseconds(Int64(clamping: delivery.delayMicros)), options: options)
        guard let message = enqueue(outgoing, requester: nil) else {
            // Nobody will take anything from it any more.
            guard !run.record.status.hasEnded, !isParked else {
                throw .queueFull(queue, capacity: rules.capacity)
            }
            return false
        }
        let memory = identity.map {
            remember($0, .reply(ReplyRecord.encode(.accepted(message.number))))
        }
        store(message, [shard.note(place)] + (memory ?? [])) {}
        return true
    }

    /// Performs an action that another actor calls, and answers.
    /// - Throws: `cluster.upgrade_pending`, in which case the call must wait.
    func receive(
        _ action: String, _ input: [UInt8], _ message: ActorMessage, at place: MessagePlace
    ) throws(ActorError) {
        touch()
        do {
            var isQuery = false
            let (output, turn) = try performTurn(.action(action)) {
                let (output, effects) = try instance.perform(
                    action, input: input, now: now, scheduledAt: nil)
                try Self.checkSize(output, "the action's output")
                isQuery = effects == nil
                return (output, effects)
            }
            let operations = [
                shard.note(place), shard.answer(message, at: place, .success(.output(Payload(output)))),
            ]
            if isQuery {
                shard.record(operations, in: log)
            } else {
                record(turn, also: operations) {}
            }
        } catch {
            let told = publicError(error, of: "action \(action)")
            if told.awaitedVersion != nil { throw told }
            shard.record(
                [shard.note(place), shard.answer(message, at: place, .failure(told))], in: log)
        }
    }

    // MARK: Messages that come back

    /// A message of this actor could not be delivered.
    func takeBack(_ message: UndeliveredMessage, _ note: TurnOperation) {
        shard.counters.messagesUndelivered += 1
        let error = (try? ReplyRecord.decode(message.error)).flatMap { result in
            if case .failure(let error) = result { error } else { nil }
        }
        shard.logger.error(
            """
            cannot deliver a message from \(address) to queue "\(message.queue)" of \(message.target): \
            \(error?.message ?? "unknown error")
            """)
        touch()
        var messages = undelivered()
        let operations = messages.add(message)
        undeliveredMessages = messages
        record(operations + [note]) {}
        arm()
    }

    /// The messages of this actor that could not be delivered.
    func undelivered() -> UndeliveredMessages {
        if let undeliveredMessages { return undeliveredMessages }
        var messages = UndeliveredMessages()
        do {
            for item in try shard.store.items(of: id, in: partition, space: .undelivered) {
                try messages.restore(id: item.id, value: item.body)
            }
        } catch { shard.logger.error("cannot read the undelivered messages of \(address): \(error)") }
        undeliveredMessages = messages
        return messages
    }
}
