import ApusBase
import Testing

@testable import ApusClusterCore

/// Tests the liveness evidence that voters collect from heartbeats.
@Suite("Heartbeats") struct HeartbeatTests {
    private var voterGroup: InMemoryVoterGroup
    private var clients: [ControlClient] = []
    private let leader: Int

    init() throws {
        var voterGroup = try InMemoryVoterGroup()
        for index in 0..<3 {
            clients.append(
                try ControlClientTests.bringUp(
                    &voterGroup, InMemoryVoterGroup.registration(node: index, store: index + 1),
                    at: InMemoryVoterGroup.peer(index)))
        }
        leader = voterGroup.elect()
        self.voterGroup = voterGroup
        run(ticks: 30)
    }

    private mutating func run(ticks: Int, silent: Set<Int> = [], paused: Set<Int> = []) {
        for _ in 0..<ticks {
            for index in 0..<3 where !paused.contains(index) {
                voterGroup.handle(.tick, at: index)
                guard !silent.contains(index) else { continue }
                clients[index].overdueNodes = voterGroup.servers[index].overdueNodes
                _ = voterGroup.run(
                    clients[index].handle(.tick), of: &clients[index], at: InMemoryVoterGroup.peer(index))
            }
        }
    }

    private var evidence: [NodeID: Evidence] { voterGroup.servers[leader].evidence() }

    @Test("A node that sends heartbeats is not suspected")
    func nodeThatSendsHeartbeatsIsNotSuspected() { #expect(evidence.isEmpty) }

    @Test("Both other voters observe a node's missing heartbeats")
    mutating func aSilentNodeIsSilentAtEveryVoter() {
        let victim = (leader + 1) % 3
        run(ticks: 40, silent: [victim])
        let found = evidence[InMemoryVoterGroup.node(victim)]
        #expect(evidence.count == 1)
        // Expect two observations: the leader's own, and one that the other voter reported in its heartbeats.
        #expect(found?.silentTicks.count == 2)
        #expect(found?.silentTicks.allSatisfy { 30...45 ~= $0 } == true)
        run(ticks: 10)
        #expect(evidence.isEmpty)
    }

    @Test("Complaints apply to one incarnation and expire")
    mutating func complaintsApplyToOneIncarnationAndExpire() throws {
        let (victim, other) = ((leader + 1) % 3, (leader + 2) % 3)
        let map = try #require(voterGroup.servers[leader].state.map)
        let incarnation = try #require(map[InMemoryVoterGroup.node(victim)]).incarnation
        clients[other].unreachableNodes = [
            .init(node: InMemoryVoterGroup.node(victim), incarnation: incarnation)
        ]
        run(ticks: 20, silent: [victim])
        #expect(evidence[InMemoryVoterGroup.node(victim)]?.reporters == [InMemoryVoterGroup.node(other)])
        clients[other].unreachableNodes[0].incarnation = Incarnation(rawValue: incarnation.rawValue - 1)
        run(ticks: 10, silent: [victim])
        #expect(evidence[InMemoryVoterGroup.node(victim)]?.reporters == [])
        clients[other].unreachableNodes[0].incarnation = incarnation
        run(ticks: 10, silent: [victim])
        // Stop the other node's heartbeats too, so that its report about `victim` expires.
        run(ticks: 60, silent: [victim, other])
        #expect(evidence[InMemoryVoterGroup.node(victim)]?.reporters == [])
        #expect(evidence[InMemoryVoterGroup.node(victim)]?.silentTicks.count == 1)
    }

    @Test("D33: a voter does not count its own pause as silence of other nodes")
    mutating func ownPauseIsNotPeerSilence() {
        run(ticks: 200, paused: [leader])
        run(ticks: 3, silent: [(leader + 1) % 3])
        #expect(evidence.isEmpty)
    }

    @Test("D34 D35: a leaving or persistently unhealthy node is unfit, and a blocked node is silent")
    mutating func unhealthyNodeIsUnfit() {
        let (sick, leaving) = ((leader + 1) % 3, (leader + 2) % 3)
        clients[sick].condition = .init(health: 6)
        run(ticks: 190)
        #expect(voterGroup.servers[leader].unfitNodes.isEmpty)
        clients[leaving].condition.isLeaving = true
        run(ticks: 20)
        #expect(
            voterGroup.servers[leader].unfitNodes == [
                InMemoryVoterGroup.node(sick), InMemoryVoterGroup.node(leaving),
            ])
        clients[sick].condition.health = 5
        run(ticks: 10)
        #expect(voterGroup.servers[leader].unfitNodes == [InMemoryVoterGroup.node(leaving)])
        clients[sick].isStalled = true
        run(ticks: 30)
        #expect(evidence.keys.map { $0 } == [InMemoryVoterGroup.node(sick)])
    }

    @Test("A node cannot report for another node or a later incarnation")
    mutating func nodeCannotActForAnotherNodeOrLaterIncarnation() throws {
        let (victim, liar) = ((leader + 1) % 3, (leader + 2) % 3)
        run(ticks: 40, silent: [victim])
        let instance = try #require(clients[victim].instance)
        let forged = ControlRequest(id: 0, body: .heartbeat(Heartbeat(instance: instance)))
        voterGroup.handle(.request(forged, from: InMemoryVoterGroup.peer(liar)), at: leader)
        #expect(evidence[InMemoryVoterGroup.node(victim)] != nil)
        let former = NodeIncarnation(
            node: instance.node, incarnation: Incarnation(rawValue: instance.incarnation.rawValue - 1),
            store: instance.store)
        let late = ControlRequest(id: 0, body: .heartbeat(Heartbeat(instance: former)))
        voterGroup.handle(.request(late, from: InMemoryVoterGroup.peer(victim)), at: leader)
        #expect(evidence[InMemoryVoterGroup.node(victim)] != nil)
        voterGroup.handle(.request(forged, from: InMemoryVoterGroup.peer(victim)), at: leader)
        #expect(evidence[InMemoryVoterGroup.node(victim)] == nil)
    }

    @Test("D35: heartbeats report suspected nodes and nodes disconnected for half a second")
    mutating func heartbeatsReportSuspectedNodes() throws {
        var client = clients[leader]
        let (lost, suspect) = (
            InMemoryVoterGroup.node((leader + 1) % 3), InMemoryVoterGroup.node((leader + 2) % 3)
        )
        let present = try #require(client.map?[suspect]?.incarnation)
        func complaints(ticks: Int, suspects: Incarnation?) -> [NodeID] {
            for _ in 0..<ticks {
                client.observe(
                    silences: [], isLinked: { $0 != lost },
                    seemsDown: { $0 == suspect && $1 == suspects })
                _ = client.handle(.tick)
            }
            return client.unreachableNodes.map(\.node)
        }
        #expect(complaints(ticks: 10, suspects: nil) == [])
        #expect(complaints(ticks: 1, suspects: nil) == [lost])
        #expect(complaints(ticks: 1, suspects: Incarnation(rawValue: present.rawValue + 1)) == [lost])
        #expect(Set(complaints(ticks: 1, suspects: present)) == [lost, suspect])
        // Reconnecting clears the unreachable nodes, and restarts the delay before they are reported again.
        client.observe(silences: [], isLinked: { _ in true }, seemsDown: { _, _ in false })
        #expect(client.unreachableNodes.isEmpty)
        #expect(complaints(ticks: 10, suspects: nil) == [])
    }

    @Test("A departing node notifies the voters immediately")
    mutating func departingNodeNotifiesVotersImmediately() {
        var client = clients[leader]
        while client.isHeartbeatDue { _ = client.handle(.tick) }
        client.condition.isLeaving = true
        #expect(client.isHeartbeatDue)
        _ = client.handle(.tick)
        #expect(!client.isHeartbeatDue)
    }
}
