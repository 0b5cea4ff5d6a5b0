import ApusClusterCore
import Simulator
import Testing

@Suite("Failure detection in simulated clusters") struct GossipTests {
    /// `limit` is the allowed detection time in virtual seconds: one probe round, plus the failed probe, plus
    /// the suspicion timeout.
    @Test("All nodes detect a silent node in bounded time", arguments: [(3, 8.0), (40, 17.0)])
    func allNodesDetectSilentNode(nodes: Int, limit: Double) {
        for isKilled in [true, false] {
            let report = GossipScenario(nodes: nodes, .crashes(count: 2, isKilled: isKilled), seed: 3).run()
            #expect(report.firstDetectionTimes.count == 2 && report.fullDetectionTimes.count == 2)
            #expect(report.fullDetectionTimes.allSatisfy { $0 < limit }, "\(report.fullDetectionTimes)")
            // No node is marked unreachable before the suspicion timeout.
            #expect(report.firstDetectionTimes.allSatisfy { $0 >= 4 }, "\(report.firstDetectionTimes)")
            #expect(report.falsePositives == 0 && report.suspicions == 0 && report.decodeFailures == 0)
        }
    }

    /// D33: suspicions are refuted, and a node with poor local health does not accuse others.
    @Test(
        "Packet loss, pauses and slow peers never make a healthy node unreachable",
        arguments: [
            (3, GossipScenario.Condition.loss(percent: 20)), (3, .pauses(nodes: 1)), (3, .slow(nodes: 1)),
            (24, .loss(percent: 20)), (24, .pauses(nodes: 3)), (24, .slow(nodes: 2)),
        ])
    func healthyNodesStayReachable(nodes: Int, condition: GossipScenario.Condition) {
        let report = GossipScenario(nodes: nodes, condition, seconds: nodes == 3 ? 90 : 40, seed: 5).run()
        #expect(report.falsePositives == 0)
        switch condition {
        // Check that the faults had an observable effect.
        case .loss: #expect(report.suspicions > 0)
        case .pauses: #expect(report.pausedNodeVerdicts > 0)
        default: break
        }
    }

    @Test(
        "D25: a one-way partition is detected on both sides and causes no false positives",
        arguments: [3, 24], [GossipScenario.Condition.mute, .deaf])
    func oneWayPartitionIsDetected(nodes: Int, condition: GossipScenario.Condition) {
        let report = GossipScenario(nodes: nodes, condition, seconds: 20, seed: 7).run()
        #expect(report.fullDetectionTimes.count == 1)
        #expect(report.falsePositives == 0)
        #expect(report.didDetectIsolation && report.otherIsolatedCount == 0)
        #expect(report.isHealed)
    }

    @Test("An idle node sends little gossip traffic", arguments: [3, 24])
    func idleNodeSendsLittleGossip(nodes: Int) {
        let report = GossipScenario(nodes: nodes, .loss(percent: 0), seconds: 20, seed: 1).run()
        #expect(report.messagesPerSecond > 1.9 && report.messagesPerSecond < 3)
        // This bound is far below the design budget of 3 kB per second.
        #expect(report.bytesPerSecond < 200)
    }

    @Test("The same seed produces the same run")
    func sameSeedProducesSameRun() {
        func run(_ seed: UInt64) -> GossipReport {
            GossipScenario(nodes: 8, .loss(percent: 20), seconds: 20, seed: seed).run()
        }
        #expect(run(1) == run(1))
        #expect(run(1) != run(2))
    }
}
