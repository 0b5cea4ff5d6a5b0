import ApusBase
import Testing

@testable import ApusClusterCore

extension ControlPlane {
    /// Creates a cluster with one node for each zone name. No partition is planned yet.
    init(
        zones: [String], partitions: Int = 16, replicationFactor: Int = 2, inSyncMin: Int = 1,
        version: FormatVersion = .v5, then commands: [Command] = []
    ) {
        self.init()
        let constants = ClusterConstants(
            cluster: Self.cluster, ring: HashRing(partitionCount: partitions, seed: (3, 4))!,
            formats: FormatVersions(version))
        let settings = ClusterSettings(replicationFactor: replicationFactor, inSyncMin: inSyncMin)
        run([.initialize(constants, settings, store: Self.store(1), Self.profile(zone: zones[0]))] + commands)
        run(.confirm(instance(1)))
        for zone in zones.dropFirst() { joinCurrentRelease(zone: zone) }
    }

    mutating func joinCurrentRelease(zone: String = "") {
        var registration = Self.registration(store: map.nodes.count + 1, zone: zone)
        registration.formats = map.constants.formats
        run(.confirm(instance(of: run(.register(registration)))))
    }
}

@Suite("Bootstrapping a cluster for several nodes") struct BootstrapTests {
    /// Runs a controller whose proposals and voter changes take effect at once.
    private struct Leader {
        var plane: ControlPlane
        var controller: Controller
        var group: Controller.Group

        init(zones: [String], awaiting count: Int, replicationFactor: Int = 2, hasData: Bool = false) {
            plane = ControlPlane(
                zones: zones, replicationFactor: replicationFactor,
                then: [.awaitNodes(count: count, hasData: hasData)])
            controller = Controller(me: plane.instance(1).replica)
            group = Controller.Group(voters: [plane.instance(1).replica], learners: [])
        }

        /// Creates a cluster whose only node holds `share`.
        init(holding share: RestoreShare) {
            plane = ControlPlane(zones: [""], version: .v10, then: [.awaitShares(share, nodeCount: 1)])
            controller = Controller(me: plane.instance(1).replica)
            group = Controller.Group(voters: [plane.instance(1).replica], learners: [])
        }

        /// Admits the next node with a share, and starts it unless the share is rejected.
        @discardableResult
        mutating func join(holding share: RestoreShare?, starts: Bool = true) -> Outcome {
            var registration = ControlPlane.registration(store: plane.map.nodes.count + 1)
            registration.formats = plane.map.constants.formats
            let outcomes = plane.run([.register(registration), .holdShare(share, registration.store)])
            if starts, outcomes[1] == .accepted { plane.run(.confirm(plane.instance(of: outcomes[0]))) }
            return outcomes[1]
        }

        mutating func run(ticks: Int) throws {
            for _ in 0..<ticks {
                for decision in controller.tick(plane.map, group: group, isLeader: true) {
                    switch decision {
                    case .propose(let commands):
                        let entry = ClusterEntry(time: Timestamp(rawValue: 0), commands: commands)
                        #expect(try ClusterEntry.decode(entry.encoded()) == entry)
                        plane.run(commands)
                        #expect(try ClusterState.decode(plane.state.encoded()) == plane.state)
                    case .changeVoters(.addLearner(let replica)): group.learners.append(replica)
                    case .changeVoters(.promote(let replica)):
                        group.learners.removeAll { $0 == replica }
                        group.voters.append(replica)
                    default: Issue.record("unexpected \(decision)")
                    }
                }
            }
        }

        var isServing: Bool { plane.map.partitions.contains { $0.owner != nil } }
    }

    @Test(
        "R22 R23: empty partitions start on all their replicas, balanced", arguments: 0..<12 as Range<UInt64>)
    func emptyPartitionsStartReplicated(seed: UInt64) throws {
        var random = SplitMix64(seed: seed)
        let count = Int.random(in: 2...6, using: &random)
        let factor = Int.random(in: 1...3, using: &random)
        var leader = Leader(zones: [""], awaiting: count, replicationFactor: factor)
        for _ in 1..<count {
            try leader.run(ticks: Int.random(in: 1...30, using: &random))
            #expect(!leader.isServing && !leader.plane.map.hasCaughtUp(leader.plane.instance(1)))
            leader.plane.joinCurrentRelease()
        }
        for _ in 0..<40 where !leader.isServing { try leader.run(ticks: 1) }
        let map = leader.plane.map
        #expect(map.bootstrap == nil && map.inSyncMin == 1)
        #expect(map.partitions.allSatisfy { $0.inSync.count == min(count, factor) })
        #expect(map.survivesNodeLoss == (count >= 3 && factor >= 2))
        #expect(Planner().plan(map).isEmpty)
        #expect(map.nodes.allSatisfy { map.ownedCounts()[$0.id] ?? 0 >= 16 / count })
        for update in leader.plane.log.updates(after: MapVersion(rawValue: 1), of: map) {
            #expect(try MapUpdate.decode(update.encoded()) == update)
        }
    }

    @Test("R22 R23: restored partitions stay on the first node, and commit only with all replicas")
    func restoredPartitionsWaitForReplicas() throws {
        var leader = Leader(zones: ["", "", ""], awaiting: 3, hasData: true)
        for _ in 0..<40 where !leader.isServing { try leader.run(ticks: 1) }
        for number in leader.plane.map.partitions.indices {
            let map = leader.plane.map
            let partition = leader.plane.partition(number)
            #expect(partition.inSync == [leader.plane.instance(1).replica] && partition.owner != nil)
            #expect(map.inSyncMin == 2 && !map.survivesNodeLoss)
            leader.plane.replicate(number, to: 2)
        }
        #expect(leader.plane.map.bootstrap == nil && leader.plane.map.inSyncMin == 1)
    }

    @Test("A missing node delays the start, and prevents it if a replica would have no node")
    func missingNodeDelaysStart() throws {
        var leader = Leader(zones: [""], awaiting: 3)
        try leader.run(ticks: 700)
        leader.plane.joinCurrentRelease()
        try leader.run(ticks: 590)
        #expect(!leader.isServing)
        try leader.run(ticks: 30)
        #expect(leader.plane.map.partitions.allSatisfy { $0.owner != nil && $0.inSync.count == 2 })
    }

    @Test("R23: a partition that has had an owner keeps its in-sync set")
    func ownedPartitionIsNotPlacedDirectly() throws {
        var leader = Leader(zones: ["", "", ""], awaiting: 3)
        leader.plane.promote(5, to: 1)
        try leader.run(ticks: 30)
        #expect(leader.plane.partition(5).inSync.count == 1 && leader.plane.partition(6).inSync.count == 2)
        #expect(leader.plane.map.inSyncMin == 2)
        let again = Command.placePartitions(
            Planner().targets(leader.plane.map, hints: .init()), leader.plane.map.version)
        #expect(leader.plane.run(again) == .refused(.alreadyInitialized))
        #expect(leader.plane.run(.awaitNodes(count: 3, hasData: false)) == .refused(.alreadyInitialized))
    }

    private func share(_ number: Int, plan: UInt64 = 7) throws -> RestoreShare {
        try #require(RestoreShare(plan: plan, number: number, count: 4))
    }

    @Test("R24: nothing is served until running nodes hold all shares, and then each from its holder")
    func missingShareBlocksStart() throws {
        var leader = Leader(holding: try share(2))
        for number in [1, 3] { leader.join(holding: try share(number)) }
        leader.join(holding: nil)
        // Node 5 is admitted, but never starts.
        leader.join(holding: try share(4), starts: false)
        try leader.run(ticks: 700)
        #expect(
            !leader.isServing && leader.plane.map.shareHolders?.missingShares(in: leader.plane.map) == [4])
        #expect(try ClusterState.decode(leader.plane.state.encoded()) == leader.plane.state)
        #expect(leader.plane.promote(1, to: 1) == .refused(.notInSync))
        #expect(leader.join(holding: try share(3)) == .refused(.invalid))
        #expect(leader.join(holding: try share(4, plan: 8)) == .refused(.invalid))
        #expect(leader.join(holding: try share(4)) == .accepted)
        for _ in 0..<80 where !leader.isServing { try leader.run(ticks: 1) }
        let holders: [UInt64] = [2, 1, 3, 8]
        for (number, partition) in leader.plane.map.partitions.enumerated() {
            let holder: NodeIncarnation = leader.plane.instance(holders[number % 4])
            #expect(partition.inSync == [holder.replica] && partition.owner == holder)
        }
        #expect(leader.join(holding: try share(4)) == .refused(.alreadyInitialized))
    }

    @Test("R24: a disk that joins again holds only its latest share", arguments: [3, nil] as [Int?])
    func repeatedJoinWithdrawsShare(latest: Int?) throws {
        var leader = Leader(holding: try share(1))
        leader.join(holding: try share(2), starts: false)
        leader.plane.run(.holdShare(try latest.map { try share($0) }, ControlPlane.store(2)))
        leader.plane.run(.confirm(leader.plane.instance(2)))
        let map: ClusterMap = leader.plane.map
        #expect(map.shareHolders?.missingShares(in: map) == [2, 3, 4].filter { $0 != latest })
    }

    @Test("A share whose holder has joined but not started is distinguished from an absent share")
    func startingHolderIsWaiting() throws {
        var leader = Leader(holding: try share(1))
        leader.join(holding: try share(3), starts: false)
        let map: ClusterMap = leader.plane.map
        #expect(map.shareHolders?.waitingShares(in: map) == [3])
    }

    @Test("The commands and the stage of a restore in shares have stable bytes, and need format version 10")
    func sharesNeedFormatVersion10() throws {
        let plan: [UInt8] = [7, 0, 0, 0, 0, 0, 0, 0]
        let store: [UInt8] = [0xAA, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0]
        let commands: [Command] = [
            .awaitShares(try share(2), nodeCount: 5), .holdShare(try share(2), ControlPlane.store(1)),
        ]
        let pieces: [[UInt8]] = [[1, 0, 2, 21], plan, [2, 4, 5, 22, 1], plan, [2, 4], store]
        let entry = ClusterEntry(time: Timestamp(rawValue: 0), commands: commands)
        #expect(entry.encoded() == Array(pieces.joined()))
        #expect(try ClusterEntry.decode(entry.encoded()) == entry)
        var writer = ByteWriter()
        Leader(holding: try share(2)).plane.map.bootstrap?.encode(into: &writer)
        let stage: [[UInt8]] = [[3, 4], plan, [4, 0, 1, 1], store, [0, 0]]
        #expect(writer.bytes == Array(stage.joined()))
        var old = ControlPlane(zones: [""], version: .v9)
        #expect(old.run(commands) == [.refused(.invalid), .refused(.alreadyInitialized)])
    }

    @Test("The new commands have stable bytes, and need format version 5")
    func commandsNeedFormatVersion5() {
        let node = NodeID(rawValue: 1)
        let commands: [Command] = [
            .awaitNodes(count: 3, hasData: true),
            .placePartitions([.init(partition: PartitionID(2), nodes: [node])], MapVersion(rawValue: 9)),
            .markSlow(node, true),
        ]
        #expect(
            ClusterEntry(time: Timestamp(rawValue: 0), commands: commands).encoded()
                == [1, 0, 3, 18, 3, 1, 19, 1, 2, 1, 1, 9, 20, 1, 1])
        var old = ControlPlane(nodes: 2)
        #expect(old.run(commands) == [.refused(.invalid), .refused(.alreadyInitialized), .refused(.invalid)])
    }
}
