import DequeModule

/// Assigns the holders of a task's limit to the free slots of its workers, in round-robin order (W94).
///
/// An offer exists only in memory. A holder whose offer is returned keeps its slot of the limit, and is
/// offered again before any waiting step. `WorkerHealth` steers offers away from workers that fail.
package struct WorkerPool: Sendable {
    /// An instruction for the stream of a worker.
    package enum Event: Hashable, Sendable {
        case offer(LimitEntry)
        case cancel(LimitEntry, JobEnd)
        /// Ends the stream of an unresponsive worker. It receives no offers until it connects again.
        case disconnect
    }

    struct Worker {
        /// The worker's capacity, or nil while it is not connected.
        var slots: Int?
        var offered: Set<LimitEntry.ID> = []
        var running: Set<LimitEntry.ID> = []
        /// Whether the worker is in `freeWorkers`.
        fileprivate var isListed: Bool = false

        /// Whether the worker is failing, and must wait for its next offer.
        fileprivate var isThrottled: Bool = false

        var hasSlots: Bool { slots != nil && slots != 0 }
        var usedSlots: Int { offered.count + running.count }

        var hasFreeSlot: Bool {
            guard let slots, !isThrottled else { return false }
            return usedSlots < slots
        }
    }

    /// A retry that waits for a better worker than the free ones.
    private struct DeferredRetry {
        let id: LimitEntry.ID
        let since: UInt64
    }

    /// The maximum number of deferred retries. A further retry takes the best free worker.
    private static let deferredRetriesMax: Int = 256

    let taskName: String
    private(set) var health: WorkerHealth = WorkerHealth()

    /// How long a worker may take to start an offered job.
    private var offerMicros: UInt64 = 0
    private(set) var workers: [String: Worker] = [:]
    private var freeWorkers: Deque<String> = []
    private var offers: [LimitEntry.ID: (worker: String, deadline: UInt64)] = [:]
    /// The offers by deadline. Entries that `offers` no longer contains are dropped lazily.
    private var offerOrder: Deque<(id: LimitEntry.ID, deadline: UInt64)> = []
    /// The holders without a worker. Entries that have ended or started since are dropped lazily.
    private var returned: Deque<LimitEntry.ID> = []
    private var deferredRetries: [DeferredRetry] = []
    /// The holders whose claims may disagree with this queue, because either partition has lost records.
    private var unconfirmed: Deque<LimitEntry.ID> = []
    /// When a throttled worker, a deferred retry or `unconfirmed` next needs `advance`.
    private var reviewTime: UInt64?
    private var throttledWorkers: [String] = []
    var events: [(worker: String, event: Event)] = []

    init(taskName: String) { self.taskName = taskName }

    var hasFreeSlot: Bool { !freeWorkers.isEmpty }
    /// Whether a holder may be waiting for an offer.
    var hasUnofferedHolders: Bool { !returned.isEmpty || !deferredRetries.isEmpty }
    var deadline: UInt64? { [offerOrder.first?.deadline, reviewTime].compactMap { $0 }.min() }

    /// Sets a worker's capacity, or disconnects the worker if `slots` is nil. In both cases, its open offers
    /// move to `returned`, because the stream that carried them has ended.
    mutating func setSlots(_ slots: Int?, of name: String, offerMicros: UInt64) {
        self.offerMicros = offerMicros
        update(name) { $0.slots = slots }
        let ids = sortedOffers(of: name)
        for id in ids {
            withdrawOffer(id)
        }
        returned.append(contentsOf: ids)
    }

    /// Disconnects an unresponsive worker, and ends its stream.
    mutating func drop(_ name: String) {
        setSlots(nil, of: name, offerMicros: offerMicros)
        events.append((worker: name, event: .disconnect))
    }

    /// Adds a holder that was loaded from storage.
    mutating func restore(_ holder: LimitEntry) {
        add(holder)
        unconfirmed.append(holder.id)
    }

    /// Returns the next holders whose partitions must confirm them without waiting for an audit (W121).
    mutating func takeUnconfirmed(among holders: [LimitEntry.ID: LimitEntry], at now: UInt64) -> [LimitEntry]
    {
        let ids = Array(unconfirmed.prefix(LimitQueue.grantsMax))
        unconfirmed.removeFirst(ids.count)
        if !unconfirmed.isEmpty { review(at: now) }
        return ids.compactMap { holders[$0] }
    }

    /// Assigns a holder to the worker that has started it, if any.
    mutating func add(_ holder: LimitEntry) {
        guard let worker = holder.worker else {
            // No worker has started the holder, so `advance` must offer it.
            returned.append(holder.id)
            return
        }
        // The first `start` wins, even if its offer had expired and went to another worker.
        let other: String? = withdrawOffer(holder.id)
        if let other, other != worker { events.append((worker: other, event: .cancel(holder, .cancelled))) }
        update(worker) { $0.running.insert(holder.id) }
    }

    /// Records that a holder's job has succeeded, although its slot stays in use.
    mutating func recordSuccess(of holder: LimitEntry, at now: UInt64) {
        if let worker = holder.worker { health.record(.finished, of: holder, on: worker, at: now) }
    }

    /// Frees a holder's slot, and cancels its job or offer unless the worker has finished it.
    mutating func remove(_ holder: LimitEntry, as end: JobEnd, at now: UInt64) {
        if let worker = holder.worker { health.record(end, of: holder, on: worker, at: now) }
        let worker = holder.worker ?? withdrawOffer(holder.id)
        guard let worker else { return }
        update(worker) { $0.running.remove(holder.id) }
        if !end.isReportedByWorker { events.append((worker: worker, event: .cancel(holder, end))) }
    }

    /// Offers a holder to the next worker with a free slot. Without one, keeps the holder for `advance`.
    mutating func offer(_ holder: LimitEntry, at now: UInt64) {
        if !hasFreeSlot {
            returned.append(holder.id)
        } else if health.isRetry(holder) {
            offerRetry(holder, waitingSince: now, at: now)
        } else {
            offer(holder, toFreeWorker: 0, at: now)
        }
    }

    /// Offers a retry to the most suitable free worker. Defers it for a limited time if a busy worker suits
    /// it better.
    private mutating func offerRetry(_ holder: LimitEntry, waitingSince since: UInt64, at now: UInt64) {
        let choices = freeWorkers.map { health.suitability(of: $0, for: holder) }
        guard let best = choices.min(), let index = choices.firstIndex(of: best) else {
            deferredRetries.append(DeferredRetry(id: holder.id, since: since))
            return
        }
        let waitEnd = since + health.retryWaitMicros(before: freeWorkers[index])
        let mayWait = best != .good && now < waitEnd && deferredRetries.count < Self.deferredRetriesMax
        if mayWait, workers.contains(where: { $1.hasSlots && health.suitability(of: $0, for: holder) < best })
        {
            deferredRetries.append(DeferredRetry(id: holder.id, since: since))
            review(at: waitEnd)
        } else {
            offer(holder, toFreeWorker: index, at: now)
        }
    }

    private mutating func offer(_ holder: LimitEntry, toFreeWorker index: Int, at now: UInt64) {
        let name = freeWorkers.remove(at: index)
        assert(workers[name]?.hasFreeSlot == true, "a worker is offered no more than its free slots (W94)")
        // `update` lists the worker again, at the end, if it has another free slot.
        workers[name]?.isListed = false
        update(name) { $0.offered.insert(holder.id) }
        let deadline = now + offerMicros
        offers[holder.id] = (worker: name, deadline: deadline)
        offerOrder.append((id: holder.id, deadline: deadline))
        events.append((worker: name, event: .offer(holder)))
        health.recordOffer(to: name, at: now)
        throttleIfFailing(name, at: now)
    }

    /// Withholds offers from a failing worker until its next offer is due. If all workers fail, the cause is
    /// probably elsewhere, and none is throttled.
    private mutating func throttleIfFailing(_ name: String, at now: UInt64) {
        guard let time = health.nextOfferTime(of: name), time > now else { return }
        guard workers.contains(where: { $1.hasSlots && !health.failingWorkers.contains($0) }) else { return }
        update(name) { $0.isThrottled = true }
        throttledWorkers.append(name)
        review(at: time)
    }

    private mutating func updateThrottles(at now: UInt64) {
        for name in exchange(&throttledWorkers, with: []) {
            update(name) { $0.isThrottled = false }
        }
        let failing = health.failingWorkers.filter { workers[$0] != nil }
        for name in failing.sorted() {
            throttleIfFailing(name, at: now)
        }
    }

    private mutating func review(at time: UInt64) { reviewTime = min(reviewTime ?? time, time) }

    /// Disconnects the workers that let an offer expire, and offers the returned holders again.
    mutating func advance(holders: [LimitEntry.ID: LimitEntry], at now: UInt64) {
        reviewTime = nil
        dropWorkersWithExpiredOffers(at: now)
        updateThrottles(at: now)
        for retry in exchange(&deferredRetries, with: []) {
            guard let holder = holders[retry.id], needsWorker(holder) else { continue }
            offerRetry(holder, waitingSince: retry.since, at: now)
        }
        offerReturned(among: holders, at: now)
    }

    private mutating func dropWorkersWithExpiredOffers(at now: UInt64) {
        while let (id, deadline) = offerOrder.first {
            // Skip an entry whose offer was accepted, withdrawn or renewed.
            if let offer = offers[id], offer.deadline == deadline {
                guard deadline <= now else { break }
                // The worker may have been unable to start its offers, because their claims no longer exist.
                unconfirmed += sortedOffers(of: offer.worker)
                drop(offer.worker)
            }
            offerOrder.removeFirst()
        }
    }

    /// Fills free slots with the `returned` holders, skipping those that have ended or found a worker.
    private mutating func offerReturned(among holders: [LimitEntry.ID: LimitEntry], at now: UInt64) {
        while hasFreeSlot, !returned.isEmpty {
            let id = returned.removeFirst()
            guard let holder = holders[id] else { continue }
            if needsWorker(holder) { offer(holder, at: now) }
        }
    }

    private func needsWorker(_ holder: LimitEntry) -> Bool {
        holder.worker == nil && offers[holder.id] == nil
    }

    /// Returns a worker's open offers in a deterministic order.
    private func sortedOffers(of name: String) -> [LimitEntry.ID] {
        (workers[name]?.offered ?? []).sorted { ($0.number, $0.source) < ($1.number, $1.source) }
    }

    /// Removes a holder's offer, if any, and returns the worker that had it.
    @discardableResult
    private mutating func withdrawOffer(_ id: LimitEntry.ID) -> String? {
        guard let name = offers.removeValue(forKey: id)?.worker else { return nil }
        update(name) { $0.offered.remove(id) }
        return name
    }

    /// Changes a worker, and keeps `freeWorkers` consistent. Forgets a disconnected worker without jobs.
    private mutating func update(_ name: String, with change: (inout Worker) -> Void) {
        var worker: Worker = workers.removeValue(forKey: name) ?? Worker()
        change(&worker)
        let isFree = worker.hasFreeSlot
        if isFree, !worker.isListed { freeWorkers.append(name) }
        if !isFree, worker.isListed { freeWorkers.removeAll { $0 == name } }
        worker.isListed = isFree
        if worker.slots != nil || worker.usedSlots > 0 { workers[name] = worker }
    }

    func assertInvariants(holders: [LimitEntry.ID: LimitEntry]) {
        let expectedFree = workers.filter(\.value.hasFreeSlot).keys
        assert(freeWorkers.sorted() == expectedFree.sorted(), "each free worker is listed once")
        var assignedCount = Set(deferredRetries.map(\.id)).count
        for (name, worker) in workers {
            assignedCount += worker.usedSlots
            for id in worker.offered {
                assert(offers[id]?.worker == name, "a step is offered to one worker at a time")
                assert(holders[id] != nil && holders[id]?.worker == nil, "only unstarted holders are offered")
            }
            for id in worker.running {
                assert(holders[id]?.worker == name, "a running job holds a slot")
            }
        }
        assert(assignedCount == holders.count || !hasFreeSlot, "no slot is free while a holder waits (W94)")
    }
}
