import Apus
import ApusActorCore
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusStorage
import ApusWorkflowCore
import DequeModule
import Logging
import Synchronization

/// The state of one partition for one epoch: the end of the log, the output gate (R17), and components such
/// as the actor directory and the outbox. The shard drops all of it when the epoch ends.
///
/// The components hold unowned references to the partition. An escaping closure must therefore capture the
/// partition, and access the component through it.
///
/// `@unchecked Sendable`: used only on its shard.
final class OwnedPartition: @unchecked Sendable {
    enum Phase {
        /// This node owns the partition, but must not run turns until it receives `PartitionEvent.serve`.
        case leading
        /// Turns may run as soon as the state store has applied `startPosition`.
        case catchingUp
        case serving
        /// The actors are unloaded. New requests wait until the epoch ends or the handover is cancelled.
        case handingOver
        /// The epoch is over: nothing is appended or released.
        case over
    }

    let id: PartitionID
    let epoch: Epoch
    let shard: Shard
    /// When the epoch began on this node, in microseconds of the monotonic clock.
    let startedAt: UInt64
    var phase = Phase.leading
    /// Whether a handover keeps new steps from starting. `Handover` sets it.
    var defersSteps: Bool = false

    private(set) lazy var actors = ActorDirectory(self)
    private(set) lazy var timers = PartitionTimers(self)
    private(set) lazy var dispatcher = Dispatcher(self)
    private(set) lazy var loader: ActorLoader = ActorLoader(self)
    private(set) lazy var inbox = Inbox(self)
    private(set) lazy var outbox = Outbox(self)
    private(set) lazy var undeliveredTransfer: UndeliveredTransfer = UndeliveredTransfer(self)
    private(set) lazy var calls = StoredCalls(self)
    private(set) lazy var claims = StepClaims(self)
    private(set) lazy var leases = Leases(self)
    private(set) lazy var limiter = Limiter(self)
    private(set) lazy var subscriptions = Subscriptions(self)
    private(set) lazy var streamReaders = StreamReaders(self)
    private(set) lazy var historyReads: HistoryReads = HistoryReads(self)
    private(set) lazy var exportReads: ExportReads = ExportReads(self)
    private(set) lazy var connections = ConnectionHub(self)
    /// The observers, or nil until an actor of the partition is observed.
    private(set) var observersIfUsed: Observers?
    private(set) lazy var handover = Handover(self)
    private(set) lazy var actionHold: ActionHold = ActionHold(self)
    private(set) lazy var walker: Walker = Walker(self)
    private(set) lazy var hold: PartitionHold = PartitionHold(self)

    /// The position that the state store must apply before serving starts: the end of the log when the epoch
    /// began, or when a handover was cancelled.
    private(set) var startPosition: LogPosition
    private(set) var position: LogPosition
    private var hash: UInt64
    private(set) var committedPosition: LogPosition
    /// When the wait for the next commit began, in microseconds of the monotonic clock.
    private(set) var waitingSince: UInt64
    private(set) var clock: PartitionClock
    /// The positions of split records that are not fully committed, oldest first.
    private var splitRecords: [ClosedRange<UInt64>] = []
    /// Output that waits for the commit of a position, in the order of the positions.
    private var outputGate: Deque<Release> = []
    /// The log position that each entry of `outputGate` waits for. Stored separately, because reading it from
    /// a tuple would retain the `Release` and usually cause a cache miss.
    private var gatePositions: Deque<LogPosition> = []
    var meter = PartitionMeter()
    /// The requests that have not received a response yet.
    var openRequests = OpenSet<ShardRequest>()
    /// One-shot callbacks to run the next time that the state store applies records.
    var applyCallbacks: [() -> Void] = []
    var inputSampler: InputSampler = InputSampler()
    /// Whether the partition has been served in this epoch.
    private(set) var hasServed = false
    /// Whether the stored inbox or outbox is unreadable. If so, messaging stops to prevent duplicates.
    private(set) var isMessagingDamaged = false
    /// Whether a reader is still fetching the data that `catchUp` loads.
    private var isReadingAhead: Bool = false
    /// Actors that were due at the takeover and have not been woken.
    private var overdueActors: Set<ActorID> = []

    /// Starts an epoch, and appends its first record.
    init(id: PartitionID, end: LogEnd, epoch: Epoch, shard: Shard) {
        self.id = id
        self.epoch = epoch
        self.shard = shard
        startedAt = shard.time.clock.reading().monotonic
        // Treat the existing log as committed. This is safe because no turn runs until `PartitionEvent.serve`
        // confirms the commit.
        startPosition = end.position
        position = end.position
        committedPosition = end.position
        hash = end.hash
        waitingSince = shard.reading.monotonic
        clock = PartitionClock(last: Timestamp(rawValue: end.time), reading: shard.reading)
        shard.time.checkLastRecord(of: id, at: end.time, logger: shard.logger)
        guard end.position > .zero || shard.store.startsEmptyLogs else { return }
        var body = ByteWriter()
        body.varint(UInt64(shard.store.identity.incarnation.rawValue))
        position = position.next
        let (bytes, hash) = JournalRecord(
            kind: .epochStart, partition: id, epoch: epoch, position: position,
            time: now(shard.reading).rawValue, previousHash: hash, body: body.bytes
        ).encoded()
        self.hash = hash
        shard.round.records.append(SealedRecord(partition: id, position: position, hash: hash, bytes: bytes))
    }

    var isServing: Bool {
        assert(shard.isOnShard)
        return phase == .serving
    }
    /// Whether the partition may start work that no request has asked for, such as a timer or a delivery.
    var mayStartWork: Bool { isServing && !hold.isActive }
    var hasEnded: Bool {
        assert(shard.isOnShard)
        return phase == .over
    }

    var observers: Observers {
        assert(shard.isOnShard)
        let observers = observersIfUsed ?? Observers(self)
        observersIfUsed = observers
        return observers
    }

    /// Returns the partition time, which never decreases, even across owners.
    func now(_ reading: ClockReading) -> Timestamp {
        assert(shard.isOnShard)
        return clock.advance(to: reading)
    }

    // MARK: Log

    /// Assigns the next log position to a record, and adds it to the hash chain.
    func seal(_ body: consuming TurnBody, _ reading: ClockReading) -> SealedRecord {
        assert(shard.isOnShard)
        let time = clock.advance(to: reading).rawValue
        if isCommitted { waitingSince = reading.monotonic }
        position = position.next
        let (bytes, hash) = body.sealed(
            partition: id, epoch: epoch, position: position, time: time, previousHash: hash)
        self.hash = hash
        return SealedRecord(partition: id, position: position, hash: hash, bytes: bytes)
    }

    /// Appends a record that belongs to no actor.
    func record(_ operations: [TurnOperation]) {
        var body = TurnBody(actor: nil)
        for operation in operations { body.append(operation) }
        _ = shard.append(body, to: self)
    }

    /// Like `record`, but the record may wait to share a later commit, unless it also carries claim changes.
    func recordDeferred(_ operations: [TurnOperation]) {
        if !hasEnded, !claims.hasPendingChanges { shard.round.deferrableCount += 1 }
        record(operations)
    }

    /// Performs `release` when everything appended so far is committed.
    func holdUntilCommit(_ release: Release) {
        assert(shard.isOnShard)
        outputGate.append(release)
        gatePositions.append(position)
    }

    /// Performs `release` when everything up to a position is committed.
    func holdUntilCommit(_ release: Release, at position: LogPosition) {
        assert(shard.isOnShard)
        shard.round.isCommitAwaited = true
        var place = outputGate.endIndex
        while place > outputGate.startIndex, gatePositions[place - 1] > position { place -= 1 }
        outputGate.insert(release, at: place)
        gatePositions.insert(position, at: place)
    }

    var isCommitted: Bool { committedPosition >= position }

    func commit(_ position: LogPosition, _ reading: ClockReading) {
        assert(shard.isOnShard)
        guard position > committedPosition else { return }
        committedPosition = position
        waitingSince = reading.monotonic
        if let micros = meter.didCommit(through: position, at: reading.monotonic) {
            shard.counters.commitDurations.observe(micros: micros)
            shard.settings.latencyObserver?(.commits, "", micros)
        }
        guard !splitRecords.isEmpty else { return }
        splitRecords.removeAll { $0.upperBound <= position.rawValue }
        if let open = splitRecords.first, open.contains(position.rawValue) {
            committedPosition = LogPosition(rawValue: open.lowerBound - 1)
        }
    }

    /// Groups the next `count` records, so that none counts as committed until all of them are.
    func commitTogether(next count: Int) {
        splitRecords.append(position.next.rawValue...position.rawValue + UInt64(count))
    }

    /// Removes and returns the next action in the output gate, or returns nil if none is ready because its
    /// record is uncommitted or the gate is empty.
    func popReleased() -> Release? {
        guard !gatePositions.isEmpty, gatePositions[0] <= committedPosition else { return nil }
        _ = gatePositions.popFirst()
        return outputGate.popFirst()
    }

    /// Asks the state store to apply the partition's records without its usual delay.
    func requestApply() {
        assert(shard.isOnShard)
        shard.round.applyRequests.insert(id)
    }

    /// Calls `then` once the state store has applied `position`. It is not called if the epoch ends first.
    func whenApplied(_ position: LogPosition, _ then: @escaping () -> Void) {
        assert(shard.isOnShard)
        guard shard.store.appliedPosition(of: id) < position else { return then() }
        applyCallbacks.append { [self] in whenApplied(position, then) }
        requestApply()
    }

    /// Like `whenApplied`, for a position that may not be committed yet.
    func whenCommittedAndApplied(_ position: LogPosition, _ then: @escaping () -> Void) {
        shard.whenCommitted(self, .call { [self] in whenApplied(position, then) })
    }

    func pagedItems(in space: ItemSpace) -> PagedItems {
        PagedItems(space) { [store = shard.store, id] in
            try store.items(from: $0, limit: $1, of: .partition, in: id, space: space).map {
                ($0.id, $0.body)
            }
        }
    }

    /// Frees the changes that the state store has applied, and requests the others if there are many.
    func discardAppliedChanges(of items: inout PagedItems) {
        guard items.changeCount > 0 else { return }
        items.discardChanges(appliedThrough: shard.store.appliedPosition(of: id), end: position)
        if items.changeCount > 4_096 { requestApply() }
    }

    func didApply(through position: LogPosition) {
        for body in exchange(&applyCallbacks, with: []) { body() }
        catchUp()
        actors.didApply(through: position)
    }

    // MARK: Start and end of the epoch

    /// Fetches the data of a takeover while the epoch's first record is being committed, so that the shard
    /// does not wait for the disk once for each partition. A single node does this when it opens its store.
    func readAhead() {
        guard startPosition > .zero, shard.settings.steppedSeed == nil,
            let store = shard.store as? any StoreOnDisk, store.identity.role == .member
        else { return }
        isReadingAhead = true
        ReaderPool.shared.run { [shard, id, epoch, pendingReads = shard.partitions.pendingReads] in
            pendingReads.track(on: shard.executor) { store.base.readAheadForTakeover(of: id) }
            shard.executor.post {
                guard let partition = shard.partitions[id], partition.epoch == epoch else { return }
                partition.isReadingAhead = false
                partition.catchUp()
            }
        }
    }

    func serve() {
        guard phase == .leading else { return }
        phase = .catchingUp
        catchUp()
    }

    /// Continues the epoch after a cancelled handover.
    func resume() {
        startPosition = position
        phase = .catchingUp
        catchUp()
    }

    /// Starts serving once the state store has applied all earlier changes, so that turns read current data.
    func catchUp() {
        guard phase == .catchingUp else { return }
        guard shard.store.readablePosition(of: id) >= startPosition else { return requestApply() }
        guard !isReadingAhead else { return }
        // Check that the store is readable, and retry after a transient error. Timers and messages are loaded
        // only once per epoch, so a failed load would lose them.
        var wakes: [(id: ActorID, wakeAt: UInt64)] = []
        do {
            try hold.load()
            wakes = try shard.store.wakeTimes(in: id)
            _ = try shard.store.items(of: .partition, in: id, space: .inbox)
        } catch {
            if error.isTransient { return retryRead(of: .partition, after: error) }
            shard.logger.error("cannot read partition \(id.rawValue): \(error)")
        }
        guard recoverSplitRecord() else { return }
        phase = .serving
        if !exchange(&hasServed, with: true) {
            loadMessaging()
            shard.partitions.pendingStartCount.subtract(1, ordering: .relaxed)
        }
        if mayStartWork { startWork(waking: wakes) }
        dispatcher.resume()
    }

    /// Starts or resumes the timers, deliveries and background tasks, which stop unless `mayStartWork`.
    func startWork(waking wakes: [(id: ActorID, wakeAt: UInt64)]) {
        shard.courier.duePartitions.insert(id)
        schedule(wakes)
        connections.start()
        walker.start()
        calls.resume()
        claims.resume()
        leases.resume()
        limiter.resume()
        shard.partitions.onServing(id)
    }

    /// Returns whether serving can start. If the previous owner left a split record incomplete, finishes it
    /// and returns false; `catchUp` runs again when the state store has applied the result.
    private func recoverSplitRecord() -> Bool {
        let staged: [StoredItem]
        do {
            staged = try shard.store.items(of: .partition, in: id, space: SplitRecord.space)
        } catch {
            if error.isTransient { retryRead(of: .partition, after: error) }
            // After a permanent read error, start serving anyway, so that requests report the error instead
            // of waiting.
            return !error.isTransient
        }
        guard !staged.isEmpty else { return true }
        do {
            for record in try SplitRecord.records(finishing: staged) { _ = shard.append(record, to: self) }
            startPosition = position
            requestApply()
        } catch {
            shard.logger.critical("partition \(id.rawValue) cannot finish a partly written change: \(error)")
        }
        return false
    }

    private func loadMessaging() {
        do {
            try outbox.load()
            try inbox.load()
            try limiter.load()
            try claims.load()
            outbox.didCommit()
        } catch {
            isMessagingDamaged = true
            shard.logger.error("cannot read the inbox and outbox of partition \(id.rawValue): \(error)")
        }
    }

    private func schedule(_ wakes: [(id: ActorID, wakeAt: UInt64)]) {
        guard shard.settings.rules.contains(.wakesDueActors) else { return }
        for due in wakes {
            let time = due.wakeAt == WakeTime.nextStart.storedValue ? 0 : clock.wallTime(of: due.wakeAt)
            if time <= shard.reading.wall.rawValue, overdueActors.insert(due.id).inserted {
                shard.partitions.pendingStartCount.add(1, ordering: .relaxed)
            }
            timers.schedule(due.id, at: time)
        }
        shard.checkTimersSoon()
    }

    func markWoken(_ actor: ActorID) {
        if overdueActors.remove(actor) != nil {
            shard.partitions.pendingStartCount.subtract(1, ordering: .relaxed)
        }
    }

    /// Reschedules a timer for one second later, after a transient failure to read the state store.
    func retryRead(of actor: ActorID, after error: any Error) {
        timers.schedule(actor, at: (shard.reading.wall + .seconds(1)).rawValue)
        logReadFailure(error)
    }

    /// Logs a failed read that the caller will retry. A stopping shard logs nothing: it outlives its store in
    /// order to send the last replies, and the partition's next owner repeats the read.
    /// `action` completes the phrase "cannot … partition 3".
    func logReadFailure(_ error: any Error, tryingTo action: String = "read") {
        guard !shard.isStopping else { return }
        shard.partitions.readFailureThrottle.logIfDue(shard.reading.monotonic) { _ in
            shard.logger.error("cannot \(action) partition \(id.rawValue); retrying: \(error)")
        }
    }

    /// Ends the epoch: aborts the actors, discards uncommitted output, and fails open requests and
    /// subscriptions.
    func endEpoch() {
        assert(shard.isOnShard)
        phase = .over
        applyCallbacks = []
        let starts = exchange(&overdueActors, with: []).count + (hasServed ? 0 : 1)
        shard.partitions.pendingStartCount.subtract(starts, ordering: .relaxed)
        shard.round.withdraw(id)
        actors.abortAll()
        actionHold.rejectAll(with: .notOwner)
        loader.end()
        outbox.end()
        claims.end()
        leases.end()
        hold.end()
        shard.liveActors.capacity.deferredStarts.removeAll(of: self)
        for request in openRequests.all { request.reply(.failure(.moved)) }
        gatePositions = []
        for release in exchange(&outputGate, with: []) { release.drop() }
        subscriptions.endAll(.moved)
        connections.epochEnded()
    }
}

/// An action that the output gate defers until a commit. It is an enum so that the common case, a step
/// result, does not allocate a closure.
enum Release {
    case call(() -> Void)
    /// Resumes a run with the result of its step.
    case step(OpenOperation<OperationResult>, value: any Sendable)
    /// A closure that receives true after the commit, or false if the epoch ends first.
    case callback((_ isCommitted: Bool) -> Void)

    func perform() {
        switch self {
        case .call(let body): body()
        case .step(let call, let value): call.resume(.success(.fresh(value)))
        case .callback(let body): body(true)
        }
    }

    /// Discards the output because the epoch has ended. Requests and open calls are failed separately.
    func drop() {
        if case .callback(let body) = self { body(false) }
    }
}
