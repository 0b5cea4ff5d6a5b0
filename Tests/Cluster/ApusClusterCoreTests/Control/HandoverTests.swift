import ApusBase
import Testing

@testable import ApusClusterCore

/// An owner hands over a partition on request, and resumes serving it if the handover fails.
@Suite("Handovers") struct HandoverTests {
    private var voterGroup: InMemoryVoterGroup
    /// The client of the node that owns the partition.
    private var client: ControlClient
    private let owner: Int
    private let partition = PartitionID(0)
    private let successor: NodeIncarnation

    init() throws {
        var voterGroup = try InMemoryVoterGroup()
        var clients: [ControlClient] = []
        for index in 0..<3 {
            clients.append(
                try ControlClientTests.bringUp(
                    &voterGroup, InMemoryVoterGroup.registration(node: index, store: index + 1),
                    at: InMemoryVoterGroup.peer(index)))
        }
        let leader = voterGroup.elect()
        let map = try #require(voterGroup.servers[leader].state.map)
        let entry = try #require(map[partition])
        owner = 0
        successor = try #require(map[InMemoryVoterGroup.node(1)]).instance
        // Make node 1, which has the initial replica, the owner. Then add the successor to the in-sync set.
        let instance = try #require(map[InMemoryVoterGroup.node(0)]).instance
        var commands: [Command] = [.promote(partition, entry.revision, to: instance)]
        Self.run(commands, &voterGroup, leader)
        let owned = try #require(voterGroup.servers[leader].state.map?[partition])
        commands = [.addLearner(partition, owned.revision, successor.replica)]
        Self.run(commands, &voterGroup, leader)
        let learning = try #require(voterGroup.servers[leader].state.map?[partition])
        commands = [.changeInSync(partition, learning.epoch, learning.revision, .add(successor))]
        Self.run(commands, &voterGroup, leader)
        client = clients[0]
        self.voterGroup = voterGroup
        let ready = try #require(voterGroup.servers[leader].state.map?[partition])
        #expect(ready.inSync.count == 2)
        run(ticks: 20)
        #expect(client.map?[partition] == ready)
    }

    private static func run(_ commands: [Command], _ voterGroup: inout InMemoryVoterGroup, _ leader: Int) {
        let request = ControlRequest(id: 1 << 41, body: .commands(commands))
        voterGroup.handle(.request(request, from: InMemoryVoterGroup.peer(2)), at: leader)
    }

    @discardableResult
    private mutating func run(ticks: Int, isCutOff: Bool = false) -> [ControlClient.Effect] {
        var emitted: [ControlClient.Effect] = []
        for _ in 0..<ticks {
            voterGroup.tick()
            let effects = client.handle(.tick)
            emitted +=
                isCutOff ? effects : voterGroup.run(effects, of: &client, at: InMemoryVoterGroup.peer(owner))
        }
        return emitted.filter { if case .handOver = $0 { true } else { false } }
    }

    private func handoverRequest() throws -> Handover {
        let entry = try #require(client.map?[partition])
        return Handover(
            partition: partition, epoch: entry.epoch, revision: entry.revision, successor: successor)
    }

    @Test("A handover is granted when the owner is ready")
    mutating func handoverIsGrantedWhenOwnerIsReady() throws {
        let handoverRequest = try handoverRequest()
        #expect(
            client.handle(.handOver([handoverRequest])) == [
                .handOver(partition, handoverRequest.epoch, .begin)
            ])
        #expect(client.handle(.handOver([handoverRequest])).isEmpty, "asked again")
        #expect(run(ticks: 50).isEmpty)
        let effects = client.handle(.readyToHandOver(partition, handoverRequest.epoch))
        _ = voterGroup.run(effects, of: &client, at: InMemoryVoterGroup.peer(owner))
        #expect(client.handle(.readyToHandOver(partition, handoverRequest.epoch)).isEmpty, "said twice")
        #expect(run(ticks: 60).isEmpty)
        #expect(client.map?[partition]?.owner == successor)
    }

    @Test("A slow handover is escalated and then cancelled")
    mutating func slowHandoverIsEscalatedAndThenCancelled() throws {
        let handoverRequest = try handoverRequest()
        _ = client.handle(.handOver([handoverRequest]))
        #expect(run(ticks: 99).isEmpty)
        #expect(run(ticks: 1) == [.handOver(partition, handoverRequest.epoch, .insist)])
        #expect(run(ticks: 39).isEmpty)
        #expect(run(ticks: 1) == [.handOver(partition, handoverRequest.epoch, .cancel)])
        #expect(client.handle(.readyToHandOver(partition, handoverRequest.epoch)).isEmpty, "too late")
        #expect(run(ticks: 200).isEmpty)
        #expect(client.map?[partition]?.owner == client.instance)
    }

    @Test("Steps can delay a handover, and the leader is notified of the delay")
    mutating func stepsCanDelayHandover() throws {
        let leader = voterGroup.elect()
        let handoverRequest = try handoverRequest()
        _ = client.handle(.handOver([handoverRequest]))
        _ = client.handle(.delayHandover(partition, handoverRequest.epoch, ticks: 300))
        #expect(run(ticks: 299).isEmpty)
        #expect(voterGroup.servers[leader].nodesDelayingHandover == [InMemoryVoterGroup.node(0)])
        #expect(run(ticks: 1) == [.handOver(partition, handoverRequest.epoch, .insist)])
    }

    @Test("An isolated owner cancels its handover")
    mutating func isolatedOwnerCancelsItsHandover() throws {
        let handoverRequest = try handoverRequest()
        _ = client.handle(.handOver([handoverRequest]))
        _ = client.handle(.readyToHandOver(partition, handoverRequest.epoch))
        let emitted = run(ticks: 45, isCutOff: true)
        #expect(emitted == [.handOver(partition, handoverRequest.epoch, .cancel)])
    }

    @Test("A changed map entry cancels the handover")
    mutating func changedMapEntryCancelsHandover() throws {
        let handoverRequest = try handoverRequest()
        _ = client.handle(.handOver([handoverRequest]))
        Self.run(
            [
                .changeInSync(
                    partition, handoverRequest.epoch, handoverRequest.revision, .drop(successor.replica))
            ], &voterGroup,
            voterGroup.elect())
        #expect(run(ticks: 20) == [.handOver(partition, handoverRequest.epoch, .cancel)])
        // A repeated request with the old revision is also ignored.
        #expect(client.handle(.handOver([handoverRequest])).isEmpty)
    }

    @Test("Inapplicable handover requests are ignored")
    mutating func inapplicableHandoverRequestsAreIgnored() throws {
        let handoverRequest = try handoverRequest()
        var foreign = handoverRequest
        foreign.partition = PartitionID(1)
        var later = handoverRequest
        later.epoch = Epoch(rawValue: handoverRequest.epoch.rawValue + 1)
        var own = handoverRequest
        own.successor = try #require(client.instance)
        var unknown = handoverRequest
        unknown.partition = PartitionID(400)
        #expect(client.handle(.handOver([foreign, later, own, unknown])).isEmpty)
    }

    @Test("Handover requests round-trip, and corruption is an error")
    func handoverRequestsRoundTripAndCorruptionIsError() throws {
        let handoverRequest = try handoverRequest()
        let bytes = Handover.encode([handoverRequest, handoverRequest])
        #expect(try Handover.decode(bytes) == [handoverRequest, handoverRequest])
        for count in 0..<bytes.count {
            #expect(throws: (any Error).self) { try Handover.decode(Array(bytes.prefix(count))) }
        }
        #expect(throws: (any Error).self) { try Handover.decode(bytes + [0]) }
    }
}
