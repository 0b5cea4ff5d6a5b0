import Apus
import ApusBase
import ApusClusterCore
import ApusReplicationCore
import ApusRuntime
import ApusStorage
import Logging

/// Drives real actor hosts in place of `ReplicaLoop` and the node's threads. The seed decides the scheduling.
extension Simulation {
    func beginHost(_ instance: NodeIncarnation, _ index: Int, _ process: SimulatedProcess) {
        guard let wholeRun, process.node == nil else { return }
        let machine = machines[index]
        let identity = StoreIdentity(
            .member, cluster: cluster, node: instance.node, store: instance.store,
            incarnation: instance.incarnation,
            ring: wholeRun.ring)
        let store = SimulatedStore(identity, on: machine)
        let carrier = SimulatedCarrier(process: process.number)
        let port = MockServicePort(machine: index, process: process.number)
        var hosting = HostSettings(
            shards: wholeRun.plan.shardCount,
            idleOverride: .microseconds(Int64(clamping: wholeRun.plan.idleMicros)),
            blockedStreamTimeout: .seconds(1_000_000))
        hosting.steppedSeed = draw(1...UInt64(UInt32.max))
        hosting.leasePeriod = .seconds(2)
        hosting.rules = settings.disabledRule?.host ?? .all
        let traps = TrapPort(seed: hosting.steppedSeed ?? 0)
        hosting.steppedTraps = makeSteppedTraps(traps)
        let kinds = (try? RegistryReader.kinds(of: Bank(port: port))) ?? []
        let host = ActorHost(
            kinds: kinds, store: store, clock: wholeRun.clocks[index], settings: hosting, carrier: carrier,
            logger: logger(index)
        ) { _ in }
        process.node = WholeNode(
            host: host, store: store, carrier: carrier, port: port, traps: traps)
    }

    /// Returns a logger that discards the host's output.
    private func logger(_ index: Int) -> Logger {
        var logger = Logger(label: "m\(index)") { _ in SwiftLogNoOpLogHandler() }
        logger.logLevel = .critical
        return logger
    }

    /// Shuts down a host and discards its pending output.
    func endHost(_ index: Int, _ process: SimulatedProcess) {
        guard let node = process.node else { return }
        process.node = nil
        node.store.shutDown()
        node.carrier.shutDown()
        node.port.close()
        wholeRun?.mockService.failCalls(machine: index, process: process.number)
        node.host.crashAndTearDown()
    }

    // MARK: Replicas and host

    func handleHostCommit(
        _ position: LogPosition, _ partition: PartitionID, _ index: Int, _ process: SimulatedProcess,
        _ node: WholeNode
    ) {
        guard let replica = process.replication?.replicas[partition] else { return }
        report.commits += 1
        let stored = machines[index].disk.partitions[Int(partition.rawValue)]
        let safe = min(position, replica.durablePosition)
        if let hash = stored.hash(at: safe) { checker.recordCommit(partition, safe, hash, by: index) }
        while let next = wholeRun?.committedState[partition].position.next, next <= safe,
            let record = stored.record(at: next)
        {
            wholeRun?.committedState.commit(record, of: partition, now: time.rawValue)
        }
        if let failure = wholeRun?.committedState.failure { checker.fail(failure) }
        scheduleApply(index, process, node, isUrgent: false)
    }

    /// Delivers a round's partition events to the host.
    func notifyHost(_ index: Int) {
        guard let node = machines[index].process?.node, !node.events.isEmpty else { return }
        let events = node.events
        node.events = []
        node.store.onEvents?(events)
    }

    // MARK: State store

    private func scheduleApply(_ index: Int, _ process: SimulatedProcess, _ node: WholeNode, isUrgent: Bool) {
        guard !node.isApplyScheduled, let plan = wholeRun?.plan else { return }
        node.isApplyScheduled = true
        let delay = draw(50...(isUrgent ? 500 : plan.applyMicrosMax))
        events.schedule(.apply(machine: index, process: process.number), at: now + delay)
    }

    func applyCommitted(_ index: Int, _ number: Int, _ event: EventQueue.Event) {
        guard let process = processOrDefer(index, number, event), let node = process.node else { return }
        node.isApplyScheduled = false
        node.store.wantsApply = false
        if let store = machines[index].files?.store { while store.stepApplier(isRound: true) {} }
        var marks: [DurableMark] = []
        for number in 0..<settings.partitionCount {
            let partition = PartitionID(number)
            guard let replica = process.replication?.replicas[partition] else { continue }
            let safe = min(replica.commitPosition, replica.durablePosition)
            let before = machines[index].disk.partitions[number].appliedPosition
            guard safe > before else { continue }
            machines[index].disk.partitions[number].apply(through: safe)
            let applied = machines[index].disk.partitions[number].appliedPosition
            marks.append(DurableMark(partition: partition, position: applied))
        }
        if !marks.isEmpty { node.store.onApplied?(marks) }
    }

    // MARK: Rounds

    /// Schedules a host round for pending work or for the next deadline.
    func wakeHost(_ index: Int) {
        guard index < machines.count, let process = machines[index].process, let node = process.node else {
            return
        }
        let round = EventQueue.Event.hostRound(machine: index, process: process.number)
        if node.hasWork {
            guard !node.isRoundScheduled else { return }
            node.isRoundScheduled = true
            events.schedule(round, at: now + draw(1...60))
        } else if let due = node.dueAt {
            let at = max(now + 1, due)
            guard at < node.wakeAt else { return }
            node.wakeAt = at
            events.schedule(round, at: at)
        }
    }

    /// Runs one round of the host's shards, randomly skipping some shards, and then collects the host's
    /// output.
    func runHostRound(_ index: Int, _ number: Int, _ event: EventQueue.Event) {
        guard let process = processOrDefer(index, number, event), let node = process.node,
            let plan = wholeRun?.plan
        else { return }
        node.isRoundScheduled = false
        if node.wakeAt <= now { node.wakeAt = .max }
        var shards = Array(0..<node.host.shardCount)
        if randomBool(50) { shards.reverse() }
        let isDue = node.dueAt.map { $0 <= now } ?? false
        var isLeftOut = false
        for shard in shards where isDue || node.host.hasWork(shard) {
            if randomBool(plan.laggingPercent) { isLeftOut = true } else { node.host.step([shard]) }
            guard survivesTraps(index, process, node) else { return }
        }
        // Scan only in rounds with a due timer, which keeps the simulation fast.
        if isDue { node.host.assertInvariants() }
        node.dueAt = node.host.nextMonotonicDeadline()
        // Postpone a deadline that is still overdue by 1 ms, to avoid busy polling. After a clock jump, work
        // can look due before the partition's clock reaches it.
        if !isLeftOut, let due = node.dueAt, due <= now { node.dueAt = now + 1_000 }
        takeEffects(index, process, node)
        sendPendingBatches(index, process, node)
        takeReplies(index, process, node)
        takeRecords(index, process, node)
        if node.store.wantsApply {
            node.store.wantsApply = false
            scheduleApply(index, process, node, isUrgent: true)
        }
    }

    /// Passes the host's buffered records and read confirmations to the replicas, as `ReplicaLoop` does.
    private func takeRecords(_ index: Int, _ process: SimulatedProcess, _ node: WholeNode) {
        guard node.store.hasPendingWork else { return }
        let records = node.store.takeRecords()
        for record in records { node.epochs[record.partition] = record.epoch }
        process.replication?.append(records.map { ($0.partition, LogRecord($0)) }, now: now)
        for read in node.store.takeReads() {
            let id = process.nextToken
            process.nextToken += 1
            node.reads[id] = read.reply
            process.replication?.handle(.confirmRead(id), of: read.partition, now: now)
        }
        finishRound(index)
    }
}
