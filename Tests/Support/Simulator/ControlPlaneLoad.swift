import ApusBase
import ApusClusterCore
import ApusReplicationCore

/// Measures the control plane of a cluster without clients: its idle traffic, and the failover of one node.
package struct ControlPlaneLoad {
    /// The control and gossip messages that one machine has exchanged with others.
    struct Traffic {
        var messages: Int = 0
        var bytes: Int = 0
    }

    /// The size of a frame header and of a TLS 1.3 record's header, type and tag.
    static let bytesPerMessage: Int = 12 + 22

    package let voters: Int
    /// The minimum and maximum number of partitions that a node owns.
    package let owned: ClosedRange<Int>
    /// The size of the partition map, as stored in a Raft snapshot.
    package let mapBytes: Int
    /// The messages that the busiest node sends and receives while the cluster is idle.
    package let messagesPerSecond: Int
    package let bytesPerSecond: Int
    /// The time from killing a node that is not the leader until every partition is served without it.
    package let failoverMillis: Int
    /// The traffic of the busiest node during the failover.
    package let failoverBytes: Int

    package init(nodes: Int, partitions: Int, seed: UInt64) throws {
        let simulation = try Simulation(.controlPlane(nodes: nodes, partitions: partitions, seed: seed))
        let map = try simulation.advance { map in
            map.nodes.allSatisfy(\.isUp) && simulation.hasReachedTargets(map)
        }
        try simulation.advance(seconds: 2)
        guard let leader = simulation.machines.first(where: { $0.process?.server.isLeader == true }),
            let server = leader.process?.server
        else { throw Violation("the idle cluster has no leader") }
        let shares = map.nodes.map { node in map.partitions.count { $0.owner?.node == node.id } }
        owned = (shares.min() ?? 0)...(shares.max() ?? 0)
        voters = server.raft.configuration.voters.count
        mapBytes = server.state.encoded().count

        let idle = try simulation.busiestTraffic { try simulation.advance(seconds: 5) }
        // The simulated network has no keepalives. A voter has two idle connections to each peer, and each
        // carries a ping and a pong per idle period.
        let keepalives: Int = 2 * (nodes - 1) * 2 / Int(MeshSettings().deadlines.idle.components.seconds)
        messagesPerSecond = idle.messages / 5 + keepalives
        bytesPerSecond = idle.bytes / 5 + keepalives * Self.bytesPerMessage

        let victim = (leader.index + nodes - 1) % nodes
        let killedAt = simulation.now
        let failover = try simulation.busiestTraffic {
            simulation.stop(victim, "it is killed")
            try simulation.advance { simulation.servesAll($0, without: [victim]) }
        }
        failoverMillis = Int(simulation.now - killedAt) / 1_000
        failoverBytes = failover.bytes
    }
}

extension SimulationSettings {
    /// Returns a plan without clients and faults, whose control plane has the limits of a real cluster.
    static func controlPlane(nodes: Int, partitions: Int, seed: UInt64) -> SimulationSettings {
        var settings = SimulationSettings(seed: seed)
        settings.machineCount = nodes
        settings.partitionCount = partitions
        settings.clientCount = 0
        settings.faults = .none
        settings.hasOperator = false
        // The fault phase must outlast the measurement, because its end restarts all stopped machines.
        settings.faultyMicros = 24 * 3_600_000_000
        settings.extremes.latePercent = 0
        settings.extremes.awaitTicks = Controller.Settings().downGraceTicks
        settings.extremes.raftHeartbeatTicks = 3
        settings.extremes.moveLimits = .production
        return settings
    }
}

extension Simulation {
    /// The virtual time after which `advance` reports that the cluster does not converge.
    private static let convergenceMicrosMax: UInt64 = 300_000_000

    func countControlTraffic(_ packet: Packet, from: Int, to: Int) {
        guard controlTraffic != nil, from != to else { return }
        let bytes: Int
        switch packet {
        case .raft(let message): bytes = message.encoded().count
        case .request(let request): bytes = request.encoded().count
        case .reply(let reply): bytes = reply.encoded().count
        case .gossip(let message): bytes = message.count
        default: return
        }
        for machine in [from, to] {
            controlTraffic?[machine].messages += 1
            controlTraffic?[machine].bytes += bytes + ControlPlaneLoad.bytesPerMessage
        }
    }

    func busiestTraffic(during body: () throws -> Void) rethrows -> ControlPlaneLoad.Traffic {
        controlTraffic = machines.map { _ in ControlPlaneLoad.Traffic() }
        defer { controlTraffic = nil }
        try body()
        return controlTraffic?.max { $0.bytes < $1.bytes } ?? ControlPlaneLoad.Traffic()
    }

    /// Returns whether each partition is served by its intended owner, and has exactly its replicas.
    func hasReachedTargets(_ map: ClusterMap) -> Bool {
        let isPlaced: Bool = map.partitions.allSatisfy { partition in
            partition.owner?.node == partition.targets.first && partition.learners.isEmpty
                && partition.inSync.count == settings.replicaCount
        }
        return isPlaced && servesAll(map)
    }

    /// Returns whether each partition is served, and waits for none of the machines in `lost`.
    func servesAll(_ map: ClusterMap, without lost: Set<Int>) -> Bool {
        let members = map.partitions.lazy.flatMap(\.inSync)
        return !members.contains { lost.contains(Self.machine($0.node)) } && servesAll(map)
    }

    private func servesAll(_ map: ClusterMap) -> Bool {
        map.partitions.enumerated().allSatisfy { number, partition in
            guard let owner = partition.owner else { return false }
            let replica = machines[Self.machine(owner.node)].process?.replication?.replicas[
                PartitionID(number)]
            return replica?.servingEpoch == partition.epoch
        }
    }

    func advance(seconds: UInt64) throws {
        let end = now + seconds * 1_000_000
        try advance { _ in now >= end }
    }

    /// Processes events until `isDone` returns true, checking it once per tick. Unlike `run`, it skips the
    /// partition checks after each event.
    @discardableResult
    func advance(until isDone: (ClusterMap) -> Bool) throws -> ClusterMap {
        var nextCheck = now
        let deadline: UInt64 = now + Self.convergenceMicrosMax
        while now < deadline, let (time, event) = events.next() {
            now = time
            try handle(event)
            guard now >= nextCheck else { continue }
            nextCheck += Self.tickMicros
            // Other plans send heartbeats to all machines. Send them only to voters, as `ControlDriver` does.
            for process in machines.compactMap(\.process) {
                let listed = process.client.map?.voters.voters ?? []
                let voters = Set(listed + process.server.raft.configuration.voters).sorted()
                process.client.setVoters(voters.map { ControlPeer(rawValue: $0.node.rawValue) })
            }
            if let failure { throw Violation(failure) }
            if let map = checker.decidedMap, isDone(map) { return map }
        }
        throw Violation("the cluster did not converge: \(convergenceReport())")
    }
}
