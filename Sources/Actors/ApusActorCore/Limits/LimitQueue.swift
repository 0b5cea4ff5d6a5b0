import ApusBase
import ApusProtocol

/// Enforces the concurrency and rate bounds of one limit key. It tracks the steps that hold a slot (holders)
/// and the steps that wait for one.
///
/// After each change, such as `acquire` or `release`, call `advance` to get the new grants and the storage
/// operations. Times are in microseconds since 1970. A method that throws could not read the backlog, and can
/// be called again.
package struct LimitQueue: Sendable {
    /// The result of `advance`.
    package struct Progress: Sendable {
        package var operations: [TurnOperation] = []
        /// The steps that were granted a slot. Their grant messages must be written in the same record as
        /// `operations`.
        package var grants: [LimitEntry] = []
        /// The events to send to the workers of a task once `operations` are committed.
        package var workerEvents: [(worker: String, event: WorkerPool.Event)] = []
        /// When to call `advance` again, if no event comes first.
        package var deadline: UInt64?
        /// The error that prevented reading the backlog. `deadline` is the time of the retry.
        package var readError: (any Error)?

        /// Sets `deadline` to `time`, unless it is already earlier.
        mutating func advanceAgain(by time: UInt64?) {
            guard let time else { return }
            deadline = min(deadline ?? time, time)
        }
    }

    /// A rate that applies to the current steps.
    struct EnforcedRate {
        /// The index of the rate's window, cost and reservation.
        let index: Int
        let rate: LimitRule.Rate
    }

    /// The longest pause that one `Retry-After` can cause.
    package static let pauseMicrosMax: UInt64 = 86_400_000_000
    /// The maximum number of grants in one batch, which bounds the size of a record.
    static let grantsMax = 256
    private static let receiptMicros: UInt64 = 86_400_000_000
    private static let congestionMicros: UInt64 = 50_000
    private static let backlogMicros: UInt64 = 1_000_000
    private static let auditMicros: UInt64 = 60_000_000
    private static let auditMicrosMax: UInt64 = 600_000_000

    package let key: String
    private(set) var header = LimitHeader()
    private var storedHeader: LimitHeader?
    private(set) var holders: [LimitEntry.ID: LimitEntry] = [:]
    package var waiting: WaitingSteps
    private(set) var reservedCosts: ReservedCosts = .init()
    private var declarationCounts: DeclarationCounts = .init()
    private var nextAuditTime: UInt64?
    /// The entries that the next `advance` must write to storage or delete.
    private var dirtyIDs: [LimitEntry.ID] = []
    private(set) var delivery: SlotDelivery

    package init(key: String, items: PagedItems = PagedItems(.limitBacklog) { _, _ in [] }) {
        self.key = key
        waiting = WaitingSteps(backlog: LimitBacklog(items: items, key: key))
        delivery = SlotDelivery(limitKey: key)
    }

    package var holderCount: Int { holders.count }
    package var waitingCount: Int { waiting.count }
    package var residentCount: Int { waiting.encodedResidents.count }
    /// Whether the key has no state, in memory or in storage.
    package var isIdle: Bool { storedHeader == nil && !needsStorage && !hasUnappliedBacklog }

    /// Whether this is the queue of a task that only the slots of its workers limit.
    package var isUnboundedTask: Bool {
        guard case .offers = delivery else { return false }
        return header.declaredRule.isEmpty && header.override.isEmpty && header.pausedUntil == 0
    }

    /// Whether an offer lets its worker start the run's next job without this queue (W231).
    package var permitsNextJobs: Bool {
        guard case .offers(let pool) = delivery else { return false }
        return isUnboundedTask && waitingCount == 0 && !pool.hasUnofferedHolders
    }

    private var hasSteps: Bool { !holders.isEmpty || waitingCount > 0 }
    private var hasUnappliedBacklog: Bool { waiting.backlog.items.changeCount > 0 }

    private var isInUse: Bool {
        hasSteps || !header.windows.allSatisfy(\.isEmpty) || delivery.isInUse
    }
    /// Whether the key is in use, paused or overridden.
    package var isActive: Bool { isInUse || header.pausedUntil > 0 || !header.override.isEmpty }
    private var needsStorage: Bool { isActive || !header.receipts.isEmpty }

    /// The maximum number of holders. If none of the current steps declares one, only an override applies.
    var enforcedConcurrency: UInt64? {
        let usesDeclaration = !hasSteps || declarationCounts.concurrency > 0
        return usesDeclaration ? header.rule.concurrency : header.override.concurrency
    }

    /// The rates to enforce. If none of the current steps declares one, only an override applies.
    var enforcedRates: [EnforcedRate] {
        let usesDeclaration = !hasSteps || declarationCounts.rate > 0
        return header.rule.rates.enumerated().compactMap { index, rate in
            guard usesDeclaration || rate == header.override.rate else { return nil }
            return EnforcedRate(index: index, rate: rate)
        }
    }

    /// Returns the reply to `LimitMessage.check`, or nil if the step is still waiting.
    package func reply(toCheckOf id: LimitEntry.ID, by actor: ActorID) throws -> [UInt8]? {
        // Also compare the actor ID, because a source partition can reuse message numbers after data loss.
        guard let entry = try holders[id] ?? waiting.step(id), entry.actor == actor else {
            return LimitMessage.unknownStepReply
        }
        return entry.isHolder ? entry.grantReply : nil
    }

    // MARK: Events

    /// Queues a step, and adopts the bounds that it declares. The step waits on disk if other steps already
    /// do, or if memory `isFull` and it is not the only waiter.
    package mutating func acquire(_ entry: LimitEntry, declaring rule: LimitRule, isFull: Bool = false) throws
    {
        // If this step omits a concurrency or rate bound while other steps are using the limit, keep the
        // bound that they declared.
        let declared: LimitRule = isInUse ? rule.fallingBack(to: header.declaredRule) : rule
        // Remove any stale entry with the same ID. A source partition can reuse message numbers after data
        // loss.
        try release(entry.id, pauseMicros: 0, at: entry.enteredAt)
        var entry: LimitEntry = entry
        if entry.demand == nil, isFull || waiting.backlog.count > 0 {
            // A paged step may need a `groupPosition`, which only an entry with a demand can store.
            entry.demand = LimitDemand(concurrency: rule.concurrency)
            if let rate = rule.rate { entry.demand?.add(rate, cost: entry.cost) }
        }
        let hasPagedGroup = try waiting.backlog.contains(entry.group)
        waiting.append(entry, isMemoryFull: isFull, hasPagedGroup: hasPagedGroup, dirtyIDs: &dirtyIDs)
        header.set(declared: declared, override: header.override, at: entry.enteredAt)
        declarationCounts.add(entry)
    }

    /// Replaces a waiting step's demand. The step keeps its queue position unless its `LimitDemand.Group`
    /// changes. Also adopts the bounds that it declares. Does nothing if the step no longer waits.
    package mutating func redeclare(_ id: LimitEntry.ID, as demand: LimitDemand, at now: UInt64) throws {
        guard var entry = try waiting.step(id), entry.demand != demand else { return }
        let changesGroup = entry.group != demand.group
        let hasPagedGroup = try waiting.backlog.contains(demand.group)
        if changesGroup {
            try waiting.remove(entry, because: .withdrawn, dirtyIDs: &dirtyIDs)
            dirtyIDs.append(id)
        }
        declarationCounts.remove(entry)
        entry.demand = demand
        entry.cost = demand.firstCost
        declarationCounts.add(entry)
        if changesGroup {
            // The number of steps does not grow, so this never needs to start a backlog.
            waiting.append(entry, isMemoryFull: false, hasPagedGroup: hasPagedGroup, dirtyIDs: &dirtyIDs)
        } else {
            waiting.update(entry, dirtyIDs: &dirtyIDs)
        }
        header.set(
            declared: demand.rule.fallingBack(to: header.declaredRule), override: header.override, at: now)
    }

    /// Converts a step's reserved costs to rate usage when its attempt starts. Does nothing if the step has
    /// no reservation.
    package mutating func start(_ id: LimitEntry.ID, at now: UInt64) {
        guard let entry = holders[id], entry.isReserving else { return }
        reservedCosts.remove(entry)
        holders[id]?.demand?.isReserving = false
        dirtyIDs.append(id)
        recordUsage(entry.costs(for: header.countedRates), under: enforcedRates, at: now)
    }

    private mutating func recordUsage(_ costs: [UInt64], under rates: [EnforcedRate], at now: UInt64) {
        for enforced in rates {
            header.windows[enforced.index].add(costs[enforced.index], at: now, under: enforced.rate)
        }
    }

    /// Sets the capacity of a task's worker, or disconnects the worker if `slots` is nil. Workers must start
    /// each offered job within `offerMicros`.
    package mutating func connectWorker(_ name: String, slots: Int?, offerMicros: UInt64) {
        delivery.updateWorkers { $0.setSlots(slots, of: name, offerMicros: offerMicros) }
    }

    /// Assigns a remote step to the worker that has started it. The step may still be waiting here, if a
    /// crash has lost the record of its offer (W230).
    package mutating func startJob(_ id: LimitEntry.ID, on worker: String, at now: UInt64) throws {
        guard var entry = try holders[id] ?? waiting.step(id), entry.worker == nil else { return }
        if !entry.isHolder {
            try waiting.remove(entry, because: .granted, dirtyIDs: &dirtyIDs)
            entry.isHolder = true
            reservedCosts.add(entry)
        }
        entry.worker = worker
        entry.enteredAt = now
        holders[id] = entry
        dirtyIDs.append(id)
        delivery.updateWorkers { $0.add(entry) }
    }

    /// Passes the slot of a successful job to a later step of its run.
    package mutating func passSlot(_ id: LimitEntry.ID, to step: String, at now: UInt64) {
        guard let previous = holders[id], previous.step != step else { return }
        delivery.updateWorkers { $0.recordSuccess(of: previous, at: now) }
        holders[id]?.step = step
        dirtyIDs.append(id)
    }

    /// Releases a remote step, and cancels its job unless it has finished. A lost worker is also
    /// disconnected, so that the step's next attempt is not offered to it.
    package mutating func endJob(_ id: LimitEntry.ID, as end: JobEnd, at now: UInt64) throws {
        let worker: String? = holders[id]?.worker
        try release(id, pauseMicros: 0, as: end, at: now)
        if end == .workerLost, let worker {
            delivery.updateWorkers { $0.drop(worker) }
        }
    }

    /// Removes a holder or waiter, and pauses the key for `pauseMicros` if it is nonzero. Does nothing if the
    /// entry was already removed. For a remote step, `end` is the reason that its worker receives.
    package mutating func release(
        _ id: LimitEntry.ID, pauseMicros: UInt64, as end: JobEnd = .cancelled, at now: UInt64
    ) throws {
        guard let entry = try holders[id] ?? waiting.step(id) else { return }
        if entry.isHolder {
            holders[id] = nil
            reservedCosts.remove(entry)
        } else {
            try waiting.remove(entry, because: .withdrawn, dirtyIDs: &dirtyIDs)
        }
        delivery.updateWorkers { $0.remove(entry, as: end, at: now) }
        declarationCounts.remove(entry)
        dirtyIDs.append(id)
        if pauseMicros > 0 {
            let pauseEnd = now + min(pauseMicros, Self.pauseMicrosMax)
            header.pausedUntil = max(header.pausedUntil, pauseEnd)
        }
    }

    /// Overrides the bounds that `rule` specifies, and leaves the other overrides unchanged.
    package mutating func override(with rule: LimitRule, at now: UInt64) {
        header.set(declared: header.declaredRule, override: rule.fallingBack(to: header.override), at: now)
    }

    /// Removes the operator's overrides, ends any pause, and clears rate-limit debt: the extra wait after a
    /// grant that cost more than one period's allowance.
    package mutating func reset(at now: UInt64) {
        header.set(declared: header.declaredRule, override: LimitRule(), at: now)
        header.pausedUntil = 0
        for index in header.windows.indices {
            header.windows[index].cancelDebt(at: now)
        }
    }

    /// Returns whether an operator command was already applied, given the hashes of its idempotency key and
    /// body. Throws if the key was used with a different body.
    package func hasApplied(key: UInt64, body: UInt64, at now: UInt64) throws(ActorError) -> Bool {
        let receipt = header.receipts.first { $0.keyHash == key && $0.expiresAt > now }
        guard let receipt else { return false }
        guard receipt.bodyHash == body else { throw .idempotencyKeyReused }
        return true
    }

    /// Records an operator command for `hasApplied`, and drops the oldest receipt if there are too many.
    package mutating func addReceipt(key: UInt64, body: UInt64, at now: UInt64) {
        if header.receipts.count == LimitHeader.receiptsMax { header.receipts.removeFirst() }
        header.receipts.append(.init(keyHash: key, bodyHash: body, expiresAt: now + Self.receiptMicros))
    }

    // MARK: Granting

    /// Grants slots to as many waiting steps as the bounds allow, repeats the grants that are due for an
    /// audit, and hands over all changes for storage. `canNotify` returns whether a grant can be sent to the
    /// given partition now.
    package mutating func advance(at now: UInt64, canNotify: (PartitionID) -> Bool) -> Progress {
        var progress = Progress()
        header.expire(at: now)
        reservedCosts.update(for: header.countedRates, holders: holders.values)
        delivery.updateWorkers { [holders] in $0.advance(holders: holders, at: now) }
        do {
            try grantSlots(into: &progress, at: now, canNotify: canNotify)
        } catch {
            progress.readError = error
        }
        var auditedHolders = advanceAudit(at: now)
        delivery.updateWorkers { [holders] in auditedHolders += $0.takeUnconfirmed(among: holders, at: now) }
        progress.grants += auditedHolders.filter { canNotify($0.id.source) }
        addMaintenanceDeadlines(to: &progress, at: now)
        delivery.report(to: &progress)
        progress.operations = takeOperations()
        return progress
    }

    /// Schedules the next `advance` for the key's expiry, its backlog and its audit.
    private func addMaintenanceDeadlines(to progress: inout Progress, at now: UInt64) {
        if !hasSteps {
            // No steps remain. Schedule another `advance` for when the header expires, so that the key can
            // then be deleted.
            progress.deadline = header.expiryTime
        }
        if progress.readError != nil || hasUnappliedBacklog {
            // Return soon to retry the read, or to let the caller discard the backlog's applied changes.
            progress.advanceAgain(by: now + Self.backlogMicros)
        }
        progress.advanceAgain(by: nextAuditTime)
    }

    /// Grants slots in order until the next step must wait. Sets `progress.deadline` if only time blocks it.
    private mutating func grantSlots(
        into progress: inout Progress, at now: UInt64, canNotify: (PartitionID) -> Bool
    ) throws {
        let concurrency = enforcedConcurrency ?? .max
        let rates = enforcedRates
        let holdersMaxInBatch = holders.count + Self.grantsMax
        while UInt64(holders.count) < concurrency, delivery.hasCapacity {
            guard let entry = try waiting.first() else { return }
            let costs = entry.costs(for: header.countedRates)
            guard let grantTime = earliestGrantTime(for: costs, under: rates, at: now) else { return }
            guard grantTime == now, holders.count < holdersMaxInBatch else {
                // If only the batch size stops the step, the deadline is now, and another batch follows.
                progress.deadline = grantTime
                return
            }
            guard canNotify(entry.id.source) else {
                // The step's partition is congested. Retry soon, so that no later step overtakes it.
                progress.deadline = now + Self.congestionMicros
                return
            }
            try makeHolder(entry, at: now, progress: &progress)
            if !entry.isReserving { recordUsage(costs, under: rates, at: now) }
        }
    }

    /// Returns the first time, from `now` on, at which the pause and all rates allow `costs`. Returns nil if
    /// waiting does not help, because a rate is zero or reserved.
    private func earliestGrantTime(
        for costs: [UInt64], under rates: [EnforcedRate], at now: UInt64
    ) -> UInt64? {
        assert(reservedCosts.totals.count == costs.count, "reservations follow the current rates")
        var earliest = max(now, header.pausedUntil)
        for enforced in rates {
            let index = enforced.index
            let time = header.windows[index].earliestGrantTime(
                for: costs[index], reserved: reservedCosts.totals[index], under: enforced.rate)
            guard let time else { return nil }
            earliest = max(earliest, time)
        }
        return earliest
    }

    /// Gives a waiting step a slot, and delivers it as a grant or as an offer to a worker.
    private mutating func makeHolder(_ waiter: LimitEntry, at now: UInt64, progress: inout Progress) throws {
        assert(header.pausedUntil <= now, "a paused limit grants no slots")
        try waiting.remove(waiter, because: .granted, dirtyIDs: &dirtyIDs)
        var holder = waiter
        holder.isHolder = true
        delivery.deliver(&holder, at: now, progress: &progress)
        holders[holder.id] = holder
        reservedCosts.add(holder)
        // Write a step only once if it gets its slot on arrival.
        if dirtyIDs.last != holder.id { dirtyIDs.append(holder.id) }
    }

    /// Schedules the next audit. If one is due, returns steps that have held a slot for at least a minute, so
    /// that their grants are resent. A partition releases any grant that it does not recognize. This frees
    /// slots that leaked when the forced promotion of a replica lost data.
    private mutating func advanceAudit(at now: UInt64) -> [LimitEntry] {
        guard !holders.isEmpty else {
            nextAuditTime = nil
            return []
        }
        guard let dueTime = nextAuditTime else {
            nextAuditTime = now + Self.auditMicros
            return []
        }
        guard dueTime <= now else { return [] }
        let longHolders = holders.values
            .filter { $0.enteredAt + Self.auditMicros <= now }
            .sorted { $0.sequence < $1.sequence }
        // The interval grows with the first holder's age, so that long steps cause few messages.
        let interval = longHolders.first.map { now - $0.enteredAt } ?? Self.auditMicros
        nextAuditTime = now + min(interval, Self.auditMicrosMax)
        return Array(longHolders.prefix(Self.grantsMax))
    }

    // MARK: Storage

    /// The storage ID of the header: the length-prefixed limit key.
    private var headerItemID: [UInt8] { itemID(suffix: []) }

    private func itemID(suffix: [UInt8]) -> [UInt8] {
        var writer = ByteWriter(capacity: key.utf8.count + 14)
        writer.string(key)
        return writer.bytes + suffix
    }

    /// Returns the operations that store all changes since the last call.
    private mutating func takeOperations() -> [TurnOperation] {
        var operations: [TurnOperation] = dirtyIDs.map { id in
            // A step that was removed or paged has no body here, which deletes its item.
            let body = holders[id]?.encoded() ?? waiting.encodedResidents[id]
            return .partitionItem(in: .limit, id: itemID(suffix: id.bytes), body: body)
        }
        dirtyIDs.removeAll(keepingCapacity: true)
        operations += waiting.takeBacklogOperations()

        header.counters = countersToStore
        let newHeader = needsStorage ? header : nil
        if newHeader != storedHeader {
            operations.append(.partitionItem(in: .limit, id: headerItemID, body: newHeader?.encoded()))
        }
        storedHeader = newHeader
        return operations
    }

    private var countersToStore: LimitHeader.Counters? {
        guard waiting.backlog.count != 0 else { return nil }
        return LimitHeader.Counters(
            pagedSteps: waiting.backlog.count, declarations: declarationCounts,
            nextSequence: waiting.nextSequence)
    }

    /// Rebuilds the limits of a partition from its stored items.
    package static func restore(
        _ items: some Sequence<(id: [UInt8], value: [UInt8])>,
        backlog: PagedItems = PagedItems(.limitBacklog) { _, _ in [] }
    ) throws(WireError) -> [ActorAddress: LimitQueue] {
        var queues: [ActorAddress: LimitQueue] = [:]
        var arrivals: [ActorAddress: [WaitingSteps.Arrival]] = [:]
        for (id, value) in items {
            var reader = ByteReader(id)
            let key = try reader.string()
            guard let address = ActorAddress(limit: key) else { throw .invalid("a limit key is invalid") }
            // Remove the queue from the dictionary while mutating it, to avoid copy-on-write.
            var queue = queues.removeValue(forKey: address) ?? LimitQueue(key: key, items: backlog)
            // The header's identifier is the key alone; see `headerItemID`.
            if reader.isAtEnd {
                queue.header = try LimitHeader.decode(value)
                queue.storedHeader = queue.header
            } else {
                try queue.restoreEntry(value, arrivals: &arrivals[address, default: []])
            }
            queues[address] = queue
        }
        for address in Array(queues.keys) {
            queues[address]?.finishRestoring(arrivals: arrivals[address] ?? [])
        }
        return queues
    }

    /// Loads a holder or a waiter. Adds a waiter to `arrivals`, because items are not stored in queue order.
    private mutating func restoreEntry(
        _ bytes: [UInt8], arrivals: inout [WaitingSteps.Arrival]
    ) throws(WireError) {
        let entry = try LimitEntry.decode(bytes)
        let highestNumber = max(entry.sequence, entry.groupPosition ?? 0)
        waiting.nextSequence = max(waiting.nextSequence, highestNumber + 1)
        declarationCounts.add(entry)
        if entry.isHolder {
            holders[entry.id] = entry
            delivery.updateWorkers { $0.restore(entry) }
        } else {
            arrivals.append(try waiting.restore(entry, encoded: bytes))
        }
    }

    private mutating func finishRestoring(arrivals: [WaitingSteps.Arrival]) {
        waiting.restoreOrder(of: arrivals)
        // Stored counters replace the computed ones, because they include the paged steps.
        guard let counters = header.counters else { return }
        waiting.backlog.count = counters.pagedSteps
        waiting.nextSequence = counters.nextSequence
        declarationCounts = counters.declarations
    }

    // MARK: Invariants

    /// Checks the queue after `advance`. It visits every holder, so only tests call it.
    package func assertInvariants() {
        waiting.assertInvariants()
        assert(header.windows.count == header.countedRates.count, "each rate has one window")
        assert(!hasSteps || storedHeader == header, "the header of a limit with steps is stored")
        for (id, holder) in holders {
            assert(holder.id == id && holder.isHolder, "a holder is stored as a holder under its own ID")
            assert(waiting.encodedResidents[id] == nil, "a holder does not also wait")
        }
        let possibleCounts = 0...(holderCount + waitingCount)
        assert(possibleCounts.contains(declarationCounts.concurrency), "only current steps declare a bound")
        assert(possibleCounts.contains(declarationCounts.rate), "only current steps declare a rate")

        var expectedCosts = ReservedCosts()
        expectedCosts.update(for: header.countedRates, holders: holders.values)
        assert(reservedCosts.totals == expectedCosts.totals, "each reservation belongs to a holder")
        if case .offers(let pool) = delivery { pool.assertInvariants(holders: holders) }
    }
}
