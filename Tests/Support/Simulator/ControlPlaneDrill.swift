import ApusBase
import ApusClusterCore

/// Takes a cluster of three zones without clients through the loss of a zone and a rolling upgrade, and
/// measures its control plane in each stage.
package struct ControlPlaneDrill {
    /// The stages of the drill, in their order.
    package enum Stage: String, CaseIterable, Sendable {
        case bootstrap
        /// The leader's zone stops, and the other zones serve all partitions.
        case zoneFailover = "zone failover"
        /// The other zones replace the lost replicas.
        case rebuild
        /// The zone starts again, and receives its share of the partitions.
        case zoneReturn = "zone return"
        /// Each node restarts gracefully once its predecessor is ready. The format version is then raised.
        case rollingUpgrade = "rolling upgrade"
    }

    /// The cost of one stage.
    package struct Measurement: Sendable {
        package var stage: Stage
        package var virtualMillis: Int
        /// The number of entries that the stage added to the control log, up to its last change of the map.
        package var logEntryCount: Int
        /// The number of replicas that are in sync on another node than before the stage.
        package var movedReplicaCount: Int
        /// The control and gossip traffic of the busiest node.
        package var busiestBytes: Int
    }

    private static let zoneCount: Int = 3
    /// The time after which a process is killed if its graceful stop has not ended.
    private static let stopMicrosMax: UInt64 = 30_000_000

    private let simulation: Simulation
    private var map: ClusterMap
    private var lostMachines: Set<Int> = []

    package init(nodes: Int, partitions: Int, seed: UInt64) throws {
        var settings = SimulationSettings.controlPlane(nodes: nodes, partitions: partitions, seed: seed)
        settings.zoneCount = Self.zoneCount
        settings.bootstrapNodeCount = nodes
        settings.measuresHealth = true
        settings.extremes.stableTicks = Controller.Settings().stableTicks
        simulation = try Simulation(settings)
        guard let first = simulation.checker.decidedMap else { throw Violation("the cluster has no map") }
        map = first
    }

    /// Performs the next stage. Call it once for each of `Stage.allCases`, in that order.
    /// - Throws: A `Violation` if the cluster does not converge, or takes a healthy node for failed or slow.
    package mutating func perform(_ stage: Stage) throws -> Measurement {
        let before: ClusterMap = map
        let startedAt: UInt64 = simulation.now
        let traffic: ControlPlaneLoad.Traffic = try simulation.busiestTraffic {
            switch stage {
            case .bootstrap: try bootstrap()
            case .zoneFailover: try stopZoneOfLeader()
            case .rebuild: map = try simulation.advance(until: simulation.hasReachedTargets)
            case .zoneReturn: try startLostZone()
            case .rollingUpgrade: try upgrade()
            }
        }
        try checkHealthyNodes(after: stage, since: before)
        let movedCounts: [Int] = zip(before.partitions, map.partitions).map { old, new in
            new.inSync.count { !old.inSync.contains($0) }
        }
        return Measurement(
            stage: stage, virtualMillis: Int(simulation.now - startedAt) / 1_000,
            logEntryCount: Int(map.version.rawValue - before.version.rawValue),
            movedReplicaCount: movedCounts.reduce(0, +), busiestBytes: traffic.bytes)
    }

    private mutating func bootstrap() throws {
        try awaitBalance()
        // A follower that has not learned of its first commit yet would wait for a lost owner's log (R20).
        try simulation.advance(seconds: 2)
    }

    /// Waits until all nodes are up, and the planner has nothing left to move.
    private mutating func awaitBalance() throws {
        let planner = Planner(limits: simulation.settings.extremes.moveLimits)
        var plannedVersion: MapVersion?
        map = try simulation.advance { [simulation] map in
            guard map.version != plannedVersion, map.nodes.allSatisfy(\.isUp),
                simulation.hasReachedTargets(map)
            else { return false }
            plannedVersion = map.version
            return planner.plan(map).isEmpty
        }
    }

    private mutating func stopZoneOfLeader() throws {
        let zone: Int = try leader().index % Self.zoneCount
        let lost: [Int] = simulation.machines.indices.filter { $0 % Self.zoneCount == zone }
        for machine in lost { simulation.stop(machine, "its zone is lost") }
        lostMachines = Set(lost)
        map = try simulation.advance { [simulation, lostMachines] map in
            simulation.servesAll(map, without: lostMachines)
        }
    }

    private mutating func startLostZone() throws {
        for machine in lostMachines.sorted() { try simulation.start(machine) }
        try awaitBalance()
    }

    private mutating func upgrade() throws {
        for machine in simulation.machines { try restartWithNewProgram(machine) }
        let newest: FormatVersion = .current
        let coordinator: (index: Int, process: SimulatedProcess) = try leader()
        let command: Command = .raiseFormatVersion(newest, members: map.nodes.map(\.replica))
        simulation.propose([command], coordinator.index, coordinator.process)
        map = try simulation.advance { [simulation] _ in
            simulation.machines.allSatisfy { $0.process?.client.map?.formatVersion == newest }
        }
    }

    /// Stops a process gracefully, and waits until its successor is ready.
    private mutating func restartWithNewProgram(_ machine: SimulatedMachine) throws {
        guard let old = machine.process else { throw Violation("m\(machine.index) is not running") }
        machine.upgradedFormats = FormatVersions(.current)
        old.leavesAt = simulation.now + Self.stopMicrosMax
        old.client.condition.isLeaving = true
        map = try simulation.advance { _ in
            guard let new = machine.process, new !== old, let instance = new.client.instance else {
                return false
            }
            return new.client.map?.hasCaughtUp(instance) == true
        }
    }

    private func leader() throws -> (index: Int, process: SimulatedProcess) {
        for machine in simulation.machines {
            if let process = machine.process, process.server.isLeader { return (machine.index, process) }
        }
        throw Violation("the cluster has no leader")
    }

    /// Checks that only the nodes that the stage has started have new incarnations, and that none is slow.
    private func checkHealthyNodes(after stage: Stage, since before: ClusterMap) throws {
        for (old, new) in zip(before.nodes, map.nodes) {
            let wasStarted: Bool =
                switch stage {
                case .bootstrap, .rollingUpgrade: true
                case .zoneFailover, .rebuild: false
                case .zoneReturn: lostMachines.contains(Simulation.machine(new.id))
                }
            let startCount: Int = Int(new.incarnation.rawValue - old.incarnation.rawValue)
            guard startCount == (wasStarted ? 1 : 0) else {
                throw Violation(
                    "node \(new.id.rawValue) started \(startCount) times in the \(stage.rawValue)")
            }
        }
        if let mark = simulation.report.placementChanges.first(where: { $0.kind == .markedSlow }) {
            throw Violation("m\(mark.machine) was marked as slow in the \(stage.rawValue)")
        }
    }
}
