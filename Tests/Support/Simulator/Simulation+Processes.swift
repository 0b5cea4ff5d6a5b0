import ApusBase
import ApusClusterCore
import ApusReplicationCore
import ApusStorage

/// Starts and stops processes, and performs the effects of their state machines.
extension Simulation {
    /// Returns a machine's node ID in the first cluster. Only scripts create other clusters.
    static func node(_ machine: Int) -> NodeID { NodeID(rawValue: UInt64(machine + 1)) }
    static func machine(_ node: NodeID) -> Int { Int(node.rawValue) - 1 }

    var cluster: ClusterID { cluster(of: 0) }
    /// The format of the previous release, which `ControlPlaneDrill` upgrades. Life cycles use the newest.
    var formats: FormatVersions { FormatVersions(settings.lifeCycle == nil ? .oldestWritable : .current) }

    func profile(_ machine: Int) -> NodeProfile {
        let address: MeshAddress = SimulatedDiscovery.address(machines[machine].address)
        let zone: String = settings.zoneCount > 1 ? "z\(machine % settings.zoneCount)" : ""
        return NodeProfile(
            meshAddress: settings.lifeCycle == nil ? address.host : address.description,
            clientAddress: settings.whole == nil ? "c\(machine)" : clientAddress(machine), zone: zone,
            weight: 1)
    }

    /// Creates the initial cluster and returns its hash ring. All machines are registered, the first few are
    /// voters, and no partition has an owner.
    func bootstrap() throws -> HashRing {
        var commands = [try initialization(at: 0)]
        let ring = try ring(of: 0)
        guard settings.isBootstrapped else { return ring }
        if settings.bootstrapNodeCount > 1 {
            commands.append(.awaitNodes(count: settings.bootstrapNodeCount, hasData: false))
        }
        for machine in machines.dropFirst() {
            commands.append(
                .register(
                    Registration(
                        cluster: cluster, node: nil, store: machine.disk.store,
                        lastIncarnation: Incarnation(rawValue: 0), profile: profile(machine.index),
                        formats: formats)))
        }
        var state = ClusterState()
        _ = state.apply(ClusterEntry(time: time, commands: commands), at: 1)
        let voters = machines.prefix(settings.voterCount).map {
            ReplicaID(node: Self.node($0.index), store: $0.disk.store)
        }
        guard let configuration = Raft.Configuration(voters: voters) else {
            throw Violation("these cannot all vote: \(voters)")
        }
        for machine in machines.prefix(settings.voterCount) {
            machine.disk.raft = Raft.PersistentState(founding: configuration, state: state.encoded())
        }
        checker.decidedMap = state.map
        return ring
    }

    func start(_ index: Int) throws {
        let machine = machines[index]
        guard machine.process == nil, !machine.disk.isJournalDamaged, let founder = machine.disk.bootstrapper
        else { return }
        let seed = draw(1...UInt64(UInt32.max))
        let id = ReplicaID(node: node(index, of: founder), store: machine.disk.store)
        let registration = Registration(
            cluster: cluster(of: founder), node: node(index, of: founder), store: machine.disk.store,
            lastIncarnation: machine.disk.incarnation, profile: profile(index),
            formats: machine.upgradedFormats ?? formats)
        var server = try ControlServer(
            id: id, state: machine.disk.raft, settings: raftSettings, seed: seed)
        if let broken = settings.disabledRule { server.disable(broken.placement, broken.consensus) }
        // When `mixesClusters` is set, disable the sender check too, because it would still reject the other
        // cluster's nodes.
        server.checksSenders = settings.disabledRule?.mixesClusters != true
        // A process trusts the clock at startup, so revert any clock jump.
        wholeRun?.clocks[index].offsetMicros = 0
        let process = SimulatedProcess(
            number: nextProcessNumber(), server: server,
            client: ControlClient(
                registration: registration, voters: peers(of: founder), seed: seed),
            controller: Controller(
                me: id, settings: controllerSettings, planner: Planner(limits: settings.extremes.moveLimits)))
        machine.process = process
        discovery.didStart(machine, process)
        addTrace(
            "m\(index) starts with store \(machine.disk.store.high), "
                + "incarnation \(machine.disk.incarnation.rawValue)"
        )
        events.schedule(.tick(machine: index, process: process.number), at: now + draw(1...Self.tickMicros))
    }

    func stop(_ index: Int, _ reason: String) {
        guard let process = machines[index].process else { return }
        addTrace("m\(index) stops: \(reason)")
        machines[index].process = nil
        if process.leavesAt != nil, let replicas = process.replication {
            machines[index].disk.finalCommits = replicas.finalCommits
        }
        closeClientConnections(index)
        endHost(index, process)
        // Decide at random which of the writes that were being synced reached the disk.
        if machines[index].files != nil {
            closeFiles(index, process)
        } else if process.isJournalSyncing, randomBool(50) {
            storeJournal(index, process, process.journalWrites.count / 2 + 1)
        }
        if process.syncingRaftWriteCount > 0, randomBool(50) {
            for write in process.raftWrites.prefix(process.syncingRaftWriteCount) {
                machines[index].disk.raft.apply(write)
            }
        }
        for other in machines.indices where other != index { resetLink(index, other) }
        network.reset(index, index)
    }

    func resetLink(_ a: Int, _ b: Int) {
        network.reset(a, b)
        for (one, other) in [(a, b), (b, a)] {
            guard let process = machines[one].process else { continue }
            discovery.disconnect(process, from: other)
            process.replication?.handleAll(.linkChanged(node(other, seenBy: one)), now: now)
            handleBrokenLink(one, other, process)
            gossip(.linkChanged(node(other, seenBy: one)), one, process)
            performEffects(process.client.handle(.gone(peer(other, seenBy: one))), at: one)
            performOutput(process.server.handle(.gone(peer(other, seenBy: one)), time: time), at: one)
        }
    }

    // MARK: The control plane

    func performOutput(_ output: ControlServer.Output, at index: Int) {
        guard let process = machines[index].process else { return }
        if let fault = output.fault {
            checker.fail("m\(index): consensus contradicts itself: \(fault)")
            return
        }
        process.raftWrites += output.writes
        syncRaft(index, process)
        for message in output.messages {
            send(.raft(message), from: index, to: machine(message.to.node, seenBy: index), isControl: true)
        }
        for (peer, reply) in output.replies {
            send(.reply(reply), from: index, to: machine(peer, seenBy: index), isControl: true)
        }
        withChecker(at: index) { $0.observe(process.server, at: index) }
        if let leader = output.newLeader {
            performEffects(process.client.handle(.elected(leader)), at: index)
        }
        guard output.hasMapChanged, let map = process.server.state.map else { return }
        checkPlacement(map)
        withChecker(at: index) { $0.decide(map) }
        if wholeRun != nil { recordFailovers(map) }
        performEffects(process.client.handle(.applied(map)), at: index)
    }

    /// Stores the queued writes as `ConsensusStore` does: in one transaction, which takes two syncs.
    private func syncRaft(_ index: Int, _ process: SimulatedProcess) {
        guard process.syncingRaftWriteCount == 0, !process.raftWrites.isEmpty else { return }
        let count = process.raftWrites.count
        process.syncingRaftWriteCount = count
        events.schedule(
            .raftSynced(machine: index, process: process.number, count: count),
            at: now + syncMicros(index, syncCount: 2))
    }

    func raftSynced(_ index: Int, _ number: Int, _ count: Int, _ event: EventQueue.Event) {
        guard let process = processOrDefer(index, number, event) else { return }
        var last: UInt64 = 0
        for write in process.raftWrites.prefix(count) {
            machines[index].disk.raft.apply(write)
            last = write.number
        }
        process.raftWrites.removeFirst(count)
        process.syncingRaftWriteCount = 0
        performOutput(process.server.handle(.persisted(last), time: time), at: index)
        syncRaft(index, process)
    }

    func performEffects(_ effects: [ControlClient.Effect], at index: Int) {
        guard let process = machines[index].process else { return }
        for effect in effects {
            switch effect {
            case .send(let request, let peer):
                send(.request(request), from: index, to: machine(peer, seenBy: index), isControl: true)
            case .persistIncarnation(let instance):
                events.schedule(
                    .identitySynced(machine: index, process: process.number, instance),
                    at: now + syncMicros(index, syncCount: 2))
            case .registered(let instance):
                discovery.followMap(machines[index], process)
                startIncarnation(instance, index, process)
            case .mapChanged:
                discovery.followMap(machines[index], process)
                publishRoutes(index, process)
                configure(index, process)
            case .refused(let refusal): return handleRejection(index, refusal)
            case .contradiction(let reason): return checker.fail("m\(index): the map goes back: \(reason)")
            case .outcomes(let token, let outcomes):
                if let order = process.operatorRequests.removeValue(forKey: token) {
                    handleOutcomes(order, outcomes, index)
                }
                let requests = process.proposals.removeValue(forKey: token) ?? []
                for (request, outcome) in zip(requests, outcomes) {
                    addTrace("m\(index): \(request.change) of p\(request.partition.rawValue): \(outcome)")
                }
                process.replication?.handleOutcomes(requests, outcomes, now: now)
            case .unknown(let token):
                if let order = process.operatorRequests.removeValue(forKey: token) {
                    retryLater(order, index)
                }
                let requests = process.proposals.removeValue(forKey: token) ?? []
                process.replication?.handleOutcomes(requests, nil, now: now)
            case .votersChanged: break
            case .handOver(let partition, let epoch, let stage):
                handOver(partition, epoch, stage, index, process)
            }
        }
    }

    private func handleRejection(_ index: Int, _ refusal: CommandRejection) {
        stop(index, "refused: \(refusal)")
        switch refusal {
        case .otherCluster: checker.fail("D29: m\(index) is refused: \(refusal)")
        case .staleIncarnation, .notUp:
            events.schedule(.start(machine: index), at: now + draw(10_000...500_000))
        default: machines[index].rejectionReason = "\(refusal)"
        }
    }

    // MARK: Replication

    func startIncarnation(_ instance: NodeIncarnation, _ index: Int, _ process: SimulatedProcess) {
        addTrace("m\(index) is \(instance)")
        guard process.replication == nil else { return configure(index, process) }
        guard openFiles(index) else { return }
        process.instance = instance
        let partitions = machines[index].disk.partitions
        let replicas = partitions.enumerated().map { number, stored in
            var replica = Replica(
                partition: PartitionID(number), me: instance,
                log: settings.storage == nil ? stored.tail : stored.recoveredTail,
                promised: max(stored.promisedEpoch, stored.end.epoch),
                committed: machines[index].files?.appliedPositions[number] ?? stored.recoveredCommit,
                settings: replicationSettings)
            replica.rules = settings.disabledRule?.replication ?? .all
            replica.storedFinalCommit = machines[index].disk.finalCommits[replica.partition]
            return replica
        }
        process.replication = ProcessReplicas(
            replicas, of: instance, times: partitions.map(\.time), timeOf: { $0.time })
        if settings.storage != nil || settings.measuresHealth {
            process.catchUp = CatchUpAdmission(
                node: instance.node, logEnds: partitions.map(\.end.position), store: machines[index])
        }
        if settings.storage != nil {
            let damaged = partitions.indices.filter { partitions[$0].damage != nil }
            process.damagedAtStart = Set(damaged.map { PartitionID($0) })
            StorageFaults(simulation: self).reportDamage(on: machines[index])
        }
        if wholeRun != nil { beginHost(instance, index, process) }
        configure(index, process)
        for (bytes, sender) in process.earlyFrames.take() { replicate(bytes, from: sender, index, process) }
        finishRound(index)
    }

    private var replicationSettings: ReplicationSettings {
        var replication = ReplicationSettings()
        replication.tailBytesMax = settings.extremes.tailBytesMax
        replication.windowBytesMax = settings.extremes.windowBytesMax
        replication.appendBytesMax = settings.extremes.appendBytesMax
        replication.expandAfterMicros = settings.extremes.expandAfterMicros
        // Make the log check timeout outlast the fault phase, so that an owner always waits for every member
        // to respond (R20).
        replication.logCheckTimeoutMicros = settings.faultyMicros + 5_000_000
        // Without random faults, no disk is rolled back, so the check may time out.
        if settings.faults == .none, settings.inSyncMin > 1 { replication.logCheckTimeoutMicros = 3_000_000 }
        if settings.storage == .lossy { replication.logCheckTimeoutMicros = 500_000 }
        return replication
    }

    private var controllerSettings: Controller.Settings {
        var controller = Controller.Settings()
        controller.planTicks = 8
        controller.settleTicks = 0
        controller.downGraceTicks = settings.extremes.awaitTicks
        controller.stableTicks = settings.extremes.stableTicks
        var failures = Controller.FailureSettings()
        failures.unreachableTicks = settings.extremes.unreachableTicks
        failures.silentTicks = settings.extremes.silentTicks
        failures.breakerPercent = settings.extremes.breakerPercent
        failures.breakerTicks = 200
        controller.failureDetection = failures
        return controller
    }

    private var raftSettings: Raft.Settings {
        var raft = Raft.Settings()
        raft.heartbeatTicks = settings.extremes.raftHeartbeatTicks
        raft.compactionBytes = settings.extremes.compactionBytes
        raft.snapshotChunkBytes = settings.extremes.snapshotChunkBytes
        raft.retainedEntries = settings.extremes.retainedEntries
        return raft
    }

    func configure(_ index: Int, _ process: SimulatedProcess) {
        guard process.instance != nil, let map = process.client.map else { return }
        if !StorageFaults(simulation: self).withholdsMap(from: machines[index]) {
            process.replicaMap = (map, now)
            process.catchUp?.applyMap(map, store: machines[index])
            process.replication?.applyMap(map, now: now)
        }
        updateMembers(map, index, process)
        updateOwners(map, index, process)
        finishRound(index)
    }

    /// Performs the replicas' effects until none remain.
    func finishRound(_ index: Int) {
        while let process = machines[index].process, let round = process.replication?.nextRound(now: now) {
            // If this round adds no writes, start syncing any queued batches now, before the round sends its
            // messages.
            if round.writes.isEmpty { syncJournal(index, process) }
            round.perform(in: SimulatedEnvironment(simulation: self, index: index, process: process))
        }
        if wholeRun != nil { notifyHost(index) }
    }

    func syncJournal(_ index: Int, _ process: SimulatedProcess) {
        guard !process.isJournalSyncing, !process.journalWrites.isEmpty else { return }
        process.isJournalSyncing = true
        let count = process.journalWrites.count
        events.schedule(
            .journalSynced(machine: index, process: process.number, count: count), at: now + syncMicros(index)
        )
    }

    func journalSynced(_ index: Int, _ number: Int, _ count: Int, _ event: EventQueue.Event) {
        guard let process = processOrDefer(index, number, event) else { return }
        let last = storeJournal(index, process, writeJournal(index, process, through: count))
        process.isJournalSyncing = false
        recordJournalSync(process)
        process.replication?.didPersist(batch: last, now: now)
        finishRound(index)
        syncJournal(index, process)
        checkAcknowledged()
    }

    @discardableResult
    private func storeJournal(_ index: Int, _ process: SimulatedProcess, _ count: Int) -> UInt64 {
        var last: UInt64 = 0
        for (batch, writes) in process.journalWrites.prefix(count) {
            for (partition, write) in writes {
                machines[index].disk.partitions[Int(partition.rawValue)].apply(write)
            }
            last = batch
        }
        process.journalWrites.removeFirst(min(count, process.journalWrites.count))
        return last
    }

    /// Returns the duration of a durable write. A slow disk delays each of the write's syncs.
    func syncMicros(_ index: Int, syncCount: UInt64 = 1) -> UInt64 {
        let healthyMicros = draw(200...1_200)
        let machine = machines[index]
        let delayMicros = healthyMicros * (machine.latencyFactor - 1) + machine.syncDelayMicros
        return healthyMicros + syncCount * delayMicros
    }

    // MARK: Packets

    func send(_ packet: Packet, from: Int, to: Int, isControl: Bool) {
        guard discovery.isConnected(from, to) else {
            if case .request = packet {
                events.schedule(.refused(asker: from, peer(to, seenBy: from)), at: now + Self.tickMicros)
            }
            return
        }
        countControlTraffic(packet, from: from, to: to)
        let line = SimulatedNetwork.DirectedLink(from: from, to: to, isControl: isControl)
        let isLate = randomBool(injectsFaults ? settings.extremes.latePercent : 0)
        let latency = isLate ? draw(1_000...settings.extremes.lateMicrosMax) : draw(100...700)
        guard let (arrival, connection) = network.send(line, at: now, latency: latency) else { return }
        let event = EventQueue.Event.arrive(packet, line: line, connection: connection)
        events.schedule(event, at: arrival)
        // The mesh may duplicate a frame when it resends unacknowledged data.
        if case .replication = packet, injectsFaults, randomBool(settings.extremes.repeatedPercent) {
            events.schedule(event, at: arrival + draw(100...50_000))
        }
    }
}
