import ApusActorCore
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusStorage
import DequeModule
import Logging

/// Manages the limits whose keys hash to one partition. It stores their queues and sends grants through the
/// outbox. The queue of a remote task sends offers to its workers instead.
final class Limiter {
    /// The maximum number of queues that one timer event advances, so that other work can run in between.
    private static let queuesPerTimerMax: Int = 64
    /// A deadline that has always passed.
    private static let immediately: UInt64 = 0
    /// The number of holders, and of waiting steps, in the response for one limit and in a list of limits.
    private static let detailedStepsMax: Int = 100
    private static let listedStepsMax: Int = 3

    private unowned let partition: OwnedPartition
    private let shard: Shard
    private(set) var queues: [ActorAddress: LimitQueue] = [:]
    private var workerStreams: [ActorAddress: [String: WorkerStream]] = [:]
    private var timers = TimerCore<ActorAddress>()
    private var timerDeadline: UInt64?
    /// The position that must be committed before workers receive further events (W230).
    private var workerGatePosition: LogPosition = .zero
    /// The requests that have bounded a task, with the monotonic times of their replies.
    private var newBounds: Deque<(request: ShardRequest, time: UInt64)> = []
    /// The number of steps that wait in memory, in all queues.
    private var residentCount: Int = 0
    /// The number of steps that may wait in memory even if other partitions have used up the shard's room.
    private static let reservedResidentCount: Int = 1_024

    private var isMemoryFull: Bool {
        if shard.pagesWaiters(beyond: residentCount) { return true }
        guard residentCount >= Self.reservedResidentCount else { return false }
        let shardCount: Int = shard.partitions.values.reduce(0) { $0 + $1.limiter.residentCount }
        return shard.pagesWaiters(beyond: shardCount)
    }

    init(_ partition: OwnedPartition) {
        self.partition = partition
        shard = partition.shard
    }

    private var now: UInt64 { partition.now(shard.reading).rawValue }

    /// Restores the queues, and makes each due for `advance` as soon as the partition serves.
    func load() throws {
        let items = try shard.store.items(of: .partition, in: partition.id, space: .limit)
        queues = try LimitQueue.restore(
            items.lazy.map { ($0.id, $0.body) }, backlog: partition.pagedItems(in: .limitBacklog))
        residentCount = queues.values.reduce(0) { $0 + $1.residentCount }
        for address in queues.keys.sorted() {
            timers.schedule(address, at: Self.immediately)
        }
    }

    /// Re-arms the timer when the partition resumes serving. Timers do not fire while it is not serving.
    func resume() {
        timerDeadline = nil
        armTimer()
        confirmBounds()
    }

    /// Applies a `LimitMessage`. The changes and the new inbox position are written in the same record. If
    /// the backlog cannot be read, the position does not advance, and the sender repeats the message.
    func receive(_ message: ActorMessage, at place: InboxPosition) {
        guard case .limit(let input, _) = message.content, let content = try? LimitMessage.decode(input)
        else {
            // Skip the message, because a retry would fail too, and would block all later messages.
            shard.logger.error("cannot decode a message from \(message.sender) to \(message.target)")
            partition.record([partition.inbox.markApplied(place)])
            return
        }
        updateAddingOperations(message.target) { queue, now in
            let response = try apply(content, of: message, from: place, to: &queue, at: now)
            var operations = [partition.inbox.markApplied(place)]
            if let response { operations.append(partition.outbox.post(response).operation) }
            return operations
        }
    }

    /// Applies the decoded `content` of a message to its queue. Returns the response to a `check`, if any.
    private func apply(
        _ content: LimitMessage, of message: ActorMessage, from place: InboxPosition,
        to queue: inout LimitQueue, at now: UInt64
    ) throws -> ActorMessage? {
        func id(_ number: UInt64) -> LimitEntry.ID { LimitEntry.ID(source: place.source, number: number) }

        func acquire(
            _ step: String, rule: LimitRule, cost: UInt64, demand: LimitDemand?, secret: String? = nil
        ) throws {
            // The number of this message identifies the step in all later messages.
            let flowOffset = place.flow == .limit ? LimitMessage.flowOffset : 0
            var entry = LimitEntry(
                id(place.number + flowOffset), actor: message.actorID, address: message.sender, step: step,
                cost: cost, since: now)
            entry.demand = demand
            entry.secret = secret
            try queue.acquire(entry, declaring: rule, isFull: isMemoryFull)
        }

        switch content {
        case .acquire(let step, let rule, let cost): try acquire(step, rule: rule, cost: cost, demand: nil)
        case .demand(let step, let demand):
            try acquire(step, rule: demand.rule, cost: demand.firstCost, demand: demand)
        case .queueJob(let step, let demand, let secret):
            try acquire(
                step, rule: demand.rule, cost: LimitDemand.defaultCost, demand: demand, secret: secret)
        case .startJob(let number, let worker): try queue.startJob(id(number), on: worker, at: now)
        case .endJob(let number, let end): try queue.endJob(id(number), as: end, at: now)
        case .nextJob(let number, let step): queue.passSlot(id(number), to: step, at: now)
        case .redeclare(let number, let demand): try queue.redeclare(id(number), as: demand, at: now)
        case .release(let number, let pause): try queue.release(id(number), pauseMicros: pause, at: now)
        case .start(let number): queue.start(id(number), at: now)
        case .check(let number):
            guard let reply = try queue.reply(toCheckOf: id(number), by: message.actorID) else { return nil }
            return ActorMessage(
                sender: message.target, target: message.sender, actorID: message.actorID,
                content: .answer(to: number, reply: reply))
        }
        return nil
    }

    /// Handles a request to the address of a limit or a task: a worker's `work` request, or an operator's.
    func perform(_ request: ShardRequest) throws(ActorError) {
        if case .job(let jobRequest) = request.request.operation {
            try connectWorker(jobRequest, replyingTo: request)
        } else {
            try performOperatorRequest(request)
        }
    }

    /// Handles a `/limits` request and replies with the limit's state. If the request is an action, its input
    /// first overrides the limit's rule; a null input removes the override.
    private func performOperatorRequest(_ request: ShardRequest) throws(ActorError) {
        let address = request.request.target
        // Reject actor requests that target a limit's address. They have a request context, whereas `/limits`
        // requests do not.
        let isActorRequest = request.request.context != nil
        let isValidAddress = ActorAddress(limit: address.limitKey) == address
        guard !isActorRequest, isValidAddress else {
            throw .kindNotFound(address.kind.name, known: Array(shard.kinds.keys))
        }
        guard !partition.isMessagingDamaged else { throw .internalError }
        guard case .action(_, let input) = request.request.operation else {
            return replyWithState(to: request)
        }
        try overrideOrReset(input, for: request.request)
        let boundsTask: Bool = address.taskName != nil && input != .null
        guard boundsTask, !partition.hold.isActive else { return replyWithState(to: request) }
        newBounds.append((request, shard.reading.monotonic + KeptSlots.permitMicros))
        confirmBounds()
    }

    /// Replies to the requests for new bounds, once all earlier permits have expired (W231).
    func confirmBounds() {
        let reading = shard.reading
        while let (request, time) = newBounds.first {
            guard time <= reading.monotonic else {
                let delay: UInt64 = time - reading.monotonic
                return partition.timers.schedule(
                    ComponentTimer.newBounds.id, at: reading.wall.rawValue + delay)
            }
            newBounds.removeFirst()
            replyWithState(to: request)
        }
    }

    /// The reply is a read, so it also waits for the request's change to commit.
    private func replyWithState(to request: ShardRequest) {
        let address: ActorAddress = request.request.target
        let queue = queues[address] ?? LimitQueue(key: address.limitKey)
        let document = queue.document(at: now, stepsMax: Self.detailedStepsMax)
        shard.replyToRead(request, with: .success(.document(document)))
    }

    /// Overrides a limit's rule, or resets the limit if `input` is null. A repeated request changes nothing.
    private func overrideOrReset(_ input: Payload, for request: ActorRequest) throws(ActorError) {
        let rule = input == .null ? nil : try LimitRule(document: input)
        let bodyHash = XXH64.hash(input.bytes)
        let keyHash = idempotencyKeyHash(of: request)
        var isRepeated = false
        if let keyHash, let queue = queues[request.target] {
            let now: Timestamp = partition.now(shard.reading)
            isRepeated = try queue.hasApplied(key: keyHash, body: bodyHash, at: now.rawValue)
        }
        // Advance the queue for a repeated request too, so that the reply shows its current state.
        update(request.target) { queue, now in
            guard !isRepeated else { return }
            if let rule {
                queue.override(with: rule, at: now)
            } else {
                queue.reset(at: now)
            }
            if let keyHash { queue.addReceipt(key: keyHash, body: bodyHash, at: now) }
        }
    }

    /// Returns nil if the request has no idempotency key.
    private func idempotencyKeyHash(of request: ActorRequest) -> UInt64? {
        guard case .key(let text)? = request.identity else { return nil }
        return XXH64.hash(Array(text.utf8))
    }

    func document(of address: ActorAddress) -> Payload? {
        queues[address]?.document(at: now, stepsMax: Self.listedStepsMax)
    }

    var activeAddresses: [ActorAddress] { Array(queues.filter(\.value.isActive).keys) }
    var tasks: [TaskDocument] { queues.values.compactMap { $0.task(at: now) } }

    /// Opens a worker's stream, which replaces any earlier stream of that worker.
    private func connectWorker(_ jobRequest: JobRequest, replyingTo request: ShardRequest) throws(ActorError)
    {
        let address: ActorAddress = request.request.target
        guard case .work(let worker, let slots) = jobRequest else { throw .wrongJobTarget }
        guard let task = address.taskName, ActorAddress(task: task) == address else { throw .wrongJobTarget }
        guard let output = request.request.stream else { throw .streamRequired }
        guard !partition.isMessagingDamaged else { throw .internalError }
        let workerCount = workerStreams[address]?.count ?? 0
        guard workerCount < shard.settings.waitersMax else { throw .overloaded }
        let stream = WorkerStream(request, task: task)
        let partition = partition
        let replaced = workerStreams[address, default: [:]].updateValue(stream, forKey: worker)
        replaced?.send(.disconnect, to: worker)
        _ = output.attach { [weak stream, weak partition, executor = shard.executor] signal in
            guard let stream, let partition else { return }
            executor.post {
                if signal == .closed {
                    partition.limiter.close(stream, of: worker, at: address)
                } else {
                    stream.flush()
                }
            }
        }
        request.yield(.opened)
        setSlots(slots, of: worker, at: address)
    }

    /// Disconnects a worker whose stream has closed, unless the worker has opened a newer stream.
    private func close(_ stream: WorkerStream, of worker: String, at address: ActorAddress) {
        stream.request.abandon()
        guard workerStreams[address]?[worker] === stream, !partition.hasEnded, !shard.isStopping else {
            return
        }
        removeStream(of: worker, at: address)
        setSlots(nil, of: worker, at: address)
    }

    private func removeStream(of worker: String, at address: ActorAddress) {
        workerStreams[address]?[worker] = nil
        if workerStreams[address]?.isEmpty == true { workerStreams[address] = nil }
    }

    /// Sets a worker's capacity, or disconnects the worker if `slots` is nil.
    private func setSlots(_ slots: Int?, of worker: String, at address: ActorAddress) {
        // A worker must start an offered job within one heartbeat interval: a third of the lease period.
        let offerMicros = UInt64(clamping: shard.settings.leasePeriod.wholeMicroseconds / 3)
        guard partition.isServing else {
            // Write no records during a handover. The timer applies the change if the handover is cancelled.
            queues[address]?.connectWorker(worker, slots: slots, offerMicros: offerMicros)
            timers.schedule(address, at: Self.immediately)
            return
        }
        update(address) { queue, _ in
            queue.connectWorker(worker, slots: slots, offerMicros: offerMicros)
        }
    }

    /// Advances the queues that are due. Even without a change, `update` grants the slots that are now free.
    func timerFired() {
        timerDeadline = nil
        for _ in 0..<Self.queuesPerTimerMax {
            guard let address = timers.popDue(now) else { break }
            update(address) { _, _ in }
        }
        armTimer()
    }

    /// Changes a queue, grants the slots that are now free, and records the result.
    private func update(_ address: ActorAddress, with change: (inout LimitQueue, _ now: UInt64) -> Void) {
        updateAddingOperations(address) { queue, now in
            change(&queue, now)
            return []
        }
    }

    /// Like `update`, but also records the operations that `change` returns. If `change` cannot read the
    /// backlog, the error is logged, and the queue still advances.
    private func updateAddingOperations(
        _ address: ActorAddress, with change: (inout LimitQueue, _ now: UInt64) throws -> [TurnOperation]
    ) {
        // Remove the queue from the dictionary while mutating it, to avoid copy-on-write.
        var queue: LimitQueue =
            queues.removeValue(forKey: address)
            ?? LimitQueue(key: address.limitKey, items: partition.pagedItems(in: .limitBacklog))
        partition.discardAppliedChanges(of: &queue.waiting.backlog.items)
        let now = now
        let oldCount = queue.residentCount
        let wasUnboundedTask: Bool = queue.isUnboundedTask
        var operations: [TurnOperation] = []
        var readError: (any Error)?
        do {
            operations = try change(&queue, now)
        } catch {
            readError = error
        }
        let progress = queue.advance(at: now, canNotify: partition.outbox.hasRoomForResponse)
        if let error = readError ?? progress.readError { partition.logReadFailure(error) }
        residentCount += queue.residentCount - oldCount
        if !queue.isIdle { queues[address] = queue }
        // A bound must count every offer, even after a crash. In a cluster, the commit also proves ownership.
        let mayDefer: Bool = wasUnboundedTask && queue.isUnboundedTask && shard.store.hasSingleJournal
        carryOut(progress, of: address, after: operations, isDeferred: mayDefer && progress.grants.isEmpty)
    }

    /// Writes a queue's changes and grants in one record, notifies its workers, and sets its timer.
    ///
    /// Workers do not wait for a deferred record. If a crash loses it, the steps' partitions repeat their
    /// messages, which were not acknowledged.
    private func carryOut(
        _ progress: LimitQueue.Progress, of address: ActorAddress,
        after operations: consuming [TurnOperation], isDeferred: Bool
    ) {
        operations += progress.operations
        for holder in progress.grants {
            operations.append(postGrant(to: holder, from: address))
        }
        if isDeferred {
            if !operations.isEmpty { partition.recordDeferred(operations) }
        } else {
            if !operations.isEmpty { partition.record(operations) }
            workerGatePosition = partition.position
        }
        for (worker, event) in progress.workerEvents {
            sendAfterCommit(event, to: worker, of: address)
        }
        if let deadline = progress.deadline {
            timers.schedule(address, at: deadline)
        } else {
            timers.cancel(address)
        }
        armTimer()
    }

    /// Adds a grant to the outbox, and returns the operation that stores it.
    private func postGrant(to holder: LimitEntry, from limit: ActorAddress) -> TurnOperation {
        let grant = ActorMessage(
            sender: limit, target: holder.address, actorID: holder.actor,
            content: .answer(to: holder.id.number, reply: holder.grantReply))
        return partition.outbox.post(grant).operation
    }

    /// Sends an event once `workerGatePosition` is committed. Drops it if the worker is not connected.
    private func sendAfterCommit(_ event: WorkerPool.Event, to worker: String, of task: ActorAddress) {
        guard let stream = workerStreams[task]?[worker] else { return }
        if event == .disconnect { removeStream(of: worker, at: task) }
        let permitsNext: Bool = queues[task]?.permitsNextJobs == true
        let send: () -> Void = { stream.send(event, to: worker, permitsNext: permitsNext) }
        guard partition.committedPosition < workerGatePosition else { return send() }
        partition.holdUntilCommit(.call(send), at: workerGatePosition)
    }

    /// Sets the partition's timer to the earliest deadline of any queue, unless it already fires by then.
    private func armTimer() {
        guard let next = timers.nextDeadline() else { return }
        let armedDeadline = timerDeadline ?? .max
        guard next < armedDeadline else { return }
        timerDeadline = next
        // Convert the deadline to this node's clock, which can be behind partition time after a failover.
        let now = now
        let delay = next - min(next, now)
        partition.timers.schedule(ComponentTimer.limiter.id, at: shard.reading.wall.rawValue + delay)
        if next <= now { shard.checkTimersSoon() }
    }
}
