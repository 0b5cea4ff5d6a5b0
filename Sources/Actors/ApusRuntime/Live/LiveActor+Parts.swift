import ApusActorCore
import ApusActorData
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusStorage
import ApusWorkflowCore
import Logging

extension LiveActor: TurnHost {
    var settings: HostSettings { shard.settings }
    var logger: Logger { shard.logger }
    var isActive: Bool { lifecycle.isActive && !shard.isStopping }
    var storage: any ActorStorage { StoredItems(store: shard.store, actor: id, partition: partition.id) }
    var loader: ActorLoader? { partition.loader }
    var readWaitTime: Duration { parts.readWaitTime(self) }
    var pendingByteCount: Int { commit.byteCount }
    var turns: TurnRunner { TurnRunner(parts, self) }
    var logPosition: LogPosition { partition.position }

    func addToCommit(_ operations: [TurnOperation]) {
        assert(shard.isOnShard)
        commit.add(operations)
    }

    func replyToRead(_ request: ShardRequest, with result: Result<ActorReply, ActorError>) {
        shard.replyToRead(request, with: result)
    }

    func afterRecordsAreApplied(_ then: @escaping () -> Void) {
        shard.post { [partition] in partition.whenCommittedAndApplied(partition.position, then) }
    }

    func turnWillBegin() {
        run.turnWillBegin()
        parts.actions.conditions?.evaluateIfNeeded(self)
    }

    var isBeingDestroyed: Bool { run.isBeingDestroyed }

    func admitDestruction(by operation: WorkflowCore.Node?, at site: TurnSite) throws(ActorError) {
        try run.destruction.admit(by: operation, at: site)
    }

    func markUsedByAction() { if lifecycle.isActive { parts.retention.markUsedByAction(self) } }

    func deadlinesChanged() {
        parts.refreshTimes()
        armTimer()
    }

    func scheduleNextRound(_ body: @escaping () -> Void) {
        assert(shard.isOnShard)
        // `unsafe` is acceptable because the closure runs only on the shard.
        nonisolated(unsafe) let body = body
        shard.executor.postToNextRound { self.whenOutsideTurn(body) }
    }

    func increment(_ counter: WritableKeyPath<HostCounters, UInt64>, by amount: UInt64) {
        assert(shard.isOnShard)
        shard.counters[keyPath: counter] += amount
    }

    func didAcceptInput(of request: ShardRequest) {
        if !isParked { partition.inputSampler.sample(request.request.operation, self) }
    }

    func checkRoom(for messages: [ActorMessage]) throws(ActorError) {
        try partition.outbox.checkRoom(for: messages.map { ($0.target, $0.byteCount) })
    }

    var overflowTarget: ActorAddress? { partition.outbox.overflowTarget(of: id) }

    /// Whether the queues are closed because the run has ended. A kind without a workflow keeps them open.
    var rejectsMessages: Bool {
        get throws(ActorError) {
            guard run.record.workflowStatus == .completed else { return hasRunEnded }
            if let hasRunHistory { return hasRunHistory }
            do {
                hasRunHistory = try run.history.entryCount > 0 || storage.hasItems(in: .history)
            } catch {
                logger.error("cannot read the history of \(address): \(error)")
                throw .hostFailure(error)
            }
            return hasRunHistory == true
        }
    }
}

extension LiveActor: StreamingHost {
    func confirmOwnership(_ reply: @escaping @Sendable (Bool) -> Void) {
        shard.store.confirmRead(partition.id, reply)
    }

    func onShard<Value: Sendable>(_ body: @escaping (Value) -> Void) -> @Sendable (Value) -> Void {
        // `unsafe` is acceptable because the closure runs only on the shard.
        nonisolated(unsafe) let body = body
        return { [self] value in shard.executor.post { self.whenOutsideTurn { body(value) } } }
    }

    func launch(_ action: RunningAction, input: [UInt8]) -> any ActionTask {
        ActionExecution(action, input: input, of: self)
    }

    func holdsBack(_ action: RunningAction) -> Bool { partition.actionHold.takes(action) }
}

extension LiveActor: StreamHost {
    var streams: StreamPart { parts.streams }
    var appliedPosition: LogPosition { shard.store.appliedPosition(of: partition.id) }

    func streamsAdvanced() { partition.streamReaders.advance(address) }
    func streamsDestroyed(_ registry: StreamRegistry) {
        partition.streamReaders.didDestroy(address, registry)
    }
}

extension LiveActor: QueueHost {
    var hasRunEnded: Bool { run.record.hasWorkflowEnded }
    var hasRunFailed: Bool { run.record.workflowStatus == .failed }
    var isQuarantined: Bool { run.record.parking?.cause == .quarantined }
    var isLowOnDisk: Bool { shard.store.isLowOnDisk(partition.id) }
    var waiterCount: Int { slot.queue.senderCount }

    func isRunWaiting(on queue: String) -> Bool { run.isWaiting(on: queue) }
    func deliverDirectly(_ message: QueuedMessage, _ then: @escaping () -> Void) {
        run.deliverDirectly(message, then)
    }

    func offerLateEvent(_ message: QueuedMessage) {
        guard lifecycle.isActive, let turn = run.offerUnread(message), !turn.isEmpty else { return }
        record(turn) {}
    }

    func messagesArrived() {
        run.messagesArrived()
        armTimer()
    }

    func wait(for message: UInt64, _ timeoutMillis: UInt64?, _ request: ShardRequest) {
        guard !hasRunEnded else {
            return whenCommitted { request.reply(.failure(.runEnded)) }
        }
        if let rejection = lifecycle.rejection {
            return rejectParked(request, rejection.adding(pendingMessage: message))
        }
        let deadline = timeoutMillis.map { (now + .milliseconds(Int64(clamping: $0))).rawValue }
        slot.queue.add(WaitQueue.Sender(request: request, message: message, timeout: deadline))
        // Even with a timeout of zero, the response waits until the message is durable.
        if timeoutMillis == 0 { whenCommitted { [self] in expireWaiters(now.rawValue) } }
        armTimer()
    }

    func hasWaiters(of message: UInt64) -> Bool { !slot.queue.senders(of: message).isEmpty }

    func notifyWaiters(of message: UInt64, _ result: Result<ActorReply, ActorError>) {
        for sender in slot.queue.takeSenders(of: message) { sender.request.reply(result) }
        touch()
    }

    func expireWaiters(_ time: UInt64) {
        let expired = slot.queue.takeSenders(timedOutAt: time)
        if !expired.isEmpty {
            whenCommitted { for sender in expired { sender.request.reply(.success(.timedOut)) } }
        }
    }
}

extension LiveActor: ScheduleHost {
    func reviewExpiry() { if lifecycle.isActive { partition.walker.expiry.schedule(self) } }

    var originalID: UInt64 { run.record.lineage.origin ?? id.rawValue }

    func hasOutcome(_ request: RequestIdentityID) -> Bool {
        parts.actions.outcomes.exists(for: request, self)
    }

    var mayFireSchedules: Bool {
        // Block schedules if the run is stalled with no wake time, which means that it crashed the process.
        !isParked && !shard.isStopping && !shard.gracefulStop.defersSteps && !partition.defersSteps
            && shard.settings.replayCheck == nil
            && !(run.record.status == .stalled && run.wakeTime(after: commit.wake) == .never)
    }

    func prepareOwnRequest(
        _ request: ActorRequest, scheduledAt: Timestamp, workID: [UInt8]?, isDeclared: Bool,
        done: @escaping (Result<ActorReply, ActorError>) -> Void
    ) -> () -> Void {
        // `unsafe` is acceptable because the closure runs only on the shard.
        nonisolated(unsafe) let done = done
        // Token 0 is never issued to a client, so no client can abandon this request.
        let work = ShardRequest(
            token: RequestToken(rawValue: 0), request: request, partition: partition.id, deadline: nil
        ) { [self] result in shard.executor.perform { self.whenOutsideTurn { done(result) } } }
        work.scheduledAt = scheduledAt
        work.workID = workID
        work.isDeclaredFiring = isDeclared
        work.begin(in: partition)
        return { [self] in
            whenOutsideTurn {
                if self.lifecycle.isActive {
                    self.perform(work)
                } else {
                    work.abandon()
                }
            }
        }
    }
}

extension LiveActor: DatabaseHost {
    func append(_ operations: [TurnOperation]) throws(ActorError) {
        try append(operations, of: id, wake: commit.wake)
    }

    func whenApplied(_ position: LogPosition, _ body: @escaping () -> Void) {
        // `unsafe` is acceptable because the closure runs only on the shard.
        nonisolated(unsafe) let body = body
        shard.executor.postToNextRound { [self] in
            guard lifecycle.isInMemory, !shard.isStopping else { return }
            guard shard.store.appliedPosition(of: partition.id) < position else { return body() }
            partition.applyCallbacks.append { self.whenApplied(position, body) }
            whenCommitted { self.partition.requestApply() }
        }
    }

    func retry(_ request: ShardRequest) { partition.dispatcher.retry(request) }
    func reload() { deactivation.reload() }
}

struct StoredItems: ActorStorage {
    let store: any HostStore
    let actor: ActorID
    let partition: PartitionID

    func items(from first: [UInt8], through last: [UInt8], in space: ItemSpace) throws -> [StoredItem] {
        try store.items(from: first, through: last, of: actor, in: partition, space: space)
    }

    func item(_ id: [UInt8], in space: ItemSpace) throws -> [UInt8]? {
        try store.item(id, of: actor, in: partition, space: space)
    }

    func items(from id: [UInt8], limit: Int, in space: ItemSpace) throws -> [StoredItem] {
        try store.items(from: id, limit: limit, of: actor, in: partition, space: space)
    }

    func itemBatch(from id: [UInt8], limit: Int, in space: ItemSpace) throws -> ItemBatch {
        try store.itemBatch(from: id, limit: limit, of: actor, in: partition, space: space)
    }

    func totals(from id: [UInt8] = [], limit: Int = .max, in space: ItemSpace) throws -> ItemTotals {
        try store.itemTotals(from: id, limit: limit, of: actor, in: partition, space: space)
    }
}
