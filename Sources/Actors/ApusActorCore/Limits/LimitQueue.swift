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
    /// The steps that wait in memory. They are kept encoded, which halves their memory use.
    private var waiters: [LimitEntry.ID: [UInt8]] = [:]
    private var order: WaitingOrder = WaitingOrder()
    package var backlog: LimitBacklog
    private(set) var reservedCosts: ReservedCosts = ReservedCosts()
    /// The number of holders and waiters that declare a concurrency bound, and the number that declare a
    /// rate. A bound that no current step declares is not enforced.
    private var declarationCounts: (concurrency: Int, rate: Int) = (0, 0)
    private var nextSequence: UInt64 = 0
    private var nextAuditTime: UInt64?
    /// The entries that the next `advance` must write to storage or delete.
    private var dirtyIDs: [LimitEntry.ID] = []
    /// The workers if this limit is the queue of a remote task; otherwise nil.
    package var pool: WorkerPool?

    package init(key: String, items: PagedItems = PagedItems(.limitBacklog) { _, _ in [] }) {
        self.key = key
        backlog = LimitBacklog(items: items, key: key)
        if key.hasPrefix(ActorAddress.taskKeyPrefix) { pool = WorkerPool() }
    }

    package var holderCount: Int { holders.count }
    package var waitingCount: Int { waiters.count + backlog.count }
    package var residentCount: Int { waiters.count }
    /// Whether the key has no state, in memory or in storage.
    package var isIdle: Bool { storedHeader == nil && !needsStorage && backlog.items.changeCount == 0 }

    private var isInUse: Bool {
        !holders.isEmpty || waitingCount > 0 || !header.windows.allSatisfy(\.isEmpty)
            || pool?.workers.isEmpty == false
    }
    /// Whether the key is in use, paused or overridden.
    package var isActive: Bool { isInUse || header.pausedUntil > 0 || !header.override.isEmpty }
    private var needsStorage: Bool { isActive || !header.receipts.isEmpty }

    /// The bounds to enforce for the current holders and waiters. Each rate is paired with its index in
    /// `header.windows`.
    var bounds: (concurrency: UInt64?, rates: [(offset: Int, element: LimitRule.Rate)]) {
        let rule = header.rule
        let isEmpty = holders.isEmpty && waitingCount == 0
        return (
            isEmpty || declarationCounts.concurrency > 0 ? rule.concurrency : header.override.concurrency,
            rule.rates.enumerated().filter {
                isEmpty || declarationCounts.rate > 0 || $0.element == header.override.rate
            }
        )
    }

    private mutating func adjustDeclarationCounts(_ entry: LimitEntry, _ change: Int) {
        if entry.demand == nil || entry.demand?.rule.concurrency != nil {
            declarationCounts.concurrency += change
        }
        if entry.demand?.costs.isEmpty != true { declarationCounts.rate += change }
    }

    /// Returns up to `count` waiting steps, in the order in which they will be granted.
    func nextWaiters(_ count: Int) throws -> [LimitEntry] {
        var queue = self
        var entries = [LimitEntry]()
        while entries.count < count, let entry = try queue.firstWaiter() {
            try queue.dequeue(entry, isGranted: true)
            entries.append(entry)
        }
        return entries
    }

    private mutating func firstWaiter() throws -> LimitEntry? {
        let entry: LimitEntry? = order.first.flatMap(resident)
        guard backlog.count > 0 else { return entry }
        let rank = entry.map { LimitBacklog.rank(of: $0.group, at: order.position(of: $0.group) ?? 0) }
        return try backlog.first(before: rank) ?? entry
    }

    /// When the step that has waited longest was queued.
    var oldestWaiterTime: UInt64? {
        (order.firstOfEachGroup.map(resident) + [try? backlog.oldest()]).compactMap { $0?.enteredAt }.min()
    }

    private func resident(_ id: LimitEntry.ID) -> LimitEntry? {
        waiters[id].flatMap { try? LimitEntry.decode($0) }
    }

    private func waiter(_ id: LimitEntry.ID) throws -> LimitEntry? { try resident(id) ?? backlog.step(id) }

    /// Returns the reply to `LimitMessage.check`, or nil if the step is still waiting.
    package func reply(toCheckOf id: LimitEntry.ID, by actor: ActorID) throws -> [UInt8]? {
        // Also compare the actor ID, because a source partition can reuse message numbers after data loss.
        guard let entry = try holders[id] ?? waiter(id), entry.actor == actor else {
            return LimitMessage.unknownStepReply
        }
        return entry.isHolder ? [] : nil
    }

    // MARK: Events

    /// Queues a step. If memory `isFull`, the step waits on disk unless it is the only one.
    package mutating func acquire(_ entry: LimitEntry, declaring rule: LimitRule, isFull: Bool = false) throws
    {
        // If this step omits a concurrency or rate bound while other steps are using the limit, keep the
        // bound that they declared.
        let declared: LimitRule = isInUse ? rule.fallingBack(to: header.declaredRule) : rule
        // Remove any stale entry with the same ID. A source partition can reuse message numbers after data
        // loss.
        try release(entry.id, pauseMicros: 0, at: entry.enteredAt)
        var entry: LimitEntry = entry
        if entry.demand == nil, isFull || backlog.count > 0 {
            // An entry without a demand cannot store its `groupPosition`.
            entry.demand = LimitDemand(concurrency: rule.concurrency)
            if let rate = rule.rate { entry.demand?.add(rate, cost: entry.cost) }
        }
        enqueue(entry, isFull: isFull, hasPagedGroup: try backlog.contains(entry.group))
        header.set(declared: declared, override: header.override, at: entry.enteredAt)
        adjustDeclarationCounts(entry, 1)
    }

    private mutating func enqueue(_ entry: LimitEntry, isFull: Bool = false, hasPagedGroup: Bool) {
        var entry = entry
        entry.sequence = nextSequence
        entry.groupPosition = nil
        nextSequence += 1
        guard backlog.count > 0 || isFull && !waiters.isEmpty else {
            order.append(entry)
            return store(waiter: entry, isNew: true)
        }
        if !hasPagedGroup, order.position(of: entry.group) == nil { entry.groupPosition = entry.sequence }
        backlog.set(entry, exists: true)
    }

    private mutating func dequeue(_ entry: LimitEntry, isGranted: Bool = false) throws {
        let pagedSuccessor: LimitEntry? = try backlog.successor(of: entry)
        let end: UInt64? = isGranted ? nextSequence : nil
        let position: UInt64? = end ?? order.position(of: entry.group) ?? entry.groupPosition
        var successor: LimitEntry?
        if waiters.removeValue(forKey: entry.id) == nil {
            backlog.set(entry, exists: false)
        } else if let id = order.remove(entry, movingGroupTo: end, hasBacklog: backlog.count > 0) {
            successor = resident(id)
        }
        if order.position(of: entry.group) == nil { successor = pagedSuccessor }
        guard var successor, let position else { return }
        nextSequence += 1
        successor.groupPosition = position
        store(waiter: successor)
    }

    /// Stores a changed step, in memory or on disk.
    private mutating func store(waiter entry: LimitEntry, isNew: Bool = false) {
        guard isNew || waiters[entry.id] != nil else { return backlog.update(entry) }
        waiters[entry.id] = entry.encoded()
        dirtyIDs.append(entry.id)
    }

    /// Replaces a waiting step's demand. The step keeps its queue position unless its `LimitDemand.Group`
    /// changes.
    package mutating func redeclare(_ id: LimitEntry.ID, _ demand: LimitDemand, at now: UInt64) throws {
        guard var entry = try waiter(id), entry.demand != demand else { return }
        let changesGroup = entry.group != demand.group
        let hasPagedGroup = try backlog.contains(demand.group)
        if changesGroup {
            try dequeue(entry)
            dirtyIDs.append(id)
        }
        adjustDeclarationCounts(entry, -1)
        entry.demand = demand
        entry.cost = demand.costs.first ?? 1
        adjustDeclarationCounts(entry, 1)
        if changesGroup { enqueue(entry, hasPagedGroup: hasPagedGroup) } else { store(waiter: entry) }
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
        let costs = entry.costs(for: header.countedRates)
        for (index, rate) in bounds.rates { header.windows[index].add(costs[index], at: now, under: rate) }
    }

    /// Assigns a remote step to the worker that has started it.
    package mutating func startJob(_ id: LimitEntry.ID, on worker: String, at now: UInt64) {
        guard var entry = holders[id], entry.worker == nil else { return }
        entry.worker = worker
        entry.enteredAt = now
        holders[id] = entry
        dirtyIDs.append(id)
        pool?.add(entry)
    }

    /// Releases a remote step, and cancels its job unless it has finished. A lost worker is also
    /// disconnected, so that the step's next attempt is not offered to it.
    package mutating func endJob(_ id: LimitEntry.ID, as end: JobEnd, at now: UInt64) throws {
        let worker: String? = holders[id]?.worker
        try release(id, pauseMicros: 0, as: end, at: now)
        if end == .workerLost, let worker { pool?.drop(worker) }
    }

    /// Removes a holder or waiter, and pauses the key for `pauseMicros` if it is nonzero. Does nothing if the
    /// entry was already removed.
    package mutating func release(
        _ id: LimitEntry.ID, pauseMicros: UInt64, as end: JobEnd = .cancelled, at now: UInt64
    ) throws {
        guard let entry = try holders.removeValue(forKey: id) ?? waiter(id) else { return }
        if entry.isHolder { reservedCosts.remove(entry) } else { try dequeue(entry) }
        pool?.remove(entry, as: end)
        adjustDeclarationCounts(entry, -1)
        dirtyIDs.append(id)
        header.pausedUntil = max(
            header.pausedUntil, pauseMicros == 0 ? 0 : now + min(pauseMicros, Self.pauseMicrosMax))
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
        for index in header.windows.indices { header.windows[index].cancelDebt(at: now) }
    }

    /// Returns whether an operator command was already applied, given the hashes of its idempotency key and
    /// body. Throws if the key was used with a different body.
    package func hasApplied(key: UInt64, body: UInt64) throws(ActorError) -> Bool {
        guard let receipt = header.receipts.first(where: { $0.keyHash == key }) else { return false }
        guard receipt.bodyHash == body else { throw .idempotencyKeyReused }
        return true
    }

    package mutating func addReceipt(key: UInt64, body: UInt64, at now: UInt64) {
        if header.receipts.count == LimitHeader.receiptsMax { header.receipts.removeFirst() }
        header.receipts.append(.init(keyHash: key, bodyHash: body, expiresAt: now + Self.receiptMicros))
    }

    // MARK: Granting

    /// Grants slots to as many waiting steps as the bounds allow. `canNotify` returns whether a grant can be
    /// sent to the given partition now.
    package mutating func advance(at now: UInt64, canNotify: (PartitionID) -> Bool) -> Progress {
        var progress = Progress()
        header.expire(at: now)
        reservedCosts.update(for: header.countedRates, holders: holders.values)
        pool?.advance(holders, at: now)
        do { try grant(&progress, at: now, canNotify) } catch { progress.readError = error }
        progress.grants += audit(at: now).filter { canNotify($0.id.source) }
        if waitingCount == 0, holders.isEmpty {
            // No steps remain. Schedule another `advance` for when the header expires, so that the key can
            // then be deleted.
            let end = header.expiryTime
            progress.deadline = end > 0 ? end : nil
        }
        // Return soon to retry a read, or to let the caller discard the backlog's applied changes.
        let isPending: Bool = progress.readError != nil || backlog.items.changeCount > 0
        for case let time? in [nextAuditTime, pool?.deadline, isPending ? now + Self.backlogMicros : nil] {
            progress.deadline = min(progress.deadline ?? time, time)
        }
        progress.workerEvents = pool?.events ?? []
        pool?.events = []
        progress.operations = takeOperations()
        return progress
    }

    private mutating func grant(
        _ progress: inout Progress, at now: UInt64, _ canNotify: (PartitionID) -> Bool
    ) throws {
        let (concurrency, rates) = bounds
        let holdersMax: Int = holders.count + Self.grantsMax
        while UInt64(holders.count) < concurrency ?? .max, pool?.hasFreeSlot != false,
            var entry = try firstWaiter()
        {
            let id: LimitEntry.ID = entry.id
            let costs = entry.costs(for: header.countedRates)
            let times = rates.compactMap {
                header.windows[$0].earliestGrantTime(
                    for: costs[$0], reserved: reservedCosts.totals[$0], under: $1)
            }
            let start: UInt64? = times.count == rates.count ? times.max() ?? 0 : nil
            progress.deadline = start.map { max($0, header.pausedUntil, now) }
            guard progress.deadline == now, holders.count < holdersMax else { break }
            guard canNotify(id.source) else {
                progress.deadline = now + Self.congestionMicros
                break
            }
            try dequeue(entry, isGranted: true)
            entry.isHolder = true
            progress.deadline = nil
            // A remote step still counts as waiting until a worker starts it.
            if pool == nil { entry.enteredAt = now }
            holders[id] = entry
            if dirtyIDs.last != id { dirtyIDs.append(id) }
            reservedCosts.add(entry)
            for (index, rate) in rates where !entry.isReserving {
                header.windows[index].add(costs[index], at: now, under: rate)
            }
            if pool == nil { progress.grants.append(entry) } else { pool?.offer(entry, at: now) }
        }
    }

    /// If an audit is due, returns steps that have held a slot for at least a minute, so that their grants
    /// are resent. A partition releases any grant that it does not recognize. This frees slots that leaked
    /// when the forced promotion of a replica lost data.
    private mutating func audit(at now: UInt64) -> [LimitEntry] {
        nextAuditTime = holders.isEmpty ? nil : nextAuditTime ?? now + Self.auditMicros
        guard let due = nextAuditTime, due <= now else { return [] }
        let old = holders.values.filter { $0.enteredAt + Self.auditMicros <= now }.sorted {
            $0.sequence < $1.sequence
        }
        nextAuditTime =
            now + min(old.first.map { now - $0.enteredAt } ?? Self.auditMicros, Self.auditMicrosMax)
        return Array(old.prefix(Self.grantsMax))
    }

    // MARK: Storage

    /// Returns the storage ID of the entry `id`, or of the header if `id` is nil. Both start with the
    /// length-prefixed limit key.
    private func itemID(_ id: LimitEntry.ID?) -> [UInt8] {
        var writer = ByteWriter(capacity: key.utf8.count + 14)
        writer.string(key)
        return writer.bytes + (id?.bytes ?? [])
    }

    private mutating func takeOperations() -> [TurnOperation] {
        func operation(_ id: [UInt8], _ value: [UInt8]?) -> TurnOperation {
            .ofPartition(value.map { .put(.limit, id: id, $0) } ?? .delete(.limit, id: id))
        }
        var operations = dirtyIDs.map { operation(itemID($0), holders[$0]?.encoded() ?? waiters[$0]) }
        dirtyIDs.removeAll(keepingCapacity: true)
        operations += exchange(&backlog.items.operations, with: [])
        let counts: [Int] = [backlog.count, declarationCounts.concurrency, declarationCounts.rate]
        header.counters = backlog.count == 0 ? [] : counts.map(UInt64.init(clamping:)) + [nextSequence]
        let wanted = needsStorage ? header : nil
        if wanted != storedHeader { operations.append(operation(itemID(nil), wanted?.encoded())) }
        storedHeader = wanted
        return operations
    }

    /// Rebuilds the limits of a partition from its stored items.
    package static func restore(
        _ items: some Sequence<(id: [UInt8], value: [UInt8])>,
        backlog: PagedItems = PagedItems(.limitBacklog) { _, _ in [] }
    ) throws(WireError) -> [ActorAddress: LimitQueue] {
        var queues: [ActorAddress: LimitQueue] = [:]
        var arrivals: [ActorAddress: [(sequence: UInt64, id: LimitEntry.ID)]] = [:]
        for (id, value) in items {
            var reader = ByteReader(id)
            let key = try reader.string()
            guard let address = ActorAddress(limit: key) else { throw .invalid("a limit key is invalid") }
            var queue = queues.removeValue(forKey: address) ?? LimitQueue(key: key, items: backlog)
            if reader.isAtEnd {
                queue.header = try LimitHeader.decode(value)
                queue.storedHeader = queue.header
            } else {
                let entry = try LimitEntry.decode(value)
                queue.nextSequence = max(
                    queue.nextSequence, entry.sequence + 1, (entry.groupPosition ?? 0) + 1)
                queue.adjustDeclarationCounts(entry, 1)
                if entry.isHolder {
                    queue.holders[entry.id] = entry
                    queue.pool?.add(entry)
                } else {
                    guard queue.waiters.updateValue(value, forKey: entry.id) == nil else {
                        throw .invalid("a limit has the same step twice")
                    }
                    arrivals[address, default: []].append((entry.sequence, entry.id))
                }
            }
            queues[address] = queue
        }
        for (address, waiting) in arrivals {
            for (_, id) in waiting.sorted(by: { $0.sequence < $1.sequence }) {
                if let entry = queues[address]?.resident(id) { queues[address]?.order.append(entry) }
            }
        }
        for case (let address, let counters) in queues.mapValues(\.header.counters) where !counters.isEmpty {
            queues[address]?.backlog.count = Int(counters[0])
            queues[address]?.declarationCounts = (Int(counters[1]), Int(counters[2]))
            queues[address]?.nextSequence = counters[3]
        }
        return queues
    }
}
