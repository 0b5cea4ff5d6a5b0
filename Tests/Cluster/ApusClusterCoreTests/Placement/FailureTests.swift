import ApusBase
import Testing

@testable import ApusClusterCore

@Suite("Declaring nodes down")
struct FailureTests {
    private var plane: ControlPlane
    private var controller: Controller
    private let voterCount: Int

    init() { self.init(nodes: 3) }

    private init(nodes: Int, voters: Int = 3) {
        plane = ControlPlane(nodes: nodes)
        self.voterCount = voters
        controller = Controller(me: plane.instance(1).replica)
    }

    private func evidence(
        _ node: UInt64, reporters: [UInt64], silent: [UInt64], incarnationsAgo: Int = 0
    ) -> [NodeID: Evidence] {
        let instance = plane.instance(node)
        let incarnation = Incarnation(rawValue: instance.incarnation.rawValue - UInt32(incarnationsAgo))
        return [
            instance.node: Evidence(
                incarnation: incarnation, reporters: reporters.map(NodeID.init), silentTicks: silent)
        ]
    }

    /// Ticks the controller. Returns the nodes that it declared down, with their evidence, and the nodes
    /// whose declaration it deferred.
    private mutating func decide(
        _ evidence: [NodeID: Evidence], ticks: Int = 1
    ) -> (down: [UInt64: DownEvidence], spared: [UInt64]) {
        var (down, spared) = ([UInt64: DownEvidence](), [UInt64]())
        let group = Controller.Group(
            voters: (1...UInt64(voterCount)).map { plane.instance($0).replica }, learners: [])
        for _ in 0..<ticks {
            for decision in controller.tick(plane.map, group: group, isLeader: true, evidence: evidence) {
                if case .spare(let nodes) = decision { spared += nodes.map(\.rawValue) }
                guard case .propose(let commands) = decision else { continue }
                for case .nodeDown(let node, _, let evidence) in commands { down[node.rawValue] = evidence }
                plane.run(commands)
            }
        }
        return (down, spared)
    }

    @Test("A node that refuses connections needs the same reports but only half a second of silence")
    mutating func refusedConnectionsShortenDetection() {
        let cases: [([UInt64], [UInt64], Bool)] = [
            ([1, 2], [10, 9], false), ([1], [10, 10], false), ([1, 2], [10, 10], true),
        ]
        for (reporters, silent, isDown) in cases {
            var found = evidence(3, reporters: reporters, silent: silent)
            #expect(decide(found).down.isEmpty)
            found[NodeID(rawValue: 3)]?.refusesConnections = true
            #expect(decide(found).down == (isDown ? [3: .unreachable] : [:]))
        }
    }

    @Test("Two seconds of silence at a majority suffice if the leader and another node report it")
    mutating func reportsShortenDetection() {
        #expect(decide(evidence(3, reporters: [1, 2], silent: [40, 39])).down.isEmpty)
        #expect(decide(evidence(3, reporters: [1], silent: [40, 40])).down.isEmpty)
        #expect(decide(evidence(3, reporters: [2, 4], silent: [40, 40])).down.isEmpty)
        #expect(decide(evidence(3, reporters: [], silent: [119, 119, 119])).down.isEmpty)
        #expect(decide(evidence(3, reporters: [1, 2], silent: [40, 40])).down == [3: .unreachable])
    }

    @Test("Six seconds of silence at a majority of voters suffice without any reports")
    mutating func longSilenceNeedsNoReports() {
        #expect(decide(evidence(2, reporters: [], silent: [500, 119])).down.isEmpty)
        #expect(decide(evidence(2, reporters: [], silent: [120, 120])).down == [2: .silent])
    }

    @Test("In a two-node cluster, the leader's report is sufficient")
    func leaderReportSufficesForTwoNodes() {
        var pair = FailureTests(nodes: 2, voters: 1)
        #expect(pair.decide(pair.evidence(2, reporters: [], silent: [40])).down.isEmpty)
        #expect(pair.decide(pair.evidence(2, reporters: [1], silent: [40])).down == [2: .unreachable])
    }

    @Test("D7: evidence about an earlier incarnation is ignored")
    mutating func staleEvidenceIsIgnored() {
        #expect(decide(evidence(2, reporters: [1, 3], silent: [400, 400], incarnationsAgo: 1)).down.isEmpty)
    }

    @Test("A node that registers but never confirms is eventually declared down")
    mutating func unconfirmedNodeIsDeclaredDown() {
        let instance = plane.instance(3)
        plane.register(node: 3, store: 3, last: instance.incarnation.rawValue)
        #expect(plane.map[instance.node]?.liveness == .joining)
        #expect(decide([:], ticks: 400).down.isEmpty)
        #expect(decide([:], ticks: 1).down == [3: .silent])
        #expect(plane.map[instance.node]?.liveness == .down)
        #expect(decide([:], ticks: 500).down.isEmpty)
    }

    @Test("A lost proposal is repeated only after the retry timeout")
    mutating func lostProposalIsRepeatedAfterTimeout() {
        let evidence = evidence(3, reporters: [1, 2], silent: [40, 40])
        let before = plane.map
        #expect(decide(evidence).down.count == 1)
        // Simulate a lost proposal by giving the controller the map from before the proposal.
        let group = Controller.Group(voters: [plane.instance(1).replica], learners: [])
        var proposals = 0
        for _ in 0..<Int(controller.settings.retryTicks) {
            for decision in controller.tick(before, group: group, isLeader: true, evidence: evidence) {
                guard case .propose(let commands) = decision else { continue }
                proposals += commands.count { if case .nodeDown = $0 { true } else { false } }
            }
        }
        #expect(proposals == 1)
    }

    @Test("D33: at most a fifth of the nodes are declared down per 30 seconds; others are deferred")
    func downDeclarationsAreRateLimited() {
        var cluster = FailureTests(nodes: 10)
        let all = (4...10 as ClosedRange<UInt64>).map {
            cluster.evidence($0, reporters: [1, 2], silent: [60, 60, 60])
        }
        let evidence = all.reduce(into: [:]) { $0.merge($1) { $1 } }
        var (down, spared) = cluster.decide(evidence)
        #expect(down.count == 2)
        #expect(spared.count == 5)
        // No further node is declared down until the rate limit's window has passed.
        (down, spared) = cluster.decide(evidence, ticks: 500)
        #expect(down.isEmpty && spared.isEmpty)
        (down, spared) = cluster.decide(evidence, ticks: 200)
        #expect(down.count == 2)
    }

    @Test("D82: one whole zone may exceed the rate limit, unless it is the leader's", arguments: 0..<12)
    func oneZoneIsExemptFromLimit(seed: Int) {
        var random = SplitMix64(seed: UInt64(seed))
        var cluster = FailureTests(nodes: 1)
        for node in 2...12 { cluster.plane.join(store: node, zone: ["c", "", "b"][node % 3]) }
        // The remainder identifies a zone. The leader's is 1.
        let zones: [UInt64] = [[0], [2], [1], [0, 2], [0, 1, 2], [1, 2]][seed % 6]
        let failed = (2...12 as ClosedRange<UInt64>).filter { zones.contains($0 % 3) }
        var down: [UInt64] = []
        for node in failed.shuffled(using: &random) {
            down += cluster.decide(cluster.evidence(node, reporters: [], silent: [120, 120])).down.keys
        }
        if seed % 6 < 2 { #expect(down.sorted() == failed) }
        if zones == [1] { #expect(down.count == 2) }
        #expect([0, 2].contains { zone in down.count { $0 % 3 != zone } <= 2 })
    }

    @Test("A node that has recovered no longer counts toward the rate limit")
    mutating func recoveredNodeDoesNotCountTowardLimit() {
        #expect(decide(evidence(3, reporters: [1, 2], silent: [40, 40])).down == [3: .unreachable])
        #expect(decide(evidence(2, reporters: [1], silent: [120, 120])).spared == [2])
        plane.join(node: 3, store: 3, last: plane.instance(3).incarnation.rawValue)
        #expect(decide([:], ticks: 50).down.isEmpty)
        #expect(decide(evidence(2, reporters: [1, 3], silent: [40, 40])).down == [2: .unreachable])
    }

    @Test("With failure detection disabled, only an operator declares nodes down")
    mutating func disabledDetectionDeclaresNoNodeDown() {
        var settings = Controller.Settings()
        settings.failureDetection = nil
        controller = Controller(me: plane.instance(1).replica, settings: settings)
        #expect(decide(evidence(3, reporters: [1, 2], silent: [900, 900])).down.isEmpty)
    }
}
