#if SYSTEM_TIER
import ApusBase
import TestTiers
import Testing

@testable import ApusClusterCore

@Suite("Rebuilding replicas without harm", .systemTier) struct RebuildTests {
    /// Returns reports in which every replica has 100 bytes, and each node has room for `room()` more.
    private func reports(of fleet: Fleet, room: () -> Int) -> [NodeID: NodeReport] {
        var reports: [NodeID: NodeReport] = [:]
        for node in fleet.map.nodes {
            var report = NodeReport()
            report.replicaCount = fleet.replicaCount(node.id)
            report.dataBytes = 100 * report.replicaCount
            report.spareBytes = 100 * room()
            reports[node.id] = report
        }
        return reports
    }

    private func restartNode(at index: Int, in fleet: inout Fleet) {
        let node = fleet.map.nodes[index]
        let registration = Registration(
            cluster: fleet.map.constants.cluster, node: node.id, store: node.store,
            lastIncarnation: node.incarnation, profile: node.profile, formats: fleet.map.constants.formats)
        fleet.run([.register(registration)])
        fleet.run([.confirm(fleet.map.nodes[index].instance)])
    }

    @Test("D112: no node receives a replica that does not fit, and a rebuild resumes with more space")
    func rebuildRespectsSpace() {
        for seed in 0..<16 as Range<UInt64> {
            var random = SplitMix64(seed: seed)
            var fleet = Fleet(nodes: .random(in: 3...5, using: &random), partitions: 16, seed: seed)
            var reports = reports(of: fleet) { .random(in: 0...6, using: &random) }
            let small = fleet.map.nodes[0].id
            let large = (0..<4).filter { !fleet.map.partitions[$0].includes(small) }
            reports[small]?.rejectedPartitions = large.map { PartitionID($0) }
            fleet.hints.space = SpaceLimits(reports, partitionCount: 16)
            fleet.declareDown(fleet.map.nodes[1].id)
            fleet.settle()
            let map = fleet.map
            for (node, report) in reports {
                #expect(fleet.replicaCount(node) <= report.replicaCount + report.spareBytes / 100)
            }
            #expect(!large.contains { map.partitions[$0].includes(small) })
            let atRiskCount = map.partitions.count(where: map.isAtRisk)
            #expect(fleet.hints.space.blockedPartitionCount(in: map) == atRiskCount, "seed \(seed)")
            fleet.hints.space = SpaceLimits()
            fleet.settle()
            #expect(fleet.placementViolations().isEmpty, "seed \(seed)")
        }
    }

    @Test("The warning names exactly the nodes whose loss would block a rebuild", arguments: [0, 5, 9])
    func warningPredictsBlockedRebuild(room: Int) {
        let healthy = Fleet(nodes: 3, partitions: 16)
        let space = SpaceLimits(reports(of: healthy) { room }, partitionCount: 16)
        let blocking = healthy.map.nodes.map(\.id).filter { node in
            var fleet = healthy
            fleet.hints.space = space
            fleet.declareDown(node)
            fleet.settle()
            return fleet.map.partitions.contains(where: fleet.map.isAtRisk)
        }
        #expect(space.irreplaceableNodes(in: healthy.map) == blocking)
    }

    @Test("D113: a node that returns during a rebuild keeps the replicas that are not rebuilt yet")
    func returningNodeEndsRebuild() {
        var fleet = Fleet(nodes: 3, partitions: 16)
        let before = fleet.map.partitions.map(\.inSync)
        let node = fleet.map.nodes[2]
        fleet.planner.limits.transfersMax = 0
        fleet.declareDown(node.id)
        fleet.settle()
        restartNode(at: 2, in: &fleet)
        fleet.planner.limits.transfersMax = 64
        fleet.hints.returnedNodes = [node.id]
        let work = fleet.settle()
        #expect(work.copies == 0 && fleet.map.partitions.map(\.inSync) == before)
    }

    @Test("D112: a returning node without spare space keeps its replicas, and rejoins once its records fit")
    func fullNodeRejoins() {
        var fleet = Fleet(nodes: 2, partitions: 4)
        let node = fleet.map.nodes[1].id
        fleet.declareDown(node)
        fleet.settle()
        restartNode(at: 1, in: &fleet)
        var reports = reports(of: fleet) { 0 }
        reports[node]?.rejectedPartitions = [PartitionID(1)]
        fleet.hints.space = SpaceLimits(reports, partitionCount: 4)
        for _ in 0..<2 { fleet.run(fleet.planner.plan(fleet.map, hints: fleet.hints).commands) }
        #expect(fleet.map.partitions.map { $0.targets.contains(node) } == [true, false, true, true])
        #expect(fleet.map.partitions[1].learners.includes(node))
        #expect(fleet.hints.space.blockedPartitionCount(in: fleet.map) == 1)

        reports[node]?.rejectedPartitions = []
        fleet.hints.space = SpaceLimits(reports, partitionCount: 4)
        let work = fleet.settle()
        #expect(work.copies == 0 && !fleet.map.partitions.contains(where: fleet.map.isAtRisk))
    }

    @Test("D111: growth from 3 to 12 nodes marks no sender, unless it alone is slow for a minute")
    func sendersAreNotMarked() {
        var fleet = Fleet(nodes: 3, partitions: 32)
        for _ in 0..<9 { fleet.join() }
        fleet.run(fleet.planner.plan(fleet.map).commands)
        var map = fleet.map
        map.constants.formats = FormatVersions(.current)
        var detector = SlowNodeDetector()
        func change(after ticks: Int, _ senders: [UInt8]) -> Command? {
            let scores = zip(map.nodes.map(\.id), senders + [UInt8](repeating: 0, count: 9))
            for _ in 0..<ticks { detector.tick(map, scores: Dictionary(uniqueKeysWithValues: scores)) }
            return detector.nextChange(in: map)
        }
        #expect(change(after: 1_400, [5, 4, 3]) == nil)
        #expect(change(after: 1_200, [5, 2, 0]) == nil)
        #expect(change(after: 100, [5, 2, 0]) == .markSlow(map.nodes[0].id, true))
    }

    @Test("A node's report matches its golden bytes")
    func reportMatchesGoldenBytes() throws {
        var report = NodeReport()
        report.replicaCount = 2
        report.dataBytes = 3
        report.spareBytes = 4
        report.rejectedPartitions = [PartitionID(5)]
        report.lostPeers = [NodeID(rawValue: 7)]
        report.damagedCount = 8
        report.repairedCount = 9
        report.damagedPartitions = [PartitionID(4)]
        var status = FormatStatus(release: "1", supported: .v6, automatic: .v6)
        status.report = report
        #expect(status.encoded().starts(with: [1, 1, 49, 6, 6, 1, 1, 0, 2, 3, 4, 1, 5, 1, 7, 8, 9, 1, 4]))
        #expect(try FormatStatus.decode(status.encoded()) == status)
    }

    @Test("From format version 7, the SQLite version follows the report")
    func sqliteVersionFollowsReport() throws {
        var status = FormatStatus(release: "1", supported: .v7, automatic: .v7)
        status.report = NodeReport()
        #expect(try FormatStatus.decode(status.encoded()) == status)
        let withoutVersion = status.encoded()
        status.sqliteVersion = "3.9"
        status.report?.setAsideCount = 2
        #expect(status.encoded() == withoutVersion + [3, 51, 46, 57, 2])
        #expect(try FormatStatus.decode(status.encoded()) == status)
    }
}
#endif
