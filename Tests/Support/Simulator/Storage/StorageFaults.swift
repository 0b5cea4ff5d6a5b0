import ApusBase
import ApusClusterCore
import ApusReplicationCore

enum StoreDamage: Equatable {
    case permanent
    case temporary(until: UInt64)
}

enum FreeSpace: CaseIterable {
    case ample
    /// Only existing replicas can catch up, and only from the log.
    case reserve
    case exhausted
}

extension SimulatedMachine: ReplicaSpace {
    func appliedPosition(of partition: PartitionID) -> LogPosition {
        disk.partitions[Int(partition.rawValue)].appliedPosition
    }

    func partitionsLackingSpace() -> [PartitionID] {
        freeSpace == .exhausted ? disk.partitions.indices.map { PartitionID($0) } : []
    }

    func admitsRecords(of partition: PartitionID, byteCount: Int, isNewReplica: Bool) -> Bool {
        freeSpace == .ample || freeSpace == .reserve && !isNewReplica
    }
}

/// Injects the faults of storage plans, and ends those that are temporary.
///
/// Any state store may be damaged, even the last. Permanent damage outlasts the fault phase if the partition
/// can be rebuilt, so the cluster converges only if it does rebuild the partition (I211).
struct StorageFaults {
    let simulation: Simulation

    /// Returns false if the fault is not applicable.
    func inject(_ kind: FaultKind, on machine: SimulatedMachine) -> Bool {
        let number = Int(simulation.draw(0...UInt64(machine.disk.partitions.count - 1)))
        let stored = machine.disk.partitions[number]
        switch kind {
        case .damagedStore, .readError:
            guard stored.damage == nil, stored.appliedPosition > .zero else { return false }
            let end = simulation.now + simulation.draw(1_000...3_000_000)
            machine.disk.partitions[number].damage = kind == .readError ? .temporary(until: end) : .permanent
            reportDamage(on: machine)
            simulation.finishRound(machine.index)
        case .damagedRow:
            // The store treats an unreadable, applied record and its predecessors as deleted (D211).
            let position = LogPosition(rawValue: simulation.draw(0...stored.appliedPosition.rawValue))
            machine.disk.partitions[number].trim(through: position)
        case .damagedJournal:
            guard machine.process?.instance != nil, simulation.canLoseDisk(machine.index) else {
                return false
            }
            simulation.stop(machine.index, "its journal is damaged")
            machine.disk.isJournalDamaged = true
        case .lowSpace: machine.freeSpace = FreeSpace.allCases[Int(simulation.draw(0...2))]
        case .forcedPromotion: return forcePromotions(to: machine)
        default: return false
        }
        return true
    }

    /// Stops all running processes, and damages some of their state stores. Independent faults rarely leave a
    /// restored disk with no running replica that knows better.
    func failPower() {
        for machine in simulation.machines where machine.process != nil {
            simulation.stop(machine.index, "the power fails")
            _ = inject(.damagedStore, on: machine)
            let restart = simulation.now + simulation.draw(1_000...2_000_000)
            simulation.events.schedule(.start(machine: machine.index), at: restart)
        }
    }

    private func forcePromotions(to machine: SimulatedMachine) -> Bool {
        guard let process = machine.process, let instance = process.instance, let map = process.client.map
        else { return false }
        let commands: [Command] = map.partitions.enumerated().filter { map.isOffline($1) }.map {
            .forcePromote(PartitionID($0), $1.revision, to: instance, acceptsDataLoss: true)
        }
        guard !commands.isEmpty else { return false }
        simulation.propose(commands, for: [], machine.index, process)
        return true
    }

    /// Returns whether a machine's replicas must keep an outdated map, as if its updates were delayed. In one
    /// plan of four, every second machine is up to three seconds late, so it can become a replica without
    /// knowing it (R21).
    func withholdsMap(from machine: SimulatedMachine) -> Bool {
        guard delaysMaps, simulation.injectsFaults, machine.index % 2 == 1,
            let since = machine.process?.replicaMap?.since
        else { return false }
        return simulation.now < since + 3_000_000
    }

    private var delaysMaps: Bool { simulation.settings.storage != nil && simulation.settings.seed % 4 == 2 }

    func reportDamage(on machine: SimulatedMachine) {
        guard let process = machine.process, var replicas = process.replication else { return }
        var reasons: [PartitionID: String] = [:]
        for (number, stored) in machine.disk.partitions.enumerated() where stored.damage != nil {
            reasons[PartitionID(number)] = "a simulated fault"
        }
        process.damage.update(reasons, in: &replicas, now: simulation.now)
        process.replication = replicas
    }

    /// Performs the periodic work of all machines' stores.
    func tick() {
        guard let map = simulation.checker.decidedMap else { return }
        if !simulation.injectsFaults { endDamageWithoutSource(map) }
        for machine in simulation.machines {
            let replica = ReplicaID(node: Simulation.node(machine.index), store: machine.disk.store)
            if machine.disk.isJournalDamaged, map.blocker(ofReplacing: replica) == nil {
                simulation.addTrace("m\(machine.index) replaces its store")
                simulation.replaceDisk(machine.index)
            }
            endReadErrors(on: machine)
            guard let process = machine.process, process.pausedUntil <= simulation.now else { continue }
            reportDamage(on: machine)
            if delaysMaps, process.replicaMap?.map.version != process.client.map?.version {
                simulation.configure(machine.index, process)
            }
            if simulation.randomBool(50) {
                ReplicaCopies(simulation, machine.index, process).requestReleases()
            }
            simulation.finishRound(machine.index)
        }
    }

    private func endReadErrors(on machine: SimulatedMachine) {
        for (number, stored) in machine.disk.partitions.enumerated() {
            guard case .temporary(let end) = stored.damage, end <= simulation.now else { continue }
            simulation.addTrace("m\(machine.index) can read p\(number) again")
            machine.disk.partitions[number].damage = nil
            if machine.process?.damagedAtStart.contains(PartitionID(number)) == true {
                simulation.stop(machine.index, "it restarts to open a state store")
                simulation.events.schedule(.start(machine: machine.index), at: simulation.now + 100_000)
            } else if let replica = machine.process?.replication?.replicas[PartitionID(number)] {
                machine.disk.partitions[number].apply(
                    through: min(replica.commitPosition, replica.durablePosition))
            }
        }
    }

    /// Stands in for an offline recovery of the partitions that cannot be rebuilt.
    private func endDamageWithoutSource(_ map: ClusterMap) {
        for (number, state) in map.partitions.enumerated() where !canRebuild(number, state) {
            for machine in machines(of: state.inSync)
            where machine.disk.partitions[number].damage == .permanent {
                machine.disk.partitions[number].damage = .temporary(until: simulation.now)
            }
        }
    }

    /// Returns whether a replica has an intact state store that each of the newest in-sync journals
    /// continues.
    private func canRebuild(_ number: Int, _ state: PartitionState) -> Bool {
        let members = machines(of: state.inSync).map { $0.disk.partitions[number] }
        let newest = members.map(\.end).max { ($0.epoch, $0.position) < ($1.epoch, $1.position) }
        let journals = members.filter { $0.end == newest }
        return machines(of: state.inSync + state.learners).contains { machine in
            let copy = machine.disk.partitions[number]
            return copy.damage == nil && journals.allSatisfy { $0.continues(copy) }
        }
    }

    private func machines(of replicas: [ReplicaID]) -> [SimulatedMachine] {
        simulation.machines.filter { machine in
            replicas.contains { $0.store == machine.disk.store } && !machine.disk.isJournalDamaged
                && !simulation.checker.isRolledBack(machine)
        }
    }
}
