import ApusBase
import Testing

@testable import ApusClusterCore

@Suite("Detecting and avoiding slow nodes") struct SlowNodeDetectorTests {
    private var plane = ControlPlane(zones: ["", "", ""])
    private var detector = SlowNodeDetector()

    private var marked: [UInt64] { plane.map.slowNodes.map(\.rawValue) }

    private mutating func run(ticks: Int, _ scores: [UInt8], cuts: [(UInt64, UInt64)] = []) {
        let links = Set(cuts.map { NodePair(NodeID(rawValue: $0.0), NodeID(rawValue: $0.1)) })
        let byNode = Dictionary(uniqueKeysWithValues: zip(plane.map.nodes.map(\.id), scores))
        for _ in 0..<ticks {
            detector.tick(plane.map, scores: byNode, failingLinks: links)
            if let command = detector.nextChange(in: plane.map) { #expect(plane.run(command) == .accepted) }
        }
    }

    @Test("D45: only a lasting difference from the other nodes counts")
    mutating func onlyLastingOutlierIsMarked() throws {
        for scores in [[8, 8, 8], [3, 4, 8], [0, 5, 5], [2, 2, 3], [0, 0, 2]] as [[UInt8]] {
            run(ticks: 200, scores)
        }
        run(ticks: 150, [0, 0, 8])
        run(ticks: 150, [0, 0, 0])
        #expect(marked.isEmpty)
        for _ in 0..<20 {
            run(ticks: 14, [0, 1, 4])
            run(ticks: 6, [0, 1, 2])
        }
        #expect(marked == [3])
        #expect(try ClusterState.decode(plane.state.encoded()) == plane.state)
        // A second slow node of three is not marked.
        run(ticks: 400, [0, 8, 8])
        #expect(marked == [3])
    }

    @Test("D46: recovery needs uninterrupted health, and takes twice as long after a relapse")
    mutating func recoveryTimeDoubles() {
        for period in [1_200, 2_400] {
            run(ticks: 170, [0, 0, 4])
            run(ticks: period - 5, [0, 0, 0])
            run(ticks: 1, [0, 0, 3])
            run(ticks: period - 5, [0, 0, 0])
            #expect(marked == [3])
            run(ticks: 10, [0, 0, 0])
            #expect(marked.isEmpty)
        }
    }

    @Test("A slow leader transfers leadership to a healthy voter")
    mutating func slowLeaderStepsDown() {
        run(ticks: 45, [5, 0, 0])
        var controller = Controller(me: plane.instance(1).replica)
        let group = Controller.Group(voters: plane.map.nodes.map(\.replica), learners: [])
        let decisions = controller.tick(plane.map, group: group, isLeader: true, slowness: detector)
        #expect(decisions.contains(.handOver(to: plane.instance(2).replica)))
    }

    @Test(
        "D47: a slow node keeps replicas only if they need its node or its zone",
        arguments: [
            (["", "", ""], 2, false), (["", "", ""], 3, true), (["a", "b", "c"], 2, false),
            (["a", "b", "b"], 2, true), (["a", "a", "b"], 2, false), (["", ""], 2, true),
        ])
    func slowNodeKeepsOnlyNeededReplicas(zones: [String], factor: Int, keepsReplicas: Bool) {
        var plane = ControlPlane(zones: zones, replicationFactor: factor)
        let slow = NodeID(rawValue: 1)
        plane.run(.markSlow(slow, true))
        let targets = Planner().targets(plane.map, hints: Planner.Hints()).map(\.nodes)
        #expect(targets.allSatisfy { $0.count == factor && $0.first != slow })
        #expect(targets.contains { $0.contains(slow) } == keepsReplicas)
        #expect(plane.map.isEvacuated(slow) != keepsReplicas)
    }

    @Test("D110: one end of a lasting broken link is marked until the link has worked for a minute")
    mutating func oneEndOfBrokenLinkIsMarked() {
        run(ticks: 90, [0, 0, 0], cuts: [(2, 3)])
        run(ticks: 1, [0, 0, 0])
        run(ticks: 90, [0, 0, 0], cuts: [(2, 3)])
        #expect(marked.isEmpty)
        run(ticks: 1_500, [0, 0, 0], cuts: [(2, 3)])
        #expect(marked == [3])
        // A broken link outranks the mark of a node that is well connected again.
        run(ticks: 110, [0, 0, 0], cuts: [(1, 2)])
        #expect(marked == [2])
        run(ticks: 1_210, [0, 0, 0])
        #expect(marked.isEmpty)
        run(ticks: 110, [0, 0, 0], cuts: [(1, 2), (1, 3)])
        #expect(marked == [1])
    }

    @Test("D225: a node whose damage keeps returning is marked, until it has had none for an hour")
    mutating func failingDiskIsMarked() {
        var meter = HealthMeter()
        for (relapseCount, expected): (Int, [UInt64]) in [(1, []), (2, [3])] {
            meter.recordDamage(relapseCount: relapseCount)
            run(ticks: 170, [2, 2, meter.health])
            #expect(marked == expected)
        }
        for _ in 1..<HealthMeter.damageMemoryTicks { meter.tick(late: .zero, waiting: nil) }
        #expect(meter.isDiskFailing)
        meter.tick(late: .zero, waiting: nil)
        meter.recordDamage(relapseCount: 3)
        #expect(meter.health == 0)
    }
}
