import Apus
import ApusIdentifiers
import ByteCoding
import ClientProtocol
import DequeModule
import Logging
import PartitionStore
import WorkflowCore

extension Shard {
    /// Performs a request; answers it exactly once.
    /// - Parameters:
    ///   - isArrival: it has waited for the partition.
    ///   - isRevived: it has waited for its actor.
    func handle(_ request: ShardRequest, isArrival: Bool = false, isRevived: Bool = false) {
        if !isArrival, !isRevived { counters.requests += 1 }
        let address = request.request.target
        if let deadline = request.deadline, deadline <= reading.monotonic {
            return request.reply(.failure(.deadlineExceeded))
        }
        if isStopping { return request.reply(.failure(.stopping)) }
        guard let log = partitions[request.partition] else { return request.reply(.failure(.notOwner)) }
        // A revived request was admitted before. Sent back, it would go between the two queues for ever.
        guard log.isServing, isArrival || isRevived || !log.isAdmitting else {
            return wait(.request(request), for: log)
        }
        request.begin(in: log)
        if !isRevived, reviving[address] != nil { return reviving[address, default: []].append(request) }
        if let actor = live[address], mustWait(request, for: actor) { return actor.park(request) }
        caller = .request(request)
        defer { caller = nil }
        do {
            switch request.request.operation {
            case .describe: try describe(request) { try $0.description(in: self) }
            case .history: try describe(request) { try $0.history(in: self) }
            case .previousHistory: try describe(request) { try $0.history(in: self, isPrevious: true) }
            case .awaitRun: try awaitRun(request)
            case .firings: try describe(request) { try $0.firings(in: self) }
            case .savedRun: try describe(request) { Payload(try $0.savedRun(in: self).line()) }
            case .getOrCreate(let input): try getOrCreate(request, input: input, mustBeNew: false)
            case .create(let input): try getOrCreate(request, input: input, mustBeNew: true)
            case .destroy, .database:
                switch try find(address, in: request.partition) {
                case .actor(let actor): hand(request, to: actor)
                case .none(let tombstone):
                    guard let known = tombstone?.answer(to: request.request) else {
                        throw ActorError.notFound(address)
                    }
                    request.reply(known)
                }
            case .steer(let steering): try steer(request, steering)
            case .action(let name, _):
                let kind = try kind(address)
                guard kind.actions.contains(name) else {
                    throw ActorError.actionNotFound(name, kind: address.kind, known: kind.actions)
                }
                try performCreating(request)
            case .send(let queue, _, _), .request(let queue, _, _, _):
                let kind = try kind(address)
                guard kind.queues[queue] != nil else {
                    throw ActorError.queueUnknown(queue, kind: address.kind, known: Array(kind.queues.keys))
                }
                try performCreating(request)
            }
        } catch let error as ActorError {
            // "Not found" was read from committed tables.
            answerRead(request, with: .failure(error), at: .zero)
        } catch {
            logger.error("a request to \(address) failed: \(error)")
            request.reply(.failure(.internalError))
        }
    }

    /// Whether the actor cannot deal with a request now.
    private func mustWait(_ request: ShardRequest, for actor: LiveActor) -> Bool {
        if actor.phase == .departing { return true }
        switch request.request.operation {
        // They are answered while its code runs.
        case .describe, .history, .previousHistory, .savedRun, .firings: return false
        default: return actor.turn != nil
        }
    }

    private func performCreating(_ request: ShardRequest) throws {
        guard store.backlogBytes <= settings.backlogBytesMax else { throw ActorError.overloaded }
        let address = request.request.target
        switch try find(address, in: request.partition) {
        case .actor(let actor): hand(request, to: actor)
        case .none(let tombstone):
            if let answer = tombstone?.answer(to: request.request) { return request.reply(answer) }
            let made = try create(
                address, in: request.partition, input: nil, for: request.request.operation,
                replacing: tombstone)
            hand(request, to: made)
        }
    }

    private func hand(_ request: ShardRequest, to actor: LiveActor) {
        // Waking may have ended it.
        if actor.phase == .departing { actor.park(request) } else { actor.perform(request) }
    }

    private func getOrCreate(_ request: ShardRequest, input: Payload?, mustBeNew: Bool) throws {
        let address = request.request.target
        _ = try kind(address)
        guard store.backlogBytes <= settings.backlogBytesMax else { throw ActorError.overloaded }
        let tombstone: Tombstone?
        switch try find(address, in: request.partition) {
        case .actor(let found):
            if found.phase == .departing { return found.park(request) }
            if try found.checkKey(of: request.request) == .reused {
                return answerRead(request, with: .failure(.idempotencyKeyReused))
            }
            if try found.outlives(request.request.identity) {
                return request.reply(.failure(.destroyed(address)))
            }
            let isMaker = try found.wasCreated(by: request.request.identity)
            let reply: Result<ActorReply, ActorError> =
                mustBeNew && !isMaker
                ? .failure(ActorError("duplicate_key", "actor \(address) already exists", group: "actor"))
                : .success(.created(isMaker, ActorDescription.of(found)))
            return answerRead(request, with: reply)
        case .none(let left): tombstone = left
        }
        if let answer = tombstone?.answer(to: request.request) { return request.reply(answer) }
        let made = try create(
            address, in: request.partition, input: input?.bytes, by: request.request,
            for: request.request.operation, replacing: tombstone)
        let reply = ActorReply.created(true, ActorDescription.of(made))
        whenCommitted(request.partition) { request.reply(.success(reply)) }
    }

    /// What is known of an actor, without waking it.
    private func describe(_ request: ShardRequest, _ tell: (DescribedActor) throws -> Payload) throws {
        let address = request.request.target
        _ = try kind(address)
        if let actor = live[address] {
            // Taken now and told later: what comes in between may be undone by a crash (A12).
            return answerRead(request, with: .success(.document(try tell(.live(actor)))))
        }
        guard let stored = try store.actor(at: address, in: request.partition), !stored.isTombstone else {
            throw ActorError.notFound(address)
        }
        answerRead(
            request, with: .success(.document(try tell(.stored(stored, request.partition)))), at: .zero)
    }

    /// What is told of an actor that is not in memory.
    func description(of stored: StoredActor, in partition: PartitionID) throws -> Payload {
        try ActorDescription.of(
            stored, messages: store.items(of: stored.id, in: partition, space: .message),
            undelivered: store.items(of: stored.id, in: partition, space: .undelivered),
            store.schedules(of: stored.id, in: partition),
            parking: unreadable[TimerKey(partition: partition, actor: stored.id)])
    }

    /// Answers with what was only read, once everything that was read is committed, and it is certain that
    /// nobody else had the partition when it was read.
    /// - Parameter position: the last record that was read; nil: the last of the log.
    func answerRead(
        _ request: ShardRequest, with result: Result<ActorReply, ActorError>, at position: LogPosition? = nil
    ) {
        // Without a log it has its answer already.
        guard let log = request.log else { return }
        let position = position ?? log.position
        store.confirmRead(log.id) { [self] isConfirmed in
            guard !executor.isCurrent else { return confirmed(isConfirmed, request, result, position) }
            executor.post { self.confirmed(isConfirmed, request, result, position) }
        }
    }

    private func confirmed(
        _ isConfirmed: Bool, _ request: ShardRequest, _ result: Result<ActorReply, ActorError>,
        _ position: LogPosition
    ) {
        guard isConfirmed else { return request.reply(.failure(.moved)) }
        guard let log = request.log, log.committed < position else { return request.reply(result) }
        log.hold(.call { request.reply(result) }, at: position)
    }

    // MARK: Stopping

    /// Lets no step begin any more, and those that run end, while turns go on.
    /// - Parameter done: called once, when nothing runs, or by `giveUpSteps`.
    func endSteps(_ done: @escaping @Sendable () -> Void) {
        holdsSteps = true
        lastWorkers = (live.values.filter(\.isWorking), done)
    }

    /// Looks whether something has come to its end. Called at the end of each round.
    func goOnEndingSteps() {
        lastWorkers?.actors.removeAll { !$0.isWorking }
        guard lastWorkers?.actors.isEmpty == true else { return }
        // Asynchronous actions may have begun meanwhile.
        lastWorkers?.actors = live.values.filter(\.isWorking)
        if lastWorkers?.actors.isEmpty == true { giveUpSteps() }
    }

    /// What still runs is not waited for any longer.
    func giveUpSteps() {
        lastWorkers?.whenDone()
        lastWorkers = nil
    }

    /// Stops taking work and settles every actor, so that nothing counts as a crash.
    func beginStop() {
        isStopping = true
        for actor in live.values.sorted(by: { $0.address < $1.address }) where actor.phase == .awake {
            actor.settle()
            // A turn that still holds its thread counts if it ends in time.
            actor.whenFree { actor.closeRun() }
            actor.endActions(.stopping)
            actor.failWaiters(.stopping)
        }
        for log in partitions.values {
            let arrivals = log.arrivals
            log.arrivals = []
            log.isAdmitting = false
            for arrival in arrivals { refuse(arrival, .stopping) }
        }
        for actor in departing.values.joined() {
            for request in actor.takeParkedRequests() { request.reply(.failure(.stopping)) }
            for body in actor.takeParkedMessages() { body() }
        }
    }
}
