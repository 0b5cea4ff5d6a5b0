import ApusBase
import ApusClusterCore
import ApusMesh
import ApusReplicationCore
import ApusRuntime
import ApusStorage
import Logging
import Synchronization

/// Runs this node's replicas on the mesh event loop.
///
/// It feeds `ProcessReplicas` with new records and journal syncs from `inbox`, frames from other nodes, map
/// changes and ticks. It then performs the resulting rounds of effects in `MemberEnvironment`, with the same
/// code as the simulator. `Replica` describes the protocol.
actor ReplicaLoop {
    /// The maximum size of `unsyncedBatches`. Additional batches are not timed, which makes the measured sync
    /// latency approximate.
    private static let unsyncedMax = 1_024

    /// The timer interval, which matches the control plane's tick. It also drives retransmission.
    static let tickInterval = Duration.milliseconds(50)

    nonisolated let loop: EventLoop
    nonisolated var unownedExecutor: UnownedSerialExecutor { loop.asUnownedSerialExecutor() }
    nonisolated let store: PartitionStore
    nonisolated let inbox: ReplicaWorkQueue
    private nonisolated let listener = Mutex<Listener?>(nil)

    /// Boxes the event callback. A closure stored directly in a `Mutex` is wrapped in another reabstraction
    /// thunk on every access.
    private struct Listener: Sendable {
        var onEvents: @Sendable ([PartitionEvent]) -> Void
    }

    let transport: MeshTransport
    let control: ControlDriver
    nonisolated let snapshots: SnapshotDriver
    nonisolated let comparison: ComparisonDriver
    let logger: Logger
    private let onFailure: @Sendable (MemberFailure) -> Void
    private let environment: MemberEnvironment
    /// This node's replicas. The value is nil until the process has registered, and again after the loop
    /// stops.
    var replication: ProcessReplicas?
    /// The log recovered from disk for each partition, and the timestamp of its latest record. The array is
    /// cleared once the replicas are created.
    private var recoveredLogs: [(log: RecoveredLog, time: UInt64)]
    private let storedFinalCommits: [PartitionID: FinalCommit]
    /// The commit positions at which the replicas stopped. Nil before that, and if they never started.
    private(set) var finalCommits: [PartitionID: FinalCommit]?
    private var earlyFrames = EarlyFrames()
    private var catchUp: CatchUpAdmission
    private var damage: DamageTracker = DamageTracker()
    var release: ReplicaRelease = ReplicaRelease()
    private var isRoundPosted = false
    /// The batches that the journal has not synced yet, with their submission times.
    private var unsyncedBatches: [(batch: UInt64, since: Duration)] = []
    /// The journal's number of group commits, and the time of the tick that first found that number.
    private var lastCommit: (count: UInt64, time: Duration)?
    private var lastTickTime: Duration?
    private var probeStartedAt: Duration?
    private var isMarkedSlow: Bool = false
    /// The latest map while this process takes part in the cluster's bootstrap, and otherwise nil.
    private var bootstrapMap: ClusterMap?
    /// The number of ticks so far.
    private(set) var ticks: UInt64 = 0
    /// Measures disk sync latency and event loop lag for this node's health score.
    private(set) var health = HealthMeter()
    private var timer: MeshTimer?
    private let settings: ReplicationSettings
    /// The safety rules of the replication protocol. Tests disable individual rules; production enforces all
    /// of them.
    private let rules: ReplicationRules

    /// Creates the loop. `store` must be opened for replication and not yet started.
    init(
        _ store: PartitionStore, control: ControlDriver,
        settings: ReplicationSettings = ReplicationSettings(),
        rules: ReplicationRules = .all, logger: Logger,
        onFailure: @escaping @Sendable (MemberFailure) -> Void
    ) {
        self.store = store
        self.control = control
        self.settings = settings
        self.rules = rules
        self.logger = logger
        self.onFailure = onFailure
        transport = control.transport
        loop = control.loop
        inbox = ReplicaWorkQueue(on: loop)
        snapshots = SnapshotDriver(store, transport: control.transport, logger: logger)
        comparison = ComparisonDriver(store, transport: control.transport, logger: logger)
        environment = MemberEnvironment(store, inbox, control, snapshots, logger)
        let partitions = (0..<store.identity.ring.partitionCount).map { PartitionID($0) }
        let logEnds = partitions.map { store.logEnd(of: $0).position }
        catchUp = CatchUpAdmission(node: store.identity.node, logEnds: logEnds, store: store)
        storedFinalCommits = store.storedFinalCommits()
        recoveredLogs = partitions.map { (store.recoveredLog(of: $0), store.logEnd(of: $0).time) }
    }

    // MARK: Lifecycle

    /// Starts processing the work queue. `onEvents` is called on the loop.
    nonisolated func begin(onEvents: @escaping @Sendable ([PartitionEvent]) -> Void) {
        listener.withLock { $0 = Listener(onEvents: onEvents) }
        inbox.listen { [weak self] in self?.assumeIsolated { $0.drainWorkQueue() } }
    }

    nonisolated func reportFailure(_ error: StoreError) { onFailure(.store(error)) }

    func start() {
        environment.replicas = self
        listenToSnapshots()
        timer = transport.tick(self, every: Self.tickInterval) { $0.handleTick() }
    }

    /// Stops the replicas, so that they send and acknowledge nothing more.
    func stop() {
        if let timer { transport.assumeIsolated { $0.cancel(timer) } }
        timer = nil
        if let stopped = replication.take() { finalCommits = stopped.finalCommits }
        snapshots.assumeIsolated { $0.stop() }
        inbox.close()
        environment.failPendingReads()
    }

    /// Creates the replicas once this process has registered. Applies `map` before any buffered frames, so
    /// that the replicas know the current epochs before they respond (R12).
    func didRegister(_ instance: NodeIncarnation, _ map: ClusterMap) {
        let replicas = recoveredLogs.enumerated().map { number, recovered in
            let log = recovered.log
            var replica = Replica(
                partition: PartitionID(number), me: instance, log: log.tail, promised: log.promisedEpoch,
                committed: log.appliedPosition, settings: settings)
            replica.rules = rules
            replica.storedFinalCommit = storedFinalCommits[replica.partition]
            return replica
        }
        replication = ProcessReplicas(
            replicas, of: instance, times: recoveredLogs.map(\.time), timeOf: { $0.time })
        recoveredLogs = []
        reportDamagedStores()
        applyMap(map)
        for (bytes, sender) in earlyFrames.take() { receive(bytes, from: sender) }
    }

    /// The replicas' time. It omits pauses of this process, so that a paused owner drops no follower (D56).
    var now: UInt64 { RunningClock.shared.micros }

    /// Lets `body` change the replicas without copying them. Returns nil if they do not exist.
    @discardableResult
    func withReplicas<Value>(_ body: (inout ProcessReplicas) -> Value) -> Value? {
        guard var replicas = replication.take() else { return nil }
        defer { replication = replicas }
        return body(&replicas)
    }

    // MARK: Events

    func applyMap(_ map: ClusterMap) {
        if map.bootstrap != nil || bootstrapMap != nil {
            bootstrapMap = map
            control.maps.isBootstrapping.store(true, ordering: .relaxed)
        }
        catchUp.applyMap(map, store: store)
        isMarkedSlow = map.slowNodes.contains(store.identity.node)
        guard replication != nil else { return }
        replication?.applyMap(map, now: now)
        scheduleRound()
    }

    func linkChanged(_ node: NodeID) {
        replication?.handleAll(.linkChanged(node), now: now)
        scheduleRound()
    }

    func receive(_ frame: Frame, from peer: MeshPeer) {
        receive(
            frame.payload,
            from: NodeIncarnation(node: peer.node, incarnation: peer.incarnation, store: peer.store))
    }

    private func receive(_ bytes: [UInt8], from sender: NodeIncarnation) {
        guard replication != nil else { return earlyFrames.append(bytes, from: sender) }
        do {
            var frame = try ReplicationFrame.decode(bytes)
            if catchUp.hasLearners { frame = catchUp.filter(frame, store: store) }
            replication?.receive(frame, from: sender, now: now)
        } catch {
            logger.error("cannot decode records from node \(sender.node.rawValue): \(error)")
        }
        scheduleRound()
    }

    private func handleTick() {
        let time = EventLoop.now
        // Count commits instead of batches, because one large batch needs several syncs.
        let commitCount: UInt64 = store.commitCount
        if commitCount > lastCommit?.count ?? 0 { lastCommit = (commitCount, time) }
        health.tick(
            late: lastTickTime.map { time - $0 - Self.tickInterval } ?? .zero,
            waiting: (probeStartedAt ?? unsyncedBatches.first?.since).map { time - $0 },
            sinceLastSync: lastCommit.map { time - $0.time },
            backlogBytes: store.backlogBytes + inbox.recordBytes)
        lastTickTime = time
        health.isLowOnDisk = store.isLowOnDisk
        recordDamageRelapses()
        if health.needsProbe(isMarkedSlow: isMarkedSlow) { probeDisk(at: time) }
        checkBootstrap()
        let health = health
        control.assumeIsolated { $0.recordHealth(health) }
        // Tick the replicas only on every second tick to save CPU. There are hundreds of replicas, and their
        // timeouts are hundreds of milliseconds.
        ticks += 1
        reportDamagedStores()
        if !ticks.isMultiple(of: 2) { replication?.handleAll(.tick, now: now) }
        snapshots.assumeIsolated { $0.handleTick() }
        if ticks.isMultiple(of: Self.releaseTicks) {
            requestReleases()
            reviewStore()
        }
        finishRound()
        if ticks.isMultiple(of: ComparisonDriver.replicaTicks), let replicas = replication?.replicas,
            let map = control.maps.map
        {
            comparison.assumeIsolated { $0.handleTick(replicas, map) }
        }
    }

    private func reportDamagedStores() {
        guard !store.damage.isEmpty || !damage.isEmpty else { return }
        let reasons = store.damage.reasons
        withReplicas { replicas in
            damage.update(reasons, in: &replicas, now: now)
            for partition in reasons.keys { store.damage.acknowledge(partition) }
        }
    }

    private func recordDamageRelapses() {
        let wasFailing: Bool = health.isDiskFailing
        health.recordDamage(relapseCount: store.damage.relapseCount)
        guard health.isDiskFailing, !wasFailing else { return }
        logger.error(
            """
            damage keeps returning after repairs, so this node asks the cluster to treat it as slow and move \
            its replicas away; replace its disk
            """)
    }

    private func probeDisk(at start: Duration) {
        probeStartedAt = start
        DiskProbe.sync(in: store.scratchDirectory) { [weak self, loop] isSynced in
            guard let self else { return }
            loop.post { self.assumeIsolated { $0.probeEnded(startedAt: start, isSynced: isSynced) } }
        }
    }

    private func probeEnded(startedAt start: Duration, isSynced: Bool) {
        probeStartedAt = nil
        if isSynced { health.recordSync(latency: EventLoop.now - start) }
    }

    /// Ends this node's bootstrap once each of its replicas has seen a commit. Before that, a replica that
    /// took over would wait for the lost owner's log (R20).
    private func checkBootstrap() {
        guard let map = bootstrapMap, map.bootstrap == nil, let replication else { return }
        let local: ReplicaID = replication.localInstance.replica
        guard
            map.partitions.enumerated().allSatisfy({ number, partition in
                !partition.inSync.contains(local)
                    || replication.replicas[PartitionID(number)]?.isLogKnownComplete == true
            })
        else { return }
        bootstrapMap = nil
        control.maps.isBootstrapping.store(false, ordering: .relaxed)
    }

    private func batchSynced(_ batch: UInt64) {
        let time = EventLoop.now
        guard let last = unsyncedBatches.lastIndex(where: { $0.batch <= batch }) else { return }
        // One sync covered all batches up to `last`. Record the latency of the oldest batch.
        health.recordSync(latency: time - unsyncedBatches[0].since)
        unsyncedBatches.removeSubrange(...last)
    }

    private func drainWorkQueue() {
        let content = inbox.take()
        guard replication != nil else {
            for read in content.reads { read.reply(false) }
            return
        }
        // This comes first, so that no record or read that depends on a failed read is accepted (D100).
        reportDamagedStores()
        let now = now
        if content.persistedBatch > 0 {
            batchSynced(content.persistedBatch)
            replication?.didPersist(batch: content.persistedBatch, now: now)
        }
        replication?.append(content.records.map { ($0.partition, LogRecord($0)) }, now: now)
        for (partition, event) in content.storeEvents {
            replication?.handle(event, of: partition, now: now)
        }
        if !content.reads.isEmpty { confirmReads(content.reads) }
        finishRound()
    }

    /// Asks the replicas to confirm that this node still owns the partitions being read. Reads of the same
    /// partition share one confirmation.
    private func confirmReads(_ wanted: [(partition: PartitionID, reply: @Sendable (Bool) -> Void)]) {
        var replies: [PartitionID: [@Sendable (Bool) -> Void]] = [:]
        for read in wanted { replies[read.partition, default: []].append(read.reply) }
        for partition in replies.keys.sorted() {
            let read = environment.registerRead(replies[partition] ?? [])
            replication?.handle(.confirmRead(read), of: partition, now: now)
        }
    }

    /// Passes the outcomes of proposed in-sync set changes to the replicas.
    func handleOutcomes(_ requests: [MembershipRequest], _ outcomes: [Outcome]?) {
        replication?.handleOutcomes(requests, outcomes, now: now)
        // If the outcome is unknown, the replica repeats its request after a timeout.
        if outcomes != nil { scheduleRound() }
    }

    // MARK: Rounds

    /// Schedules `finishRound`, so that all events of this loop iteration share one round.
    func scheduleRound() {
        guard !isRoundPosted else { return }
        isRoundPosted = true
        loop.post { [weak self] in self?.assumeIsolated { $0.finishRound() } }
    }

    /// Performs all pending effects of the replicas, and then delivers the resulting events to the host.
    func finishRound() {
        isRoundPosted = false
        while let round = replication?.nextRound(now: now) {
            if !round.writes.isEmpty, unsyncedBatches.count < Self.unsyncedMax {
                unsyncedBatches.append((round.batch, EventLoop.now))
            }
            round.perform(in: environment)
        }
        catchUp.didPassRecordsToStore()
        environment.wakeJournalAfterSending()
        let events = environment.takeEvents()
        if !events.isEmpty { listener.withLock { $0 }?.onEvents(events) }
    }
}
