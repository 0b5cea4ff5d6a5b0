import Simulator
import Testing

/// Runs each failure scenario in guarantees.md that the simulator supports, without other faults. The usual
/// invariants are also checked.
@Suite("Failure scenarios in virtual time") struct FailureScenarioTests {
    private static let faultStart: UInt64 = 6_000_000
    private static let faultEnd: UInt64 = 22_000_000
    private static let partitions = 4

    private static func settings(_ seed: UInt64, _ script: [ScriptedEvent]) -> SimulationSettings {
        var settings = SimulationSettings(seed: seed)
        settings.faults = .none
        settings.hasOperator = false
        settings.partitionCount = partitions
        settings.clientCount = 2
        settings.recordsHistory = true
        settings.faultyMicros = faultEnd + 2_000_000
        settings.script = script
        return settings
    }

    private static func cuts(_ pairs: [(from: [Int], to: [Int])]) -> [ScriptedEvent] {
        pairs.map { ScriptedEvent(.cut(from: $0.from, to: $0.to), atMicros: faultStart) }
            + [ScriptedEvent(.healNetwork, atMicros: faultEnd)]
    }

    /// Returns the calls that started more than `micros` into the fault and completed before it ended.
    private static func completedCalls(
        _ report: SimulationReport, after micros: UInt64
    ) -> [SimulatedOperation] {
        report.history.filter { $0.calledAt > faultStart + micros && $0.returnedAt < faultEnd }
    }

    /// The faults target the first machine, which bootstraps the cluster, leads it and owns the most
    /// partitions.
    static let scenarios: [(name: String, cuts: [(from: [Int], to: [Int])])] = [
        ("cut off", [(from: [0], to: [1, 2]), (from: [1, 2], to: [0])]),
        ("mute", [(from: [0], to: [1, 2])]), ("deaf", [(from: [1, 2], to: [0])]),
    ]

    /// A one-way cut eventually breaks both directions: the side that receives nothing closes the connection
    /// and cannot reconnect.
    private static let brokenBothWays = [
        ScriptedEvent(.cut(from: [0], to: [1, 2]), atMicros: faultStart + 5_000_000),
        ScriptedEvent(.cut(from: [1, 2], to: [0]), atMicros: faultStart + 5_000_000),
    ]

    @Test("D24 D25: the majority serves every partition when a node is isolated in either direction")
    func majorityKeepsServing() throws {
        for (seed, (name, cuts)) in Self.scenarios.enumerated() {
            let script = Self.cuts(cuts) + Self.brokenBothWays
            let report = try Simulation.run(Self.settings(UInt64(seed), script))
            let served = Set(Self.completedCalls(report, after: 11_000_000).map(\.partition))
            #expect(served.count == Self.partitions, "\(name): only \(served.sorted()) are served")
        }
    }

    @Test("D25: a node that cannot send is replaced while its connections are still open")
    func nodeThatCannotSendIsReplaced() throws {
        let report = try Simulation.run(Self.settings(1, Self.cuts([(from: [0], to: [1, 2])])))
        let served = Self.completedCalls(report, after: 8_000_000)
        #expect(Set(served.map(\.partition)).count == Self.partitions)
    }

    @Test("D24: after an even split, the side with the majority of voters serves every partition")
    func voterMajorityServesAfterSplit() throws {
        var settings = Self.settings(
            1, Self.cuts([(from: [0, 1], to: [2, 3]), (from: [2, 3], to: [0, 1])]))
        // With three replicas on four machines, each side of the network partition has at least one replica.
        (settings.machineCount, settings.replicaCount) = (4, 3)
        let report = try Simulation.run(settings)
        let served = Self.completedCalls(report, after: 9_000_000)
        #expect(Set(served.map(\.partition)).count == Self.partitions)
    }

    @Test("D24: a three-way split serves no requests, and the cluster recovers afterwards")
    func threeWaySplitServesNothing() throws {
        let report = try Simulation.run(Self.settings(1, Self.cuts([(from: [0, 1, 2], to: [0, 1, 2])])))
        #expect(Self.completedCalls(report, after: 0).isEmpty)
        #expect(report.history.contains { $0.calledAt < Self.faultStart })
        #expect(report.history.contains { $0.calledAt > Self.faultEnd })
    }

    @Test("D14: all acknowledged writes survive a cluster-wide power failure")
    func writesSurvivePowerFailure() throws {
        let all = [0, 1, 2]
        let report = try Simulation.run(
            Self.settings(
                1,
                [
                    ScriptedEvent(.stop(all), atMicros: Self.faultStart),
                    ScriptedEvent(.start(all), atMicros: Self.faultStart + 500_000),
                ]))
        #expect(report.history.contains { $0.calledAt < Self.faultStart })
        let served = Set(Self.completedCalls(report, after: 7_000_000).map(\.partition))
        #expect(served.count == Self.partitions, "only \(served.sorted()) are served")
    }

    @Test("D22: a node that returns after the journals were trimmed installs and serves snapshots")
    func returningNodeInstallsSnapshots() throws {
        let alone = Self.faultEnd + 12_000_000
        var settings = Self.settings(
            1,
            [
                ScriptedEvent(.stop([2]), atMicros: Self.faultStart),
                ScriptedEvent(.trim([0, 1]), atMicros: Self.faultEnd - 1),
                ScriptedEvent(.start([2]), atMicros: Self.faultEnd),
                // Stop machine 0, so that machine 2 must serve the partitions that are replicated on machines
                // 0 and 2.
                ScriptedEvent(.stop([0]), atMicros: alone),
                ScriptedEvent(.start([0]), atMicros: alone + 12_000_000),
            ])
        settings.faultyMicros = alone + 13_000_000
        settings.isTracing = true
        let report = try Simulation.run(settings)
        #expect(report.trace.contains { $0.contains("m2 installs a snapshot") })
        #expect(!Self.completedCalls(report, after: 7_000_000).isEmpty)
        let later = report.history.filter {
            $0.calledAt > alone + 7_000_000 && $0.returnedAt < alone + 12_000_000
        }
        #expect(Set(later.map(\.partition)).count == Self.partitions)
    }

    @Test("D14: machines that start simultaneously form one cluster")
    func simultaneousStartsFormOneCluster() throws {
        let all = [0, 1, 2]
        // The simulator starts the machines automatically. Stop them immediately, and restart them all at the
        // same instant.
        let report = try Simulation.run(
            Self.settings(
                1,
                [
                    ScriptedEvent(.stop(all), atMicros: 100_001),
                    ScriptedEvent(.start(all), atMicros: 100_002),
                ]))
        #expect(Set(report.history.map(\.partition)).count == Self.partitions)
    }

    @Test("D29: machines that join simultaneously become distinct nodes of one cluster")
    func simultaneousJoinsGetDistinctIDs() throws {
        var settings = Self.settings(
            1,
            [
                ScriptedEvent(.initialize([0]), atMicros: 200_000),
                ScriptedEvent(.join(1, at: 0), atMicros: 1_000_000),
                ScriptedEvent(.join(2, at: 0), atMicros: 1_000_000),
            ])
        settings.isBootstrapped = false
        settings.isTracing = true
        let report = try Simulation.run(settings)
        for machine in 1...2 {
            #expect(report.trace.contains { $0.contains("m\(machine) is let into the cluster of m0") })
        }
        #expect(Set(Self.completedCalls(report, after: 0).map(\.partition)).count == Self.partitions)
    }

    private static let wipeTimeMicros: UInt64 = 14_000_000

    /// Machines 0 and 2 bootstrap simultaneously, and machine 0 tries twice more. Machine 1 joins machine 0.
    /// Later, machine 2 is wiped and also joins.
    private static func doubleBootstrapSettings() -> SimulationSettings {
        var settings = settings(
            1,
            [
                ScriptedEvent(.initialize([0, 2, 0]), atMicros: 200_000),
                ScriptedEvent(.initialize([0]), atMicros: 3_000_000),
                ScriptedEvent(.join(1, at: 0), atMicros: faultStart),
                ScriptedEvent(.clear(2), atMicros: wipeTimeMicros),
                ScriptedEvent(.join(2, at: 0), atMicros: wipeTimeMicros + 500_000),
            ])
        settings.isBootstrapped = false
        settings.isTracing = true
        return settings
    }

    @Test("D29: a repeated bootstrap is rejected, and separately bootstrapped clusters never merge")
    func repeatedBootstrapIsRejected() throws {
        let report = try Simulation.run(Self.doubleBootstrapSettings())
        let refused = report.trace.filter { $0.contains("m0 does not found a cluster: ") }
        #expect(refused.count == 2 && refused.allSatisfy { $0.contains("already initialized") }, "\(refused)")
        // Each cluster serves its own client while both exist.
        for client in 0...1 {
            let served = report.history.filter { $0.client == client && $0.calledAt < Self.wipeTimeMicros }
            #expect(Set(served.map(\.partition)).count == Self.partitions)
            #expect(served.contains { $0.returnedAt > Self.wipeTimeMicros - 500_000 })
        }
        // The members of each cluster reject the other's connections and log the reason.
        let rejectionLines = report.trace.filter { $0.contains(" do not talk to each other: ") }
        #expect(
            rejectionLines.count == 2
                && rejectionLines.allSatisfy { $0.contains("this node belongs to cluster") },
            "\(rejectionLines)")
        #expect(report.trace.contains { $0.contains("m2 is let into the cluster of m0") })
        let after = report.history.filter { $0.calledAt > Self.faultEnd }
        #expect(Set(after.map(\.client)) == [0, 1])
    }

    @Test("D29: without the cluster ID check, the two clusters interfere with each other")
    func clustersInterfereWithoutIDCheck() {
        var settings = Self.doubleBootstrapSettings()
        settings.disable(rule: "clusters-apart")
        do {
            _ = try Simulation.run(settings)
            Issue.record("no check detects the fault")
        } catch { #expect("\(error)".contains("D29") || "\(error)".contains("another cluster"), "\(error)") }
    }
}
