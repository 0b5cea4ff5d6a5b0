import ApusActorCore
import ApusBase
import ApusProtocol
import ApusStorage
import Logging

/// Manages the limits whose keys hash to one partition. It stores their queues and sends grants through the
/// outbox. The queue of a remote task sends offers to its workers instead.
final class Limiter {
    private unowned let partition: OwnedPartition
    private let shard: Shard
    private(set) var queues: [ActorAddress: LimitQueue] = [:]
    private var workerStreams: [ActorAddress: [String: WorkerStream]] = [:]
    private var timers = TimerCore<ActorAddress>()
    private var timerDeadline: UInt64?
    /// The number of steps that wait in memory, in all queues.
    private var residentCount: Int = 0

    init(_ partition: OwnedPartition) {
        self.partition = partition
        shard = partition.shard
    }

    private var now: UInt64 { partition.now(shard.reading).rawValue }

    func load() throws {
        let items = try shard.store.items(of: .partition, in: partition.id, space: .limit)
        queues = try LimitQueue.restore(
            items.lazy.map { ($0.id, $0.body) }, backlog: partition.pagedItems(in: .limitBacklog))
        residentCount = queues.values.reduce(0) { $0 + $1.residentCount }
        for address in queues.keys.sorted() { timers.schedule(address, at: 0) }
    }

    /// Re-arms the timer when the partition resumes serving. Timers do not fire while it is not serving.
    func resume() {
        timerDeadline = nil
        armTimer()
    }

    /// Applies a `LimitMessage`. The changes and the new inbox position are written in the same record. If
    /// the backlog cannot be read, the position does not advance, and the sender repeats the message.
    func receive(_ message: ActorMessage, at place: InboxPosition) {
        guard case .call(_, let input) = message.content, let content = try? LimitMessage.decode(input) else {
            shard.logger.error("cannot decode a message from \(message.sender) to \(message.target)")
            return partition.record([partition.inbox.markApplied(place)])
        }
        func id(_ number: UInt64) -> LimitEntry.ID { LimitEntry.ID(source: place.source, number: number) }
        update(message.target) { queue, now in
            func acquire(
                _ step: String, _ rule: LimitRule, cost: UInt64, _ demand: LimitDemand?, secret: String? = nil
            ) throws {
                var entry = LimitEntry(
                    id(place.number + (place.flow == .limit ? LimitMessage.flowOffset : 0)),
                    actor: message.actorID, address: message.sender, step: step, cost: cost, since: now)
                entry.demand = demand
                entry.secret = secret
                try queue.acquire(entry, declaring: rule, isFull: shard.pagesWaiters(beyond: residentCount))
            }
            switch content {
            case .acquire(let step, let rule, let cost): try acquire(step, rule, cost: cost, nil)
            case .demand(let step, let demand):
                try acquire(step, demand.rule, cost: demand.costs.first ?? 1, demand)
            case .queueJob(let step, let demand, let secret):
                try acquire(step, demand.rule, cost: 1, demand, secret: secret)
            case .startJob(let number, let worker): queue.startJob(id(number), on: worker, at: now)
            case .endJob(let number, let end): try queue.endJob(id(number), as: end, at: now)
            case .redeclare(let number, let demand): try queue.redeclare(id(number), demand, at: now)
            case .release(let number, let pause): try queue.release(id(number), pauseMicros: pause, at: now)
            case .start(let number): queue.start(id(number), at: now)
            case .check(let number):
                guard let reply = try queue.reply(toCheckOf: id(number), by: message.actorID) else { break }
                let response = ActorMessage(
                    sender: message.target, target: message.sender, actorID: message.actorID,
                    content: .answer(to: number, reply: reply))
                return [partition.inbox.markApplied(place), partition.outbox.post(response).operation]
            }
            return [partition.inbox.markApplied(place)]
        }
    }

    /// Handles a `/limits` request and replies with the limit's state. If the request is an action, its input
    /// first overrides the limit's rule; a null input removes the override.
    func perform(_ request: ShardRequest) throws(ActorError) {
        let address = request.request.target
        if address.taskName != nil, request.definition != .describe, shard.store.formatVersion < .v5 {
            throw .tasksNeedUpgrade
        }
        if case .job(let job) = request.request.operation { return try connectWorker(job, request) }
        // Reject actor requests that target a limit's address. They have a request context, whereas `/limits`
        // requests do not.
        guard request.request.context == nil, ActorAddress(limit: address.limitKey) == address else {
            throw .kindNotFound(address.kind.name, known: Array(shard.kinds.keys))
        }
        guard !partition.isMessagingDamaged else { throw .internalError }
        if case .action(_, let input) = request.request.operation {
            guard shard.store.formatVersion >= .v3 else { throw .upgradePending("a limit", needs: .v3) }
            let rule = input == .null ? nil : try LimitRule(document: input)
            let body = XXH64.hash(input.bytes)
            var key = UInt64?.none
            var isRepeated = false
            if case .key(let text)? = request.request.identity, shard.store.formatVersion >= .v4 {
                key = XXH64.hash(Array(text.utf8))
            }
            if let key { isRepeated = try queues[address]?.hasApplied(key: key, body: body) == true }
            update(address) { queue, now in
                guard !isRepeated else { return [] }
                if let rule { queue.override(with: rule, at: now) } else { queue.reset(at: now) }
                if let key { queue.addReceipt(key: key, body: body, at: now) }
                return []
            }
        }
        let queue = queues[address] ?? LimitQueue(key: address.limitKey)
        shard.replyToRead(request, with: .success(.document(queue.document(at: now, stepsMax: 100))))
    }

    func document(of address: ActorAddress) -> Payload? { queues[address]?.document(at: now, stepsMax: 3) }

    var tasks: [TaskDocument] { queues.values.compactMap { $0.task(at: now) } }

    /// Opens a worker's stream, which replaces any earlier stream of that worker.
    private func connectWorker(_ job: JobRequest, _ request: ShardRequest) throws(ActorError) {
        let address: ActorAddress = request.request.target
        guard case .work(let worker, let slots) = job,
            address.taskName.flatMap(ActorAddress.init(task:)) == address
        else { throw .wrongJobTarget }
        guard let output = request.request.stream else { throw .streamRequired }
        guard !partition.isMessagingDamaged else { throw .internalError }
        guard workerStreams[address]?.count ?? 0 < shard.settings.waitersMax else { throw .overloaded }
        let stream = WorkerStream(request)
        let partition = partition
        workerStreams[address, default: [:]].updateValue(stream, forKey: worker)?.send(
            .disconnect, to: worker)
        _ = output.attach { [weak stream, weak partition, executor = shard.executor] signal in
            guard let stream, let partition else { return }
            executor.post { signal == .closed ? partition.limiter.close(stream, of: worker) : stream.flush() }
        }
        request.yield(.opened)
        setSlots(slots, of: worker, at: address)
    }

    private func close(_ stream: WorkerStream, of worker: String) {
        let address: ActorAddress = stream.request.request.target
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

    private func setSlots(_ slots: Int?, of worker: String, at address: ActorAddress) {
        let offerMicros: UInt64 = UInt64(clamping: shard.settings.leasePeriod.wholeMicroseconds / 3)
        guard partition.isServing else {
            // Write no records during a handover. The timer applies the change if the handover is cancelled.
            queues[address]?.pool?.connect(worker, slots: slots, offerMicros: offerMicros)
            return timers.schedule(address, at: 0)
        }
        update(address) { queue, _ in
            queue.pool?.connect(worker, slots: slots, offerMicros: offerMicros)
            return []
        }
    }

    func timerFired() {
        timerDeadline = nil
        for _ in 0..<64 {
            guard let address = timers.popDue(now) else { break }
            update(address) { _, _ in [] }
        }
        armTimer()
    }

    /// Changes a queue, and records the result together with the operations that `change` returns.
    private func update(
        _ address: ActorAddress, _ change: (inout LimitQueue, _ now: UInt64) throws -> [TurnOperation]
    ) {
        // Remove the queue from the dictionary while mutating it, to avoid copy-on-write.
        var queue: LimitQueue =
            queues.removeValue(forKey: address)
            ?? LimitQueue(key: address.limitKey, items: partition.pagedItems(in: .limitBacklog))
        partition.discardAppliedChanges(of: &queue.backlog.items)
        let now = now
        let oldCount = queue.residentCount
        var extra: [TurnOperation] = []
        do { extra = try change(&queue, now) } catch { partition.logReadFailure(error) }
        let progress = queue.advance(at: now, canNotify: partition.outbox.hasRoomForResponse)
        progress.readError.map(partition.logReadFailure)
        residentCount += queue.residentCount - oldCount
        if !queue.isIdle { queues[address] = queue }
        let grants = progress.grants.map { entry in
            let content = ActorMessage.Content.answer(to: entry.id.number, reply: [])
            let grant = ActorMessage(
                sender: address, target: entry.address, actorID: entry.actor, content: content)
            return partition.outbox.post(grant).operation
        }
        let operations = extra + progress.operations + grants
        if !operations.isEmpty { partition.record(operations) }
        for (worker, event) in progress.workerEvents {
            guard let stream = workerStreams[address]?[worker] else { continue }
            if event == .disconnect { removeStream(of: worker, at: address) }
            shard.whenCommitted(partition, .call { stream.send(event, to: worker) })
        }
        if let deadline = progress.deadline {
            timers.schedule(address, at: deadline)
        } else {
            timers.cancel(address)
        }
        armTimer()
    }

    private func armTimer() {
        guard let next = timers.nextDeadline(), next < timerDeadline ?? .max else { return }
        timerDeadline = next
        // Convert the deadline to this node's clock, which can be behind partition time after a failover.
        let now = now
        let wall = shard.reading.wall.rawValue
        partition.timers.schedule(ComponentTimer.limiter.id, at: wall + (next - min(next, now)))
        if next <= now { shard.checkTimersSoon() }
    }
}
