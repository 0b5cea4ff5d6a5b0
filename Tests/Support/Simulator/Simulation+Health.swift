import ApusBase
import ApusClusterCore

/// A change of a machine's role in the committed partition map.
package struct PlacementChange: Hashable, Sendable {
    package enum Kind: Hashable, Sendable {
        case markedSlow, markCleared, gainedReplica, lostReplica, gainedOwnership
    }

    package var kind: Kind
    package var machine: Int
    package var atMicros: UInt64
}

/// The state with which a process measures its health, as `ReplicaLoop` does.
struct SimulatedHealth {
    var meter: HealthMeter = HealthMeter()
    var lastTickAt: UInt64?
    var lastSyncAt: UInt64?
    /// The submission time of each unsynced journal batch.
    var batchTimes: [UInt64] = []
    /// The start and end of the disk probe in progress.
    var probe: ClosedRange<UInt64>?
}

/// A way in which a machine is slow.
package enum Slowness: CaseIterable, Sendable {
    /// Syncs take 300 ms on average.
    case disk
    /// The process is stopped for 700 ms of every second.
    case stops

    /// Returns the events that slow down a machine between two virtual times, in microseconds.
    package func script(_ machine: Int, from start: UInt64, to end: UInt64) -> [ScriptedEvent] {
        switch self {
        case .disk:
            [
                ScriptedEvent(.slowDisk(machine, factor: 430), atMicros: start),
                ScriptedEvent(.slowDisk(machine, factor: 1), atMicros: end),
            ]
        case .stops:
            stride(from: start, to: end, by: 1_000_000).map {
                ScriptedEvent(.suspend(machine, micros: 700_000), atMicros: $0)
            }
        }
    }
}

extension SimulationSettings {
    /// Makes one machine slow from the eighth second until the faults end. The seed chooses how and which.
    package mutating func addSlowNode() {
        measuresHealth = true
        let start: UInt64 = min(8_000_000, faultyMicros)
        let machine: Int = Int(seed / 2 % UInt64(machineCount))
        script += Slowness.allCases[Int(seed % 2)].script(machine, from: start, to: faultyMicros)
    }

    /// Replaces the faults with one link that breaks in the eighth second and stays broken. The cluster must
    /// recover within 25 seconds. The seed chooses the link.
    package mutating func breakOneLink() {
        var random = SplitMix64(seed: seed)
        machineCount = max(machineCount, 3)
        voterCount = max(voterCount, 3)
        let ends = Array((0..<machineCount).shuffled(using: &random).prefix(2))
        faults = .none
        // Extreme delays and timeouts cause constant false alarms, which prevent progress by themselves.
        extremes = Extremes()
        hasOperator = false
        measuresHealth = true
        recordsHistory = true
        faultyMicros = 40_000_000
        progressPeriod = 33_000_000..<faultyMicros
        script.append(ScriptedEvent(.cut(from: ends, to: ends), atMicros: 8_000_000))
    }
}

/// Slow nodes, in plans that set `measuresHealth`.
extension Simulation {
    func measureHealth(_ index: Int, _ process: SimulatedProcess) {
        guard settings.measuresHealth else { return }
        var health: SimulatedHealth = process.health
        if let probe = health.probe, probe.upperBound <= now {
            health.meter.recordSync(latency: .microseconds(probe.upperBound - probe.lowerBound))
            health.probe = nil
        }
        health.meter.tick(
            late: .microseconds(now - (health.lastTickAt ?? now)) - .microseconds(Self.tickMicros),
            waiting: (health.probe?.lowerBound ?? health.batchTimes.first).map { .microseconds(now - $0) },
            sinceLastSync: health.lastSyncAt.map { .microseconds(now - $0) })
        health.lastTickAt = now
        health.meter.isLowOnDisk = machines[index].freeSpace != .ample
        let isMarked: Bool = process.client.map?.slowNodes.contains(node(index, seenBy: index)) ?? false
        if health.meter.needsProbe(isMarkedSlow: isMarked) { health.probe = now...now + syncMicros(index) }
        process.health = health
        process.client.condition.health = health.meter.health
        process.client.isStalled = health.meter.isStalled
    }

    /// Records a sync that left only the batches in `journalWrites` unsynced.
    func recordJournalSync(_ process: SimulatedProcess) {
        process.health.lastSyncAt = now
        guard let oldest = process.health.batchTimes.first else { return }
        process.health.meter.recordSync(latency: .microseconds(now - oldest))
        process.health.batchTimes = process.health.batchTimes.suffix(process.journalWrites.count)
    }

    /// Checks, before the network is healed, that the cluster works without its broken links (D110).
    func checkProgress() {
        guard let period = settings.progressPeriod, let map = checker.decidedMap else { return }
        let served = Set(report.history.filter { period.contains($0.calledAt) }.map(\.partition))
        if served.count < settings.partitionCount {
            checker.fail("D110: only the partitions \(served.sorted()) make progress")
        }
        let owners = Set(map.partitions.compactMap(\.owner).map { Self.machine($0.node) })
        if network.cuts.contains(where: owners.isSuperset) {
            checker.fail("D110: two owners cannot exchange messages")
        }
        if map.slowNodes.allSatisfy(map.isEvacuated), map.partitions.contains(where: map.isAtRisk) {
            checker.fail("D110: a partition is still under-replicated")
        }
        // With a replica on every node, one replica stays behind the broken link.
        guard settings.replicaCount == machines.count else { return }
        for machine in machines {
            guard let client = machine.process?.client, let instance = client.instance else { continue }
            if !map.hasCaughtUp(instance, lostPeers: client.lostPeers) {
                checker.fail("D110: m\(machine.index) would not become ready")
            }
        }
    }

    /// Compares a newly committed map with its predecessor, records the changes, and checks D46 and D47.
    func checkPlacement(_ map: ClusterMap) {
        guard settings.measuresHealth, let old = checker.decidedMap, old.version < map.version else { return }
        func record(_ kind: PlacementChange.Kind, _ node: NodeID) {
            report.placementChanges.append(.init(kind: kind, machine: Self.machine(node), atMicros: now))
        }
        for node in map.slowNodes where !old.slowNodes.contains(node) { record(.markedSlow, node) }
        for node in old.slowNodes where !map.slowNodes.contains(node) {
            let mark: PlacementChange? = report.placementChanges.last {
                $0.kind == .markedSlow && $0.machine == Self.machine(node)
            }
            let isEarly = now - (mark?.atMicros ?? 0) < (SlowNodeDetector.recoveryTicks - 1) * Self.tickMicros
            // A broken link can mark more than half of the nodes, which releases another node (D110).
            if isEarly, old.slowNodes.count <= old.nodes.count(where: \.isUp) / 2 {
                checker.fail("D46: node \(node.rawValue) gets work again without a period of health")
            }
            record(.markCleared, node)
        }
        for (before, after) in zip(old.partitions, map.partitions) {
            for replica in after.inSync where !before.inSync.contains(replica) {
                record(.gainedReplica, replica.node)
            }
            for replica in before.inSync where !after.inSync.contains(replica) {
                record(.lostReplica, replica.node)
            }
            if let owner = after.owner, owner != before.owner { record(.gainedOwnership, owner.node) }
            if after.owner != nil, after.inSync.count < settings.replicaCount {
                report.lastUnderReplicatedAt = now
            }
            let staying: Int = after.inSync.count { !map.leavingReplicas(after).contains($0) }
            if staying < min(settings.replicaCount, after.inSync.count(where: map.isLive)) {
                checker.fail("D47: a running replica must leave, although only \(staying) would remain")
            }
            let bypassed: [ReplicaID] = map.bypassedReplicas(after)
            let leaving: [ReplicaID] = bypassed + map.leavingReplicas(after)
            let remaining: Int = after.inSync.count { map.isLive($0) && !leaving.contains($0) }
            if !bypassed.isEmpty, remaining < max(2, settings.inSyncMin) {
                checker.fail("D47: a slow replica must leave, although only \(remaining) would remain")
            }
        }
    }
}
