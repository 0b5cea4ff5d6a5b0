import Apus
import ApusIdentifiers
import ByteCoding
import ClientProtocol
import Logging
import MailboxCore
import SQLValues
import TimeAndChance
import WorkflowCore

/// Takes the messages of clients into the actor's queues, or refuses them.
extension LiveActor {
    func send(
        _ body: Payload, to queue: String, _ options: MessageOptions, waits: Bool, _ timeout: UInt64?,
        _ request: ShardRequest
    ) {
        let rules: QueueRules
        do throws(ActorError) {
            rules = try check(body.bytes, for: queue, options, isAwaited: waits)
            if waits, waiters.count >= shard.settings.waitersMax { throw .overloaded }
        } catch { return request.reply(.failure(error)) }
        if waits ? run.record.status.hasEnded : refusesMessages { return refuseEnded(request) }
        expireMessages(in: [queue])
        let outgoing = OutgoingMessage(
            queue: queue, body: body.bytes, rules: rules,
            delay: .milliseconds(Int64(clamping: options.delayMillis)), options: options)
        let identity = request.request.identityInActor
        guard let message = enqueue(outgoing, requester: waits ? identity?.encoded : nil, identity: identity)
        else {
            return refuseFull(.queueFull(queue, capacity: rules.capacity), request)
        }
        let accepted = ActorReply.accepted(message.number)
        let memory = remember(
            request.request, waits ? .message(message.number) : .reply(ReplyRecord.encode(accepted)))
        store(message, memory) { if !waits { request.reply(.success(accepted)) } }
        if waits { wait(for: message.number, timeout, request) }
    }

    /// A session repeats a request under its sequence only until it has an answer, so what it was told stays
    /// true for copies that come later (A13). Whoever repeats a key asks whether there is room by now.
    private func refuseFull(_ error: ActorError, _ request: ShardRequest) {
        guard case .session = request.request.identityInActor else {
            return request.reply(.failure(error))
        }
        record(remember(request.request, .reply(ReplyRecord.encode(.failure(error))))) {
            request.reply(.failure(error))
        }
    }

    /// Nobody will complete a message any more; told when it is durable that it is so (A12).
    func refuseEnded(_ request: ShardRequest) {
        whenCommitted { request.reply(.failure(Self.runEndedError)) }
    }

    /// Stores a message; if the run waits for it, storing and taking it is one record.
    func store(_ message: QueuedMessage, _ memory: [TurnOperation], _ then: @escaping () -> Void) {
        let waiting = run.waits.sorted { $0.key < $1.key }.first { _, wait in
            if case .message(let queues, _) = wait.goal { return queues.contains(message.queue) }
            return false
        }
        guard let waiting, mailbox.count(in: message.queue) == 1, message.visibleAt == 0 else {
            let put = TurnOperation.put(.message, id: TurnOperation.itemID(message.number), message.encoded())
            record([put] + memory, then)
            offerMessages()
            return arm()
        }
        _ = mailbox.take(from: [message.queue], upTo: 1, at: now.rawValue)
        commit.add(memory)
        code.lead = Self.leadMax
        give([message], to: waiting.key)
        whenCommitted { [self] in
            code.lead = 0
            then()
        }
    }

    /// Drops what has waited longer than its queue's declaration allows, and tells waiting senders.
    func expireMessages(in queues: [String]) {
        for queue in queues {
            guard let retention = kind.queues[queue]?.rules.retention else { continue }
            let time = now.rawValue
            let span = UInt64(clamping: retention.wholeMicroseconds)
            let expired = time > span ? mailbox.expire(queue, before: time - span) : []
            guard !expired.isEmpty else { continue }
            let error = ActorError(
                "message_expired", "the message expired after \(retention) in queue \"\(queue)\"",
                group: "queue")
            for message in expired {
                commit.add(.delete(.message, id: TurnOperation.itemID(message.number)))
                commit.add(answer(message.requester, .failure(error)))
                if commit.byteCount > ActorCommit.pendingBytesMax { record([]) {} }
            }
            record([]) { [self] in
                for message in expired { tellWaiters(of: message.number, .failure(error)) }
            }
        }
    }

    /// Remembers the answer to a message for its sender.
    func answer(_ requester: [UInt8]?, _ result: Result<ActorReply, ActorError>) -> [TurnOperation] {
        guard let requester, let identity = try? RequestIdentityID.decode(requester) else { return [] }
        return remember(identity, .reply(ReplyRecord.encode(result)))
    }

    /// Whether a message would wait for ever, because the run that takes them has ended.
    ///
    /// The run of a kind without a workflow ends at once, and its queues stay open: they hold what is sent,
    /// as they do while a workflow is busy. It is known by its history, in which there is nothing.
    var refusesMessages: Bool {
        guard run.record.status.hasEnded else { return false }
        guard run.record.status == .completed else { return true }
        if let hasWorked { return hasWorked }
        do {
            let worked =
                try run.history.entryCount > 0
                || !shard.store.items(of: id, in: partition, space: .history).isEmpty
            hasWorked = worked
            return worked
        } catch {
            shard.logger.error("cannot read the history of \(address): \(error)")
            return true
        }
    }

    /// A turn has sent a message to the actor itself, whose run has ended: the turn counts, and the message
    /// is kept as one that could not be delivered.
    func keepUndelivered(_ message: OutgoingMessage) -> [TurnOperation] {
        shard.counters.messagesUndelivered += 1
        shard.logger.error(
            "\(address) sent a message to its own queue \"\(message.queue)\" after its run ended")
        var messages = undelivered()
        let operations = messages.add(
            UndeliveredMessage(
                time: now.rawValue, target: address, queue: message.queue, body: message.body,
                error: ReplyRecord.encode(.failure(Self.runEndedError))))
        undeliveredMessages = messages
        return operations
    }
}
