import DequeModule

/// Assigns the holders of a task's limit to the free slots of its workers, in round-robin order (W94).
///
/// An offer exists only in memory. A holder whose offer is returned keeps its slot of the limit, and is
/// offered again before any waiting step.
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

        var usedSlots: Int { offered.count + running.count }

        var hasFreeSlot: Bool {
            guard let slots else { return false }
            return usedSlots < slots
        }
    }

    let taskName: String

    /// How long a worker may take to start an offered job.
    private var offerMicros: UInt64 = 0
    private(set) var workers: [String: Worker] = [:]
    private var freeWorkers: Deque<String> = []
    private var offers: [LimitEntry.ID: (worker: String, deadline: UInt64)] = [:]
    /// The offers by deadline. Entries that `offers` no longer contains are dropped lazily.
    private var offerOrder: Deque<(id: LimitEntry.ID, deadline: UInt64)> = []
    /// The holders without a worker. Entries that have ended or started since are dropped lazily.
    private var returned: Deque<LimitEntry.ID> = []
    var events: [(worker: String, event: Event)] = []

    init(taskName: String) { self.taskName = taskName }

    var hasFreeSlot: Bool { !freeWorkers.isEmpty }
    var deadline: UInt64? { offerOrder.first?.deadline }

    /// Sets a worker's capacity, or disconnects the worker if `slots` is nil. In both cases, its open offers
    /// move to `returned`, because the stream that carried them has ended.
    mutating func setSlots(_ slots: Int?, of name: String, offerMicros: UInt64) {
        self.offerMicros = offerMicros
        update(name) { $0.slots = slots }
        // Sort the set, so that the order of the next offers is deterministic.
        let ids: [LimitEntry.ID] = (workers[name]?.offered ?? []).sorted {
            ($0.number, $0.source) < ($1.number, $1.source)
        }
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

    /// Adds a holder that was loaded from storage or that a worker has started.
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

    /// Frees a holder's slot, and cancels its job or offer unless the worker has finished it.
    mutating func remove(_ holder: LimitEntry, as end: JobEnd) {
        let worker = holder.worker ?? withdrawOffer(holder.id)
        guard let worker else { return }
        update(worker) { $0.running.remove(holder.id) }
        if end != .finished { events.append((worker: worker, event: .cancel(holder, end))) }
    }

    /// Offers a holder to the next worker with a free slot. Without one, keeps the holder for `advance`.
    mutating func offer(_ holder: LimitEntry, at now: UInt64) {
        guard let name = freeWorkers.popFirst() else {
            returned.append(holder.id)
            return
        }
        assert(workers[name]?.hasFreeSlot == true, "a worker is offered no more than its free slots (W94)")
        // `update` lists the worker again, at the end, if it has another free slot.
        workers[name]?.isListed = false
        update(name) { $0.offered.insert(holder.id) }
        let deadline = now + offerMicros
        offers[holder.id] = (worker: name, deadline: deadline)
        offerOrder.append((id: holder.id, deadline: deadline))
        events.append((worker: name, event: .offer(holder)))
    }

    /// Disconnects the workers that let an offer expire, and offers the returned holders again.
    mutating func advance(holders: [LimitEntry.ID: LimitEntry], at now: UInt64) {
        dropWorkersWithExpiredOffers(at: now)
        offerReturned(among: holders, at: now)
    }

    private mutating func dropWorkersWithExpiredOffers(at now: UInt64) {
        while let (id, deadline) = offerOrder.first {
            // Skip an entry whose offer was accepted, withdrawn or renewed.
            if let offer = offers[id], offer.deadline == deadline {
                guard deadline <= now else { break }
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
            let needsWorker = holder.worker == nil && offers[id] == nil
            if needsWorker { offer(holder, at: now) }
        }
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
        var assignedCount = 0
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
