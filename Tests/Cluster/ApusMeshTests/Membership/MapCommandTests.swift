import ApusBase
import ApusClusterCore
import ApusProtocol
import Testing

@testable import ApusMesh

@Suite("Partition map commands") struct MapCommandTests {
    /// Returns a cluster of three running nodes. Node 1 owns every partition, and node 2 has in-sync
    /// replicas.
    private func testCluster() async throws -> BootstrappedCluster {
        let testCluster = try BootstrappedCluster()
        let token = try await testCluster.token(uses: 2)
        for number in 2...3 {
            let joiningNode = try testCluster.joiningNode(number)
            _ = try await joiningNode.join("10.0.0.1:7420", with: token)
            try testCluster.control.start(NodeID(rawValue: UInt64(number)))
        }
        for number in 0..<4 { try grant(number, to: 1, in: testCluster) }
        for number in 0..<4 {
            let id = PartitionID(number)
            let instance = try #require(testCluster.control.map?[NodeID(rawValue: 2)]?.instance)
            var partition = try #require(testCluster.control.map?[id])
            testCluster.control.apply([.addLearner(id, partition.revision, instance.replica)])
            partition = try #require(testCluster.control.map?[id])
            testCluster.control.apply([.changeInSync(id, partition.epoch, partition.revision, .add(instance))]
            )
        }
        return testCluster
    }

    private func status(_ map: ClusterMap, _ reports: [UInt64: (inout NodeReport) -> Void]) -> ClusterDocument
    {
        var collected: [NodeID: NodeReport] = [:]
        for (node, fill) in reports { fill(&collected[NodeID(rawValue: node), default: NodeReport()]) }
        var document = ClusterDocument(member: true, message: nil)
        document.fillMapFields(map)
        document.reportRepairProblems(map, reports: collected)
        document.reportDamage(map, reports: collected)
        let offline = PartitionsDocument(map, reports: collected).partitions.count { $0.state == "offline" }
        #expect(document.partitionsOffline == offline)
        return document
    }

    @Test("The status reports a broken link only if another node reaches both ends")
    func silentNodeIsNotBrokenLink() async throws {
        let map = try #require(await testCluster().control.map)
        let losesThird: (inout NodeReport) -> Void = { $0.lostPeers = [NodeID(rawValue: 3)] }
        #expect(status(map, [1: { _ in }, 2: losesThird]).brokenLinks == [[2, 3]])
        let silent = status(map, [1: losesThird, 2: losesThird])
        #expect(silent.brokenLinks == nil)
        #expect(silent.message?.contains("no other node can reach node 3") == true)
    }

    @Test("A drain that leaves too few nodes names the command that lowers the replication factor")
    func drainNamesConfigure() async throws {
        let member = try await testCluster().firstMember
        _ = try await member.perform(.drain, Payload(#"{"node":3}"#))
        await expectError("`apus cluster configure --replication-factor 1`") {
            _ = try await member.perform(.drain, Payload(#"{"node":2}"#))
        }
    }

    @Test("A changed replication factor brings its default in-sync minimum, unless one is given")
    func configureAppliesDefaultMinimum() async throws {
        let testCluster = try await testCluster()
        let steps: [(body: String, factor: Int, minimum: Int)] = [
            (#"{"replicationFactor":3}"#, 3, 2), (#"{"inSyncMin":1}"#, 3, 1), (#"{"voters":5}"#, 3, 1),
            (#"{"replicationFactor":3}"#, 3, 1), (#"{"replicationFactor":2,"inSyncMin":2}"#, 2, 2),
            (#"{"replicationFactor":1}"#, 1, 1), (#"{"replicationFactor":3,"inSyncMin":1}"#, 3, 1),
        ]
        for step in steps {
            _ = try await testCluster.firstMember.perform(.settings, Payload(step.body))
            let settings: ClusterSettings = try #require(testCluster.control.map?.settings)
            #expect(settings.replicationFactor == step.factor, "\(step.body)")
            #expect(settings.inSyncMin == step.minimum, "\(step.body)")
        }
    }

    @Test("A default minimum that would block writes is rejected with the next step")
    func blockingDefaultMinimumIsRejected() async throws {
        let testCluster = try await testCluster()
        let member: ClusterAdministrator = testCluster.firstMember
        _ = try await member.perform(.settings, Payload(#"{"replicationFactor":1}"#))
        for number in 0..<4 {
            let partition: PartitionState = try #require(testCluster.control.map?.partitions[number])
            let drop: InSyncChange = .drop(partition.inSync[1])
            testCluster.control.apply([
                .changeInSync(PartitionID(number), partition.epoch, partition.revision, drop)
            ])
        }
        await expectError("first run `apus cluster configure --replication-factor 2`") {
            _ = try await member.perform(.settings, Payload(#"{"replicationFactor":3}"#))
        }
        #expect(testCluster.control.map?.settings == ClusterSettings(replicationFactor: 1))
    }

    @Test("A partition is offline if all its in-sync replicas are damaged")
    func partitionWithoutIntactReplicaIsOffline() async throws {
        let map = try #require(await testCluster().control.map)
        let damagesFirst: (inout NodeReport) -> Void = {
            $0.damagedCount = 1
            $0.damagedPartitions = [PartitionID(0)]
        }
        #expect(status(map, [1: damagesFirst, 2: { _ in }, 3: damagesFirst]).partitionsOffline == 0)
        #expect(status(map, [1: damagesFirst, 2: damagesFirst]).partitionsOffline == 1)
    }

    private func grant(_ number: Int, to node: UInt64, in testCluster: BootstrappedCluster) throws {
        let map = try #require(testCluster.control.map)
        let instance = try #require(map[NodeID(rawValue: node)]?.instance)
        let command = try #require(map.promotion(of: PartitionID(number), to: instance))
        testCluster.control.apply([command])
    }

    private func run(
        _ testCluster: BootstrappedCluster, _ operation: ClusterOperation, _ request: some Encodable
    ) async throws -> String {
        let answer = try await testCluster.firstMember.perform(
            operation, try ClusterAdministrator.json(request))
        let done: DoneDocument = try ClusterAdministrator.decode(answer)
        return done.message
    }

    @Test("D45: the cluster's description lists slow nodes that are too many to be marked")
    func slowMajorityIsReported() async throws {
        let map = try #require(try await testCluster().control.map)
        var document = ClusterDocument(member: true)
        document.reportSlowMajority(map, scores: [NodeID(rawValue: 1): 8, NodeID(rawValue: 3): 2])
        #expect(document == ClusterDocument(member: true))
        document.reportSlowMajority(map, scores: [NodeID(rawValue: 1): 8, NodeID(rawValue: 3): 3])
        #expect(document.slowNodes == [1, 3] && document.message?.hasPrefix("most nodes are slow") == true)
    }

    @Test("A join and a map command wait for the election of a new leader")
    func commandsWaitForElection() async throws {
        let testCluster = try await testCluster()
        let token = try await testCluster.token(uses: 1)
        testCluster.control.dropProposals(2)
        _ = try await testCluster.joiningNode(4).join("10.0.0.1:7420", with: token)
        #expect(testCluster.control.map?.nodes.count == 4)
        testCluster.control.dropProposals(2)
        _ = try await run(testCluster, .down, ClusterRequest.Down(node: 3))
        #expect(testCluster.control.map?[NodeID(rawValue: 3)]?.isUp == false)
    }

    @Test("The status documents match the partition map")
    func statusDocumentsMatchMap() async throws {
        let testCluster = try await testCluster()
        let cluster: ClusterDocument = try ClusterAdministrator.decode(
            try await testCluster.firstMember.perform(.describe, .null))
        #expect(cluster.member && cluster.node == 1 && cluster.leader == 1 && cluster.founder == true)
        #expect(cluster.nodes == 3 && cluster.nodesUp == 3 && cluster.voters == [1])
        #expect(cluster.partitionsAtRisk == 0 && cluster.partitionsOffline == 0 && cluster.message == nil)
        let nodes: NodesDocument = try ClusterAdministrator.decode(
            try await testCluster.firstMember.perform(.nodes, .null))
        #expect(nodes.nodes.map(\.owns) == [4, 0, 0] && nodes.nodes.map(\.inSync) == [4, 4, 0])
        #expect(nodes.nodes.map(\.consensus) == ["voter", nil, nil])
        #expect(nodes.nodes.map(\.state) == ["up", "up", "up"])
        #expect(nodes.nodes[2].since == "2027-01-15T08:00:00.000Z")
        let partitions: PartitionsDocument = try ClusterAdministrator.decode(
            try await testCluster.firstMember.perform(.partitions, .null))
        #expect(partitions.partitions.map(\.owner) == [1, 1, 1, 1])
        #expect(partitions.partitions.allSatisfy { $0.state == "ok" && $0.inSync == [1, 2] })
    }

    @Test("A single-voter warning appears once the cluster has had time to add voters")
    func warnsAboutSingleVoter() async throws {
        let map = try #require(try await testCluster().control.map)
        let start = try #require(map.nodes.map(\.changedAt).max())
        #expect(map.onlyVoterWarning(at: start + .seconds(30)) == nil)
        #expect(map.onlyVoterWarning(at: start + .seconds(90))?.hasPrefix("node 1 is the only voter") == true)
    }

    @Test("A node declared down loses ownership, and partitions without a live replica are offline")
    func downNodeLosesOwnership() async throws {
        let testCluster = try await testCluster()
        await expectError("node 1 is the only voter") {
            _ = try await run(testCluster, .down, ClusterRequest.Down(node: 1))
        }
        #expect(
            try await run(testCluster, .down, ClusterRequest.Down(node: 1, onlyVoter: true))
                == "node 1 is declared down: other nodes will take over its partitions")
        let map = try #require(testCluster.control.map)
        #expect(map[NodeID(rawValue: 1)]?.liveness == .down)
        // The in-sync set is unchanged, because only an owner can shrink it (R19) and no partition has one.
        #expect(map.partitions.allSatisfy { $0.owner == nil && $0.inSync.map(\.node.rawValue) == [1, 2] })
        #expect(
            try await run(testCluster, .down, ClusterRequest.Down(node: 2))
                .hasPrefix("node 2 is declared down: 4 partitions have no other live in-sync replica"))
        #expect(
            try await run(testCluster, .down, ClusterRequest.Down(node: 2))
                == "node 2 is already declared down")
        await expectError("the cluster has no node 9") {
            _ = try await run(testCluster, .down, ClusterRequest.Down(node: 9))
        }
        let partitions: PartitionsDocument = try ClusterAdministrator.decode(
            try await testCluster.firstMember.perform(.partitions, .null))
        #expect(partitions.partitions.allSatisfy { $0.state == "offline" })
    }

    @Test("R4: promoting an out-of-sync replica requires an offline partition and accepted data loss")
    func stalePromotionRequiresAcceptedLoss() async throws {
        let testCluster = try await testCluster()
        func promote(_ node: UInt64, _ accept: Bool? = nil, partition: UInt32 = 3) async throws -> String {
            try await run(
                testCluster, .promote,
                ClusterRequest.Promote(partition: partition, node: node, acceptDataLoss: accept))
        }
        #expect(try await promote(2) == "node 2 now owns partition 3")
        #expect(testCluster.control.map?[PartitionID(3)]?.owner?.node == NodeID(rawValue: 2))
        #expect(try await promote(2) == "node 2 already owns partition 3")
        await expectError("choose one of 1, 2, or, if none") { _ = try await promote(3) }
        await expectError("no data needs to be lost") { _ = try await promote(3, true) }
        await expectError("numbered 0 to 3") { _ = try await promote(2, partition: 4) }
        await expectError("no node 7") { _ = try await promote(7) }
        for node in [1, 2] as [UInt64] {
            _ = try await run(testCluster, .down, ClusterRequest.Down(node: node, onlyVoter: true))
        }
        await expectError("the node is not up") { _ = try await promote(2) }
        await expectError("with --accept-data-loss") { _ = try await promote(3) }
        #expect(
            try await promote(3, true).hasSuffix(
                "acknowledged records that it was missing are lost, including deletions; "
                    + "it was not a replica, so the partition may now be empty"))
        #expect(testCluster.control.map?[PartitionID(3)]?.dataLossGeneration == 1)
    }

    @Test(
        "A promotion makes the node the first target, so that the controller does not hand the partition back"
    )
    func promotionChangesTargets() async throws {
        let testCluster = try await testCluster()
        for (partition, before, after) in [(0, [1, 2], [2, 1]), (1, [1, 3], [2, 1])]
            as [(UInt32, [UInt64], [UInt64])]
        {
            _ = try await run(testCluster, .move, ClusterRequest.Move(partition: partition, nodes: before))
            let request = ClusterRequest.Promote(partition: partition, node: 2, acceptDataLoss: nil)
            #expect(try await run(testCluster, .promote, request) == "node 2 now owns partition \(partition)")
            #expect(
                testCluster.control.map?[PartitionID(rawValue: partition)]?.targets.map(\.rawValue) == after)
        }
    }

    @Test("A move requires as many distinct running nodes as the replication factor")
    func moveRequiresEnoughNodes() async throws {
        let testCluster = try await testCluster()
        func move(_ nodes: [UInt64]) async throws -> String {
            try await run(testCluster, .move, ClusterRequest.Move(partition: 1, nodes: nodes))
        }
        #expect(try await move([3, 1]).hasPrefix("the replicas of partition 1 are moving to 3, 1"))
        #expect(testCluster.control.map?[PartitionID(1)]?.targets.map(\.rawValue) == [3, 1])
        #expect(try await move([3, 1]).contains("already assigned"))
        for nodes in [[3], [3, 3], [1, 2, 3]] as [[UInt64]] {
            await expectError("specify 2 different nodes") { _ = try await move(nodes) }
        }
        await expectError("no node 8") { _ = try await move([8, 1]) }
        _ = try await run(testCluster, .down, ClusterRequest.Down(node: 3))
        await expectError("node 3 is not up") { _ = try await move([3, 2]) }
    }

    @Test("A command based on a stale map is rebuilt and retried")
    func staleCommandIsRetried() async throws {
        let testCluster = try await testCluster()
        let settings = try #require(testCluster.control.map)
        let proposalsBefore = testCluster.control.proposals.count
        // Advance the map version just before the proposal.
        var wanted = settings.settings
        wanted.voterTarget = 5
        testCluster.control.preemptNextProposal(with: [.changeSettings(wanted, settings.settingsRevision)])
        _ = try await run(testCluster, .move, ClusterRequest.Move(partition: 1, nodes: [3, 1]))
        #expect(testCluster.control.proposals.count == proposalsBefore + 2)
        #expect(testCluster.control.map?[PartitionID(1)]?.targets.map(\.rawValue) == [3, 1])
    }

    @Test("Commands fail and the status is partial when the control plane does not respond")
    func commandsFailWithoutControlPlane() async throws {
        let testCluster = try await testCluster()
        testCluster.control.setUnresponsive()
        await expectError("not reached the control plane") {
            _ = try await run(testCluster, .down, ClusterRequest.Down(node: 2))
        }
        let cluster: ClusterDocument = try ClusterAdministrator.decode(
            try await testCluster.firstMember.perform(.describe, .null))
        #expect(cluster.member && cluster.nodes == nil && cluster.message != nil)
    }

    @Test("Commands on a node that is not yet a member fail with instructions")
    func commandsFailOnNonMember() async throws {
        let testCluster = try BootstrappedCluster()
        let joiningNode = try testCluster.joiningNode(2)
        for operation in [ClusterOperation.nodes, .down, .admit, .createToken] {
            await expectError("apus cluster init") { _ = try await joiningNode.perform(operation, .null) }
        }
        let cluster: ClusterDocument = try ClusterAdministrator.decode(
            try await joiningNode.perform(.describe, .null))
        #expect(!cluster.member && cluster.message?.contains("apus cluster join") == true)
        await expectError("not valid JSON") { _ = try await joiningNode.perform(.join, Payload("[1]")) }
        await expectError("\"seed\"") { _ = try await joiningNode.perform(.join, .null) }
        await expectError("\"partitions\"") {
            _ = try await joiningNode.perform(.initialize, Payload("{\"partitions\":\"many\"}"))
        }
        await expectError("power of two") {
            _ = try await joiningNode.perform(.initialize, Payload(#"{"partitions":5,"nodes":3}"#))
        }
        #expect(joiningNode.directory.membership == nil)
        _ = try await joiningNode.perform(.initialize, Payload(#"{"partitions":8,"nodes":3,"voters":1}"#))
        #expect(joiningNode.directory.membership?.constants.ring.partitionCount == 8)
        await expectError("already") { _ = try await joiningNode.perform(.initialize, .null) }
    }

    @Test("Every rejection has a message that includes a remedy")
    func everyRejectionIncludesRemedy() {
        let instance = NodeIncarnation(
            node: NodeID(rawValue: 7), incarnation: Incarnation(rawValue: 8), store: StoreID(high: 1, low: 2))
        let refusals: [CommandRejection] = [
            .notInitialized, .alreadyInitialized, .otherCluster(ClusterID(high: 1, low: 2)), .oldProgram,
            .invalid, .full, .unknownNode, .unknownPartition, .notUp, .staleIncarnation(instance),
            .staleEpoch(Epoch(rawValue: 1)), .staleRevision(Revision(rawValue: 1)),
            .staleVersion(MapVersion(rawValue: 1)), .rolledBack(held: Incarnation(rawValue: 5)),
            .unknownStore, .storeOfAnotherNode(NodeID(rawValue: 3)), .noOwner, .notInSync, .notLearner,
            .alreadyReplica, .isOwner, .isInSync, .notOffline, .dataLossNotAccepted, .holdsReplicas,
            .isVoter, .lastVoter, .notVoter,
        ]
        for refusal in refusals {
            #expect("\(refusal)".contains(where: ":;".contains) && "\(refusal)".count > 40, "\(refusal)")
        }
        // Check that the messages are distinct, apart from two duplicates among closely related rejections.
        #expect(Set(refusals.map { "\($0)" }).count == refusals.count - 2)
    }

    @Test("The init command returns once the cluster can accept further commands")
    func initReturnsWhenClusterIsReady() async throws {
        let testCluster = try BootstrappedCluster()
        let joiningNode = try testCluster.joiningNode(2, mapTimeout: .seconds(60))
        async let answer = joiningNode.perform(.initialize, Payload(#"{"partitions":4,"nodes":3}"#))
        _ = await joiningNode.membership()
        joiningNode.attach(testCluster.control)
        let document: ClusterDocument = try ClusterAdministrator.decode(try await answer)
        #expect(document.member && document.message == nil)
    }
}
