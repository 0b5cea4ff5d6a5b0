import Simulator
import Testing

@Suite("Slow nodes and new clusters in virtual time") struct SlowNodeTests {
    private static let second: UInt64 = 1_000_000
    private static let faultStart = 8 * second

    private static func settings(
        seed: UInt64, seconds: UInt64, _ script: [ScriptedEvent]
    ) -> SimulationSettings {
        var settings = SimulationSettings(seed: seed)
        settings.faults = .none
        settings.hasOperator = false
        settings.measuresHealth = true
        settings.clientCount = 2
        settings.recordsHistory = true
        settings.faultyMicros = seconds * second
        settings.script = script
        return settings
    }

    private static func times(
        _ report: SimulationReport, _ kind: PlacementChange.Kind, of machine: Int
    ) -> [UInt64] {
        report.placementChanges.filter {
            $0.kind == kind && $0.machine == machine && $0.atMicros > faultStart
        }
        .map(\.atMicros)
    }

    @Test(
        "D45 D47: fewer than 2% of calls are slow 30 seconds after one node becomes slow",
        arguments: Slowness.allCases, 0..<3)
    func clusterMovesAwayFromSlowNode(slowness: Slowness, machine: Int) throws {
        let script = slowness.script(machine, from: Self.faultStart, to: 47 * Self.second)
        var settings = Self.settings(seed: UInt64(machine), seconds: 48, script)
        // Deliberately misrouted attempts alone would make about 2% of the calls slow.
        settings.extremes.misroutedPercent = 0
        let report = try Simulation.run(settings)
        func slowShare(_ seconds: Range<UInt64>) -> Double {
            let calls = report.history.filter { seconds.contains($0.calledAt / Self.second) }
            return Double(calls.count { $0.returnedAt - $0.calledAt > 150_000 }) / Double(calls.count)
        }
        #expect(slowShare(8..<14) > 0.05)
        #expect(slowShare(38..<47) < 0.02)
        #expect(report.placementChanges.filter { $0.kind == .markedSlow }.map(\.machine) == [machine])
        #expect(Self.times(report, .gainedReplica, of: machine).isEmpty)
        #expect(report.lastUnderReplicatedAt < Self.faultStart)
    }

    @Test("D46: an idle slow disk gets no work back, and a repaired disk does after a minute")
    func workReturnsOnlyAfterHealth() throws {
        let repair = 95 * Self.second
        var settings = Self.settings(
            seed: 1, seconds: 170, Slowness.disk.script(2, from: Self.faultStart, to: repair))
        settings.clientCount = 1
        settings.partitionCount = 4
        let report = try Simulation.run(settings)
        let returns = Self.times(report, .gainedReplica, of: 2) + Self.times(report, .gainedOwnership, of: 2)
        #expect(try #require(returns.min()) > repair + 60 * Self.second)
        #expect(Self.times(report, .markedSlow, of: 2).count == 1)
        #expect(report.lastUnderReplicatedAt < Self.faultStart)
    }

    @Test("D45: nothing moves if all nodes are slow", arguments: [430, 800] as [UInt64])
    func nothingMovesIfAllAreSlow(factor: UInt64) throws {
        let script = (0..<3).map {
            ScriptedEvent(.slowDisk($0, factor: factor), atMicros: Self.faultStart + UInt64($0) * Self.second)
        }
        let report = try Simulation.run(Self.settings(seed: 2, seconds: 45, script))
        let changes = report.placementChanges.filter { $0.atMicros > Self.faultStart }
        #expect(!changes.contains { $0.kind == .markedSlow || $0.kind == .gainedOwnership })
    }

    @Test("D47: a slow node keeps the replicas that no other node can take, but owns nothing")
    func slowNodeKeepsNeededReplicas() throws {
        var settings = Self.settings(
            seed: 3, seconds: 35, Slowness.disk.script(1, from: Self.faultStart, to: 34 * Self.second))
        settings.replicaCount = 3
        let report = try Simulation.run(settings)
        let marked = try #require(Self.times(report, .markedSlow, of: 1).first)
        #expect(Self.times(report, .lostReplica, of: 1).isEmpty)
        #expect(report.placementChanges.contains { $0.kind == .gainedOwnership && $0.atMicros > marked })
        #expect(Self.times(report, .gainedOwnership, of: 1).isEmpty)
    }

    /// Three replicas with a minimum of two, and a disk that is slow until `repair`.
    private static func slowThirdReplica(
        seconds: UInt64, repair: UInt64, _ script: [ScriptedEvent] = []
    ) -> SimulationSettings {
        let slowness: [ScriptedEvent] = Slowness.disk.script(2, from: faultStart, to: repair * second)
        var settings = Self.settings(seed: 5, seconds: seconds, slowness + script)
        settings.replicaCount = 3
        settings.inSyncMin = 2
        settings.partitionCount = 4
        settings.extremes.misroutedPercent = 0
        return settings
    }

    @Test("D47: a third replica hides a slow disk, which returns after its recovery")
    func thirdReplicaHidesSlowDisk() throws {
        var settings = Self.slowThirdReplica(seconds: 105, repair: 35)
        settings.clientCount = 1
        let report = try Simulation.run(settings)
        let calls = report.history.filter { (27..<35).contains($0.calledAt / Self.second) }
        #expect(calls.count { $0.returnedAt - $0.calledAt > 150_000 } * 50 < calls.count)
        let returns = Self.times(report, .gainedReplica, of: 2).filter { $0 > 27 * Self.second }
        #expect(returns.count == settings.partitionCount && returns.allSatisfy { $0 > 95 * Self.second })
    }

    @Test(
        "D47: a bypassed replica returns when another member fails or cannot be reached",
        arguments: [.stop([0]), .stop([1]), .cut(from: [0, 1], to: [0, 1])] as [ScriptedEvent.Kind])
    func bypassedReplicaReturnsWhenNeeded(fault: ScriptedEvent.Kind) throws {
        let script: [ScriptedEvent] = [ScriptedEvent(fault, atMicros: 28 * Self.second)]
        let settings = Self.slowThirdReplica(seconds: 60, repair: 59, script)
        let report = try Simulation.run(settings)
        #expect(Self.times(report, .lostReplica, of: 2).count { $0 < 28 * Self.second } >= 4)
        let served = report.history.filter {
            $0.calledAt > 30 * Self.second && $0.returnedAt < 59 * Self.second
        }
        #expect(Set(served.map(\.partition)).count == settings.partitionCount)
    }

    @Test(
        "A bypassed replica and random faults together break no invariant", arguments: 0..<4 as Range<UInt64>)
    func bypassedReplicaWithRandomFaults(seed: UInt64) throws {
        var settings = SimulationSettings.swarm(seed: seed, copies: 3)
        settings.inSyncMin = 2
        settings.faultyMicros = 30 * Self.second
        settings.addSlowNode()
        #expect(try Simulation.run(settings).acknowledgedCount > 0)
    }

    /// Three replicas with a minimum of two, and disks that are full until `freed`.
    private static func fullDisks(_ machines: [Int], seconds: UInt64, freed: UInt64) -> SimulationSettings {
        var settings = slowThirdReplica(seconds: seconds, repair: 0)
        settings.clientCount = 1
        settings.script = [
            ScriptedEvent(.fillDisks(machines, isFull: true), atMicros: faultStart),
            ScriptedEvent(.fillDisks(machines, isFull: false), atMicros: freed * second),
        ]
        return settings
    }

    @Test("D430: two replicas commit without a full disk, which catches up once it has room")
    func fullDiskIsBypassed() throws {
        let settings = Self.fullDisks([2], seconds: 105, freed: 35)
        let report = try Simulation.run(settings)
        #expect(Self.times(report, .lostReplica, of: 2).count { $0 < 25 * Self.second } == 4)
        let served = report.history.filter { (25..<34).contains($0.returnedAt / Self.second) }
        #expect(Set(served.map(\.partition)).count == settings.partitionCount)
        let returns = Self.times(report, .gainedReplica, of: 2)
        #expect(returns.count == settings.partitionCount && returns.allSatisfy { $0 > 35 * Self.second })
    }

    @Test("D430: no replica leaves if two of three disks are full")
    func twoFullDisksStayInSync() throws {
        let report = try Simulation.run(Self.fullDisks([1, 2], seconds: 30, freed: 29))
        #expect(report.lastUnderReplicatedAt < Self.faultStart)
    }

    @Test("D430: nothing is committed on one disk when a second replica fails", arguments: [0, 1])
    func fullDiskAndFailureStopCommits(machine: Int) throws {
        var settings = Self.fullDisks([2], seconds: 55, freed: 40)
        settings.script.append(ScriptedEvent(.stop([machine]), atMicros: 28 * Self.second))
        let report = try Simulation.run(settings)
        #expect(!report.history.contains { (29..<40).contains($0.returnedAt / Self.second) })
        #expect(report.history.contains { (40..<55).contains($0.returnedAt / Self.second) })
    }

    @Test("D430: a full disk and random faults break no invariant", arguments: 0..<4 as Range<UInt64>)
    func fullDiskWithRandomFaults(seed: UInt64) throws {
        var settings = SimulationSettings.swarm(seed: seed, copies: 3)
        settings.inSyncMin = 2
        settings.faultyMicros = 30 * Self.second
        settings.measuresHealth = true
        settings.script.append(
            ScriptedEvent(.fillDisks([Int(seed % 3)], isFull: true), atMicros: Self.second))
        #expect(try Simulation.run(settings).acknowledgedCount > 0)
    }

    @Test("D47: a slow node takes replicas again when another node fails")
    func slowNodeReplacesFailedNode() throws {
        let failure = 30 * Self.second
        let script = Slowness.disk.script(2, from: Self.faultStart, to: 55 * Self.second)
        let report = try Simulation.run(
            Self.settings(seed: 4, seconds: 56, script + [ScriptedEvent(.stop([1]), atMicros: failure)]))
        #expect(Self.times(report, .lostReplica, of: 2).contains { $0 < failure })
        #expect(Self.times(report, .gainedReplica, of: 2).count { $0 < 55 * Self.second } == 8)
    }

    @Test("A slow node and random faults together break no invariant", arguments: 0..<8 as Range<UInt64>)
    func slowNodeWithRandomFaults(seed: UInt64) throws {
        var settings = SimulationSettings.swarm(seed: seed)
        settings.faultyMicros = 30 * Self.second
        settings.addSlowNode()
        #expect(try Simulation.run(settings).acknowledgedCount > 0)
    }

    @Test("R22: a new cluster waits for its nodes, and then survives the loss of any", arguments: 0..<3)
    func newClusterSurvivesAnyLoss(lost: Int) throws {
        let lastJoin = 5 * Self.second
        let failure = 7 * Self.second
        var settings = Self.settings(
            seed: UInt64(lost), seconds: 20,
            [
                ScriptedEvent(.initialize([0]), atMicros: 200_000),
                ScriptedEvent(.join(1, at: 0), atMicros: 2 * Self.second),
                ScriptedEvent(.join(2, at: 0), atMicros: lastJoin),
                ScriptedEvent(.stop([lost]), atMicros: failure),
            ])
        settings.isBootstrapped = false
        settings.bootstrapNodeCount = 3
        let report = try Simulation.run(settings)
        #expect(try (lastJoin..<failure).contains(#require(report.history.first).returnedAt))
        let early = report.placementChanges.filter { $0.atMicros < failure }
        #expect(early.count { $0.kind == .gainedOwnership } == settings.partitionCount)
        #expect(Set(early.filter { $0.kind == .gainedReplica }.map(\.atMicros)).count == 1)
        let served = report.history.filter { $0.calledAt > failure && $0.returnedAt < 20 * Self.second }
        #expect(Set(served.map(\.partition)).count == settings.partitionCount)
    }
}
