import ApusBase
import Testing

@testable import ApusClusterCore

@Suite("The controller")
struct ControllerTests {
    /// A control plane with a controller, initially on node 1, and a mock consensus group that applies every
    /// requested change.
    private struct Cluster {
        var plane: ControlPlane
        var controller: Controller
        var group: Controller.Group
        var decisions: [Controller.Decision] = []
        /// Whether owners comply with handover requests.
        var ownersHandOver = true
        var requestedHandovers: [Handover] = []
        var delayingOwners: Set<NodeID> = []

        init(
            nodes: Int, partitions: Int = 4, settings: ClusterSettings = ClusterSettings(replicationFactor: 2)
        ) {
            plane = ControlPlane(nodes: nodes, partitions: partitions, settings: settings)
            var times = Controller.Settings()
            (times.retryTicks, times.planTicks, times.downGraceTicks, times.stableTicks) = (5, 2, 20, 10)
            (times.handoverTicks, times.handoverDelayTicksMax, times.settleTicks) = (8, 50, 12)
            controller = Controller(me: plane.instance(1).replica, settings: times)
            group = Controller.Group(voters: [plane.instance(1).replica], learners: [])
        }

        /// Ticks the controller and applies its decisions. If `isLost` is true, the decisions are returned
        /// but not applied, as if the proposals were lost.
        @discardableResult
        mutating func tick(_ count: Int = 1, isLost: Bool = false) -> [Controller.Decision] {
            decisions = []
            for _ in 0..<count {
                let new = controller.tick(plane.map, group: group, isLeader: true, delaying: delayingOwners)
                decisions += new
                guard !isLost else { continue }
                for decision in new { perform(decision) }
                catchUp()
            }
            return decisions
        }

        private mutating func perform(_ decision: Controller.Decision) {
            switch decision {
            case .propose(let commands):
                for (command, outcome) in zip(commands, plane.run(commands)) {
                    if case .refused(let refusal) = outcome { Issue.record("\(refusal): \(command)") }
                }
            case .ask(let owner, let handovers):
                #expect(handovers.allSatisfy { plane.map[$0.partition]?.owner?.node == owner })
                requestedHandovers += handovers
                guard ownersHandOver else { break }
                for handover in handovers { #expect(plane.run([handover.command]) == [.accepted]) }
            case .changeVoters(.addLearner(let member)): group.learners.insertSorted(member)
            case .changeVoters(.promote(let member)):
                group.learners.removeAll { $0 == member }
                group.voters.insertSorted(member)
            case .changeVoters(.remove(let member)):
                #expect(member != controller.localReplica, "a leader cannot be removed")
                group.learners.removeAll { $0 == member }
                group.voters.removeAll { $0 == member }
            case .spare(let nodes): Issue.record("no node is suspected, and \(nodes) are spared")
            case .handOver(let voter):
                #expect(group.voters.contains(voter))
                controller = Controller(me: voter, settings: controller.settings)
            }
        }

        /// Simulates the owners, which drop departing replicas and add learners to the in-sync set.
        private mutating func catchUp() {
            for (number, partition) in plane.map.partitions.enumerated() where partition.owner != nil {
                let leaving = plane.map.leavingReplicas(partition)
                if let member = partition.inSync.first(where: leaving.contains) {
                    plane.changeInSync(number, .drop(member))
                } else if let learner = partition.learners.first(where: {
                    plane.map.isLive($0) && !leaving.contains($0)
                }) {
                    plane.changeInSync(number, .add(plane.map[learner.node]!.instance))
                }
            }
        }

        var grantCount: Int {
            decisions.reduce(0) { count, decision in
                guard case .propose(let commands) = decision else { return count }
                return count + commands.count { if case .promote = $0 { true } else { false } }
            }
        }

        var voters: [UInt64] { group.voters.map(\.node.rawValue) }
        func owners() -> [UInt64?] { plane.map.partitions.map { $0.owner?.node.rawValue } }
        var mapMatchesGroup: Bool {
            plane.map.voters.voters == group.voters && plane.map.voters.learners == group.learners
        }
    }

    @Test("A failed node's partitions are distributed among in-sync replicas in one entry")
    func failoverUsesOneEntry() {
        var cluster = Cluster(nodes: 3, settings: ClusterSettings(replicationFactor: 3, inSyncMin: 1))
        cluster.tick(100)
        #expect(cluster.plane.map.partitions.allSatisfy { $0.inSync.count == 3 && $0.owner != nil })
        cluster.plane.declareDown(1)
        let orphans = cluster.owners().count { $0 == nil }
        #expect(orphans > 0)
        guard case .propose(let commands)? = cluster.tick().first else {
            Issue.record("nothing is proposed")
            return
        }
        #expect(commands.count == orphans)
        #expect(cluster.owners().allSatisfy { $0 != nil && $0 != 1 })
        #expect(Set(cluster.owners()).count == 2)
    }

    @Test("Moves continue after each change of the map, without waiting for the planning interval")
    func movesDoNotWaitForPlanningInterval() {
        var cluster = Cluster(nodes: 3, partitions: 16)
        var settings = cluster.controller.settings
        settings.planTicks = 1_000
        cluster.controller = Controller(me: cluster.controller.localReplica, settings: settings)
        cluster.tick(100)
        #expect(cluster.plane.map.partitions.allSatisfy { $0.inSync.count == 2 && $0.learners.isEmpty })
        #expect(cluster.tick(10).isEmpty)
    }

    @Test("An owner that waits for long steps gets more time, up to a limit")
    func longStepsExtendHandover() {
        var cluster = Cluster(nodes: 3)
        cluster.tick(100)
        let second = cluster.plane.instance(2)
        (cluster.ownersHandOver, cluster.delayingOwners) = (false, [second.node])
        let before = cluster.owners()
        #expect(cluster.plane.run([.drain(second.node, second.incarnation, true)]) == [.accepted])
        cluster.tick(50)
        #expect(cluster.owners() == before)
        cluster.tick(20)
        #expect(before.contains(2) && !cluster.owners().contains(2))
    }

    @Test("A live owner is asked to hand over, and is replaced if it misses the deadline")
    func missedHandoverReplacesOwner() throws {
        for obey in [true, false] {
            var cluster = Cluster(nodes: 3)
            cluster.tick(100)
            cluster.requestedHandovers = []
            cluster.ownersHandOver = obey
            let before = cluster.plane.map
            let owned = before.partitions.count { $0.owner?.node == NodeID(rawValue: 2) }
            #expect(owned > 0)
            let second = cluster.plane.instance(2)
            let drained = cluster.plane.run([.drain(second.node, second.incarnation, true)])
            #expect(drained == [.accepted])
            var granted = 0
            // Tick until just before the handover timeout. The controller must not force an ownership change
            // yet.
            for _ in 0..<8 {
                cluster.tick()
                granted += cluster.grantCount
            }
            #expect(granted == 0)
            #expect(Set(cluster.requestedHandovers.map(\.partition)).count == owned)
            for handover in cluster.requestedHandovers {
                let entry = try #require(before[handover.partition])
                #expect(entry.owner?.node == NodeID(rawValue: 2))
                #expect(handover.epoch == entry.epoch)
                #expect(handover.successor.node != NodeID(rawValue: 2))
            }
            let left = cluster.plane.map.partitions.count { $0.owner?.node == second.node }
            #expect((left == 0) == obey)
            // No handover is requested twice.
            let count = cluster.requestedHandovers.count
            for _ in 0..<12 {
                cluster.tick()
                granted += cluster.grantCount
            }
            #expect(cluster.requestedHandovers.count == count)
            #expect(granted == (obey ? 0 : owned))
            #expect(cluster.plane.map.partitions.allSatisfy { $0.owner?.node != NodeID(rawValue: 2) })
        }
    }

    @Test("A proposal is repeated only after its retry timeout")
    func proposalIsRepeatedAfterTimeout() {
        var cluster = Cluster(nodes: 1, partitions: 2)
        #expect(cluster.controller.tick(cluster.plane.map, group: cluster.group, isLeader: false).isEmpty)
        cluster.tick(isLost: true)
        #expect(cluster.grantCount == 2)
        cluster.tick(4, isLost: true)
        #expect(cluster.grantCount == 0)
        cluster.tick(isLost: true)
        #expect(cluster.grantCount == 2)
        // Give partition 0 an owner, and then restart that owner. The controller must propose an owner only
        // for partition 0, because its proposal for the other partition has not timed out.
        cluster.plane.promote(0, to: 1)
        cluster.plane.join(store: 1, last: 1)
        cluster.tick(isLost: true)
        #expect(cluster.grantCount == 1)
    }

    @Test("R4: ownership is never granted outside the in-sync set")
    func ownershipStaysWithinInSyncSet() {
        var cluster = Cluster(nodes: 3)
        cluster.tick(50)
        for node in 1...3 { cluster.plane.declareDown(UInt64(node)) }
        cluster.tick(50)
        #expect(cluster.grantCount == 0)
        cluster.plane.join(store: 2, last: 1)
        cluster.tick()
        for (number, owner) in cluster.owners().enumerated() {
            let isHeld = cluster.plane.partition(number).inSync.includes(NodeID(rawValue: 2))
            #expect(owner == (isHeld ? 2 : nil))
        }
    }

    @Test("The placement plan runs to completion, but only after all partitions have owners")
    func placementWaitsForOwners() {
        var cluster = Cluster(nodes: 3, partitions: 8)
        let first = cluster.tick(2, isLost: true)
        #expect(first.count == 2, "the grants, and a learner of the group: \(first)")
        cluster.tick(200)
        #expect(cluster.plane.map.partitions.allSatisfy { $0.inSync.count == 2 && $0.learners.isEmpty })
        #expect(Set(cluster.owners()).count == 3)
        #expect(cluster.tick(100).isEmpty)
    }

    @Test("D32: a returning node regains ownership after a delay that doubles with each failure")
    func flappingDoublesOwnershipDelay() {
        var cluster = Cluster(nodes: 2, partitions: 8)
        cluster.tick(100)
        #expect(cluster.owners().contains(2))
        var waits: [Int] = []
        for instance in 1...3 {
            cluster.plane.declareDown(2)
            cluster.tick(3)
            #expect(cluster.owners().allSatisfy { $0 == 1 })
            cluster.plane.join(store: 2, last: UInt32(instance))
            var ticks = 0
            while !cluster.owners().contains(2), ticks < 1_000 {
                cluster.tick()
                ticks += 1
            }
            waits.append(ticks)
            cluster.tick(5)
        }
        #expect(waits[0] >= 10 && waits[1] >= 20 && waits[2] >= 40 && waits[2] < 60, "\(waits)")
    }

    @Test("An absent node's replicas are moved only after a grace period")
    func absentNodeGetsGracePeriod() {
        var cluster = Cluster(nodes: 3, partitions: 8)
        cluster.tick(100)
        cluster.plane.declareDown(3)
        cluster.tick(19)
        #expect(cluster.plane.map.partitions.contains { $0.targets.contains(NodeID(rawValue: 3)) })
        cluster.tick(30)
        #expect(!cluster.plane.map.partitions.contains { $0.targets.contains(NodeID(rawValue: 3)) })
        #expect(cluster.plane.map.partitions.allSatisfy { $0.inSync.count == 2 })
    }

    @Test(
        "The number of voters follows the cluster size and is recorded in the map",
        arguments: [(1, 1), (2, 1), (3, 3), (4, 3), (9, 3), (10, 5), (12, 5)])
    func voterCountFollowsClusterSize(nodes: Int, wanted: Int) {
        var cluster = Cluster(nodes: nodes)
        cluster.tick(60)
        #expect(cluster.group.voters.count == wanted && cluster.group.learners.isEmpty)
        #expect(cluster.mapMatchesGroup)
    }

    @Test("R12: a voter with a replaced disk is removed and rejoins as a learner first")
    func wipedVoterRejoinsAsLearner() {
        var cluster = Cluster(nodes: 3)
        cluster.tick(60)
        cluster.plane.join(node: 2, store: 22)
        var steps: [Controller.Decision] = []
        for _ in 0..<40 {
            steps += cluster.tick().filter { if case .changeVoters = $0 { true } else { false } }
        }
        let former = ReplicaID(node: NodeID(rawValue: 2), store: ControlPlane.store(2))
        let fresh = cluster.plane.instance(2).replica
        #expect(
            steps == [.remove(former), .addLearner(fresh), .promote(fresh)].map { .changeVoters($0) })
        #expect(cluster.voters == [1, 2, 3] && cluster.mapMatchesGroup)
    }

    @Test("Voter changes happen one at a time and are retried after a timeout")
    func votersChangeOneAtATime() {
        var cluster = Cluster(nodes: 3, partitions: 1)
        cluster.plane.promote(0, to: 1)
        func changes(_ ticks: Int) -> Int {
            cluster.tick(ticks, isLost: true).count { if case .changeVoters = $0 { true } else { false } }
        }
        #expect(changes(1) == 1)
        #expect(changes(4) == 0)
        #expect(changes(1) == 1)
    }

    @Test("An absent voter is removed only after its replacement has been added")
    func absentVoterIsReplaced() {
        var cluster = Cluster(nodes: 4)
        cluster.tick(60)
        #expect(cluster.voters == [1, 2, 3])
        cluster.plane.declareDown(2)
        cluster.tick(15)
        #expect(cluster.voters == [1, 2, 3])
        var sizes: Set<Int> = []
        for _ in 0..<60 {
            cluster.tick()
            sizes.insert(cluster.group.voters.count)
        }
        #expect(cluster.voters == [1, 3, 4] && sizes == [3, 4] && cluster.mapMatchesGroup)
    }

    @Test("An absent voter is kept if no node can replace it")
    func irreplaceableVoterIsKept() {
        var cluster = Cluster(nodes: 3)
        cluster.tick(60)
        cluster.plane.declareDown(3)
        cluster.tick(200)
        #expect(cluster.voters == [1, 2, 3])
    }

    @Test("A draining node stops being a voter, even if it is the leader")
    func drainingNodeStopsVoting() {
        var cluster = Cluster(nodes: 4)
        cluster.tick(60)
        let one = cluster.plane.instance(1)
        cluster.plane.run(.drain(one.node, one.incarnation, true))
        cluster.tick(200)
        #expect(
            cluster.voters == [2, 3, 4] && cluster.mapMatchesGroup
                && cluster.controller.localReplica.node != one.node)
        cluster.plane.run(.drain(one.node, one.incarnation, false))
        cluster.tick(100)
        #expect(cluster.voters == [2, 3, 4])
    }

    @Test("Lowering the voter target removes voters")
    func lowerVoterTargetRemovesVoters() {
        var cluster = Cluster(nodes: 5, settings: ClusterSettings(replicationFactor: 2, voterTarget: 5))
        cluster.tick(60)
        #expect(cluster.group.voters.count == 5)
        cluster.plane.run(
            .changeSettings(ClusterSettings(replicationFactor: 2, voterTarget: 3), Revision(rawValue: 0)))
        cluster.tick(60)
        #expect(cluster.group.voters.count == 3 && cluster.mapMatchesGroup)
    }

    @Test("Voters are spread across zones")
    func votersAreSpreadAcrossZones() {
        var cluster = Cluster(nodes: 1)
        for (number, zone) in ["", "", "a", "b"].enumerated() {
            cluster.plane.join(store: number + 2, zone: zone)
        }
        cluster.tick(60)
        #expect(cluster.voters == [1, 4, 5])
    }

    @Test("Voters move to new zones one at a time, and then remain stable")
    func votersMoveToNewZones() {
        var cluster = Cluster(nodes: 1)
        for (number, zone) in ["", "a"].enumerated() { cluster.plane.join(store: number + 2, zone: zone) }
        cluster.tick(60)
        #expect(cluster.voters == [1, 2, 3])
        for (number, zone) in ["a", "b", "b"].enumerated() {
            cluster.plane.join(store: number + 4, zone: zone)
        }
        var steps: [Controller.Decision] = []
        for _ in 0..<200 {
            steps += cluster.tick().filter { if case .changeVoters = $0 { true } else { false } }
        }
        let (two, five) = (cluster.plane.instance(2).replica, cluster.plane.instance(5).replica)
        #expect(steps == [.addLearner(five), .promote(five), .remove(two)].map { .changeVoters($0) })
        #expect(cluster.voters == [1, 3, 5] && cluster.mapMatchesGroup)
        // Voters are not rebalanced until a voter that is down returns or is replaced.
        cluster.plane.declareDown(5)
        cluster.tick(15)
        #expect(cluster.voters == [1, 3, 5])
    }

    /// Returns a balanced cluster whose node `n` is in zone `n % 3`.
    private func zonedCluster(nodes: Int, partitions: Int) -> Cluster {
        var cluster = Cluster(nodes: 1, partitions: partitions)
        for node in 2...nodes { cluster.plane.join(store: node, zone: Self.zone(node)) }
        cluster.tick(120)
        return cluster
    }

    private static func zone(_ node: Int) -> String { ["c", "", "b"][node % 3] }

    @Test("D83: five voters return to a zone that was lost", arguments: [2, 3])
    func votersReturnToLostZone(firstLost: Int) {
        var cluster = zonedCluster(nodes: 12, partitions: 4)
        func votersByZone() -> [Int] {
            (0..<3).map { zone in cluster.voters.count { $0 % 3 == zone } }.sorted()
        }
        let lost = stride(from: firstLost, through: 12, by: 3)
        var seen = [votersByZone()]
        for node in lost { cluster.plane.declareDown(UInt64(node)) }
        cluster.tick(80)
        seen.append(votersByZone())
        for node in lost { cluster.plane.join(store: node, last: 1, zone: Self.zone(node)) }
        var sizes: Set<Int> = []
        for _ in 0..<80 {
            cluster.tick()
            sizes.insert(cluster.voters.count)
        }
        #expect(seen + [votersByZone()] == [[1, 2, 2], [0, 2, 3], [1, 2, 2]])
        #expect(sizes == [4, 5] && cluster.mapMatchesGroup && cluster.group.learners.isEmpty)
    }

    @Test("D84: nodes that join in quick succession receive each replica once")
    func successiveJoinsMoveReplicasOnce() {
        var cluster = zonedCluster(nodes: 3, partitions: 32)
        var decisions: [Controller.Decision] = []
        for node in 4...9 {
            cluster.plane.join(store: node, zone: Self.zone(node))
            decisions += cluster.tick(10)
        }
        decisions += cluster.tick(100)
        var copies = 0
        for case .propose(let commands) in decisions { for case .addLearner in commands { copies += 1 } }
        let onNewNodes = cluster.plane.map.partitions.flatMap(\.inSync).count { $0.node.rawValue > 3 }
        #expect(copies == onNewNodes)
        #expect(onNewNodes >= 36)
    }

    @Test("D84: a flapping node does not prevent rebalancing")
    func flappingNodeDoesNotPostponeBalancing() {
        var cluster = zonedCluster(nodes: 4, partitions: 16)
        cluster.plane.join(store: 5, zone: Self.zone(5))
        for incarnation in 1...12 as ClosedRange<UInt32> {
            cluster.plane.declareDown(4)
            cluster.tick()
            cluster.plane.join(store: 4, last: incarnation, zone: Self.zone(4))
            cluster.tick(5)
        }
        #expect(cluster.plane.map.partitions.contains { $0.inSync.includes(NodeID(rawValue: 5)) })
    }
}
