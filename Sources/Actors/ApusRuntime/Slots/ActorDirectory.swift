import Apus
import ApusActorData
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusStorage
import ApusWorkflowCore
import DequeModule
import Logging

/// The actors of a partition in one epoch. Loads, creates and unloads them.
final class ActorDirectory {
    enum LookupResult {
        case actor(LiveActor)
        case none(Tombstone?)
    }

    private static let failedCreationsMax = 1_000

    private unowned let partition: OwnedPartition
    private let shard: Shard
    private var slots: [ActorAddress: ActorSlot] = [:]
    private var slotsByID: [ActorID: ActorSlot] = [:]
    /// Actors that wait for the state store to apply their last record.
    private var unloadingSlots: [ActorSlot] = []
    /// Recently created actors that may not be in the state store yet, oldest first.
    private var recentlyCreated = Deque<ActorID>()
    /// The number of traps during creation, by address.
    private var failedCreations: [ActorAddress: Int] = [:]
    /// Runs that stalled in this process. They are not retried until a restart, which may bring new code.
    var stalledRuns: Set<ActorID> = []
    /// Actors that the code of this process cannot load.
    var unreadableActors: [ActorID: LoadFailure] = [:]
    /// The actors that have a schedule or a message that the deployed code cannot handle.
    var incompatibleActors: [ActorID: Parking] = [:]

    /// Returns the parked or stalled status of an actor whose data the deployed code cannot handle. This
    /// status is not stored.
    func statusOverride(of id: ActorID) -> Parking? {
        unreadableActors[id]?.parking ?? incompatibleActors[id]
    }

    init(_ partition: OwnedPartition) {
        self.partition = partition
        shard = partition.shard
    }

    // MARK: Lookup

    /// Returns the actor if it is in memory. An actor is hidden during its creation, which may fail (A12).
    subscript(address: ActorAddress) -> LiveActor? {
        guard let actor = occupant(of: address), actor.isCreated else { return nil }
        return actor
    }
    subscript(id: ActorID) -> LiveActor? { slotsByID[id]?.actor }

    /// Returns the actor if a read can use its data in memory. The shard serves reads during a slow load, and
    /// they must use the store until the actor's history and parts are restored.
    func loadedActor(at address: ActorAddress) -> LiveActor? {
        guard let actor = self[address], !actor.parts.awaitsRestore else { return nil }
        return actor
    }

    /// The actors in memory, sorted by ID so that user code observes a deterministic order.
    var sortedActors: [LiveActor] { slotsByID.sorted { $0.key < $1.key }.compactMap(\.value.actor) }
    var allSlots: [ActorSlot] { Array(slots.values) }

    /// New actors that are committed but may not be in the state store yet.
    var committedNewActors: [LiveActor] {
        recentlyCreated.compactMap { $0.rawValue <= partition.committedPosition.rawValue ? self[$0] : nil }
    }

    /// Returns the actor in memory even during its creation, for work that must queue behind the creation.
    func occupant(of address: ActorAddress) -> LiveActor? { slots[address]?.actor }

    func slot(at address: ActorAddress) -> ActorSlot? { slots[address] }

    func makeSlot(at address: ActorAddress) -> ActorSlot {
        let slot = slots[address] ?? ActorSlot(address)
        slots[address] = slot
        return slot
    }

    func dropSlotIfUnused(at address: ActorAddress) {
        if let slot = slots[address], slot.actor == nil, !slot.queue.isInUse { slots[address] = nil }
    }

    /// Replies to the requests that wait for a run, after its end is committed.
    func runEnded(_ run: RunRecord, at address: ActorAddress) {
        slots[address]?.queue.endRun(run.outcome(of: address))
        partition.streamReaders.advance(address)
        partition.calls.childRollbacks.runStopped(at: address)
        dropSlotIfUnused(at: address)
    }

    // MARK: Loading

    /// Returns the actor, and loads it if necessary. The actor may be in a turn, including its creation.
    /// - Parameter isAbsent: Whether the caller knows that the state store has no row at the address.
    func find(_ address: ActorAddress, isAbsent: Bool = false) throws -> LookupResult {
        if let actor = occupant(of: address) { return .actor(actor) }
        guard partition.isServing else { throw ActorError.notOwner }
        if isAbsent { return .none(nil) }
        guard let stored = try shard.store.actor(at: address, in: partition.id) else { return .none(nil) }
        if stored.isTombstone { return .none(try tombstone(stored)) }
        return .actor(try activate(stored))
    }

    /// Loads a tombstone. Throws a temporary error while it has undelivered messages, because a new actor
    /// would delete them.
    func tombstone(_ stored: StoredActor) throws -> Tombstone {
        let progress = try partition.undeliveredTransfer.advance(stored)
        guard progress == .finished else { throw ActorError.transferringUndelivered }
        return Tombstone(stored, in: partition)
    }

    /// Loads an actor whose timer has fired, or deletes its expired tombstone.
    func wake(_ id: ActorID) {
        partition.markWoken(id)
        guard !shard.isStopping, !partition.hold.isActive, self[id] == nil else { return }
        do {
            guard let stored = try shard.store.actor(id, in: partition.id),
                occupant(of: stored.address) == nil
            else {
                return
            }
            if stored.isTombstone {
                try wakeTombstone(stored)
            } else {
                try activate(stored).wakeRetry.hibernateIfParked()
            }
        } catch let error as ActorError where error == .awaitsMemory {
            partition.loader.waitingLoads.markDue(id)
        } catch let error as StoreError where error.isTransient {
            partition.retryRead(of: id, after: error)
        } catch {
            shard.logger.error(
                "cannot wake actor \(id.rawValue) of partition \(partition.id.rawValue): \(error)")
        }
    }

    private func wakeTombstone(_ stored: StoredActor) throws {
        let progress = try partition.undeliveredTransfer.advance(stored)
        guard progress == .finished else { return }
        let now = partition.now(shard.reading).rawValue
        let destroyedAt = try stored.runRecord()?.statusChangedAt ?? 0
        let expiry = max(stored.wakeAt ?? 0, Tombstone.expiry(destroyedAt: destroyedAt))
        guard expiry <= now else {
            partition.timers.schedule(stored.id, atPartitionTime: expiry)
            return
        }
        let unfinished = UnfinishedRequests(ofStored: stored.id, in: partition)
        let (records, next) = try Tombstone(stored, in: partition).expire(keeping: unfinished.contains)
        for operations in records {
            _ = shard.append(ActorCommit.record(of: stored.id, nil, operations), to: partition)
        }
        if let next { partition.timers.schedule(stored.id, atPartitionTime: next) }
    }

    /// Loads a stored actor. If `parking` is set, the actor is loaded without its code, for one management
    /// command.
    /// - Throws: `ActorError.awaitsMemory` if the actor is now in `WaitingLoads`.
    func activate(_ stored: StoredActor, parkedAs parking: Parking? = nil) throws -> LiveActor {
        let kind: any ActorKindDefinition = try shard.kind(stored.address)
        guard let budget = shard.settings.loadBudget else { return try load(stored, kind, parkedAs: parking) }
        let waitingLoads: WaitingLoads = partition.loader.waitingLoads
        if waitingLoads.contains(stored.id) { throw ActorError.awaitsMemory }
        let storage = StoredItems(store: shard.store, actor: stored.id, partition: partition.id)
        let size = try LoadSize(
            of: stored, kind, in: storage, queueWindowBytes: shard.settings.queueWindowBytesMax)
        guard budget.canEverAdmit(size) else {
            return try load(stored, kind, parkedAs: parking, excess: size)
        }
        guard budget.beginLoad(of: size) else {
            waitingLoads.add(stored.id, at: stored.address, size: size)
            throw ActorError.awaitsMemory
        }
        return try load(stored, kind, parkedAs: parking, admitted: size)
    }

    /// - Parameters:
    ///   - excess: The size of an actor that is too large, and is therefore loaded without its values.
    ///   - admitted: The size with which `LoadBudget` has admitted the load.
    private func load(
        _ stored: StoredActor, _ kind: any ActorKindDefinition, parkedAs parking: Parking?,
        excess: LoadSize? = nil, admitted: LoadSize? = nil
    ) throws -> LiveActor {
        // Use a job instead of `defer`, which a trap in user code would skip.
        if let admitted { shard.post { [shard] in shard.settings.loadBudget?.endLoad(of: admitted) } }
        try partition.claims.pager.load(stored.id)
        let actor = try LiveActor(
            restoring: stored, kind: kind, shard: shard, in: partition, parkedAs: parking)
        // Occupy the slot first, so that requests that arrive while the state is decoded wait for this
        // activation.
        occupySlot(with: actor)
        register(actor)
        do {
            try actor.activation.load(stored, excess: excess)
        } catch {
            actor.replayCheck?.finish("the actor cannot be loaded: \(error)")
            discard(actor)
            throw error
        }
        return actor
    }

    func create(
        _ address: ActorAddress, input: [UInt8]?, by request: ActorRequest? = nil,
        for operation: ActorRequest.Operation?, origin: InputOrigin, replacing tombstone: Tombstone?
    ) throws -> LiveActor {
        guard partition.isServing else { throw ActorError.notOwner }
        try KindAdmission(shard: shard).checkCreation(of: address, by: operation)
        guard failedCreations[address, default: 0] < RunCore.strikesMax else {
            throw ActorError(
                .actorQuarantined, "the code that creates \(address) trapped on every attempt")
        }
        let actor = LiveActor(
            creating: address, kind: try shard.kind(address), input: input, shard: shard, in: partition)
        try ExitReview(actor: actor).checkCreation()
        occupySlot(with: actor)
        do {
            // Validate the input first, so that an invalid request does not create the actor.
            if let operation { try actor.validateInput(operation, origin: origin) }
            try actor.activation.create(by: request, replacing: tombstone)
            // The epoch may have ended while the creation hooks ran.
            if partition.hasEnded { throw ActorError.moved }
        } catch {
            discard(actor)
            throw error
        }
        if !failedCreations.isEmpty { failedCreations[address] = nil }
        add(created: actor, replacing: tombstone)
        // An earlier attempt ended the process before the creation was committed. Commit it first this time.
        if ExitReview(actor: actor).recordStrikes() { return actor }
        switch operation {
        // For a message, start the run now so that its first operation shares the message's commit. Side
        // effects still wait for that commit (W4).
        case .send, .request: actor.run.start()
        default: actor.whenCommitted { actor.run.start() }
        }
        return actor
    }

    func add(created actor: LiveActor, replacing tombstone: Tombstone?) {
        if let tombstone { partition.timers.cancel(tombstone.id) }
        if actor.slot.actor == nil { occupySlot(with: actor) }
        register(actor)
        recentlyCreated.append(actor.id)
        partition.walker.storeDeferredChanges()
        shard.counters.creations += 1
    }

    /// Stores the "not found" response to a deletion with an idempotency key in a tombstone, so that a retry
    /// cannot destroy a later actor at the address (A13). Returns false for any other request.
    func recordFailedDeletion(_ request: ShardRequest, replacing tombstone: Tombstone?) throws -> Bool {
        switch request.request.operation {
        case .destroy, .delete: break
        default: return false
        }
        let address: ActorAddress = request.request.target
        guard request.request.clientKey != nil, let kind = try? shard.kind(address) else { return false }
        try shard.checkBacklog(for: request)
        try DiskAdmission(shard: shard).checkCreation(by: request)
        let actor = LiveActor(creating: address, kind: kind, input: nil, shard: shard, in: partition)
        try actor.deactivation.createTombstone(for: request, replacing: tombstone)
        if let tombstone { partition.timers.cancel(tombstone.id) }
        // The slot makes later requests wait until the state store has the tombstone.
        occupySlot(with: actor)
        slotsByID[actor.id] = actor.slot
        actor.lifecycle.leave()
        actor.whenCommitted { [self] in
            request.reply(.failure(.notFound(address)))
            unload(actor)
        }
        return true
    }

    private func occupySlot(with actor: LiveActor) {
        let slot = actor.slot
        slot.actor = actor
        if let vacant = slots.updateValue(slot, forKey: slot.address) {
            slot.queue.takeRequests(from: vacant.queue)
            // Requests that waited for a prefetch must precede those that find the actor in memory.
            partition.dispatcher.unblock(slot)
        }
        shard.liveActors.insert(slot)
    }

    private func register(_ actor: LiveActor) {
        slotsByID[actor.id] = actor.slot
        partition.exportReads.didActivate(actor.id)
        partition.observersIfUsed?.markChanged(of: actor.address)
        partition.markWoken(actor.id)
        guard shard.liveActors.count > shard.settings.liveActorsMax else { return }
        shard.executor.post { [shard] in
            shard.liveActors.evict(downTo: shard.settings.liveActorsMax, besides: actor)
        }
    }

    // MARK: Unloading

    /// Removes a deactivating actor from memory once the state store has applied its last record.
    func unload(_ actor: LiveActor) {
        guard actor.lifecycle.beginUnloading() else { return }
        guard shard.store.appliedPosition(of: partition.id) < actor.lastPosition else { return remove(actor) }
        unloadingSlots.append(actor.slot)
        partition.requestApply()
    }

    func didApply(through position: LogPosition) {
        while let id = recentlyCreated.first, id.rawValue <= position.rawValue {
            recentlyCreated.removeFirst()
        }
        guard !unloadingSlots.isEmpty else { return }
        for actor in exchange(&unloadingSlots, with: []).compactMap(\.actor) {
            if actor.lastPosition <= position {
                remove(actor)
            } else {
                unloadingSlots.append(actor.slot)
            }
        }
        if !unloadingSlots.isEmpty { partition.requestApply() }
    }

    private func remove(_ actor: LiveActor) {
        if let wake = actor.deactivation.nextWake {
            partition.timers.schedule(actor.id, atPartitionTime: wake)
        } else {
            partition.timers.cancel(actor.id)
        }
        if actor.lifecycle.departure?.resumesCalls == true { partition.calls.resume(to: actor.address) }
        actor.lifecycle.finishUnloading()
        vacateSlot(of: actor)
        partition.observersIfUsed?.markChanged(of: actor.address)
        partition.walker.expiry.schedule(actor)
        shard.counters.hibernations += 1
        if shard.settings.steppedSeed == nil {
            shard.liveActors.trimAllocator(after: shard.counters.hibernations)
        }
    }

    /// Discards a new actor whose code trapped before it was first stored, and counts the failed creation.
    func creationTrapped(_ actor: LiveActor) {
        if failedCreations.count >= Self.failedCreationsMax { failedCreations = [:] }
        failedCreations[actor.address, default: 0] += 1
        discard(actor)
    }

    private func discard(_ actor: LiveActor) {
        actor.lifecycle.markLost()
        vacateSlot(of: actor)
    }

    /// Ends an activation, and requeues its waiting requests for the actor's next activation.
    private func vacateSlot(of actor: LiveActor) {
        let slot = actor.slot
        guard exchange(&slot.actor, with: nil) != nil else { return }
        slots[slot.address] = nil
        slotsByID[actor.id] = nil
        shard.liveActors.remove(slot)
        for work in exchange(&slot.queue.afterUnload, with: []) { shard.post(work) }
        guard slot.queue.isInUse else { return }
        let vacant = makeSlot(at: slot.address)
        vacant.queue.takeRequests(from: slot.queue)
        partition.dispatcher.unblock(vacant)
    }

    /// Ends all activations, because the epoch is over.
    func abortAll() {
        for (_, slot) in slots.sorted(by: { $0.key < $1.key }) {
            shard.liveActors.remove(slot)
            slot.lifecycle.markLost()
            slot.queue.failUnstarted(.notOwner)
            for work in exchange(&slot.queue.afterUnload, with: []) { work() }
            exchange(&slot.actor, with: nil)?.deactivation.handleEpochEnd()
        }
    }
}
