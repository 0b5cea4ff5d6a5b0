import Apus
import ApusActorData
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusWorkflowCore
import Logging

/// Routes requests to their actors, and handles those that need no actor in memory.
extension Shard {
    /// Performs a request, and replies exactly once.
    /// - Parameter hasWaited: whether the request comes from the wait queue of its address.
    func handle(_ request: ShardRequest, hasWaited: Bool = false) {
        if request.request.operation.isSubscription { return subscribe(request, hasWaited: hasWaited) }
        if !hasWaited { counters.requests += 1 }
        let address = request.request.target
        if let deadline = request.deadline, deadline <= reading.monotonic {
            return request.reply(.failure(.deadlineExceeded))
        }
        if isStopping { return request.reply(.failure(.stoppingBeforeStart)) }
        guard let partition = partitions[request.partition] else { return request.reject(unservedBy: store) }
        request.begin(in: partition)
        let slot = partition.actors.slot(at: address)
        if !hasWaited { partition.countRequest(to: slot) }
        if !hasWaited, partition.dispatcher.enqueueIfBlocked(request) { return }
        if let actor = slot?.actor {
            if mustWait(request, for: actor) { return actor.slot.queue.block(request) }
        } else if partition.loader.blockIfUncached(request, in: slot) {
            return
        }
        caller = .request(request)
        defer { caller = nil }
        do { try route(request, to: slot?.actor, in: partition) } catch let error as ActorError {
            if error == .awaitsMemory {
                partition.actors.makeSlot(at: address).queue.block(request)
                return
            }
            // Errors such as "not found" come from committed data, so there is no commit to wait for.
            replyToRead(request, with: .failure(error), at: .zero)
        } catch {
            logger.error("a request to \(address) failed: \(error)")
            request.reply(.failure(.hostFailure(error)))
        }
    }

    /// Starts a subscription. It does not count as a request, and does not wait for a turn in progress.
    private func subscribe(_ request: ShardRequest, hasWaited: Bool) {
        guard let partition = partitions[request.partition] else { return request.reject(unservedBy: store) }
        request.begin(in: partition)
        guard hasWaited || !partition.dispatcher.enqueueIfBlocked(request) else { return }
        let slot = partition.actors.slot(at: request.request.target)
        if slot?.actor == nil, partition.loader.blockIfUncached(request, in: slot) { return }
        partition.subscriptions.start(request)
    }

    /// Drops a waiting request or a subscription that its client has cancelled, for example by disconnecting.
    func abandon(_ token: RequestToken, in id: PartitionID) {
        guard let partition = partitions[id], !partition.subscriptions.cancel(token),
            let request = partition.openRequests.entry(where: { $0.token == token })
        else { return }
        if request.request.operation.isSubscription { request.abandon() }
        partition.actors.slot(at: request.request.target)?.queue.cancel(request)
        partition.actors.dropSlotIfUnused(at: request.request.target)
    }

    /// A request that can need a turn waits for the current turn, and behind all earlier requests (A212).
    private func mustWait(_ request: ShardRequest, for actor: LiveActor) -> Bool {
        if actor.lifecycle.isLeaving { return true }
        guard actor.turnSite != nil || actor.slot.queue.hasBlockedRequests else { return false }
        // Reads wait only for the creation, which may fail (A12).
        return request.definition.activation != .never || !actor.isCreated
    }

    /// Dispatches a request by its operation. `loaded` is the target actor if it is in memory.
    private func route(_ request: ShardRequest, to loaded: LiveActor?, in partition: OwnedPartition) throws {
        let address = request.request.target
        if case .job = request.request.operation, partition.hold.isActive { throw ActorError.jobsOnHold }
        if address.isLimit {
            if HoldRelease.matches(request.request) { return partition.hold.release(request) }
            return try partition.limiter.perform(request)
        }
        if let feature = request.definition.feature, !store.formatVersion.supports(feature) {
            throw ActorError.upgradePending("this operation", needs: feature)
        }
        switch request.request.operation {
        case .describe:
            try describe(request, partition) { actor in
                var description = try actor.description()
                description.limits =
                    try partition.claims.awaitedLimits(of: actor.id).map { ["key": .string($0)] as JSONValue }
                    .nonEmpty
                return description
            }
        case .history, .read: try read(request, partition)
        case .awaitRun: try awaitRun(request, partition)
        case .subscribe: throw ActorError.internalError
        // `ActorHost.submit` converts this operation to an action once the format version supports it.
        case .callInternal: throw ActorError.upgradePending("this operation", needs: .internalCalls)
        case .readStream(let input):
            _ = try kind(address)
            try partition.streamReaders.add(request, input)
        case .getOrCreate(let input): try getOrCreate(request, partition, input: input, mustBeNew: false)
        case .create(let input): try getOrCreate(request, partition, input: input, mustBeNew: true)
        case .destroy, .database: try perform(request, partition)
        case .delete(let condition): try delete(request, partition, if: condition)
        case .connection(let use):
            if try !partition.connections.serve(use, request) { try perform(request, partition) }
        case .blob(let use):
            if try !BlobService(partition: partition).serve(use, request) { try perform(request, partition) }
        case .job(let job): try partition.leases.receive(job, request)
        case .steer(let steering): try performCommand(request, partition, steering)
        case .action(let name, let input):
            let kind = try loaded?.kind ?? self.kind(address)
            guard kind.actions.contains(name) else {
                // Report the validation error of a reserved action that an older node has forwarded.
                _ = try ActorRequest.Operation(calling: name, input: input)
                throw ActorError.actionNotFound(name, kind: address.kind, known: kind.actions)
            }
            if kind.internalActions.contains(name) {
                try KindAdmission(shard: self).checkCaller(ofInternalAction: name, request)
            }
            if request.request.stream == nil, kind.streamActions.contains(name) {
                throw ActorError.streamRequired
            }
            try perform(request, partition, on: loaded)
        case .http:
            guard try kind(address).handlesRequests else {
                throw ActorError(.routeNotFound, "kind \"\(address.kind)\" does not implement onRequest")
            }
            try perform(request, partition)
        case .send(let queue, _, _), .request(let queue, _, _, _):
            let kind = try loaded?.kind ?? self.kind(address)
            guard kind.queues[queue] != nil else {
                throw ActorError.queueUnknown(queue, kind: address.kind, known: Array(kind.queues.keys))
            }
            if kind.internalQueues.contains(queue) {
                try KindAdmission(shard: self).checkSender(toInternalQueue: queue, request)
            }
            try perform(request, partition, on: loaded)
        }
    }

    private func perform(
        _ request: ShardRequest, _ partition: OwnedPartition, on loaded: LiveActor? = nil
    ) throws {
        let creates = request.definition.activation == .creates
        if creates { try checkBacklog(for: request) }
        let address = request.request.target
        let actor: LiveActor
        let known = loaded.map(ActorDirectory.LookupResult.actor)
        switch try known ?? partition.actors.find(address, isAbsent: request.isTargetAbsent) {
        case .actor(let found): actor = found
        case .none(let tombstone):
            if let known = try tombstone?.storedResponse(to: request.request) {
                request.repeatResponse(known)
                return
            }
            if try partition.actors.recordFailedDeletion(request, replacing: tombstone) { return }
            guard creates, request.request.createsAbsentActor else { throw ActorError.notFound(address) }
            try DiskAdmission(shard: self).checkCreation(by: request)
            try liveActors.capacity.admitActor(for: request)
            actor = try partition.actors.create(
                address, input: nil, for: request.request.operation, origin: request.inputOrigin,
                replacing: tombstone)
        }
        // Requeue the request if `onWake` has destroyed the actor.
        if actor.lifecycle.isLeaving { actor.slot.queue.putBack(request) } else { actor.perform(request) }
    }

    private func delete(
        _ request: ShardRequest, _ partition: OwnedPartition, if condition: CommandCondition
    ) throws {
        do {
            let actor = try lookUp(request.request.target, in: partition)
            if let violation = try condition.violation(by: actor) {
                if actor.liveActor?.replyIfDuplicate(request) == true { return }
                return replyToRead(request, with: .success(.output(violation.document)))
            }
        } catch let error as ActorError where error.is(.actorNotFound) {
            // Continue, because the tombstone may hold the response to an earlier attempt of this request.
        }
        try perform(request, partition)
    }

    /// Throws `.overloaded` if the store's backlog exceeds its limit. Stored calls from other actors are
    /// exempt, because rejecting one would let later calls overtake it.
    func checkBacklog(for request: ShardRequest) throws(ActorError) {
        guard request.isStoredCall || store.backlogBytes <= settings.backlogBytesMax else {
            throw .overloaded
        }
    }

    private func getOrCreate(
        _ request: ShardRequest, _ partition: OwnedPartition, input: Payload?, mustBeNew: Bool
    ) throws {
        let address = request.request.target
        _ = try kind(address)
        try checkBacklog(for: request)
        switch try partition.actors.find(address, isAbsent: request.isTargetAbsent) {
        case .actor(let found):
            if found.lifecycle.isLeaving { return found.slot.queue.putBack(request) }
            try found.replyToCreation(request, mustBeNew: mustBeNew)
        case .none(let tombstone):
            if let known = try tombstone?.storedResponse(to: request.request) { return request.reply(known) }
            try DiskAdmission(shard: self).checkCreation(by: request)
            try liveActors.capacity.admitActor(for: request)
            let made = try partition.actors.create(
                address, input: input?.bytes, by: request.request, for: request.request.operation,
                origin: request.inputOrigin,
                replacing: tombstone)
            let reply = ActorReply.created(true, Payload(encoding: ActorDocument(made)))
            whenCommitted(partition, .call { request.reply(.success(reply)) })
        }
    }

    // MARK: Reads

    /// Finds an actor without loading it.
    private func lookUp(_ address: ActorAddress, in partition: OwnedPartition) throws -> DescribedActor {
        _ = try kind(address)
        if let actor = partition.actors.loadedActor(at: address) { return .live(actor) }
        guard let stored = try store.actor(at: address, in: partition.id), !stored.isTombstone else {
            throw ActorError.notFound(address)
        }
        return .stored(stored, partition)
    }

    private func read(_ request: ShardRequest, _ partition: OwnedPartition) throws {
        if let subject = ReadHistoryPage.Subject(unpaged: request.request.operation) {
            let actor = try lookUp(request.request.target, in: partition)
            try partition.historyReads.reply(to: request, with: subject, of: actor)
        } else if case .read(let export as any DatabaseExport) = request.request.operation {
            try partition.exportReads.serve(
                request, export, of: try lookUp(request.request.target, in: partition))
        } else if case .read(let export as ExportContents) = request.request.operation {
            partition.exportReads.serve(
                request, export, of: try lookUp(request.request.target, in: partition))
        } else if case .read(let reader as any ActorReader) = request.request.operation {
            try describe(request, partition) { try reader.read($0) }
        } else {
            throw ActorError.internalError
        }
    }

    private func describe(
        _ request: ShardRequest, _ partition: OwnedPartition, _ read: (DescribedActor) throws -> any Encodable
    ) throws {
        let actor = try lookUp(request.request.target, in: partition)
        // Reply only after the commit, because a crash could revert the data that is read here (A12).
        let position: LogPosition? = if case .stored = actor { .zero } else { nil }
        replyToRead(request, with: .success(.document(Payload(encoding: try read(actor)))), at: position)
    }

    /// Replies to the request when the run ends. The actor can hibernate in the meantime.
    private func awaitRun(_ request: ShardRequest, _ partition: OwnedPartition) throws {
        let address = request.request.target
        let actor: DescribedActor = try lookUp(address, in: partition)
        if var run = try actor.runRecord(), run.hasOutcome {
            if run.savedStatus != nil { run = run.endingRetry(in: try actor.history(of: run)) }
            return replyToRead(request, with: run.outcome(of: address))
        }
        partition.actors.slot(at: address)?.queue.expire(at: reading.monotonic)
        let queue = partition.actors.makeSlot(at: address).queue
        // The waiter limit does not apply to another run's call, which was already accepted.
        guard request.isStoredCall || queue.runWaiters.count < settings.waitersMax else {
            throw ActorError.overloaded
        }
        queue.awaitRun(request)
    }

    /// Sends the result of a read once the data is committed and this node is confirmed as its owner.
    /// - Parameter position: the last record that was read; nil for the end of the log.
    func replyToRead(
        _ request: ShardRequest, with result: Result<ActorReply, ActorError>, at position: LogPosition? = nil
    ) {
        // Do nothing if the request already has a reply, which clears `ownedPartition`.
        guard let partition = request.ownedPartition else { return }
        let position = position ?? partition.position
        store.confirmRead(partition.id) { [self] isConfirmed in
            guard !executor.isCurrent else { return finishRead(isConfirmed, request, result, position) }
            executor.post { self.finishRead(isConfirmed, request, result, position) }
        }
    }

    private func finishRead(
        _ isConfirmed: Bool, _ request: ShardRequest, _ result: Result<ActorReply, ActorError>,
        _ position: LogPosition
    ) {
        guard isConfirmed else { return request.reply(.failure(.moved)) }
        guard let partition = request.ownedPartition, partition.committedPosition < position else {
            return request.reply(result)
        }
        partition.holdUntilCommit(.call { request.reply(result) }, at: position)
    }
}

extension RunRecord {
    /// Returns the response for a request that awaited this run. The run must have ended.
    func outcome(of address: ActorAddress) -> Result<ActorReply, ActorError> {
        if status == .completed { return .success(.output(output.map { Payload($0) } ?? .null)) }
        if status == .destroyed || (isBeingDestroyed && status == .cancelled) {
            return .failure(.destroyed(address))
        }
        guard let failure, status == .failed else {
            return .failure(ActorError(.runCancelled, "the run was cancelled"))
        }
        return .failure(error(for: failure))
    }
}
