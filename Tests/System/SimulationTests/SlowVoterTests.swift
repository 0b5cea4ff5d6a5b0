import Simulator
import Testing

/// Checks D48 in whole clusters. Each sync of a slow disk takes the same time.
@Suite("Failovers with slow voters in virtual time") struct SlowVoterTests {
    private static let second: UInt64 = 1_000_000
    private static let slowAt = 3 * second
    /// The time that a cluster gets to accept writes again.
    private static let recoveryMicros = 70 * second

    struct Layout: CustomTestStringConvertible, Sendable {
        var machineCount = 3
        var voterCount = 3
        var replicaCount = 2
        var inSyncMin = 1

        var testDescription: String {
            "\(machineCount) machines, \(voterCount) voters, \(replicaCount) replicas, minimum \(inSyncMin)"
        }
    }

    static let layouts = [Layout(), Layout(replicaCount: 3, inSyncMin: 2)]

    /// Slows down disks, injects `faults` at `faultAt`, and expects that every partition accepts a new write
    /// while the disks are still slow.
    private func expectRecovery(
        _ layout: Layout = Layout(), slow: [Int], syncMicros: UInt64 = second, faultAt: UInt64,
        _ faults: [ScriptedEvent.Kind], sourceLocation: SourceLocation = #_sourceLocation
    ) throws {
        var settings = SimulationSettings(seed: 1)
        settings.machineCount = layout.machineCount
        settings.voterCount = layout.voterCount
        settings.replicaCount = layout.replicaCount
        settings.inSyncMin = layout.inSyncMin
        settings.partitionCount = 4
        settings.faults = .none
        settings.hasOperator = false
        settings.measuresHealth = true
        settings.recordsHistory = true
        settings.extremes.raftHeartbeatTicks = 3
        settings.extremes.misroutedPercent = 0
        settings.faultyMicros = faultAt + Self.recoveryMicros
        settings.script = [ScriptedEvent(.delaySyncs(slow, micros: syncMicros), atMicros: Self.slowAt)]
        settings.script += faults.map { ScriptedEvent($0, atMicros: faultAt) }
        let writes = try Simulation.run(settings).history.filter {
            !$0.isRead && $0.calledAt > faultAt && $0.returnedAt < settings.faultyMicros
        }
        #expect(
            Set(writes.map(\.partition)).count == settings.partitionCount, "slow: \(slow), \(faults)",
            sourceLocation: sourceLocation)
    }

    /// The cluster has not yet reacted to the slow disk, so the slow node can be the leader.
    @Test("D48: a node fails just after another node's disk has become slow", arguments: layouts, 0..<3)
    func nodeFailsAsDiskBecomesSlow(layout: Layout, slow: Int) throws {
        for failed in 0..<3 where failed != slow {
            try expectRecovery(layout, slow: [slow], faultAt: Self.slowAt + 1, [.stop([failed])])
        }
    }

    @Test(
        "D48: a node fails after the cluster has moved away from a slow node", arguments: layouts,
        [400_000, second])
    func nodeFailsAfterEvacuation(layout: Layout, syncMicros: UInt64) throws {
        for failed in 0..<2 {
            try expectRecovery(
                layout, slow: [2], syncMicros: syncMicros, faultAt: 30 * Self.second, [.stop([failed])])
        }
    }

    @Test("D48: a failover completes if every disk is slow", arguments: layouts, 0..<3)
    func everyDiskIsSlow(layout: Layout, failed: Int) throws {
        try expectRecovery(layout, slow: [0, 1, 2], faultAt: 8 * Self.second, [.stop([failed])])
    }

    @Test("D48: a node that hangs is replaced, although a voter is slow", arguments: 0..<2)
    func hangingNodeIsReplaced(paused: Int) throws {
        try expectRecovery(slow: [2], faultAt: 8 * Self.second, [.pause(paused)])
    }

    @Test("D48: five voters complete a failover with two slow voters", arguments: 0..<3)
    func twoOfFiveVotersAreSlow(failed: Int) throws {
        let layout = Layout(machineCount: 5, voterCount: 5, replicaCount: 3, inSyncMin: 2)
        try expectRecovery(layout, slow: [3, 4], faultAt: 8 * Self.second, [.stop([failed])])
    }

    @Test("D48: processes register after a power failure, although the majority is slow")
    func processesRegisterWithSlowMajority() throws {
        let all = [0, 1, 2]
        try expectRecovery(slow: [1, 2], faultAt: Self.slowAt + 1, [.stop(all), .start(all)])
    }
}
