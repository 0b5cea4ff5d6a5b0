import Simulator
import Testing

/// Measures request latency during a failure, using the production routing code of clients and nodes.
@Suite("Request times in virtual time") struct RequestTimeTests {
    private static let failureMicros: UInt64 = 4_000_000
    private static let second: UInt64 = 1_000_000

    private static func settings(
        _ seed: UInt64, until end: UInt64, _ script: [ScriptedEvent.Kind]
    ) -> SimulationSettings {
        var settings = SimulationSettings(seed: seed)
        settings.whole = WholePlan()
        settings.whole?.hasJobs = false
        settings.whole?.pauseMicrosMax = 400_000
        settings.faults = .none
        settings.hasOperator = false
        settings.partitionCount = 4
        settings.clientCount = 5
        settings.extremes.latePercent = 0
        settings.recordsHistory = true
        settings.faultyMicros = end
        settings.script = script.map { ScriptedEvent($0, atMicros: failureMicros) }
        return settings
    }

    enum Fault: CaseIterable, Sendable {
        case killed, poweredOff, paused, cutOff

        func script(_ victim: Int, of machines: Int = 3) -> [ScriptedEvent.Kind] {
            let others = (0..<machines).filter { $0 != victim }
            switch self {
            case .killed, .poweredOff: return [.stop([victim])]
            case .paused: return [.pause(victim)]
            case .cutOff: return [.cut(from: [victim], to: others), .cut(from: others, to: [victim])]
            }
        }
    }

    @Test("No call waits more than one second beyond the failover", arguments: Fault.allCases)
    func callsResumeSoonAfterFailover(fault: Fault) throws {
        for seed in 0..<(SeedBudget.environmentNumber("APUS_SIMULATION_FAILOVERS") ?? 1) {
            // Rotate the failing machine. Seed 0 selects machine 0, which is usually the leader.
            let victim = Int(seed % 3)
            var settings = Self.settings(seed, until: 11 * Self.second, fault.script(victim))
            settings.extremes.refusesConnections = fault != .poweredOff
            let report = try Simulation.run(settings)
            let end = try #require(report.failoverEnds[victim], "seed \(seed)")
            try #require(Self.failureMicros..<settings.faultyMicros - 2 * Self.second ~= end, "seed \(seed)")
            // Exclude every third client, because those clients ignore partition map updates for ten seconds
            // at a time.
            let calls = report.callTimes.filter { $0.key % 3 != 2 }.values.joined()
            var latest: UInt64 = 0
            for call in calls
            where call.lowerBound < end + Self.second && call.upperBound > Self.failureMicros {
                let allowed = max(end, call.lowerBound) + Self.second
                #expect(call.upperBound <= allowed, "seed \(seed): the failover ended at \(end)")
                if call.lowerBound < end { latest = max(latest, call.upperBound) }
            }
            #expect(calls.contains { $0.upperBound - $0.lowerBound > Self.second / 2 }, "seed \(seed)")
            print("\(fault), seed \(seed): failover until \(end) µs, its calls until \(latest) µs")
        }
    }

    /// Declaring a node down takes two seconds of silence. Waiting for a request to the silent leader to time
    /// out must not lengthen the failover.
    @Test("The failover of a silent leader is not delayed by requests to it", arguments: [3, 5])
    func silentLeaderDoesNotDelayFailover(machines: Int) throws {
        for seed in 0..<(SeedBudget.environmentNumber("APUS_SIMULATION_FAILOVERS") ?? 1) {
            var settings = Self.settings(seed, until: 9 * Self.second, Fault.cutOff.script(0, of: machines))
            settings.machineCount = machines
            settings.clientCount = 2
            let end = try #require(try Simulation.run(settings).failoverEnds[0], "seed \(seed)")
            #expect(end - Self.failureMicros < 3 * Self.second, "seed \(seed)")
            print("\(machines) machines, seed \(seed): failover after \(end - Self.failureMicros) µs")
        }
    }

    @Test("Without a majority, a node responds to every request, even for the actors that it owns")
    func nodeRespondsWithoutMajority() throws {
        var settings = Self.settings(0, until: 18 * Self.second, [.stop([1, 2])])
        settings.clientCount = 12
        let report = try Simulation.run(settings)
        #expect(report.failedCommitCount > 0)
        #expect(10 * Self.second...11 * Self.second ~= report.responseMicrosMax)
    }
}
