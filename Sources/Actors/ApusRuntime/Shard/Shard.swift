import Apus
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusStorage
import DequeModule
import Logging

/// Runs a subset of a node's partitions, with their actors and timers. `ActorHost` posts work to it.
///
/// While user code runs, the shard may move to another thread (`ShardExecutor`). Pending work for other
/// actors must therefore be kept in a queue, never on the stack.
///
/// Do not reference a shard weakly: one weak reference puts all its retains and releases on a slow path.
///
/// `@unchecked Sendable`: only the thread that owns the executor accesses the mutable state.
final class Shard: @unchecked Sendable {
    struct TimerKey: Hashable, Sendable {
        var partition: PartitionID
        var actor: ActorID
    }

    let executor = ShardExecutor()
    let store: any HostStore
    let kinds: [String: any ActorKindDefinition]
    let settings: HostSettings
    let logger: Logger
    let time: ShardTime
    let partitions: PartitionTable
    let liveActors: LiveActors
    let round = ShardRound()
    let courier: Courier
    let gracefulStop = GracefulStop()
    let openDatabases = OpenDatabases()
    /// The earliest deadline of each partition.
    var timers = TimerCore<PartitionID>()
    var upgradeWaitlist = UpgradeWaitlist()
    /// Sends a request to any actor of the cluster, like a client.
    var sendRequest: (ActorRequest, @escaping @Sendable (Result<ActorReply, ActorError>) -> Void) -> Void = {
        $1(.failure(.stopping))
    }
    /// The request or message that the shard is currently processing, if any.
    var caller: TurnCaller?
    var counters = HostCounters()
    /// Rate-limits log messages about failing steps, because thousands of steps can fail at once.
    var retryLogThrottle = LogThrottle(every: .seconds(10))
    /// The random number generator, used for example for retry jitter.
    var generator: SplitMix64

    init(
        index: Int, store: any HostStore, clock: any HostClock, kinds: [String: any ActorKindDefinition],
        settings: HostSettings, logger: Logger
    ) {
        self.store = store
        self.kinds = kinds
        self.settings = settings
        self.logger = logger
        time = ShardTime(clock)
        courier = Courier(settings)
        partitions = PartitionTable(on: executor)
        liveActors = LiveActors(StepCapacity(settings))
        let seed = settings.steppedSeed.map { ~$0 &+ UInt64(index) }
        generator = SplitMix64(seed: seed ?? UInt64.random(in: .min ... .max))
    }

    func start(index: Int) {
        let roundHooks = ShardExecutor.RoundHooks(
            begin: { [self] in beginRound() }, flush: { [self] in flush() },
            idleTimeoutMicros: { [self] in idleTimeoutMicros() })
        var reports = WatchdogHooks(
            blockedWarningMicros: UInt64(clamping: settings.blockedThreadThreshold.wholeMicroseconds),
            warn: { [logger] in logger.warning("\($0)") },
            whenCommitted: { [self] done in whenAllCommitted(done) })
        (executor.exits, executor.runningClock) = (settings.exits, settings.runningClock ?? .shared)
        if let seed = settings.steppedSeed {
            let trapHooks = settings.steppedTraps
            if let trapHooks { reports.endProcess = { _ in trapHooks.endProcess() } }
            return executor.startStepped(seed: seed &+ UInt64(index), roundHooks, trapHooks, reports)
        }
        executor.start(name: "apus-shard-\(index)", roundHooks, reports)
    }

    var isOnShard: Bool { executor.isOnShard }
    var ring: HashRing { store.identity.ring }
    var reading: ClockReading {
        assert(isOnShard)
        return time.reading
    }
    var isStopping: Bool {
        assert(isOnShard)
        return gracefulStop.isStopping
    }

    func kind(_ address: ActorAddress) throws(ActorError) -> any ActorKindDefinition {
        guard let kind = kinds[address.kind.name] else {
            if address.kind.isUndeliveredHolder { return UndeliveredHolder.definition }
            throw .kindNotFound(address.kind.name, known: Array(kinds.keys))
        }
        return kind
    }

    func partition(of address: ActorAddress) -> OwnedPartition? { partitions[ring.partition(of: address)] }

    /// Runs work as a separate job. Call this on the shard.
    func post(_ work: @escaping () -> Void) {
        assert(isOnShard)
        // `unsafe` is acceptable because the closure runs only on the shard.
        nonisolated(unsafe) let work = work
        executor.post { work() }
    }

    // MARK: Rounds

    private func beginRound() {
        caller = nil
        time.read(isSteady: settings.rules.contains(.steadyTime))
        if partitions.hasUnprocessedWork { partitions.handle([], on: self) }
        if upgradeWaitlist.awaitedVersion != nil { checkUpgradeWaitlist() }
        fireTimers()
        if partitions.walks.nextDueTime <= reading.wall.rawValue { partitions.walks.fire(on: self) }
    }

    private func flush() {
        if !partitions.pendingHandovers.isEmpty { partitions.continueHandovers() }
        if gracefulStop.defersSteps { gracefulStop.advance(liveActors) }
        liveActors.capacity.endRound(of: self)
        courier.sendPending(on: self)
        let hasBegunCommit: Bool = round.sendRecords(to: store)
        if hasBegunCommit { executor.expectsWork = settings.usesBusyPolling }
        if !round.applyRequests.isEmpty {
            store.requestApply(round.applyRequests.sorted())
            round.applyRequests.removeAll(keepingCapacity: true)
        }
    }

    /// How long the thread may wait for work, in microseconds.
    private func idleTimeoutMicros() -> UInt64? {
        let next = min(
            upgradeWaitlist.wakeTime(timers.nextDeadline(), reading) ?? .max, partitions.walks.nextDueTime)
        guard time.clock.isRealTime, next < .max else { return nil }
        return next > reading.wall.rawValue ? next - reading.wall.rawValue : 0
    }

    /// Makes the shard check for overdue timers. Needed only with a manual clock.
    func checkTimersSoon() { if !time.clock.isRealTime { executor.wakeUp() } }

    /// Collects the next batch of due timers.
    private func collectDueTimers() {
        let now = reading.wall.rawValue
        while round.dueTimers.count < round.pacing.batchSize, let id = timers.popDue(now) {
            guard let actor = partitions[id]?.timers.popDue(now) else { continue }
            round.dueTimers.append(TimerKey(partition: id, actor: actor))
        }
    }

    private func fireTimers() {
        if round.dueTimers.isEmpty { collectDueTimers() }
        guard round.pacing.applies(to: round.dueTimers.count), time.clock.isRealTime else {
            return fireCollectedTimers()
        }
        let queuedBefore = executor.localWorkCount
        round.pacing.beginRound(at: time.clock.reading().monotonic)
        while !round.dueTimers.isEmpty {
            let (count, start) = (round.dueTimers.count, time.clock.reading().monotonic)
            fireCollectedTimers()
            round.pacing.didFire(
                count, from: start, to: time.clock.reading().monotonic,
                hasBacklog: timers.nextDeadline() ?? .max <= reading.wall.rawValue)
            let queuedItems = executor.localWorkCount - queuedBefore
            if round.pacing.allowsAnotherBatch(queuedItems: queuedItems) { collectDueTimers() }
        }
    }

    private func fireCollectedTimers() {
        while let key = round.dueTimers.popFirst() {
            guard let partition = partitions[key.partition] else { continue }
            if key.actor == .partition {
                if partition.isServing { partition.outbox.timerFired() } else { partition.catchUp() }
            } else if partition.isServing {
                if let actor = partition.actors[key.actor] {
                    actor.timerFired()
                } else if let timer = ComponentTimer(rawValue: key.actor.rawValue) {
                    timer.fire(in: partition)
                } else {
                    partition.loader.wake(key.actor)
                }
            }
        }
    }

    // MARK: Records

    /// Appends a record to a partition's log. It is sent to the journal at the end of the round, or dropped
    /// if the epoch has ended.
    func append(_ body: consuming TurnBody, to partition: OwnedPartition) -> LogPosition {
        assert(isOnShard)
        guard !partition.hasEnded else { return partition.position }
        if SplitRecord.isNeeded(for: body) { return appendInParts(body, to: partition) }
        if body.byteCount <= RecordAdmission.turnBytesMax {
            partition.outbox.trim(in: &body)
            partition.claims.attachChanges(to: &body)
        }
        let bytes = body.byteCount
        let record = partition.seal(body, reading)
        round.records.append(record)
        partition.observersIfUsed?.collectChanges(in: record)
        counters.records += 1
        partition.meter.didAppend(record.position, bytes: bytes, at: reading.monotonic)
        if !settings.rules.contains(.outboxAfterCommit) { partition.outbox.didCommit() }
        return record.position
    }

    /// Splits an oversized record into several records that commit together, and appends them.
    private func appendInParts(_ body: TurnBody, to partition: OwnedPartition) -> LogPosition {
        guard let records = try? SplitRecord.records(replacing: body) else {
            // This is unreachable, because the same bytes were decoded during admission. Crashing is safer
            // than acknowledging an unwritten record.
            preconditionFailure("an admitted record of \(body.byteCount) bytes cannot be split")
        }
        partition.commitTogether(next: records.count)
        for record in records { _ = append(record, to: partition) }
        return partition.position
    }

    /// Performs `release` when everything appended to the partition so far is committed (R17). Drops it if
    /// the epoch ends first. An urgent release ends the wait of deferred records.
    func whenCommitted(_ partition: OwnedPartition, _ release: Release, isUrgent: Bool = true) {
        assert(isOnShard)
        if partition.hasEnded { return release.drop() }
        if partition.isCommitted || !settings.rules.contains(.outputGate) { return release.perform() }
        if isUrgent { round.isCommitAwaited = true }
        partition.holdUntilCommit(release)
    }

    /// Calls `then` with true once all records appended so far are committed, or with false if an epoch ends
    /// first.
    func whenAllCommitted(_ then: @escaping @Sendable (Bool) -> Void) {
        let open = partitions.values.filter { $0.hasServed && !$0.isCommitted }
        guard !open.isEmpty else { return then(true) }
        var left = open.count
        var areCommitted = true
        for partition in open {
            let release = Release.callback { isCommitted in
                left -= 1
                areCommitted = areCommitted && isCommitted
                if left == 0 { then(areCommitted) }
            }
            whenCommitted(partition, release)
        }
    }
}

/// The work that accumulates during one round of a shard.
final class ShardRound {
    /// A larger batch is worth a commit of its own, and its senders probably have more messages.
    private static let deferredRecordsMax: Int = 16

    /// The next batch for the journal.
    var records: [SealedRecord] = []
    /// How many of `records` may wait to share a later commit (W230).
    var deferrableCount: Int = 0
    /// Whether output has begun to wait for a commit in this round.
    var isCommitAwaited: Bool = false
    /// Partitions whose records must be applied to the state store without delay.
    var applyRequests: Set<PartitionID> = []
    /// Timers that are due and have not been handled.
    var dueTimers = Deque<Shard.TimerKey>()
    var pacing: TimerPacing = TimerPacing()
    /// A reusable buffer for encoding.
    var scratch = ByteWriter()

    /// Passes the round's records to the store, and returns whether their commit begins now.
    func sendRecords(to store: any HostStore) -> Bool {
        let isAwaited: Bool = isCommitAwaited || !applyRequests.isEmpty
        isCommitAwaited = false
        guard !records.isEmpty else {
            if isAwaited { store.commitDeferred() }
            return false
        }
        let mayWait: Bool =
            !isAwaited && deferrableCount == records.count && records.count <= Self.deferredRecordsMax
        if mayWait {
            store.appendDeferred(records)
        } else {
            store.append(records)
        }
        records.removeAll(keepingCapacity: true)
        deferrableCount = 0
        return !mayWait
    }

    /// Removes the unsent work of a partition whose epoch has ended.
    func withdraw(_ partition: PartitionID) {
        records.removeAll { $0.partition == partition }
        deferrableCount = 0
        applyRequests.remove(partition)
    }
}

/// A shard's view of the clocks, which it reads once in each round.
final class ShardTime {
    let clock: any HostClock
    let startedAt: Timestamp
    /// The clock reading for the current round, with wall clock jumps smoothed out. Partition time is never
    /// earlier than this.
    private(set) var reading: ClockReading
    private var steadyClock: SteadyClock
    private var futureRecordThrottle: LogThrottle = LogThrottle(every: .seconds(60))

    init(_ clock: any HostClock) {
        self.clock = clock
        reading = clock.reading()
        (startedAt, steadyClock) = (reading.wall, SteadyClock(reading))
    }

    func read(isSteady: Bool) { reading = isSteady ? steadyClock.smooth(clock.reading()) : clock.reading() }

    /// Warns if a partition's last record is from the future, because its timers wait until that time.
    func checkLastRecord(of partition: PartitionID, at time: UInt64, logger: Logger) {
        let now = reading.wall.rawValue
        guard time > now + ClockStepDetector.toleranceMicros else { return }
        futureRecordThrottle.logIfDue(reading.monotonic) { _ in
            logger.warning(
                """
                the last record of partition \(partition.rawValue) is \((time - now) / 1_000_000) s ahead of \
                this node's clock; its time advances at 99% until the clock has caught up
                """)
        }
    }
}
