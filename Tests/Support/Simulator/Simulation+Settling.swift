import ApusBase
import ApusClusterCore
import ApusReplicationCore

/// The liveness check: after all faults are healed, the cluster must converge to its replication factor
/// (`docs/internals/simulation.md`).
extension Simulation {
    /// Whether the healed cluster has converged.
    var isSettled: Bool {
        guard now > settings.faultyMicros + 1_000_000 else { return false }
        stopsCalling = true
        guard clients.allSatisfy({ $0.call == nil }), let map = checker.decidedMap else { return false }
        guard areAllMembersRegistered(in: map) else { return false }
        if let wholeRun {
            guard now >= wholeRun.nextConvergenceCheck else { return false }
            self.wholeRun?.nextConvergenceCheck = now + Self.tickMicros
            guard wholeRun.convergenceBlocker(at: time.rawValue) == nil else { return false }
        }
        return map.partitions.indices.allSatisfy {
            convergenceBlocker(PartitionID($0), map.partitions[$0]) == nil
        }
    }

    private func convergenceBlocker(_ id: PartitionID, _ partition: PartitionState) -> String? {
        guard let owner = partition.owner else { return "it has no owner" }
        // A slow node's mark can outlast the healing phase.
        let bypassed: [ReplicaID] = checker.decidedMap?.bypassedReplicas(partition) ?? []
        let copies: Set<ReplicaID> = Set(partition.inSync + bypassed)
        guard copies.count >= settings.replicaCount else { return "it has too few copies" }
        let machine = machines[Self.machine(owner.node)]
        guard let process = machine.process, process.instance == owner,
            let replica = process.replication?.replicas[id]
        else { return "its owner does not run" }
        guard replica.servingEpoch == partition.epoch else { return "its owner does not serve" }
        guard replica.commitPosition == replica.log.end.position else { return "not everything is committed" }
        for member in partition.inSync {
            let stored = machines[Self.machine(member.node)].disk.partitions[Int(id.rawValue)]
            guard stored.damage == nil else { return "\(member) is damaged" }
            guard stored.end == replica.log.end else { return "\(member) does not have everything" }
        }
        return nil
    }

    /// Describes why the cluster has not converged.
    func convergenceReport() -> String {
        guard let map = checker.decidedMap else { return "there is no map" }
        let leaders = machines.filter { $0.process?.server.isLeader == true }.map { "m\($0.index)" }
        var lines = ["leaders \(leaders)"]
        for machine in machines {
            guard let raft = machine.process?.server.raft, raft.role == .leader || raft.commitIndex > 0 else {
                continue
            }
            lines.append(
                "m\(machine.index) \(raft.role) term \(raft.term), log to \(raft.lastPosition.index), "
                    + "committed \(raft.commitIndex), voters \(raft.configuration.voters) "
                    + "learners \(raft.configuration.learners)")
        }
        for call in clients.compactMap(\.call) {
            lines.append("client \(call.client) waits for p\(call.partition.rawValue)")
        }
        if let missing = wholeRun?.convergenceBlocker(at: time.rawValue) { lines.append(missing) }
        for node in map.nodes where machines[Self.machine(node.id)].process?.instance != node.instance {
            let machine = machines[Self.machine(node.id)]
            let process = machine.process.map { "\($0.client.phase), map \($0.client.follower.version)" }
            lines.append(
                "m\(machine.index) should be \(node.instance) \(node.liveness), is \(process ?? "stopped") "
                    + (machine.rejectionReason ?? "")
            )
        }
        for (number, partition) in map.partitions.enumerated() {
            guard let reason = convergenceBlocker(PartitionID(number), partition) else { continue }
            let members = partition.inSync.map { "m\(Self.machine($0.node))" }
            let learners = partition.learners.map { "m\(Self.machine($0.node))" }
            lines.append(
                "p\(number): \(reason); epoch \(partition.epoch.rawValue), in sync \(members), "
                    + "learners \(learners), targets \(partition.targets.map { Self.machine($0) })")
            guard let owner = partition.owner,
                let process = machines[Self.machine(owner.node)].process,
                let replica = process.replication?.replicas[PartitionID(number)]
            else { continue }
            lines.append(
                "  m\(Self.machine(owner.node)): end \(replica.log.end), durable \(replica.durablePosition), "
                    + "committed \(replica.commitPosition), "
                    + "\(replica.owner.map { "\($0)" } ?? "does not own it")"
            )
        }
        return lines.joined(separator: "\n")
    }
}
