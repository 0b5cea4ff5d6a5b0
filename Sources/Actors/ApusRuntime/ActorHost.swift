import Apus
import ApusActorCore
import ApusBase
import ApusExecutor
import ApusProtocol
import ApusStorage
import CApusSupport
import CApusTraps
import Logging
import Synchronization

/// The actor runtime of one node. It activates actors, executes their turns and workflows, releases results
/// only after they are committed, and hibernates idle actors.
///
/// The gateway and the cluster service call it from any thread. It hashes each address to a partition and
/// posts the work to that partition's `Shard`. See `ShardExecutor` for the threading model, and `UserCode`
/// for how traps in user code are contained.
package final class ActorHost: ActorService {
    let store: any HostStore
    let shards: [Shard]
    package let ring: HashRing
    private let definitions: [String: any ActorKindDefinition]
    private let nextToken = Atomic<UInt64>(1)
    let logger: Logger
    let runCounts = RunCountCache()
    let searchReaders: ReaderQuota = ReaderQuota(readersMax: 4)
    let listReaders: ReaderQuota = ReaderQuota(readersMax: 8, waitingMax: 4_096)
    /// The action and queue renames, by kind. Kinds without renames are omitted.
    private let renames: [String: StoredNames]
    private let timeZonePollTask: Task<Void, any Error>?
    private let memoryMonitorTask: Task<Void, any Error>?
    private let clockMonitorTask: Task<Void, any Error>?
    private let readMonitorTask: Task<Void, any Error>?
    let isStopRequested: Atomic<Bool> = Atomic(false)
    private let startedAt: Timestamp
    private let stepStopTimeout: Duration
    private let requestedStopDelay = Mutex(Duration.zero)
    /// Routes the calls that asynchronous actions make to other actors. If nil, this host handles them.
    private let service = Mutex<(any ActorService)?>(nil)

    /// Creates a host that runs actors of the given kinds.
    /// - Parameter carrier: Sends messages to partitions on other nodes. It is nil on a single node.
    /// - Parameter onFailure: Called once, on any thread, if the journal fails. No further write is
    ///   acknowledged, and the process should exit (R14).
    package init(
        kinds: [any ActorKindDefinition], store: any HostStore, clock: any HostClock = SystemClock(),
        settings: HostSettings = HostSettings(), carrier: (any PartitionCarrier)? = nil, logger: Logger,
        onFailure: @escaping @Sendable (StoreError) -> Void
    ) {
        if settings.tunesAllocator { apus_allocator_configure(settings.retainedBytesMax) }
        apus_traps_allow_handlers(settings.handlesTraps)
        var settings = settings
        let runsInRealTime: Bool = clock.isRealTime && settings.steppedSeed == nil
        if runsInRealTime { settings.followRealTime(of: clock) }
        settings.loadBudget = settings.memoryBytesMax.map {
            LoadBudget(limitBytes: $0, memory: settings.memory)
        }
        let clock = settings.adoptingClock ?? clock
        let definitions = Dictionary(kinds.map { ($0.name, $0) }, uniquingKeysWith: { first, _ in first })
        self.store = store
        self.logger = logger
        self.definitions = definitions
        Self.setWarningHandlers(of: kinds, settings: settings, logger: logger)
        startedAt = clock.reading().wall
        stepStopTimeout = settings.stepStopTimeout
        let shards = (0..<settings.shards).map {
            Shard(
                index: $0, store: store, clock: clock, kinds: definitions, settings: settings, logger: logger)
        }
        self.shards = shards
        ring = store.identity.ring
        renames = definitions.mapValues(\.storedNames).filter { !$1.actions.isEmpty || !$1.queues.isEmpty }
        timeZonePollTask = clock.isRealTime ? ScheduleReview.poll(shards) : nil
        memoryMonitorTask = MemoryMonitor.start(shards, settings: settings, logger: logger)
        clockMonitorTask = settings.adoptingClock?.monitor(shards.map(\.executor), logger: logger)
        readMonitorTask = runsInRealTime ? ReadMonitor.start(shards, logger: logger) : nil
        let backfillLimits = BackfillLimits(for: kinds, settings)
        let nodeHold = NodeHold()
        for shard in shards {
            shard.partitions.nodeHold = nodeHold
            shard.courier.sendBatch = { [weak self] batch, done in
                guard let self else { return done(.unavailable) }
                route(batch, by: carrier, done)
            }
            shard.partitions.onServing = { [weak self] in self?.retryMessages(to: $0) }
            shard.partitions.walks.backfillLimits = backfillLimits
            shard.courier.service = { [weak self] in self?.router() ?? self }
            shard.sendRequest = { [weak self] request, reply in
                guard let self else { return reply(.failure(.stopping)) }
                (router() ?? self).submit(request, reply: reply)
            }
        }
        store.setOnApplied { marks in
            Self.dispatchByShard(marks, shards, \.partition) { shard, marks in
                shard.partitions.didApply(marks[...], on: shard)
            }
        }
        Self.start(shards)
        store.start(
            onEvents: { events in
                for case .lead(let partition, _, _) in events {
                    shards[Int(partition.rawValue) % shards.count].partitions.pendingStartCount.add(
                        1, ordering: .relaxed)
                }
                Self.dispatchByShard(events, shards, \.partition) { shard, events in
                    shard.partitions.handle(events, on: shard)
                }
            }, onFailure: onFailure)
    }

    deinit {
        timeZonePollTask?.cancel()
        memoryMonitorTask?.cancel()
        clockMonitorTask?.cancel()
        readMonitorTask?.cancel()
    }

    private static func setWarningHandlers(
        of kinds: [any ActorKindDefinition], settings: HostSettings, logger: Logger
    ) {
        for kind in kinds {
            kind.skippedHooks.setHandler { [audit = settings.replayAudit] warning in
                logger.error("\(warning)")
                audit?(warning)
            }
        }
    }

    private static func start(_ shards: [Shard]) {
        let overdueTasks = OverdueTasks()
        for (index, shard) in shards.enumerated() {
            shard.executor.overdueTasks = overdueTasks
            shard.executor.adoptingClock = shard.settings.adoptingClock
            shard.start(index: index)
        }
    }

    /// Groups the items by shard, and runs `body` on each shard with its group.
    private static func dispatchByShard<Item: Sendable>(
        _ items: [Item], _ shards: [Shard], _ partition: (Item) -> PartitionID,
        _ body: @escaping @Sendable (Shard, [Item]) -> Void
    ) {
        if items.count == 1 {
            let shard = shards[Int(partition(items[0]).rawValue) % shards.count]
            return shard.executor.post { body(shard, items) }
        }
        var shares = [[Item]](repeating: [], count: shards.count)
        for item in items { shares[Int(partition(item).rawValue) % shards.count].append(item) }
        for (shard, own) in zip(shards, shares) where !own.isEmpty {
            shard.executor.post { body(shard, own) }
        }
    }

    /// Sets the service that routes calls from asynchronous actions to the owning node in a cluster.
    package func setRouter(_ router: any ActorService) { service.withLock { $0 = router } }

    func router() -> (any ActorService)? { service.withLock { $0 } }

    /// Waits until each shard has processed its queued startup work. Does not wait for overdue actors to
    /// wake.
    package func waitUntilReady() async {
        for shard in shards { await shard.executor.run {} }
    }

    /// Whether the host is still taking over partitions or waking actors that were overdue at startup.
    package var isStarting: Bool {
        shards.contains { $0.partitions.pendingStartCount.load(ordering: .relaxed) > 0 }
    }

    /// Makes the shards check their timers after a test has advanced the clock.
    package func clockDidAdvance() {
        for shard in shards { shard.executor.wakeUp() }
    }

    func shard(of address: ActorAddress) -> (Shard, PartitionID) {
        let partition = ring.partition(of: address)
        return (shard(of: partition), partition)
    }

    func shard(of partition: PartitionID) -> Shard { shards[Int(partition.rawValue) % shards.count] }

    /// Requests or cancels the graceful handover of a partition.
    package func handOver(_ partition: PartitionID, _ epoch: Epoch, _ request: HandoverRequest) {
        let shard = shard(of: partition)
        shard.executor.post {
            guard let owned = shard.partitions[partition], owned.epoch == epoch, !shard.isStopping else {
                return
            }
            owned.handover.handle(request)
        }
    }

    // MARK: ActorService

    package var kinds: [String] { definitions.keys.sorted() }

    /// An error if a shard or a read is blocked. The node is then unhealthy even if it accepts connections.
    package var healthProblem: ActorError? {
        if shards.contains(where: { $0.partitions.pendingReads.isStalled(on: $0.executor) }) {
            return ActorError(.nodeStandstill, "a read from the data directory is blocked; check the disk")
        }
        guard
            let blockedShard = shards.first(where: { $0.executor.blockedSince.load(ordering: .relaxed) > 0 })
        else {
            return nil
        }
        return ActorError(
            .nodeStandstill, "\(blockedShard.executor.name) is blocked; see the node's log for details")
    }

    @discardableResult
    package func submit(
        _ request: ActorRequest, reply: @escaping @Sendable (Result<ActorReply, ActorError>) -> Void
    ) -> RequestToken {
        let (shard, partition) = shard(of: request.target)
        let number = nextToken.add(1, ordering: .relaxed).oldValue
        // The token encodes the partition, so that `abandon` searches only that partition's requests.
        let token = RequestToken(rawValue: number * UInt64(ring.partitionCount) + UInt64(partition.rawValue))
        var (request, deadline) = (request, nil as UInt64?)
        var isInternalCall: Bool = false
        if case .callInternal(let call) = request.operation,
            shard.store.formatVersion.supports(.internalCalls)
        {
            request.operation = .action(call.action, input: call.input)
            request.createsAbsentActor = false
            isInternalCall = true
        }
        if let names = renames[request.target.kind.name] {
            request.operation = names.resolve(request.operation)
        }
        if let millis = request.timeLeftMillis {
            let reading = shard.time.clock.reading()
            deadline = ShardRequest.deadline(in: millis, from: reading.monotonic)
            request.context?.deadline = reading.wall + .milliseconds(Int64(min(millis, 1 << 40)))
        }
        let work = ShardRequest(
            token: token, request: request, partition: partition, deadline: deadline, reply: reply)
        work.isInternalCall = isInternalCall
        shard.executor.post { shard.handle(work) }
        return token
    }

    /// Performs a request and waits for its reply.
    package func perform(_ request: ActorRequest) async throws(ActorError) -> ActorReply {
        let result = await withUnsafeContinuation { continuation in
            submit(request) { continuation.resume(returning: $0) }
        }
        return try result.get()
    }

    package func abandon(_ token: RequestToken) {
        let partition = PartitionID(Int(token.rawValue % UInt64(ring.partitionCount)))
        let shard = shard(of: partition)
        shard.executor.post { shard.abandon(token, in: partition) }
    }

    package func events(of kind: ActorKind) throws(ActorError) -> [String] {
        if kind.isUndeliveredHolder { return [] }
        guard let definition = definitions[kind.name] else { throw .kindNotFound(kind.name, known: kinds) }
        return Array(definition.events)
    }

    package func status() async -> Payload {
        var total = CounterTotals()
        var live = 0
        var timers = 0
        var served = 0
        var deliveryLag: Duration = .zero
        for shard in shards {
            let (counters, count, due, own, lag) = await shard.executor.run {
                (
                    shard.counters, shard.liveActors.count, shard.partitions.timerCount,
                    shard.partitions.servedIDs.count, shard.courier.measureDeliveryLag(on: shard)
                )
            }
            deliveryLag = max(deliveryLag, lag)
            served += own
            total.shards.append(counters)
            live += count
            timers += due
        }
        let identity = store.identity
        let status = StatusDocument {
            ($0.node, $0.cluster, $0.store) = (
                identity.node.rawValue, "\(identity.cluster)", "\(identity.store)"
            )
            ($0.incarnation, $0.startedAt) = (identity.incarnation.rawValue, startedAt.rawValue.instant)
            $0.formatVersion = Int(store.formatVersion.rawValue)
            ($0.partitions, $0.partitionsServed, $0.kinds) = (ring.partitionCount, served, kinds)
            ($0.actorsAwake, $0.timers, $0.backlogBytes) = (live, timers, UInt64(store.backlogBytes))
            ($0.records, $0.requests, $0.steps) = (total.records, total.requests, total.steps)
            ($0.wakes, $0.creations, $0.hibernations) = (total.wakes, total.creations, total.hibernations)
            ($0.runsEnded, $0.repliesRepeated) = (total.runsEnded, total.repliesRepeated)
            ($0.messagesSent, $0.messagesReceived) = (total.messagesSent, total.messagesReceived)
            ($0.messagesUndelivered, $0.answersDropped) = (total.messagesUndelivered, total.answersDropped)
            $0.deliveryLagMicros = UInt64(clamping: deliveryLag.wholeMicroseconds)
        }
        return Payload(encoding: status)
    }

    /// Returns the partitions that this node serves, sorted.
    package func servedPartitions() async -> [PartitionID] {
        var served: [PartitionID] = []
        for shard in shards { served += await shard.executor.run { shard.partitions.servedIDs } }
        return served.sorted()
    }

    /// Stops the shard threads without saving anything, to simulate a crash in tests.
    package func abandon() {
        for shard in shards { shard.executor.stop() }
    }

    /// Stops gracefully, and closes the store. No accepted work is lost (A7).
    package func stop() async throws {
        await drain()
        defer { abandon() }
        shards[0].settings.exits?.close()
        try store.close()
    }

    /// Waits for running actions and steps (`HostSettings.stepStopTimeout`), records the status of every run,
    /// and waits for the last commits.
    package func drain() async {
        isStopRequested.store(true, ordering: .relaxed)
        await endActions(within: stepStopTimeout)
        await endSteps(within: stepStopTimeout)
        for shard in shards { await shard.executor.run { shard.gracefulStop.recordRunStatuses(of: shard) } }
        for shard in shards {
            await withUnsafeContinuation { (continuation: UnsafeContinuation<Void, Never>) in
                shard.executor.post { shard.whenAllCommitted { _ in continuation.resume() } }
            }
        }
    }

    /// Ends a member's graceful stop, and ships the last records to the continuous backup. The member closes
    /// the store.
    package func finish() {
        abandon()
        shards[0].settings.exits?.close()
        store.finishBackup()
    }
}

extension ActorHost {
    /// The longest grace period that running steps and actions have needed during `stop`.
    package var stopDelay: Duration { requestedStopDelay.withLock { $0 } }

    /// Waits for the actions of all shards before any shard blocks its steps, which an action may need.
    private func endActions(within limit: Duration) async {
        guard limit > .zero else { return }
        let start = ContinuousClock.now
        while true {
            var needed: Duration = .zero
            for shard in shards {
                let time: Duration = await shard.executor.run {
                    shard.gracefulStop.holdActions(on: shard, gracePeriod: limit)
                }
                needed = max(needed, time)
            }
            guard start.duration(to: .now) < needed else { return }
            requestedStopDelay.withLock { $0 = max($0, needed) }
            // A separate task sleeps, because cancelling the caller must not cut the wait short.
            await Task { try? await Task.sleep(for: .milliseconds(10)) }.value
        }
    }

    private func endSteps(within limit: Duration) async {
        guard limit > .zero else { return }
        let (ended, continuation) = AsyncStream<Void>.makeStream()
        for shard in shards { shard.executor.post { shard.gracefulStop.endSteps { continuation.yield() } } }
        let start = ContinuousClock.now
        let watch = Task {
            try await Task.sleep(for: limit)
            // After the timeout, poll each shard, and stop waiting unless a step has requested more time.
            while true {
                let waited = start.duration(to: .now)
                for shard in shards {
                    shard.executor.post { [self] in
                        // Refresh `requestedDelay` first, because a busy shard may not have updated it since
                        // the stop began.
                        shard.gracefulStop.advance(shard.liveActors)
                        let delay = shard.gracefulStop.requestedDelay
                        requestedStopDelay.withLock { $0 = max($0, delay) }
                        if delay <= waited { shard.gracefulStop.stopWaitingForSteps() }
                    }
                }
                try await Task.sleep(for: .milliseconds(100))
            }
        }
        var left = shards.count
        for await _ in ended {
            left -= 1
            if left == 0 { break }
        }
        watch.cancel()
    }
}

extension ShardExecutor {
    /// Runs work on the shard's thread and returns its result.
    @concurrent func run<Value: Sendable>(_ body: @escaping @Sendable () -> Value) async -> Value {
        await withUnsafeContinuation { continuation in
            post { continuation.resume(returning: body()) }
        }
    }
}

/// The sums of the counters of all shards.
@dynamicMemberLookup struct CounterTotals {
    var shards: [HostCounters] = []

    subscript(dynamicMember counter: KeyPath<HostCounters, UInt64>) -> UInt64 {
        shards.reduce(0) { $0 + $1[keyPath: counter] }
    }
    var stepDurations: [String: LatencyHistogram] {
        shards.reduce([:]) { $0.merging($1.stepDurations, uniquingKeysWith: +) }
    }
    var commitDurations: LatencyHistogram { shards.reduce(LatencyHistogram()) { $0 + $1.commitDurations } }
}
