import Simulator
import Testing

/// How long requests take around a failure, with the real routing of clients and nodes.
@Suite("Request times in virtual time") struct RequestTimeTests {
    private static let failure: UInt64 = 4_000_000
    private static let second: UInt64 = 1_000_000

    private static func settings(
        _ seed: UInt64, until end: UInt64, _ script: [ScriptedEvent.Kind]
    ) -> SimulationSettings {
        var settings = SimulationSettings(seed: seed)
        settings.whole = WholePlan()
        settings.whole?.hasJobs = false
        settings.faults = .none
        settings.hasOperator = false
        settings.partitions = 4
        settings.clients = 4
        settings.extremes.latePercent = 0
        settings.recordsHistory = true
        settings.faultyMicros = end
        settings.script = script.map { ScriptedEvent($0, atMicros: failure) }
        return settings
    }

    enum Fault: CaseIterable, Sendable {
        case killed, poweredOff, paused, cutOff

        func script(_ victim: Int) -> [ScriptedEvent.Kind] {
            let others = (0..<3).filter { $0 != victim }
            switch self {
            case .killed, .poweredOff: return [.stop([victim])]
            case .paused: return [.pause(victim)]
            case .cutOff: return [.cut(from: [victim], to: others), .cut(from: others, to: [victim])]
            }
        }
    }

    @Test("No call waits more than one second beyond the failover", arguments: Fault.allCases)
    func failover(fault: Fault) throws {
        var interrupted = 0
        for seed in 0..<(Budget.number("APUS_SIMULATION_FAILOVERS") ?? 1) {
            // Machine 0 bootstraps the cluster and usually leads it.
            let victim = Int(seed % 3)
            var settings = Self.settings(seed, until: 12 * Self.second, fault.script(victim))
            settings.extremes.refusesConnections = fault != .poweredOff
            let report = try Simulation.run(settings)
            let end = try #require(report.failoverEnds[victim], "seed \(seed)")
            try #require(Self.failure..<settings.faultyMicros - 2 * Self.second ~= end, "seed \(seed)")
            let latest = report.history.filter { $0.calledAt < end && $0.client % 3 != 2 }.map(\.answeredAt)
            print("\(fault), seed \(seed): failover until \(end) µs, its calls until \(latest.max() ?? 0) µs")
            // Every third client is configured to ignore the map for ten seconds at a time.
            for call in report.history where call.client % 3 != 2 && call.calledAt < end + 2 * Self.second {
                #expect(
                    call.answeredAt <= max(end, call.calledAt) + Self.second,
                    "seed \(seed): the failover ended at \(end), \(call)")
                if call.answeredAt - call.calledAt > Self.second / 2 { interrupted += 1 }
            }
        }
        #expect(interrupted > 0)
    }

    @Test("Without a majority, a node responds to every request, also for the actors that it owns")
    func noMajority() throws {
        let report = try Simulation.run(Self.settings(0, until: 20 * Self.second, [.stop([1, 2])]))
        #expect(10 * Self.second...11 * Self.second ~= report.responseMicrosMax)
    }
}
