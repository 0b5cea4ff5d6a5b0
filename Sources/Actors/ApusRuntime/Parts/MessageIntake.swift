import Apus
import ApusActorCore
import ApusBase
import ApusProtocol
import Logging

/// Accepts or rejects the messages that clients and other actors send to an actor's queues.
struct MessageIntake {
    /// The capacity of a queue that only the sender's code declares.
    private static let undeclaredCapacity: Int = 10_000
    /// The approximate total size, in bytes, of the webhook events that a full queue still accepts.
    static let webhookBytesMax: Int = 256 << 20
    /// Limits the expiry in a long queue, because one job can receive hundreds of messages.
    private static let expiredBytesPerArrival: Int = 16 << 10

    let queues: QueuePart

    /// Checks a message against its queue's declaration, and returns the queue's rules.
    /// - Parameter decodes: whether to decode the body, which runs user code.
    @discardableResult
    func validate(
        _ body: [UInt8], origin: InputOrigin, for queue: String, _ options: MessageOptions,
        isAwaited: Bool = false,
        decodes: Bool = true, _ host: any TurnHost
    ) throws(ActorError) -> QueueRules {
        guard let declaration = host.kind.queues[queue] else {
            throw .queueUnknown(queue, kind: host.address.kind, known: Array(host.kind.queues.keys))
        }
        let rules = declaration.rules
        try ActorError.checkSize(body.count, "the message", limit: rules.messageBytesMax)
        if decodes { try host.turns.validate { try declaration.validate(body: body, origin: origin) } }
        try options.validate()
        guard !isAwaited || declaration.isCompletable else {
            throw .badRequest("queue \"\(queue)\" does not support replies; send the message without waiting")
        }
        return rules
    }

    /// Queues a client's message.
    /// - Parameter waits: whether to reply when the message is completed, instead of when it is stored.
    func send(
        _ body: Payload, to queue: String, _ options: MessageOptions, waits: Bool, _ timeout: UInt64?,
        _ request: ShardRequest, _ host: any QueueHost
    ) {
        var rules: QueueRules
        let isRefused: Bool
        let blobHolder: String?
        do throws(ActorError) {
            rules = try validate(
                body.bytes, origin: request.inputOrigin, for: queue, options, isAwaited: waits, host)
            if waits, host.waiterCount >= host.settings.waitersMax { throw .overloaded }
            blobHolder = try queues.blobs.holder(of: request.request)
            let awaitsRecovery = request.isStoredCall && host.hasRunFailed
            isRefused = waits ? host.hasRunEnded : try host.rejectsMessages && !awaitsRecovery
        } catch { return request.reply(.failure(error)) }
        if request.request.isWebhookEvent {
            // Accept the event even if the queue is full or the run has ended, because some providers never
            // retry.
            if queues.mailbox.count(in: queue) == rules.capacity {
                logWaitingEvents(in: queue, "the queue is full", host)
            }
            rules.capacity += min(.max - rules.capacity, Self.webhookBytesMax / (256 + body.bytes.count))
            // Many small messages from other actors can exceed that count.
            if queues.mailbox.byteCount(in: queue) < Self.webhookBytesMax { rules.capacity = .max }
        } else if isRefused {
            // Reply after the commit, so that the client never sees an uncommitted end of the run (A12).
            return host.whenCommitted { request.reply(.failure(.runEnded)) }
        }
        makeRoom(for: body.bytes, in: queue, &rules, host)
        // A run's request is already committed, so load must not fail it. `waitersMax` bounds such requests.
        if request.isStoredCall, waits || backlogRejection(in: queue, rules, host) == nil {
            rules.capacity = .max
        }
        let outgoing = OutgoingMessage(
            queue: queue, body: body.bytes, rules: rules,
            delay: .milliseconds(Int64(clamping: options.delayMillis)), options: options,
            sender: request.request.encodedOrigin)
        let identity = request.request.identityInActor
        let work: String? = request.resendableWork
        guard
            let message = queues.enqueue(
                outgoing, requester: waits ? identity?.encoded : nil, work: work, host)
        else {
            let full = ActorError.queueFull(queue, capacity: rules.capacity)
            // Store the error for a session request, because a delayed duplicate must fail too (A13). Do not
            // store it for an idempotency key, so that a retry can succeed once the queue has room.
            guard case .session = identity else { return request.reply(.failure(full)) }
            return queues.deduplication.respond(to: request, with: .failure(full), host)
        }
        host.didAcceptInput(of: request)
        let accepted = ActorReply.accepted(message.number)
        var memory = queues.deduplication.storeOutcome(
            request.request, waits ? .message(message.number) : .result(.success(accepted)), host)
        if work != nil {
            let key: RequestIdentityID = ResentRequests.entryKey(forKeyHash: message.keyHash)
            memory += queues.deduplication.storeOutcome(key, .message(message.number), host)
        }
        let published = blobHolder.map { queues.blobs.release(heldBy: $0, publishing: true, host) } ?? []
        store(message, published + memory, host) { if !waits { request.reply(.success(accepted)) } }
        if waits { host.wait(for: message.number, timeout, request) }
        guard isRefused else { return warnIfNeverRead(queue, host) }
        host.offerLateEvent(message)
        if queues.mailbox.count(in: queue) == 1 { logWaitingEvents(in: queue, "the run has ended", host) }
    }

    /// Deletes some expired messages. If more remain, the queue's length is unknown, and the new message
    /// takes the place of a deleted one.
    private func makeRoom(
        for body: [UInt8], in queue: String, _ rules: inout QueueRules, _ host: any QueueHost
    ) {
        let bytesMax = queues.mailbox.isPaged ? Self.expiredBytesPerArrival : QueuePart.bytesPerJob
        let progress = queues.expire(in: [queue], bytesMax: bytesMax + body.count, host)
        if progress == .unfinished { rules.capacity = .max }
    }

    /// Warns about the first message for an actor whose run has failed, or predates its kind's workflow.
    private func warnIfNeverRead(_ queue: String, _ host: any QueueHost) {
        guard host.hasRunEnded, queues.mailbox.count(in: queue) == 1 else { return }
        if host.hasRunFailed {
            host.logger.warning(
                "messages wait in queue \"\(queue)\" of \(host.address) until you recover or restart its run")
            return
        }
        host.logger.warning(
            """
            no run reads queue "\(queue)" of \(host.address); if its kind has a workflow now, start it with \
            `apus runs restart`
            """
        )
    }

    private func logWaitingEvents(in queue: String, _ cause: String, _ host: any PartHost) {
        host.logger.warning("webhook events wait in queue \"\(queue)\" of \(host.address); \(cause)")
    }

    /// Returns why a queue accepts no message from another actor beyond its capacity, or nil if it does. That
    /// message is already committed, so its sender cannot wait for room.
    private func backlogRejection(in queue: String, _ rules: QueueRules, _ host: any QueueHost) -> ActorError?
    {
        var error = ActorError.queueFull(queue, capacity: rules.capacity)
        let byteCount = queues.mailbox.byteCount(in: queue)
        if host.hasRunEnded, !host.hasRunFailed { return error }
        if host.isLowOnDisk {
            error.message = "queue \"\(queue)\" cannot exceed its capacity while a node is low on disk space"
            return error
        }
        guard byteCount >= host.backlogBytesMax else { return nil }
        error.message = "queue \"\(queue)\" has reached its maximum size of \(host.backlogBytesMax) bytes"
        return error
    }

    /// Queues a message from another actor.
    /// - Parameter position: advances the partition's inbox; called only if the message is accepted.
    /// - Throws: `queue.full` if the message must return to its sender.
    func receive(
        _ body: [UInt8], to queue: String, _ delivery: MessageDelivery, in trace: TraceContext? = nil,
        position: () -> TurnOperation, _ host: any QueueHost
    ) throws(ActorError) {
        let options = MessageOptions(priority: delivery.priority, deduplicationKey: delivery.deduplicationKey)
        // Accept messages for an undeclared queue, because the sender may be running a newer deployment.
        var rules =
            host.kind.queues[queue] == nil
            ? Queue<NoInput>(capacity: Self.undeclaredCapacity).rules
            : try validate(body, origin: .stored, for: queue, options, decodes: false, host)
        if !host.isQuarantined, let declaration = host.kind.queues[queue] {
            do throws(ActorError) {
                try host.turns.validate { try declaration.validate(body: body, origin: .stored) }
            } catch {
                // Queue the message despite a type mismatch. The run stalls on it until compatible code is
                // deployed.
                guard error.isTypeMismatch else { throw error }
            }
        }
        host.touch()
        if try queues.deduplication.isKnown(messageKey: delivery.deduplicationKey, in: queue, host) {
            host.record([position()]) {}
            return
        }
        guard try !host.rejectsMessages || host.hasRunFailed else { throw ActorError.runEnded }
        makeRoom(for: body, in: queue, &rules, host)
        if queues.mailbox.count(in: queue) >= rules.capacity {
            if let rejection = backlogRejection(in: queue, rules, host) { throw rejection }
            rules.capacity = .max
        }
        let outgoing = OutgoingMessage(
            queue: queue, body: body, rules: rules,
            delay: .microseconds(Int64(clamping: delivery.delayMicros)),
            options: options, sender: RequestOrigin(trace: trace).encoded())
        guard let message = queues.enqueue(outgoing, host) else {
            throw .queueFull(queue, capacity: rules.capacity)
        }
        let memory = queues.storeKey(delivery.deduplicationKey, of: message, host)
        store(message, [position()] + memory, host) {}
        warnIfNeverRead(queue, host)
    }

    /// Records a new message. If the run is already waiting for it, the message is accepted and consumed in a
    /// single record.
    private func store(
        _ message: QueuedMessage, _ extra: [TurnOperation], _ host: any QueueHost,
        _ then: @escaping () -> Void
    ) {
        guard message.visibleAt == 0, queues.mailbox.count(in: message.queue) == 1,
            host.isRunWaiting(on: message.queue)
        else {
            host.record([.put(message)] + extra, then)
            return host.messagesArrived()
        }
        queues.withdraw(message)
        host.addToCommit(extra)
        host.deliverDirectly(message, then)
    }
}
