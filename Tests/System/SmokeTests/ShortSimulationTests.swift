import Simulator
import Testing

/// A sample of `SimulationTests`. A simulation throws if it breaks an invariant.
@Suite("A few clusters in virtual time")
struct ShortSimulationTests {
    @Test("Replicated counters survive random faults", arguments: [3, 17, 30] as [UInt64])
    func countersSurviveFaults(seed: UInt64) throws {
        let report = try Simulation.run(.swarm(seed: seed))
        #expect(report.acknowledgedCount > 0)
        #expect(!report.faults.isEmpty)
    }

    @Test("Actors, workflows and messages survive random faults")
    func wholeNodesSurviveFaults() throws {
        let report = try Simulation.run(.whole(seed: 2))
        #expect(report.acknowledgedCount > 0)
        #expect(!report.faults.isEmpty)
    }
}
