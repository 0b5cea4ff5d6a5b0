import ApusBase
import Testing

@testable import ApusClusterCore

@Suite("Node registration") struct ControlClientTests {
    static let peer = InMemoryVoterGroup.peer(0)

    static func client(_ registration: Registration) -> ControlClient {
        ControlClient(registration: registration, voters: InMemoryVoterGroup.peers, seed: 1)
    }

    /// Runs the full registration sequence and returns the registered client.
    static func bringUp(
        _ voterGroup: inout InMemoryVoterGroup, _ registration: Registration, at peer: ControlPeer = peer
    ) throws -> ControlClient {
        var client = client(registration)
        let effect = voterGroup.wait(for: &client, at: peer) {
            if case .persistIncarnation = $0 { true } else { false }
        }
        guard case .persistIncarnation(let instance) = try #require(effect) else { return client }
        let emitted = voterGroup.run(client.handle(.incarnationPersisted), of: &client, at: peer)
        if emitted.contains(.registered(instance)) { return client }
        let registered = voterGroup.wait(for: &client, at: peer) { $0 == .registered(instance) }
        #expect(registered != nil)
        return client
    }

    /// R5, R12, R15: a node must persist its incarnation before confirming it, and must not use it until it
    /// appears in the partition map.
    @Test("An incarnation is persisted before it is confirmed, and then appears in the map")
    func incarnationIsPersistedThenConfirmedThenSeenInMap() throws {
        var voterGroup = try InMemoryVoterGroup()
        var client = Self.client(InMemoryVoterGroup.registration(node: 0, store: 1))
        let effect = voterGroup.wait(for: &client, at: Self.peer) {
            if case .persistIncarnation = $0 { true } else { false }
        }
        guard case .persistIncarnation(let instance) = try #require(effect) else {
            Issue.record("expected the incarnation to be stored")
            return
        }
        #expect(instance.incarnation == Incarnation(rawValue: 2))
        #expect(client.instance == nil)
        // Registration does not proceed until the incarnation is durable.
        for _ in 0..<50 {
            voterGroup.tick()
            let emitted = voterGroup.run(client.handle(.tick), of: &client, at: Self.peer)
            #expect(!emitted.contains(.registered(instance)))
        }
        #expect(voterGroup.servers[voterGroup.elect()].state.map?[instance.node]?.isUp == false)

        var emitted = voterGroup.run(client.handle(.incarnationPersisted), of: &client, at: Self.peer)
        if !emitted.contains(.registered(instance)) {
            emitted +=
                voterGroup.wait(for: &client, at: Self.peer) { $0 == .registered(instance) }.map { [$0] }
                ?? []
        }
        #expect(emitted.contains(.registered(instance)))
        #expect(client.instance == instance)
        #expect(client.map?[instance.node]?.instance == instance)
        #expect(client.map?[instance.node]?.isUp == true)
    }

    @Test(
        "D48: a proposal waits for a slow commit only while its voter responds, and for at most six seconds",
        arguments: [(false, 30), (true, 120)])
    func proposalWaitsWhileVoterResponds(isResponding: Bool, expectedTicks: Int) {
        var requests = ControlRequests(voters: InMemoryVoterGroup.peers, firstID: 1)
        var effects: [ControlClient.Effect] = []
        requests.send(.command(7), .commands([]), &effects)
        var ticks = 0
        while !effects.contains(.unknown(token: 7)), ticks < 1_000 {
            if ticks.isMultiple(of: ControlServer.watchTicks) {
                requests.send(.map, .map(after: MapVersion(rawValue: 0)), &effects)
                if isResponding, case .send(let poll, let voter)? = effects.last {
                    _ = requests.receive(ControlReply(id: poll.id, body: .map([])), voter, &effects)
                }
            }
            requests.tick(&effects)
            ticks += 1
        }
        #expect(ticks == expectedTicks)
    }

    /// A client considers itself isolated only after a prolonged loss of contact with the majority.
    @Test("A node detects the loss of the majority")
    func nodeDetectsLossOfMajority() throws {
        var voterGroup = try InMemoryVoterGroup()
        var client = try Self.bringUp(&voterGroup, InMemoryVoterGroup.registration(node: 0, store: 1))
        func passTicks(_ count: Int, isReceived: Bool) {
            for _ in 0..<count {
                voterGroup.tick()
                let effects = client.handle(.tick)
                if isReceived { _ = voterGroup.run(effects, of: &client, at: Self.peer) }
            }
        }
        passTicks(500, isReceived: true)
        #expect(!client.isIsolated)
        passTicks(150, isReceived: false)
        #expect(!client.isIsolated)
        passTicks(100, isReceived: false)
        #expect(client.isIsolated)
        passTicks(100, isReceived: true)
        #expect(!client.isIsolated)
    }

    struct RejectionCase: Sendable {
        var registration: Registration
        var expectedRejection: CommandRejection
    }

    /// R15, D9: a rolled-back, unknown or foreign store is rejected, and the client stops retrying.
    @Test(
        "A registration with inconsistent disk state is rejected",
        arguments: [
            RejectionCase(
                registration: InMemoryVoterGroup.registration(node: 0, store: 1, last: 1),
                expectedRejection: .rolledBack(held: Incarnation(rawValue: 2))),
            RejectionCase(
                registration: InMemoryVoterGroup.registration(node: 0, store: 9, last: 4),
                expectedRejection: .unknownStore),
            RejectionCase(
                registration: InMemoryVoterGroup.registration(node: 1, store: 1, last: 2),
                expectedRejection: .storeOfAnotherNode(NodeID(rawValue: 1))),
        ])
    func registrationWithInconsistentDiskStateIsRejected(example: RejectionCase) throws {
        var voterGroup = try InMemoryVoterGroup()
        _ = try Self.bringUp(&voterGroup, InMemoryVoterGroup.registration(node: 0, store: 1))
        var client = Self.client(example.registration)
        let peer = ControlPeer(rawValue: try #require(example.registration.node).rawValue)
        let effect = voterGroup.wait(for: &client, at: peer) {
            if case .refused = $0 { true } else { false }
        }
        #expect(effect == .refused(example.expectedRejection))
        for _ in 0..<100 { #expect(client.handle(.tick).isEmpty) }
        #expect(client.instance == nil)
    }

    /// I19: when a second process registers for a node, the first stops as soon as it sees the new map.
    @Test("A superseded incarnation stops")
    func supersededIncarnationStops() throws {
        var voterGroup = try InMemoryVoterGroup()
        var first = try Self.bringUp(&voterGroup, InMemoryVoterGroup.registration(node: 0, store: 1))
        let second = try Self.bringUp(
            &voterGroup, InMemoryVoterGroup.registration(node: 0, store: 1, last: 2))
        let instance = try #require(second.instance)
        #expect(instance.incarnation == Incarnation(rawValue: 3))
        let effect = voterGroup.wait(for: &first, at: Self.peer) {
            if case .refused(.staleIncarnation) = $0 { true } else { false }
        }
        #expect(effect == .refused(.staleIncarnation(instance)))
        #expect(first.instance == nil)
    }

    @Test("An incarnation that was declared down stops")
    func incarnationDeclaredDownStops() throws {
        var voterGroup = try InMemoryVoterGroup()
        var client = try Self.bringUp(&voterGroup, InMemoryVoterGroup.registration(node: 0, store: 1))
        let instance = try #require(client.instance)
        let down = ControlRequest(
            id: 1 << 40, body: .commands([.nodeDown(instance.node, instance.incarnation, .operator)]))
        voterGroup.handle(.request(down, from: InMemoryVoterGroup.peer(2)), at: voterGroup.elect())
        let effect = voterGroup.wait(for: &client, at: Self.peer) {
            if case .refused = $0 { true } else { false }
        }
        #expect(effect == .refused(.staleIncarnation(instance)))
    }

    /// A voter uses the partition map from its own state machine instead of waiting to receive one (R15).
    /// With an outdated map, a leader could count a voter whose disk was rolled back toward its quorum.
    @Test("A voter adopts the map that it has applied locally")
    func voterFollowsItsAppliedState() throws {
        var voterGroup = try InMemoryVoterGroup()
        var client = try Self.bringUp(&voterGroup, InMemoryVoterGroup.registration(node: 0, store: 1))
        let old = try #require(client.map)
        _ = try Self.bringUp(
            &voterGroup, InMemoryVoterGroup.registration(node: 1, store: 2), at: InMemoryVoterGroup.peer(1))
        let applied = try #require(voterGroup.servers[voterGroup.elect()].state.map)
        #expect(applied.version > old.version)
        #expect(client.handle(.applied(applied)) == [.mapChanged])
        #expect(client.map == applied)
        #expect(client.handle(.applied(old)).isEmpty)
        #expect(client.map == applied)

        let instance = try #require(client.instance)
        let down = ControlRequest(
            id: 1 << 40, body: .commands([.nodeDown(instance.node, instance.incarnation, .operator)]))
        voterGroup.handle(.request(down, from: InMemoryVoterGroup.peer(2)), at: voterGroup.elect())
        let over = try #require(voterGroup.servers[voterGroup.elect()].state.map)
        #expect(client.handle(.applied(over)) == [.mapChanged, .refused(.staleIncarnation(instance))])
        #expect(client.instance == nil)
    }

    /// The confirmation response arrives after the map that declares the incarnation down.
    @Test("An incarnation that is already declared down never starts")
    func incarnationDeclaredDownBeforeStartNeverStarts() throws {
        var voterGroup = try InMemoryVoterGroup()
        var client = Self.client(InMemoryVoterGroup.registration(node: 0, store: 1))
        let effect = voterGroup.wait(for: &client, at: Self.peer) {
            if case .persistIncarnation = $0 { true } else { false }
        }
        guard case .persistIncarnation(let instance) = try #require(effect) else {
            Issue.record("expected the incarnation to be stored")
            return
        }
        let confirm = client.handle(.incarnationPersisted)
        guard case .send(let request, let voter) = try #require(confirm.first) else {
            Issue.record("expected a request, but got \(confirm)")
            return
        }
        let leader = voterGroup.elect()
        voterGroup.handle(.request(request, from: Self.peer), at: leader)
        let late = voterGroup.takeReplies().filter { $0.reply.id == request.id }
        let down = ControlRequest(
            id: 1 << 40, body: .commands([.nodeDown(instance.node, instance.incarnation, .operator)]))
        voterGroup.handle(.request(down, from: InMemoryVoterGroup.peer(2)), at: leader)
        let end = voterGroup.servers[leader].state.map?.version
        var version: MapVersion?
        for _ in 0..<100 where version != end {
            voterGroup.tick()
            _ = voterGroup.run(voterGroup.deliver(to: &client, at: Self.peer), of: &client, at: Self.peer)
            _ = voterGroup.run(client.handle(.tick), of: &client, at: Self.peer)
            version = client.map?.version
        }
        #expect(version == end)
        let emitted = late.flatMap { client.handle(.reply($0.reply, from: voter)) }
        #expect(emitted == [.refused(.staleIncarnation(instance))])
        #expect(client.instance == nil)
    }
}
