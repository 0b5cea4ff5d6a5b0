import Simulator
import Testing

@Suite("Broken links and the in-sync minimum in virtual time") struct RepairTests {
    @Test("D110: the cluster recovers while one link stays broken", arguments: 0..<12 as Range<UInt64>)
    func clusterAvoidsBrokenLink(seed: UInt64) throws {
        var settings = SimulationSettings(seed: seed)
        settings.machineCount = 3 + Int(seed % 3)
        settings.replicaCount = 2 + Int(seed % 2)
        settings.inSyncMin = 1 + Int(seed / 6)
        settings.clientCount = 2
        settings.breakOneLink()
        let report = try Simulation.run(settings)
        #expect(report.placementChanges.count { $0.kind == .markedSlow } == 1)
    }

    @Test("D110: transfers that wait for a broken link do not block the evacuation")
    func stuckTransfersDoNotBlockEvacuation() throws {
        var settings = SimulationSettings.swarm(seed: 11)
        settings.breakOneLink()
        _ = try Simulation.run(settings)
    }

    @Test("R31: returning followers take over from an owner that failed without them", arguments: 0..<3)
    func returningFollowersTakeOver(owner: Int) throws {
        let followers = [owner + 1, owner + 2]
        var settings = SimulationSettings(seed: UInt64(owner))
        settings.faults = .none
        settings.hasOperator = false
        settings.recordsHistory = true
        settings.machineCount = 5
        settings.voterCount = 5
        settings.replicaCount = 3
        settings.inSyncMin = 2
        settings.partitionCount = 32
        settings.extremes.awaitTicks = 200
        settings.faultyMicros = 55_000_000
        settings.script = [
            ScriptedEvent(.stop(followers), atMicros: 12_000_000),
            ScriptedEvent(.stop([owner]), atMicros: 19_000_000),
            ScriptedEvent(.start(followers), atMicros: 20_000_000),
        ]
        let late = try Simulation.run(settings).history.filter {
            $0.calledAt > 20_000_000 && $0.returnedAt < settings.faultyMicros
        }
        #expect(Set(late.map(\.partition)).count == settings.partitionCount)
    }

    @Test("R31: random faults break no invariant with a minimum of two", arguments: 0..<12 as Range<UInt64>)
    func minimumWithRandomFaults(seed: UInt64) throws {
        var settings = SimulationSettings.swarm(seed: seed)
        settings.inSyncMin = 2
        _ = try Simulation.run(settings)
    }
}
