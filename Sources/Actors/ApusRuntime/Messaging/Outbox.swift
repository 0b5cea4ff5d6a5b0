import ApusActorCore
import ApusActorData
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusStorage
import ApusWorkflowCore
import Logging

/// The messages from a partition's actors to other actors. A message is stored in its turn's record, sent
/// after the commit (R17), and resent until the destination acknowledges it (W60).
///
/// Messages stay in memory only within the shard's `OutboxBudget`. The others are read from the state store.
final class Outbox {
    /// The number of acknowledged messages at which a separate record is written to delete them. Below it,
    /// they are deleted with the partition's next record, or after `trimMicros`.
    private static let trimThreshold: UInt64 = 256
    private static let trimMicros: UInt64 = 1_000_000
    /// The number of items in one read at a takeover. Each can have a payload of 1 MiB.
    private static let itemsPerRead: Int = 16

    private unowned let partition: OwnedPartition
    private let shard: Shard
    private var core: OutboxCore = OutboxCore() { didSet { updateBudget() } }
    /// The part of the shard's budget that this outbox uses.
    private var chargedUsage: OutboxBudget.Usage = OutboxBudget.Usage()
    /// The streams that wait for memory or for the state store before their next page is read.
    private var streamsAwaitingPages: Set<OutboxCore.Stream> = []
    /// The streams that have already waited for a reader to fetch their next page.
    private var prefetchedStreams: Set<OutboxCore.Stream> = []
    /// The callbacks of `whenAcknowledged`.
    private var acknowledgementWaiters:
        [(numbers: [PartitionID: UInt64], flow: MessageFlow, then: () -> Void)] = []
    /// The replies of `holdReply` for each destination, with the message numbers that they await.
    private var heldReplies: [PartitionID: [(number: UInt64, send: (_ isDelivered: Bool) -> Void)]] = [:]
    /// When to force the deletion of acknowledged messages, in microseconds of the monotonic clock.
    private var trimAt: UInt64?
    /// The actors that have sent messages despite a full outbox, grouped by destination partition. Each actor
    /// maps to the recipient of one such message.
    private var overflows: [PartitionID: [ActorID: ActorAddress]] = [:]
    private var watermark: DeliveryWatermark = DeliveryWatermark()

    init(_ partition: OwnedPartition) {
        self.partition = partition
        shard = partition.shard
    }

    /// Counts the messages that the previous owner left.
    func load() throws {
        try StoredItems(store: shard.store, actor: .partition, partition: partition.id)
            .forEachItem(in: .outbox, pageCount: Self.itemsPerRead) { item in
                try core.restore(id: item.id, value: item.body)
                return .more
            }
        if !core.isEmpty { shard.courier.busyPartitions.insert(partition.id) }
    }

    /// Releases the messages and their budget at the end of the epoch.
    func end() {
        core = OutboxCore()
        acknowledgementWaiters = []
        abandonReplies()
    }

    private func updateBudget() {
        let usage = partition.hasEnded ? OutboxBudget.Usage() : core.usage
        shard.courier.budget.replace(exchange(&chargedUsage, with: usage), with: usage)
    }

    // MARK: Posting

    func checkRoom(for messages: [(target: ActorAddress, byteCount: Int)]) throws(ActorError) {
        guard !messages.isEmpty else { return }
        guard !partition.isMessagingDamaged else { throw .internalError }
        var wanted: [PartitionID: (count: Int, bytes: Int)] = [:]
        for message in messages {
            let destination = shard.ring.partition(of: message.target)
            let (count, bytes) = wanted[destination] ?? (0, 0)
            wanted[destination] = (count + 1, bytes + message.byteCount)
            let flow: MessageFlow = message.target.isLimit ? .limit : .request
            guard core.hasRoom(for: count + 1, bytes + message.byteCount, to: destination, flow: flow) else {
                throw .outboxFull(message.target)
            }
        }
    }

    /// Returns the recipient of a message that `actor` sent despite a full outbox. Returns nil if there is no
    /// such message or the outbox has room again.
    func overflowTarget(of actor: ActorID) -> ActorAddress? {
        for (destination, senders) in overflows where !core.hasRoom(for: 1, 0, to: destination) {
            if let target = senders[actor] { return target }
        }
        return nil
    }

    func hasRoomForResponse(to source: PartitionID) -> Bool {
        core.hasRoom(for: 1, 0, to: source, flow: .answer)
    }

    /// The era of the messages that this epoch posts.
    private var era: MessageEra {
        MessageEra(of: partition.epoch, first: max(core.firstEra, shard.store.firstEra))
    }

    /// Adds a message to the outbox.
    /// - Returns: Its destination, its sequence number, and the operation that the next record must include.
    func post(_ message: ActorMessage) -> (destination: PartitionID, number: UInt64, operation: TurnOperation)
    {
        var message = message
        message.hasUnregisteredTarget =
            !message.isResponse && !message.target.isLimit && shard.kinds[message.target.kind.name] == nil
        let destination = shard.ring.partition(of: message.target)
        message.followsMessages =
            message.isAnswer && core.lastPendingNumber(on: message.route, to: destination) != nil
            && shard.store.formatVersion.supports(.orderedResponses)
        let (number, operation) = core.post(
            message, to: destination, at: partition.position.next, era: era,
            fitsInMemory: shard.courier.budget.hasRoom(for: message.byteCount))
        let isUnawaited: Bool = message.isSend || message.isOneWay
        if isUnawaited, !message.target.isLimit, !core.hasRoom(for: 0, 0, to: destination) {
            overflows[destination, default: [:]][message.actorID] = message.target
        }
        shard.courier.busyPartitions.insert(partition.id)
        shard.counters.messagesSent += 1
        return (destination, number, operation)
    }

    /// Posts the outcome of an incoming message to its sender. A successful send or one-way call gets no
    /// response.
    func postResponse(
        _ message: ActorMessage, at place: InboxPosition, _ result: Result<ActorReply, ActorError>
    ) -> [TurnOperation] {
        if message.isOneWay || message.isSend, case .success = result { return [] }
        var reply = ReplyRecord.encode(result.mapError { stateChanges(in: $0, answering: message) })
        if case .failure = result, reply.count > ActorMessage.payloadBytesMax {
            reply = ReplyRecord.encode(.failure(.tooLarge("the error", limit: ActorMessage.payloadBytesMax)))
        }
        let content: ActorMessage.Content =
            if case .send(let queue, let body, let delivery) = message.content {
                .returned(queue: queue, body: body, error: reply, delivery)
            } else if message.isOneWay, let call = message.content.storedCall {
                .returned(
                    queue: UndeliveredMessage.actionPrefix + call.name, body: call.argument, error: reply)
            } else {
                .answer(to: place.number, reply: reply)
            }
        let answer = ActorMessage(
            sender: message.target, target: message.sender, actorID: message.actorID, content: content)
        return [post(answer).operation]
    }

    /// Holds the reply to an asynchronous action's call until the caller has received the callee's earlier
    /// messages (W62). `send` is called once, with false if the epoch ends first.
    func holdReply(
        from callee: ActorAddress, to caller: ActorAddress, send: @escaping (_ isDelivered: Bool) -> Void
    ) {
        let destination: PartitionID = shard.ring.partition(of: caller)
        let route = MessageRoute(from: callee, to: caller)
        guard let number = core.lastPendingNumber(on: route, to: destination) else {
            send(true)
            return
        }
        if shard.isStopping {
            send(false)
        } else {
            heldReplies[destination, default: []].append((number, send))
        }
    }

    private func releaseReplies(to destination: PartitionID) {
        for reply in heldReplies.removeValue(forKey: destination) ?? [] {
            if core.isAcknowledged(reply.number, by: destination, flow: .request) {
                reply.send(true)
            } else {
                heldReplies[destination, default: []].append(reply)
            }
        }
    }

    /// Ends the held replies, so that their callers ask the partition's next owner.
    func abandonReplies() {
        for (_, replies) in exchange(&heldReplies, with: [:]).sorted(by: { $0.key < $1.key }) {
            for reply in replies { reply.send(false) }
        }
    }

    /// Distinguishes the error of an awaited call from those of earlier releases, which could follow a change
    /// without stating it. The caller's history does not show whether the action is asynchronous.
    private func stateChanges(in failure: ActorError, answering message: ActorMessage) -> ActorError {
        guard failure.leavesChangesUnknown, !message.isOneWay, !message.isSend,
            RepeatedActions(kinds: partition.shard.kinds).mayBeAsynchronous(nil, of: message.target)
        else { return failure }
        var error: ActorError = failure
        error.followsChange = false
        return error
    }

    /// Removes the messages of a record that was rejected.
    func withdraw() {
        core.withdraw(at: partition.position.next)
    }

    func assertInvariants() {
        core.assertInvariants()
        assert(chargedUsage == core.usage, "all messages in memory count against the budget")
    }

    /// Adds the deletion of acknowledged messages to a record.
    func trim(in body: inout TurnBody) {
        guard core.untrimmedCount > 0 else { return }
        trimAt = nil
        watermark.lastDeletion = partition.position.next
        for operation in core.trim() { body.append(operation) }
    }

    // MARK: Sending

    func didCommit() {
        guard !core.isEmpty else { return }
        // New messages wait for the acknowledgement of the previous batch, whose records may be deferred.
        shard.store.commitDeferred()
        shard.courier.duePartitions.insert(partition.id)
    }

    /// Sends the committed messages that are not in transit.
    func sendPending() {
        guard partition.mayStartWork, !partition.isMessagingDamaged else { return }
        let now = shard.reading.monotonic
        let committed =
            shard.settings.rules.contains(.outboxAfterCommit)
            ? partition.committedPosition : partition.position
        for shipment in core.takeBatches(from: partition.id, committed: committed, now: now) {
            send(shipment)
            if shard.courier.budget.isScarce { core.evictIfFailing(shipment.stream) }
        }
        for stream in core.streamsNeedingPages where streamsAwaitingPages.insert(stream).inserted {
            shard.courier.requestPage(of: stream, in: partition.id)
        }
        armTimer()
    }

    /// Reads the next batch of a stream from the state store, and sends it.
    func sendPage(of stream: OutboxCore.Stream, bytesMax: Int) {
        let isPrefetched = prefetchedStreams.remove(stream) != nil
        guard streamsAwaitingPages.remove(stream) != nil, partition.isServing,
            let page = core.page(of: stream, bytesMax: bytesMax)
        else { return }
        let footprint = Footprint.items(.outbox, of: .partition, from: page.firstID, through: page.lastID)
        if !isPrefetched, partition.loader.shouldWait(for: footprint) {
            requestPage(of: stream, afterFetching: footprint)
            return
        }
        let now = shard.reading.monotonic
        let position = min(page.position, partition.position)
        let isApplied = shard.store.appliedPosition(of: partition.id) >= position
        do {
            let items = try shard.store.items(
                from: page.firstID, through: page.lastID, of: .partition, in: partition.id, space: .outbox)
            guard isApplied || !items.isEmpty else {
                requestPage(of: stream, afterApplying: position)
                return
            }
            let pairs = items.map { (id: $0.id, value: $0.body) }
            send(try core.takeBatch(of: page, items: pairs, from: partition.id, now: now))
        } catch {
            partition.logReadFailure(error, tryingTo: "read the outbox of")
            core.postpone(page, now: now)
        }
        armTimer()
    }

    private func requestPage(of stream: OutboxCore.Stream, afterFetching footprint: Footprint) {
        streamsAwaitingPages.insert(stream)
        partition.loader.wait(for: footprint) { [partition] in
            partition.outbox.prefetchedStreams.insert(stream)
            partition.shard.courier.requestPage(of: stream, in: partition.id)
        }
    }

    private func requestPage(of stream: OutboxCore.Stream, afterApplying position: LogPosition) {
        streamsAwaitingPages.insert(stream)
        partition.whenCommittedAndApplied(position) { [partition] in
            partition.shard.courier.requestPage(of: stream, in: partition.id)
        }
    }

    private func send(_ shipment: OutboxCore.OutgoingBatch) {
        // Do not capture the batch, whose memory is released when the attempt ends.
        let stream = shipment.stream
        let attempt = shipment.attempt
        shard.courier.sendBatch(shipment.batch) { [partition] result in
            partition.shard.executor.post { partition.outbox.handleResult(result, of: stream, attempt) }
        }
    }

    private func armTimer() {
        let now = shard.reading.monotonic
        guard let due = [core.nextDue, trimAt].compactMap({ $0 }).min() else {
            return partition.timers.cancel(.partition)
        }
        // Convert the monotonic deadline to wall time, which timers use.
        partition.timers.schedule(.partition, at: shard.reading.wall.rawValue + (due > now ? due - now : 0))
    }

    private func handleResult(_ result: BatchResult, of stream: OutboxCore.Stream, _ attempt: UInt64) {
        guard !shard.isStopping, partition.isServing else { return }
        let now = shard.reading.monotonic
        let lost = core.handleResult(result, of: stream, attempt: attempt, now: now)
        if shard.courier.budget.isScarce { core.evictIfFailing(stream) }
        let destination = stream.destination
        if lost > 0 {
            shard.counters.provenLosses += 1
            shard.logger.error(
                """
                partition \(destination.rawValue) received \(lost) messages from partition \
                \(partition.id.rawValue) that are missing from this log; the log has lost records
                """)
            // Store the skipped numbers before any later message, whose record may have no room for them.
            partition.record([])
        }
        if !overflows.isEmpty, core.hasRoom(for: 1, 0, to: destination) { overflows[destination] = nil }
        notifyWaiters()
        releaseReplies(to: destination)
        if core.untrimmedCount >= Self.trimThreshold {
            partition.record([])
        } else if core.untrimmedCount > 0, trimAt == nil {
            trimAt = now + Self.trimMicros
        }
        shard.courier.duePartitions.insert(partition.id)
    }

    /// Calls `then` when each destination has acknowledged the message with its number. It is not called if
    /// the epoch ends first.
    func whenAcknowledged(_ numbers: [PartitionID: UInt64], flow: MessageFlow, _ then: @escaping () -> Void) {
        acknowledgementWaiters.append((numbers, flow, then))
        notifyWaiters()
    }

    /// Returns an age above which all messages are acknowledged and deleted, or nil if none is known yet.
    /// It writes nothing, so the age includes the wait for `trimMicros`.
    func measureDeliveryLag() -> Duration? {
        // Clients compare the age with their own clocks, so it ignores a simulated one.
        let now: ContinuousClock.Instant = .now
        return watermark.read(core, committed: partition.committedPosition, now: now).map { now - $0 }
    }

    private func notifyWaiters() {
        for waiter in exchange(&acknowledgementWaiters, with: []) {
            if waiter.numbers.allSatisfy({ core.isAcknowledged($0.value, by: $0.key, flow: waiter.flow) }) {
                waiter.then()
            } else {
                acknowledgementWaiters.append(waiter)
            }
        }
    }

    /// Clears the retry delay for `destination`. Returns whether the outbox has any unacknowledged messages.
    func retry(to destination: PartitionID) -> Bool {
        core.retry(to: destination)
        return !core.isEmpty
    }

    var hasUnacknowledgedMessages: Bool { !core.isEmpty }

    func timerFired() {
        guard !shard.isStopping else { return }
        if let trimAt, trimAt <= shard.reading.monotonic { deleteAcknowledgedMessages() }
        shard.courier.duePartitions.insert(partition.id)
    }

    /// Writes a record that only deletes the acknowledged messages, if there are any.
    func deleteAcknowledgedMessages() {
        if core.untrimmedCount > 0, !shard.isStopping { partition.record([]) }
    }
}

extension ActorError {
    static func outboxFull(_ target: ActorAddress) -> ActorError {
        ActorError(
            .outboxFull, "too many messages are queued for the partition of \(target); retry later")
    }
}
