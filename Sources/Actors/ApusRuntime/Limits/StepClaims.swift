import Apus
import ApusActorCore
import ApusActorData
import ApusBase
import ApusProtocol
import ApusStorage
import ApusWorkflowCore

/// The claims of a partition's steps (`docs/internals/decisions/0030-limits-as-partition-state.md`).
///
/// A slot cannot leak, because a claim that holds a slot is always in one of these phases:
/// - It waits for another limit.
/// - It waits for node capacity.
/// - It is offered, and is removed unless its step starts soon.
/// - Its attempt is running in this epoch.
/// - Its attempt is leased to a worker, and `Leases` ends it unless the worker renews the lease.
final class StepClaims {
    private static let redeliveryMicros: UInt64 = 1_000_000
    /// The outbox space that one message to a limit is assumed to need.
    private static let limitMessageBytes: Int = 1_024

    private unowned let partition: OwnedPartition
    private let shard: Shard
    let capacity: StepCapacity
    let inheritedClaims: InheritedClaims = InheritedClaims()
    private(set) lazy var pager: ClaimPager = ClaimPager(partition)
    let keptSlots: KeptSlots = KeptSlots()
    /// The claims in memory, in order of arrival. They include all claims of the actors that are in memory.
    private var claimsByActor: [ActorID: ActorClaims] = [:]
    /// The claims that need their step. May contain stale entries.
    private var offeredClaims: [StepClaim] = []
    private var changes = ClaimChanges()
    private var audit = ClaimAudit()
    private var isAuditScheduled = false

    init(_ partition: OwnedPartition) {
        self.partition = partition
        shard = partition.shard
        capacity = partition.shard.liveActors.capacity
    }

    subscript(actor: ActorID) -> ActorClaims { claimsByActor[actor] ?? ActorClaims() }

    var hasPendingChanges: Bool { !changes.isEmpty }
    private var isEmpty: Bool { claimsByActor.isEmpty && pager.backlog.limitCount == 0 }

    // MARK: The epoch

    /// Loads the stored claims. Waiting claims keep waiting, and leased ones keep running on their workers.
    /// Local attempts ended with the previous epoch, so their slots are released.
    func load() throws {
        try pager.restore()
        if pager.backlog.limitCount > 0 { inheritedClaims.cursor = [ClaimBacklog.limitQueues] }
        for item in try shard.store.items(of: .partition, in: partition.id, space: .claim) {
            let sequence: UInt64 = try TurnOperation.itemNumber(item.id).validatedCounter("a claim's number")
            let claim = insert(try ClaimRecord.decode(item.body), sequence: sequence)
            switch claim.record.stage {
            case .waiting: inheritedClaims.add(claim)
            case .ready: capacity.offerOrEnqueue(claim, sequence: sequence)
            case .running: remove(claim)
            case .leased:
                capacity.move(claim, to: .running)
                partition.leases.add(claim)
                inheritedClaims.add(claim)
            }
        }
    }

    /// Restarts the timers and writes pending changes when the partition resumes serving.
    func resume() {
        inheritedClaims.schedule(in: partition)
        if hasPendingChanges { capacity.dirtyPartitions.append(partition) }
        if !offeredClaims.isEmpty { scheduleRedelivery() }
        if !isEmpty { scheduleAudit() }
        pager.timerFired()
    }

    /// Drops all claims from memory and from the shard's counts. The next epoch loads the stored ones.
    func end() {
        inheritedClaims.removeAll()
        keptSlots.removeAll()
        pager.end()
        for claim in claimsByActor.values.lazy.flatMap({ $0.all() }) { capacity.move(claim, to: .removed) }
        claimsByActor = [:]
        offeredClaims = []
        changes = ClaimChanges()
        audit = ClaimAudit()
    }

    // MARK: Changes

    /// Creates a claim for a step that must wait for `limit`, or for node capacity if `limit` is nil. The
    /// claim is stored with the partition's next record.
    /// - Returns: nil if the outbox has no room for the slot request.
    func add(step: String, limit: StepLimit?, of actor: ActorID, at address: ActorAddress) -> StepClaim? {
        let requests = limit?.requests ?? []
        let targets = requests.compactMap { ActorAddress(limit: $0.key) }
        guard hasOutboxRoom(for: targets) else { return nil }
        // If the pending changes already fill a record, write them now. The new claim must fit in the record
        // that clears the actor's wake time.
        if changes.fillsRecord { recordChanges() }
        let claim = insert(
            ClaimRecord(
                limit == nil ? .ready : .waiting, actor: actor, address: address, step: step,
                limit: requests.first?.key))
        claim.record.remainingLimits = Array(requests.dropFirst())
        if let limit { claim.group = limit.group }
        if limit?.task != nil {
            claim.record.job = JobRecord(secret: Lease.makeSecret(for: actor))
            claim.queuedAt = shard.reading.monotonic
        }
        if let first = requests.first {
            addChange(.acquire(claim.record.slotRequest(for: first.demand)), of: claim)
        } else {
            addChange(.store, of: claim)
        }
        enqueueNew(claim)
        if limit != nil, !isAuditScheduled { scheduleAudit() }
        return claim
    }

    /// Pages a new claim if too many wait in memory. Otherwise, a claim that needs no grant asks for node
    /// capacity.
    private func enqueueNew(_ claim: StepClaim) {
        // The new claim is already counted.
        let otherWaiterCount: Int = capacity.limitWaiterCount + capacity.nodeWaiterCount - 1
        if shard.pagesWaiters(beyond: otherWaiterCount), !partition.isMessagingDamaged {
            pager.add(claim)
        } else if claim.record.stage == .ready {
            capacity.offerOrEnqueue(claim)
        }
    }

    /// Whether the outbox can accept a small message to each of the limits.
    private func hasOutboxRoom(for limits: [ActorAddress]) -> Bool {
        (try? partition.outbox.checkRoom(for: limits.map { ($0, Self.limitMessageBytes) })) != nil
    }

    /// Adds a claim to memory without storing it. Pass `sequence` for a claim that was loaded.
    func insert(_ record: ClaimRecord, sequence: UInt64? = nil) -> StepClaim {
        let claim = StepClaim(record, sequence: sequence ?? capacity.nextSequence, in: partition)
        capacity.nextSequence = max(capacity.nextSequence, claim.sequence + 1)
        capacity.move(claim, to: .waitingForLimit)
        claimsByActor[record.actor, default: ActorClaims()].insert(claim)
        return claim
    }

    /// Notes that replay has reached an inherited claim. If it still waits for a limit, resends its
    /// declaration, which the deployed code may have changed.
    func redeclare(_ claim: StepClaim, as limit: StepLimit) {
        guard claim.isInherited else { return }
        claim.isInherited = false
        guard claim.phase == .waitingForLimit else { return }
        claim.group = limit.group
        addChange(.redeclare(limit.requests), of: claim)
    }

    /// Resumes the run's steps that were deferred behind a claim, which has now left the backlog.
    private func resumeFollowers(of claim: StepClaim) {
        guard claim.hasFollowers else { return }
        claim.hasFollowers = false
        shard.post {
            guard let actor = claim.partition.actors[claim.record.actor] else { return }
            actor.afterTurnOrUnload { if actor.lifecycle.isActive { actor.run.resumeDeferredSteps() } }
        }
    }

    /// Marks an offered claim as running. A claim without a limit is no longer needed, and is removed.
    func start(_ claim: StepClaim) {
        guard claim.hasLimit else {
            remove(claim)
            return
        }
        capacity.move(claim, to: .running)
        resumeFollowers(of: claim)
        claim.record.stage = .running
        addChange(.start, of: claim)
    }

    /// Stores the job of a claim that a worker starts or has started. The change is part of the partition's
    /// next record.
    func lease(_ claim: StepClaim, storing job: JobRecord) {
        // Make room, so that this change fits in the next record.
        if changes.fillsRecord { recordChanges() }
        addChange(claim.isLeased ? .store : .startJob(worker: job.worker), of: claim)
        claim.record.stage = .leased
        claim.record.job = job
        claim.isPaged = false
        capacity.move(claim, to: .running)
        resumeFollowers(of: claim)
        partition.leases.add(claim)
    }

    /// Releases the claim's slots and its place in a queue. By default, this also cancels a leased job.
    func remove(_ claim: StepClaim, as change: ClaimChanges.Change = .remove(pause: nil)) {
        guard claim.phase != .removed else { return }
        if claim.jobState != nil { partition.leases.remove(claim) }
        capacity.move(claim, to: .removed)
        resumeFollowers(of: claim)
        unload(claim)
        addChange(change, of: claim)
    }

    /// Drops a claim from memory, without changing the stored one.
    func unload(_ claim: StepClaim) {
        claimsByActor[claim.record.actor]?.remove(claim)
        if claimsByActor[claim.record.actor]?.isEmpty == true { claimsByActor[claim.record.actor] = nil }
    }

    /// Removes an actor's claims if its run has ended, is suspended or is parked. A rollback removes the
    /// claims of remote steps, so that their jobs are cancelled before any compensation runs.
    func removeIfStopped(_ actor: ActorID, run: RunRecord) {
        let isStopped: Bool = run.status.hasEnded || run.status.isSuspended || run.parking != nil
        guard isStopped || run.status == .rollingBack else { return }
        for claim in self[actor].all(isStopped ? .any : .remote) {
            remove(claim)
        }
    }

    func addChange(_ change: ClaimChanges.Change, of claim: StepClaim) {
        if changes.isEmpty { capacity.dirtyPartitions.append(partition) }
        changes.add(change, of: claim)
    }

    /// Adds pending claim changes to a record that the partition is about to append.
    func attachChanges(to body: inout TurnBody) {
        guard hasPendingChanges else { return }
        changes.write(to: &body, outbox: partition.outbox)
        for operation in pager.takeOperations() {
            body.append(operation)
        }
    }

    /// Writes all pending claim changes by appending empty records, to which the changes are added.
    func recordChanges() {
        while hasPendingChanges, partition.isServing, !shard.isStopping {
            partition.record([])
        }
    }

    // MARK: Grants

    /// Handles a limiter's response to a slot request, and records the result with the new inbox position.
    /// If the claims cannot be read, the position does not advance, and the limiter repeats the response.
    func receive(_ response: ActorMessage, at place: InboxPosition) {
        // The response may ask about a kept slot, which no claim would confirm.
        keptSlots.releaseAll()
        do {
            try pager.load(response.actorID)
        } catch {
            partition.logReadFailure(error)
            return
        }
        // If the pending changes already fill a record, write them now. The request for the step's next limit
        // must fit in the same record as this grant.
        if changes.fillsRecord { recordChanges() }
        if case .answer(let number, let reply) = response.content {
            if reply == LimitMessage.unknownStepReply {
                recoverLostRequest(number, reportedBy: response)
            } else {
                applyGrant(response, toRequest: number, reply: reply)
            }
        }
        partition.record([partition.inbox.markApplied(place)])
    }

    /// Returns the claim whose current request a response answers.
    private func requester(of response: ActorMessage, number: UInt64) -> StepClaim? {
        let key = response.sender.limitKey.exact
        return self[response.actorID].first(.request(number)) {
            $0.record.number == number && $0.record.limitKey?.exact == key
        }
    }

    /// Makes a waiting step request its slot again, because the limiter has lost its request.
    private func recoverLostRequest(_ number: UInt64, reportedBy response: ActorMessage) {
        guard let claim = requester(of: response, number: number), claim.phase == .waitingForLimit else {
            return
        }
        // The woken step finds that the claim does not match its limits, and replaces it.
        claim.record.limitKey = nil
        audit.recordLostClaim(at: response.sender.limitKey)
        scheduleAudit()
        makeReady(claim)
    }

    /// Passes a grant to the claim that requested it, or returns the slot if no claim wants or holds it.
    private func applyGrant(_ grant: ActorMessage, toRequest number: UInt64, reply: [UInt8]) {
        if let claim = requester(of: grant, number: number) {
            guard let job = claim.record.job, reply != LimitMessage.grantReply else {
                advanceAfterGrant(claim)
                return
            }
            let isOffered = reply == LimitMessage.jobReply(secret: job.secret, isStarted: false)
            if !isOffered, claim.phase == .waitingForLimit {
                // The task has a job or a start that this partition has lost, so no offer would come (W121).
                recoverLostRequest(number, reportedBy: grant)
                returnSlot(of: grant, number: number)
            } else if isOffered, claim.isLeased {
                // The task may have lost the job's start, and would keep offering it.
                addChange(.startJob(worker: job.worker), of: claim)
            }
            return
        }
        // A limiter repeats the grants of long-held slots, to find the slots that have leaked.
        let key = grant.sender.limitKey.exact
        let holder = self[grant.actorID].first(.request(number)) { claim in
            claim.record.heldSlots.contains { $0.number == number && $0.key.exact == key }
        }
        if holder == nil { returnSlot(of: grant, number: number) }
    }

    /// Releases a slot that no step wants. Only a claim can send `release`, so this removes a temporary one.
    private func returnSlot(of grant: ActorMessage, number: UInt64) {
        let record = ClaimRecord(
            .ready, actor: grant.actorID, address: grant.target, step: "", limit: grant.sender.limitKey,
            number: number)
        let claim = insert(record)
        remove(claim)
    }

    /// Moves a waiting step on to its next limit, or to the queue for node capacity. For any other
    /// claim, the grant only checks that its slot has not leaked: a remote step starts when a worker asks.
    private func advanceAfterGrant(_ claim: StepClaim) {
        guard claim.phase == .waitingForLimit, !claim.record.hasReachedTask else { return }
        if claim.record.remainingLimits.isEmpty {
            makeReady(claim)
        } else {
            addChange(.acquireNext(heldCount: claim.record.heldSlots.count), of: claim)
        }
    }

    /// Stores that a claim waits for no further limit, and asks for node capacity.
    private func makeReady(_ claim: StepClaim) {
        claim.record.stage = .ready
        claim.isPaged = false
        addChange(.store, of: claim)
        capacity.offerOrEnqueue(claim)
    }

    /// Reserves capacity for a claim, and wakes its step.
    func offer(_ claim: StepClaim) {
        capacity.move(claim, to: .offered)
        wakeStep(of: claim)
    }

    /// Delivers a claim to its step until `needsStep` is false. Removes the claim if the run does not reach
    /// the step.
    func wakeStep(of claim: StepClaim) {
        claim.offerTimeout = OfferTimeout(startingAt: shard.reading.wall)
        if offeredClaims.isEmpty { scheduleRedelivery() }
        offeredClaims.append(claim)
        deliverSoon(claim)
    }

    private func scheduleRedelivery() {
        partition.timers.schedule(
            ComponentTimer.claimOffers.id, at: shard.reading.wall.rawValue + Self.redeliveryMicros)
    }

    /// Redelivers the offers that have not been accepted yet.
    func timerFired() {
        offeredClaims.removeAll { !$0.needsStep }
        offeredClaims.forEach(deliverSoon)
        if !offeredClaims.isEmpty { scheduleRedelivery() }
    }

    /// Delivers an offer in a separate work item, because waking an actor runs user code, which may trap.
    func deliverSoon(_ claim: StepClaim) { shard.post { claim.partition.claims.deliver(claim) } }

    private func isDeliverable(_ claim: StepClaim) -> Bool {
        claim.needsStep && partition.mayStartWork && !shard.isStopping
    }

    func wakeActor(of claim: StepClaim) {
        guard partition.actors[claim.record.actor] == nil else { return }
        partition.actors.wake(claim.record.actor)
        partition.actors[claim.record.actor]?.run.markWokenForStep()
    }

    /// Wakes a claim's actor, and passes the offer or the worker's request to the step. If the replay has not
    /// reached the step yet, a later delivery tries again, until the run stops or the offer times out.
    private func deliver(_ claim: StepClaim) {
        guard isDeliverable(claim) else { return }
        if claim.postponeIfUncached() { return }
        wakeActor(of: claim)
        // Waking runs user code, which may have used or removed the claim.
        guard isDeliverable(claim) else { return }
        if claim.postponeIfAwaitingMemory() { return }
        guard let actor = partition.actors[claim.record.actor] else {
            removeOrphan(claim)
            return
        }
        let isInTurn = actor.turnSite != nil
        guard actor.lifecycle.isActive, !isInTurn else {
            actor.afterTurnOrUnload { claim.partition.claims.deliverSoon(claim) }
            return
        }
        // Skip an actor that was loaded only for a management command, because it cannot run steps.
        guard !actor.lifecycle.isCommandOnly else { return }
        guard let ticket = claim.ticket else {
            removeIfUnreachable(claim, of: actor)
            return
        }
        switch claim.phase {
        case .offered: actor.run.offerPermit(to: ticket)
        // Without an offer, only a remote job needs its step.
        case .waitingForLimit, .waitingForNode, .running: actor.run.serveJob(of: claim)
        case .removed: break
        }
    }

    /// Removes a claim whose step the replay has not reached, unless it still may.
    private func removeIfUnreachable(_ claim: StepClaim, of actor: LiveActor) {
        claim.offerTimeout.update(replayProgress: actor.run.replayProgress, at: shard.reading.wall)
        let mayStillReachStep = !actor.run.isStopped && !hasOfferTimedOut(claim)
        if mayStillReachStep {
            // This removes the claim early if the replay has finished without its step.
            actor.run.removeUnreachedClaims()
            return
        }
        remove(claim)
        // This process cannot run the actor. Store a wake time, so that the run is retried after a restart.
        if actor.isParked { actor.recordWake() }
    }

    private func hasOfferTimedOut(_ claim: StepClaim) -> Bool {
        claim.offerTimeout.hasExpired(at: shard.reading.wall)
    }

    /// Removes the claim of an actor that no longer exists or cannot be loaded, and marks the latter for
    /// waking. After a read error, the claim may stay for the next delivery.
    private func removeOrphan(_ claim: StepClaim) {
        let stored: StoredActor?
        do {
            try pager.load(claim.record.actor)
            stored = try shard.store.actor(claim.record.actor, in: partition.id)
        } catch {
            // Keep the claim after a temporary error, because nothing else would wake the run. After any
            // other error, retry only until the offer times out, so that a damaged actor cannot keep a slot
            // forever.
            let isTemporary = (error as? StoreError)?.isTransient == true
            if !isTemporary, hasOfferTimedOut(claim) { remove(claim) }
            return
        }
        remove(claim)
        guard let stored, !stored.isTombstone, !WakeTime(stored: stored.wakeAt).isNow else { return }
        // Store a wake time, so that the run requests its slot again once a deployment can load the actor.
        let wakeAtOnce = TurnOperation.wake(at: WakeTime.atOnce.storedValue)
        _ = shard.append(ActorCommit.record(of: stored.id, nil, [wakeAtOnce]), to: partition)
    }

    // MARK: Lost requests

    private func scheduleAudit() {
        isAuditScheduled = true
        partition.timers.schedule(
            ComponentTimer.claimAudit.id, at: shard.reading.wall.rawValue + audit.delayMicros)
    }

    /// Asks the limiters to confirm that the claims selected by `ClaimAudit` are still queued, and schedules
    /// the next batch while claims remain.
    func auditTimerFired() {
        isAuditScheduled = false
        for claim in audit.takeBatch(of: claimsByActor.values.lazy.flatMap({ $0.all() }), pager: pager) {
            // If the outbox is full, leave the claim to a later audit.
            guard let limit = claim.record.limitKey.flatMap(ActorAddress.init(limit:)),
                hasOutboxRoom(for: [limit])
            else { continue }
            addChange(.check, of: claim)
        }
        if isEmpty {
            audit = ClaimAudit()
        } else {
            scheduleAudit()
        }
    }

    // MARK: Descriptions

    /// Returns the sorted keys of the limits that an actor's steps are waiting for.
    func awaitedLimits(of actor: ActorID) throws -> [String] {
        Set(try pager.load(actor).all().filter { $0.phase == .waitingForLimit }.compactMap(\.record.limitKey))
            .sorted()
    }
}
