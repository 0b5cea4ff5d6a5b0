import ApusBase
import TestTiers
import Testing

@testable import ApusClusterCore

@Suite("The planner")
struct PlannerTests {
    #if SYSTEM_TIER
    @Test(
        "Random clusters converge to a balanced placement that respects zones", .systemTier, arguments: 0..<20
    )
    func randomClustersConverge(seed: Int) {
        var random = SplitMix64(seed: UInt64(seed))
        let zones = Int.random(in: 1...4, using: &random)
        let nodes = (0..<Int.random(in: 1...12, using: &random)).map { _ in
            ("z\(Int.random(in: 0..<zones, using: &random))", Int.random(in: 1...3, using: &random))
        }
        var fleet = Fleet(
            nodes, partitions: [16, 64].randomElement(using: &random)!,
            replicationFactor: Int.random(in: 1...3, using: &random), seed: random.next())
        fleet.settle()
        #expect(fleet.placementViolations() == [])
        #expect(fleet.zoneViolations() == 0)
        #expect(fleet.planner.plan(fleet.map).isEmpty)
    }

    @Test("A node failure copies no more replicas than the node held", .systemTier, arguments: [3, 4, 7, 10])
    func nodeFailureCopiesOnlyLostReplicas(nodes: Int) {
        for replicationFactor in 2...min(3, nodes - 1) {
            var fleet = Fleet(nodes: nodes, partitions: 128, replicationFactor: replicationFactor)
            let victim = fleet.map.nodes[nodes / 2].id
            let held = fleet.replicaCount(victim)
            fleet.declareDown(victim)
            let work = fleet.settle()
            #expect(work.copies <= held, "\(nodes) nodes, \(replicationFactor) copies")
            #expect(fleet.placementViolations() == [])
        }
    }

    @Test(
        "A joining node receives about its fair share, and no other replicas move", .systemTier,
        arguments: [1, 2, 3, 5, 9])
    func joiningNodeGetsFairShare(nodes: Int) {
        for replicationFactor in 1...2 {
            var fleet = Fleet(nodes: nodes, partitions: 128, replicationFactor: replicationFactor)
            let before = fleet.map.partitions.map(\.inSync)
            let joined = fleet.join()
            let work = fleet.settle()
            let copies = min(replicationFactor, nodes + 1)
            let share = 128 * copies / (nodes + 1)
            #expect(work.copies <= share + 1, "\(nodes) nodes, \(replicationFactor) copies")
            #expect(fleet.replicaCount(joined) >= share - 1)
            for (old, new) in zip(before, fleet.map.partitions.map(\.inSync)) {
                #expect(new.allSatisfy { old.contains($0) || $0.node == joined })
            }
            #expect(fleet.placementViolations() == [])
        }
    }
    #endif

    @Test("R20: an owner keeps its partition while its log check may be waiting for a failed member")
    func ownerStaysUntilFailedMemberLeaves() throws {
        var fleet = Fleet(nodes: 3, partitions: 1, replicationFactor: 3)
        let id = PartitionID(0)
        let nodes: [NodeState] = fleet.map.partitions[0].targets.compactMap { fleet.map[$0] }
        func nextMoves() -> [Move.Kind] {
            var selection = MoveSelection(fleet.map, limits: fleet.planner.limits)
            selection.select(excluding: [])
            return selection.moves.map(\.kind)
        }
        fleet.declareDown(nodes[2].id)
        // The intended owner has found a newer log on the second node.
        fleet.run([.promote(id, fleet.map.partitions[0].revision, to: nodes[1].instance)])
        let targets = TargetAssignment(partition: id, nodes: [nodes[0].id, nodes[1].id])
        fleet.run([.setTargets([targets], fleet.map.version)])
        #expect(nextMoves().isEmpty)

        let partition: PartitionState = fleet.map.partitions[0]
        fleet.run([.changeInSync(id, partition.epoch, partition.revision, .drop(nodes[2].replica))])
        #expect(nextMoves() == [.promote(nodes[0].instance)])
    }

    @Test("Learners on failed nodes are removed to make room for a new replica")
    func failedLearnersAreRemoved() throws {
        var fleet = Fleet(nodes: 12, partitions: 1)
        let (id, before) = (PartitionID(0), fleet.map.partitions[0])
        let follower = try #require(before.inSync.first { $0.node != before.owner?.node })
        fleet.declareDown(follower.node)
        for node in fleet.map.nodes where !before.includes(node.id) {
            guard !fleet.map.partitions[0].isFull else { break }
            fleet.run([.addLearner(id, fleet.map.partitions[0].revision, node.replica)])
            fleet.declareDown(node.id)
        }
        #expect(fleet.map.isAtRisk(fleet.map.partitions[0]) && fleet.map.partitions[0].isFull)
        fleet.settle()
        #expect(!fleet.map.isAtRisk(fleet.map.partitions[0]))
        #expect(fleet.placementViolations() == [])
    }

    @Test("A drained node has no replicas and can leave, and the other nodes are balanced")
    func drainedNodeHasNoReplicas() {
        var fleet = Fleet(nodes: 5, partitions: 64)
        let drained = fleet.map.nodes[0].id
        let held = fleet.replicaCount(drained)
        fleet.drain(drained)
        let work = fleet.settle()
        #expect(fleet.replicaCount(drained) == 0 && fleet.ownedCount(drained) == 0)
        #expect(work.copies == held && work.removals == held)
        #expect(fleet.placementViolations() == [])
        let voters = fleet.map.voters
        fleet.run([.changeVoters(.addLearner(fleet.map.nodes[1].replica), voters.revision)])
        fleet.run([.changeVoters(.promote(fleet.map.nodes[1].replica), fleet.map.voters.revision)])
        fleet.run([.changeVoters(.remove(fleet.map.nodes[0].replica), fleet.map.voters.revision)])
        fleet.run([.leave(drained, fleet.map.nodes[0].incarnation)])
        #expect(fleet.map.nodes.count == 4 && fleet.planner.plan(fleet.map).isEmpty)
    }

    @Test("Draining moves ownership but keeps replicas that no other node can take")
    func drainKeepsUnmovableReplicas() {
        var fleet = Fleet(nodes: 2, partitions: 16)
        fleet.drain(fleet.map.nodes[1].id)
        let work = fleet.settle()
        #expect(fleet.ownedCount(fleet.map.nodes[1].id) == 0 && fleet.ownedCount(fleet.map.nodes[0].id) == 16)
        #expect(fleet.replicaCount(fleet.map.nodes[1].id) == 16 && work.copies == 0 && work.removals == 0)
    }

    @Test("A down node's replicas are replaced only once it is no longer awaited")
    func awaitedNodeKeepsReplicas() {
        var fleet = Fleet(nodes: 4, partitions: 32)
        let node = fleet.map.nodes[2]
        let held = fleet.replicaCount(node.id)
        fleet.declareDown(node.id)
        fleet.hints.awaitedNodes = [node.id]
        #expect(fleet.settle().copies == 0)
        // The node returns with its data. Its learners catch up, and it later regains ownership.
        fleet.hints.awaitedNodes = []
        fleet.hints.ineligibleOwners = [node.id]
        var returned = fleet
        let registration = Registration(
            cluster: ControlPlane.cluster, node: node.id, store: node.store,
            lastIncarnation: node.incarnation, profile: node.profile, formats: ControlPlane.formats)
        returned.run([.register(registration)])
        returned.run([.confirm(returned.map[node.id]!.instance)])
        let return1 = returned.settle()
        #expect(
            return1.copies == 0 && returned.replicaCount(node.id) == held && returned.ownedCount(node.id) == 0
        )
        returned.hints.ineligibleOwners = []
        #expect(returned.settle().copies == 0)
        #expect(returned.placementViolations() == [])
        #expect(fleet.settle().copies == held)
    }

    @Test("An at-risk partition is repaired rather than moved, and an offline one is unchanged")
    func atRiskPartitionIsRepaired() {
        var fleet = Fleet(nodes: 3, partitions: 16)
        let (one, two) = (fleet.map.nodes[0].id, fleet.map.nodes[1].id)
        fleet.declareDown(one)
        fleet.declareDown(two)
        let targets = fleet.map.partitions.map(\.targets)
        let offline = fleet.map.partitions.indices.filter { fleet.map.isOffline(fleet.map.partitions[$0]) }
        fleet.settle()
        for number in offline {
            #expect(fleet.map.partitions[number].targets == targets[number])
            #expect(fleet.map.partitions[number].owner == nil)
        }
        #expect(!offline.isEmpty && offline.count < 16)
        // No replica is deleted while only one is live.
        #expect(fleet.map.partitions.allSatisfy { $0.inSync.count + $0.learners.count >= 2 })
    }

    @Test("When a zone is added, replicas move until each partition spans both zones")
    func replicasSpreadToNewZone() {
        var fleet = Fleet(
            Array(repeating: ("a", 1), count: 3), partitions: 32, replicationFactor: 2, seed: 4)
        fleet.settle()
        #expect(fleet.placementViolations() == [])
        for _ in 0..<3 { fleet.join(zone: "b") }
        let work = fleet.settle()
        #expect(fleet.zoneViolations() == 0 && fleet.placementViolations() == [])
        #expect(work.copies == 32)
    }

    #if SYSTEM_TIER
    @Test("Above twenty nodes, the scatter width is limited as far as balance allows", .systemTier)
    func scatterWidthIsLimited() {
        func settled(widthMax: Int) -> Fleet {
            var fleet = Fleet(Array(repeating: ("", 1), count: 24), partitions: 512)
            fleet.planner.limits.scatterWidthMax = widthMax
            fleet.planner.limits.promotionsMax = 512
            fleet.planner.limits.transfersPerNodeMax = 64
            fleet.planner.limits.transfersMax = 512
            fleet.settle()
            #expect(fleet.placementViolations() == [])
            return fleet
        }
        #expect(settled(widthMax: .max).scatterWidths().allSatisfy { $0 > 13 })
        var fleet = settled(widthMax: 10)
        func isNarrow() -> Bool {
            let widths = fleet.scatterWidths()
            return widths.reduce(0, +) <= 11 * widths.count && widths.allSatisfy { $0 <= 12 }
        }
        #expect(isNarrow(), "\(fleet.scatterWidths())")
        let victim = fleet.map.nodes[7].id
        let held = fleet.replicaCount(victim)
        fleet.declareDown(victim)
        #expect(fleet.settle().copies <= held)
        fleet.join()
        fleet.settle()
        #expect(isNarrow(), "\(fleet.scatterWidths())")
        #expect(fleet.placementViolations() == [])
    }
    #endif

    @Test("Changing the replication factor adds or removes replicas")
    func replicasFollowReplicationFactor() {
        var fleet = Fleet(nodes: 5, partitions: 32, replicationFactor: 3)
        func change(to factor: Int) {
            let settings = ClusterSettings(replicationFactor: factor, inSyncMin: 1)
            fleet.run([.changeSettings(settings, fleet.map.settingsRevision)])
        }
        change(to: 2)
        let fewer = fleet.settle()
        #expect(fewer.removals == 32 + fewer.copies && fleet.placementViolations() == [])
        change(to: 3)
        #expect(fleet.settle().copies <= 34)
        #expect(fleet.placementViolations() == [])
    }

    @Test("An unhealthy node loses ownership but keeps its replicas")
    func unhealthyNodeLosesOwnership() {
        var fleet = Fleet(nodes: 4, partitions: 32)
        let sick = fleet.map.nodes[1].id
        fleet.hints.ineligibleOwners = [sick]
        let work = fleet.settle()
        #expect(fleet.ownedCount(sick) == 0 && work.copies == 0 && fleet.placementViolations() == [])
    }

    @Test("D32: a stopping node hands over to a recently returned node if no other replica exists")
    func handoverFallsBackToReturnedNode() {
        var fleet = Fleet(nodes: 3, partitions: 32)
        let (ending, returned) = (fleet.map.nodes[1].id, fleet.map.nodes[0].id)
        fleet.hints.ineligibleOwners = [ending, returned]
        fleet.settle()
        #expect(fleet.ownedCount(ending) > 0)
        fleet.hints.unfitNodes = [ending]
        let work = fleet.settle()
        #expect(fleet.ownedCount(ending) == 0 && fleet.ownedCount(returned) > 0 && work.copies == 0)
    }

    @Test("The planner returns an empty plan when no move is possible")
    func planIsEmptyWhenNoMoveIsPossible() {
        var plane = ControlPlane()
        plane.run(ControlPlane.initialization(partitions: 1))
        #expect(Planner().plan(plane.map).moves.isEmpty)
        let instance = plane.instance(1)
        plane.run(.confirm(instance))
        plane.run(.drain(instance.node, instance.incarnation, true))
        #expect(Planner().plan(plane.map).isEmpty)
        plane.declareDown(1)
        #expect(Planner().plan(plane.map).isEmpty)
    }

    @Test("Fair shares follow weights, respect node and zone limits, and redistribute the excess")
    func sharesFollowWeights() {
        func shares(_ weights: [Double], _ zones: [Int], _ copies: Int) -> [Double] {
            FairShares(weights: weights, zones: zones, partitions: 12, replicationFactor: copies)
                .replicasPerNode
        }
        let table: [(weights: [Double], zones: [Int], copies: Int, shares: [Double])] = [
            ([1, 1, 1], [0, 0, 0], 2, [8, 8, 8]),
            ([1, 2, 3], [0, 0, 0], 1, [2, 4, 6]),
            // The first node has half of the total weight, but can hold only one replica of each partition.
            ([4, 1, 1, 2], [0, 0, 0, 0], 2, [12, 3, 3, 6]),
            // Two zones of different sizes each hold one replica of every partition.
            ([1, 1, 1, 1], [0, 1, 1, 1], 2, [12, 4, 4, 4]),
            // With three replicas in two zones, one zone holds two.
            ([1, 1, 1, 1], [0, 0, 1, 1], 3, [9, 9, 9, 9]),
            ([1, 0, 1], [0, 0, 0], 3, [12, 0, 12]),
            ([], [], 2, []),
            ([0], [0], 2, [0]),
        ]
        for (weights, zones, copies, expected) in table {
            #expect(shares(weights, zones, copies) == expected)
        }
    }
}
