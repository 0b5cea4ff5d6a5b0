import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusStorage
import ApusWorkflowCore
import Logging

/// The position of an incoming message in its stream, and the partition that processes it.
struct InboxPosition {
    var partition: OwnedPartition
    var source: PartitionID
    var flow: MessageFlow
    var number: UInt64
}

/// Processes the messages that a partition receives. Each is applied exactly once and in order, because its
/// effect and its stream position are stored in the same record (W60).
final class Inbox {
    private enum DeliveryOutcome {
        /// The message's effect and stream position were recorded.
        case performed
        /// The message cannot be accepted yet, for example because the node lacks room for a new actor.
        /// It stays in the sender's outbox.
        case held
        /// The target actor is being unloaded or is running a turn.
        case busy(LiveActor)
        /// The target's run must first see the state that the previous turn left (W130).
        case unchecked(LiveActor)
        /// The target's data must first be read from the disk.
        case uncached(Footprint)
        /// An earlier call of the sender is in the target's wait queue.
        case behindCall
        /// A temporary error occurred, and the sender must retry.
        case failed
    }

    private unowned let partition: OwnedPartition
    private let shard: Shard
    private var core = InboxCore()
    /// For each blocked source partition, the number of the message that cannot be delivered and the time of
    /// its first delivery attempt, in monotonic microseconds.
    private var blockedStreams: [PartitionID: (number: UInt64, since: UInt64)] = [:]
    /// The undelivered messages of actors that cannot be loaded. Each entry is cached until the state store
    /// has applied the record at `position`.
    private var undeliveredCache: [ActorID: (messages: UndeliveredMessages, position: LogPosition)] = [:]
    private var upgradeLog: LogThrottle = LogThrottle(every: .seconds(60))

    init(_ partition: OwnedPartition) { (self.partition, shard) = (partition, partition.shard) }

    func load() throws {
        let streams = try shard.store.items(of: .partition, in: partition.id, space: .inbox)
        for item in streams where shard.settings.rules.contains(.inboxPositions) {
            try core.restore(id: item.id, value: item.body)
        }
    }

    /// Processes a batch, and responds when the result is committed.
    func receive(_ batch: MessageBatch, _ done: @escaping @Sendable (BatchResult) -> Void) {
        let partition = partition
        guard !shard.isStopping, !shard.courier.isDeliveryPaused, partition.mayStartWork,
            !partition.isMessagingDamaged, !partition.calls.isRepeatingMessages,
            shard.store.backlogBytes <= shard.settings.backlogBytesMax
        else { return done(.unavailable) }
        reportLoss(before: batch)
        var isHeld = false
        if case .perform(let start) = core.decision(for: batch) {
            for index in start..<batch.messages.count where !isHeld {
                let isResponse: Bool = batch.messages[index].isResponse
                guard isResponse || partition.outbox.hasRoomForResponse(to: batch.source) else {
                    isHeld = true
                    continue
                }
                let place = InboxPosition(
                    partition: partition, source: batch.source, flow: batch.flow,
                    number: batch.firstNumber + UInt64(index))
                shard.caller = .message(batch.messages[index], place, done)
                defer { shard.caller = nil }
                switch perform(batch.messages[index], place) {
                case .performed:
                    // If the stream did not advance, the record was rejected and the sender must retry.
                    guard core.lastApplied(from: place.source, place.flow) >= place.number else {
                        return done(.unavailable)
                    }
                    shard.counters.messagesReceived += 1
                    if !isResponse {
                        partition.countRequest(to: partition.actors.slot(at: batch.messages[index].target))
                    }
                case .held: isHeld = true
                case .failed: return done(.unavailable)
                case .uncached(let footprint):
                    partition.loader.wait(for: footprint) { partition.inbox.receive(batch, done) }
                    return
                case .behindCall:
                    shard.executor.postToNextRound { partition.inbox.receive(batch, done) }
                    return
                case .unchecked(let actor):
                    actor.run.afterConditionCheck { actor.partition.inbox.receive(batch, done) }
                    return
                case .busy(let actor): return actor.afterTurnOrUnload { partition.inbox.receive(batch, done) }
                }
            }
        }
        let result = BatchResult.received(
            through: core.lastApplied(from: batch.source, batch.flow), isHeld: isHeld)
        // The sender ends a deferral if it needs the acknowledgement; see `Outbox.didCommit`.
        let acknowledgement: Release = .callback { isCommitted in done(isCommitted ? result : .unavailable) }
        shard.whenCommitted(partition, acknowledgement, isUrgent: false)
    }

    private func reportLoss(before batch: MessageBatch) {
        let lostBySource = core.countLostBySource(before: batch)
        if lostBySource > 0 {
            shard.counters.provenLosses += 1
            shard.logger.error(
                """
                partition \(batch.destination.rawValue) received \(lostBySource) messages that partition \
                \(batch.source.rawValue) has no record of; the sender's log has lost records
                """)
        }
        let lost = core.lostCount(before: batch)
        guard lost > 0 else { return }
        shard.counters.provenLosses += 1
        shard.logger.error(
            """
            partition \(batch.destination.rawValue) acknowledged \(lost) messages from partition \
            \(batch.source.rawValue) but has no record of them; its log has lost records
            """)
    }

    private func perform(_ message: ActorMessage, _ place: InboxPosition) -> DeliveryOutcome {
        if (message.isResponse ? message.sender : message.target).isLimit {
            if message.isResponse {
                partition.claims.receive(message, at: place)
            } else {
                partition.limiter.receive(message, at: place)
            }
            return .performed
        }
        if partition.dispatcher.hasCall(before: message) { return .behindCall }
        let footprint = Footprint.activation(message.target)
        let isAwake = partition.actors.occupant(of: message.target) != nil
        let residency = isAwake ? .cached : partition.loader.residency(of: footprint)
        if residency == .uncached {
            return partition.loader.isFull ? .failed : .uncached(footprint)
        }
        do {
            return message.isResponse
                ? try receiveResponse(message, place)
                : try receiveRequest(message, place, isAbsent: residency == .absent)
        } catch let error as ActorError {
            if [.storeUnavailable, .pausedAfterExit, .awaitsMemory].contains(error) { return .failed }
            // If `onCreate` failed because the outbox is full, leave the message with its sender for
            // redelivery. No caller is waiting that could retry it.
            if message.isOneWay || message.isSend, error.is(.outboxFull), mayBlock(place) { return .held }
            guard !message.isResponse else { return recordResponseWithoutLoading(message, place) }
            if error.awaitedVersion != nil {
                // A format upgrade is required. Store a call to retry it later, but leave a queue message in
                // the sender's outbox.
                if message.isSend { return waitForUpgrade(message, error) }
                partition.calls.begin(message, place)
                return .performed
            }
            if message.awaitsTransfer(after: error) {
                partition.calls.begin(message, place)
            } else if !partition.calls.storeIfIncompatible(message, place, after: error) {
                reject(message, place, error)
            }
            return .performed
        } catch let error as StoreError {
            shard.logger.error("delivery of a message to \(message.target) is delayed: \(error)")
            return .failed
        } catch {
            shard.logger.error("cannot process a message to \(message.target): \(error)")
            reject(message, place, .internalError)
            return .performed
        }
    }

    /// Marks a message as processed.
    /// - Returns: The operation that stores the new stream position. It must be written in the same record as
    ///   the message's effects.
    func markApplied(_ place: InboxPosition) -> TurnOperation {
        if place.flow == .request { blockedStreams[place.source] = nil }
        return core.markApplied(place.number, from: place.source, place.flow)
    }

    /// Reverts `markApplied` after the message's record was rejected.
    func revertApplied(_ place: InboxPosition) {
        core.markUnapplied(place.number, from: place.source, place.flow)
    }

    // MARK: Requests

    private func receiveRequest(
        _ message: ActorMessage, _ place: InboxPosition, isAbsent: Bool
    ) throws -> DeliveryOutcome {
        let address = message.target
        let kind = try shard.kind(address)
        if waitsForBacklog(message, place) { return .held }
        if message.isOneWay, let actor = partition.actors.occupant(of: address) {
            // Block the stream while the actor is busy. Otherwise the sender's next message could overtake
            // this one-way call.
            guard actor.lifecycle.isActive, actor.turnSite == nil else { return .busy(actor) }
            if actor.overflowTarget != nil, mayBlock(place) { return .held }
        }
        let missing = PendingWork(message)?.missingDeclaration(in: kind)?.reason
        switch message.content {
        case .create where message.isOneWay: break
        case .create, .request, .startChild, .endChild, .cancelRun, .awaitRun, .withdrawWait:
            partition.calls.begin(message, place)
            return .performed
        case .call(let action, _):
            if missing != nil || kind.asyncActions.contains(kind.storedNames.action(action)) {
                partition.calls.begin(message, place)
                return .performed
            }
        case .send, .destroy, .limit, .finishResend, .answer, .returned: break
        }
        let actor: LiveActor
        switch try partition.actors.find(address, isAbsent: isAbsent) {
        case .actor(let found): actor = found
        case .none(let tombstone):
            if try message.destroysTarget || tombstone?.hasReceived(message) == true {
                partition.record([markApplied(place)])
                return .performed
            }
            let operation = missing == nil ? message.operation.map(kind.storedNames.resolve) : nil
            actor = try create(address, for: operation, replacing: tombstone)
            shard.liveActors.capacity.deferredStarts.trackCreation(in: partition)
        }
        guard actor.lifecycle.isActive, actor.turnSite == nil else { return .busy(actor) }
        return try deliver(message, place, to: actor, isDeclared: missing == nil)
    }

    /// Passes a request to its target, which is active and outside a turn.
    private func deliver(
        _ message: ActorMessage, _ place: InboxPosition, to actor: LiveActor, isDeclared: Bool
    ) throws -> DeliveryOutcome {
        let address = message.target
        let kind = actor.kind
        if actor.isBeingDestroyed, !message.destroysTarget { throw ActorError.beingDestroyed(address) }
        actor.parts.retention.markUsed(actor)
        switch message.content {
        case .send(let queue, let body, let delivery):
            actor.run.add(caller: message.sender)
            if !isDeclared { actor.commit.awaitsDeploy = true }
            try actor.parts.queues.intake.receive(
                body, to: kind.storedNames.queue(queue), delivery, in: message.trace,
                position: { markApplied(place) }, actor)
        case .create(let input):
            if Payload(input) != .null, actor.input == nil {
                shard.logger.warning(
                    "\(address) already exists without an input; the input from \(message.sender) is ignored")
            }
            partition.record([markApplied(place)])
        case .call where actor.isParked, .destroy where actor.isParked: partition.calls.begin(message, place)
        case .call where actor.run.hasUnseenState, .destroy where actor.run.hasUnseenState:
            return .unchecked(actor)
        case .call(let action, let input):
            try actor.receive(kind.storedNames.action(action), input, message, at: place)
        case .destroy: try actor.receive("onDestroy", [], message, at: place)
        default: throw ActorError.internalError
        }
        return .performed
    }

    private func create(
        _ address: ActorAddress, for operation: ActorRequest.Operation?, replacing tombstone: Tombstone?
    ) throws -> LiveActor {
        let input: [UInt8]? = if case .getOrCreate(let input) = operation { input?.bytes } else { nil }
        do {
            return try partition.actors.create(
                address, input: input, for: operation, origin: .stored, replacing: tombstone)
        } catch let error as ActorError where error.isTypeMismatch {
            // Create the actor despite the type mismatch, so that the message is queued and later messages do
            // not overtake it.
            guard case .send = operation else { throw error }
            return try create(address, for: nil, replacing: tombstone)
        }
    }

    /// Returns whether a message must wait because it would create an actor while too many steps are queued.
    /// The wait ends after `blockedStreamTimeout`, because those steps may depend on later messages in the
    /// same stream.
    private func waitsForBacklog(_ message: ActorMessage, _ place: InboxPosition) -> Bool {
        guard shard.liveActors.capacity.roomForChildren <= 0 else { return false }
        switch message.content {
        case .create where message.isOneWay, .send, .call, .request:
            return !partition.calls.exists(message.target) && mayBlock(place)
        // Do not block the stream for a call that starts a child run. `DeferredStarts` queues such calls.
        default: return false
        }
    }

    /// Whether the message may keep blocking its stream. The first call starts `blockedStreamTimeout`.
    private func mayBlock(_ place: InboxPosition) -> Bool {
        let now = shard.reading.monotonic
        guard let first = blockedStreams[place.source], first.number == place.number else {
            blockedStreams[place.source] = (place.number, now)
            return true
        }
        return now - first.since < UInt64(clamping: shard.settings.blockedStreamTimeout.wholeMicroseconds)
    }

    /// Whether a message has blocked its stream for `blockedStreamTimeout`.
    func isOverdue(_ place: InboxPosition) -> Bool {
        blockedStreams[place.source]?.number == place.number && !mayBlock(place)
    }

    /// Leaves a message with its sender until the format version is raised.
    private func waitForUpgrade(_ message: ActorMessage, _ error: ActorError) -> DeliveryOutcome {
        upgradeLog.logIfDue(shard.reading.monotonic) { _ in
            shard.logger.warning(
                """
                a message to \(message.target) waits, and so do later messages from its partition to \
                partition \(partition.id.rawValue): \(error.message)
                """)
        }
        return .held
    }

    /// Sends an error response for a message that can never be processed, and advances its stream.
    func reject(_ message: ActorMessage, _ place: InboxPosition, _ error: ActorError) {
        partition.record(
            [markApplied(place)] + partition.outbox.postResponse(message, at: place, .failure(error)))
    }

    // MARK: Responses

    /// Records a response for an actor that this node's code cannot load, so that the response is not lost
    /// and does not block its stream.
    private func recordResponseWithoutLoading(
        _ message: ActorMessage, _ place: InboxPosition
    ) -> DeliveryOutcome {
        do {
            guard let stored = try shard.store.actor(at: message.target, in: partition.id),
                !stored.isTombstone, stored.id == message.actorID || message.isReturnedToHolder
            else {
                return drop(message, place)
            }
            switch message.content {
            case .answer(let number, let reply):
                let run = try stored.runRecord()
                var core = WorkflowCore(startedAt: stored.createdAt)
                let storage = StoredItems(store: shard.store, actor: stored.id, partition: partition.id)
                core.restore(all: try StoredHistory(in: storage, run?.lineage ?? RunLineage()).entries)
                guard let call = core.waitingCall(partition: place.source.rawValue, number: number),
                    case .call(let sent, let deadline, _) = call.operation
                else { return drop(message, place) }
                let answered = HistoryOperation(
                    call: sent, at: core.path(of: call.node), deadline: deadline, response: reply)
                let answer = core.record(
                    answered, at: call.node,
                    time: partition.now(shard.reading).rawValue)
                _ = shard.append(
                    ActorCommit.record(of: stored.id, answer, [markApplied(place)]), to: partition)
            case .returned(let queue, let body, let error, let delivery):
                let returned = UndeliveredMessage(
                    time: partition.now(shard.reading).rawValue, target: message.sender, queue: queue,
                    body: body, error: error, delivery: delivery)
                try storeUndelivered(returned, with: stored.id, place)
            default: return drop(message, place)
            }
            return .performed
        } catch {
            shard.logger.error("delivery of a response to \(message.target) is delayed: \(error)")
            return .failed
        }
    }

    private func storeUndelivered(
        _ message: UndeliveredMessage, with sender: ActorID, _ place: InboxPosition
    ) throws {
        let applied = shard.store.appliedPosition(of: partition.id)
        undeliveredCache = undeliveredCache.filter { $0.value.position > applied }
        var messages =
            try undeliveredCache[sender]?.messages
            ?? UndeliveredMessages(StoredItems(store: shard.store, actor: sender, partition: partition.id))
        let operations = messages.add(message)
        let record = ActorCommit.record(of: sender, nil, operations + [markApplied(place)])
        undeliveredCache[sender] = (messages, shard.append(record, to: partition))
        shard.counters.messagesUndelivered += 1
    }

    /// Returns the actor that a response is for, or nil if it no longer exists. Creates a missing holder.
    private func recipient(of message: ActorMessage) throws -> LiveActor? {
        switch try partition.actors.find(message.target) {
        case .actor(let actor): return actor.id == message.actorID || message.isReturnedToHolder ? actor : nil
        case .none(let tombstone):
            guard message.isReturnedToHolder else { return nil }
            return try create(message.target, for: nil, replacing: tombstone)
        }
    }

    private func receiveResponse(_ message: ActorMessage, _ place: InboxPosition) throws -> DeliveryOutcome {
        if let actor = try recipient(of: message) {
            guard actor.lifecycle.isActive, actor.turnSite == nil else { return .busy(actor) }
            switch message.content {
            case .answer(let number, let reply):
                if try actor.run.receiveResponse(
                    to: number, from: place.source, reply: reply, extraOperation: { markApplied(place) })
                {
                    return .performed
                }
            case .returned(let queue, let body, let error, let delivery):
                try actor.parts.outbox.loadUndelivered(actor)
                actor.parts.outbox.recordRejected(
                    UndeliveredMessage(
                        time: message.reportedAt ?? actor.now.rawValue, target: message.sender, queue: queue,
                        body: body, error: error, delivery: delivery),
                    isNew: message.reportedAt == nil, markApplied(place), actor)
                return .performed
            default: break
            }
        }
        return drop(message, place)
    }

    /// Discards a response whose caller no longer exists or has timed out. A returned message goes to an
    /// `UndeliveredHolder` instead.
    private func drop(_ message: ActorMessage, _ place: InboxPosition) -> DeliveryOutcome {
        if message.isReturnedToHolder { return .failed }
        if partition.undeliveredTransfer.append(message, at: place) { return .performed }
        if case .returned = message.content {
            let redirected: ActorMessage = UndeliveredHolder.redirect(message)
            shard.logger.warning(
                "\(message.target) no longer exists; \(redirected.target) keeps its undelivered message")
            // Do not wait for room, because two partitions could then block each other's responses.
            partition.record([markApplied(place), partition.outbox.post(redirected).operation])
            return .performed
        }
        shard.counters.answersDropped += 1
        partition.record([markApplied(place)])
        return .performed
    }
}
