import ApusCLI
import ApusProtocol
import Foundation
import Testing

@Suite("A cluster as text") struct ClusterTextTests {
    static let now = Instant("2026-11-23T10:00:00.000Z")!

    @Test("A non-member shows advice")
    func aNonMemberShowsAdvice() {
        let document = ClusterDocument(member: false, message: "do this\u{1B}[2J")
        #expect(ClusterText.summaryLines(document, .plain) == ["do this [2J"])
    }

    @Test("The cluster summary lists the leader, nodes and partitions")
    func summaryListsLeaderAndNodes() {
        var document = ClusterDocument(member: true)
        (document.isOutdated, document.nodes, document.nodesUp, document.partitionsOffline) = (true, 3, 3, 0)
        document.partitions = 256
        let outdated = ClusterText.summaryLines(document, .plain)
        #expect(
            outdated.contains("nodes       3, state unknown")
                && outdated.contains("partitions  256, state unknown"))
        document = ClusterDocument(member: true)
        (document.cluster, document.node, document.founder, document.leader) = ("c-1", 1, true, 2)
        (document.voters, document.nodes, document.nodesUp) = ([1, 2, 3], 4, 3)
        (document.replicationFactor, document.mapVersion, document.partitions) = (2, 77, 256)
        (document.partitionsAtRisk, document.partitionsWithoutOwner, document.partitionsOffline) = (3, 0, 1)
        #expect(
            ClusterText.summaryLines(document, .plain) == [
                "cluster     c-1", "this node   1 (issues join tokens)", "leader      node 2",
                "voters      1 2 3", "nodes       4, 3 up", "replicas    2 per partition",
                "partitions  256, 1 offline, 3 under-replicated", "map         version 77",
            ])
        document.bootstrapping = true
        let waiting: String = "partitions  256, 1 offline, 3 waiting for replicas"
        #expect(ClusterText.summaryLines(document, .plain).contains(waiting))
        document.bootstrapping = nil
        (document.partitionsAtRisk, document.partitionsOffline, document.founder) = (0, 0, false)
        document.message = "a hint"
        let lines = ClusterText.summaryLines(document, .plain)
        #expect(lines.contains("partitions  256, all healthy") && lines.contains("this node   1"))
        #expect(lines.last == "a hint")
        document.slowNodes = [3]
        #expect(ClusterText.summaryLines(document, .plain).contains("slow nodes  3"))
        document.slowNodes = [1, 3]
        #expect(ClusterText.summaryLines(document, .plain).contains("partitions  256, all in sync, but slow"))
    }

    @Test("An unfinished upgrade names the nodes of the old release")
    func anUnfinishedUpgradeNamesTheNodesOfTheOldRelease() throws {
        let json = #"""
            {"member":true,"formatVersion":2,"releases":[
            {"node":1,"release":"0.3.0","supportedFormatVersion":3},{"node":2}]}
            """#
        let document = try JSONDecoder().decode(ClusterDocument.self, from: Data(json.utf8))
        #expect(
            ClusterText.summaryLines(document, .plain).map { $0.split(separator: " ").joined(separator: " ") }
                == [
                    "format version 2", "releases node 1: 0.3.0, supports format version 3",
                    "node 2: unknown",
                    "format version 3 requires the new release to run on node 2",
                ])
    }

    @Test("Nodes are printed as a table")
    func nodesAreATable() {
        func node(
            _ number: UInt64, _ state: String, _ consensus: String?, _ gossip: String?, health: UInt8? = 0
        ) -> NodesDocument.Node {
            NodesDocument.Node {
                ($0.node, $0.state, $0.draining) = (number, state, number == 2)
                ($0.since, $0.zone, $0.weight, $0.store) = ("2026-11-23T09:58:30.000Z", "rack-a", 1, "s")
                ($0.meshAddress, $0.clientAddress, $0.incarnation) = ("b:7430", "b:7420", 4)
                ($0.consensus, $0.owns, $0.inSync, $0.health) = (consensus, 128, 256, health)
                ($0.gossip, $0.gossipSince) = (gossip, gossip == "alive" ? "2026-11-23T09:59:55.000Z" : nil)
            }
        }
        #expect(
            ClusterText.nodes(
                NodesDocument(nodes: [
                    node(1, "up", "voter", "self", health: nil), node(2, "down", nil, "unreachable"),
                    node(3, "up", nil, "alive", health: 6), node(4, "up", nil, nil, health: nil),
                ]), now: Self.now, .plain
            ) == [
                "NODE  STATE              FOR  GOSSIP                  FOR  "
                    + "ZONE    CONSENSUS  OWNS  IN SYNC  LEARNING  CLIENTS  MESH",
                "   1  up              1m 30s  (this node)                  "
                    + "rack-a  voter       128      256         0  b:7420   b:7430",
                "   2  down, draining  1m 30s  unreachable                  "
                    + "rack-a              128      256         0  b:7420   b:7430",
                "   3  up              1m 30s  alive, health 6 of 8  5.0 s  "
                    + "rack-a              128      256         0  b:7420   b:7430",
                "   4  up              1m 30s                               "
                    + "rack-a              128      256         0  b:7420   b:7430",
            ])
    }

    static func partition(
        _ number: UInt32, _ state: String, _ owner: UInt64?, losses: UInt32 = 0
    )
        -> PartitionsDocument.Partition
    {
        PartitionsDocument.Partition {
            ($0.partition, $0.state, $0.epoch, $0.owner, $0.inSync) = (number, state, 3, owner, [1, 2])
            ($0.learners, $0.targets, $0.dataLossGeneration) = (number == 1 ? [3] : [], [1, 3], losses)
        }
    }

    @Test("Partitions are printed as a table that can be filtered")
    func partitionsAreATableThatCanBeNarrowed() {
        let document = PartitionsDocument(partitions: [
            Self.partition(0, "ok", 1), Self.partition(1, "unowned", nil),
            Self.partition(2, "ok", 2, losses: 1),
        ])
        #expect(
            ClusterText.partitions(document, .plain) == [
                "PARTITION  STATE    EPOCH  OWNER  IN SYNC  LEARNING  TARGETS",
                "        0  ok           3      1  1 2                1 3",
                "        1  unowned      3      -  1 2      3         1 3",
                "        2  ok           3      2  1 2                1 3      "
                    + "data loss accepted 1 times",
            ])
        #expect(ClusterText.partitions(document, onlyTroubled: true, .plain).count == 2)
        #expect(ClusterText.partitions(document, on: 3, .plain).count == 2)
        #expect(ClusterText.partitions(document, on: 9, .plain) == ["no matching partitions"])
        #expect(
            ClusterText.partitions(
                PartitionsDocument(partitions: [Self.partition(0, "ok", 1)]), onlyTroubled: true, .plain)
                == ["all 1 partitions are ok"])
    }

    @Test("The token list omits secrets")
    func tokensShowNoSecret() {
        let token = TokensDocument.Token(
            id: "00ff", token: "secret", expiresAt: "2026-11-23T11:30:00.000Z", uses: 3, used: 1)
        var over = token
        over.expiresAt = "2026-11-23T09:00:00.000Z"
        #expect(
            ClusterText.tokens(TokensDocument(tokens: [token, over]), now: Self.now, .plain) == [
                "TOKEN  USED  OF  EXPIRES", "00ff      1   3  in 1h 30m", "00ff      1   3  expired",
            ])
        #expect(
            ClusterText.tokens(TokensDocument(tokens: []), now: Self.now, .plain)
                == ["no join tokens"])
    }

    @Test("D29: bootstrapping is rejected if a seed already belongs to a cluster")
    func secondBootstrapIsRejected() {
        let here = NodeLocation(host: "a", port: 1)
        let there = NodeLocation(host: "b", port: 2)
        let (none, member) = (ClusterDocument(member: false), Self.member("c-9"))
        #expect(ClusterText.rejectionReason(for: none, at: here, seeds: []) == nil)
        #expect(ClusterText.rejectionReason(for: none, at: here, seeds: [(there, none)]) == nil)
        let own = ClusterText.rejectionReason(for: member, at: here, seeds: [(there, none)])
        #expect(own?.contains("http://a:1 is already a member of cluster c-9") == true)
        let seed = ClusterText.rejectionReason(for: none, at: here, seeds: [(here, none), (there, member)])
        #expect(seed?.contains("apus cluster join http://b:2 --node http://a:1") == true)
        var single = none
        single.awaitsAdoption = true
        let adoption = ClusterText.rejectionReason(for: none, at: here, seeds: [(there, single)])
        #expect(adoption?.contains("run this command with --node http://b:2") == true)
        var restored = none
        restored.hasData = true
        for first in [none, restored] {
            let reason = ClusterText.rejectionReason(for: first, at: here, seeds: [(there, restored)])
            #expect(reason?.contains("run this command with --node http://b:2") == true)
        }
        #expect(ClusterText.rejectionReason(for: restored, at: here, seeds: [(there, none)]) == nil)
    }

    @Test("R24: bootstrapping accepts only the other shares of the first node's plan")
    func seedsNeedSamePlan() {
        func reason(_ shares: [(plan: String, number: Int)?]) -> String? {
            let nodes: [(NodeLocation, ClusterDocument)] = shares.enumerated().map { index, share in
                var document = ClusterDocument(member: false)
                document.hasData = share != nil
                document.share = share.map { ClusterDocument.Share(plan: $0.plan, number: $0.number) }
                return (NodeLocation(host: "a", port: index + 1), document)
            }
            return ClusterText.rejectionReason(
                for: nodes[0].1, at: nodes[0].0, seeds: Array(nodes.dropFirst()))
        }
        #expect(reason([("a", 2), ("a", 1), nil]) == nil)
        #expect(reason([nil, ("a", 1)])?.contains("run this command with --node http://a:2") == true)
        #expect(reason([("a", 1), ("b", 2)])?.contains("a at http://a:1, and b at http://a:2") == true)
        #expect(reason([("a", 1), ("a", 1)])?.contains("both have share 1") == true)
    }

    @Test("A slow replica that is about to leave does not make a stop safe")
    func bypassedReplicaDoesNotCount() {
        var cluster = Self.member("c")
        cluster.node = 1
        cluster.voters = [1, 2, 3]
        cluster.replicationFactor = 3
        cluster.inSyncMin = 2
        var document = PartitionsDocument(partitions: [.init { $0.inSync = [1, 2, 3] }])
        #expect(ClusterText.reasonNotToStop(cluster, document, others: [2, 3]) == nil)
        document.partitions[0].bypassed = [3]
        #expect(ClusterText.reasonNotToStop(cluster, document, others: [2, 3]) != nil)
    }

    private static func member(_ cluster: String) -> ClusterDocument {
        var document = ClusterDocument(member: true)
        document.cluster = cluster
        return document
    }
}
