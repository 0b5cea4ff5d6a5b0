import ApusBase
import ApusProtocol
import Testing

@testable import ApusTransport

@Suite("Client request routing") struct RoutingCoreTests {
    @Test("A60: a request goes to its actor's owner, and through another node until there is a connection")
    func requestGoesToOwner() throws {
        var (harness, first) = try RoutingHarness.connectedToFirst()
        let mine = harness.request(try RoutingHarness.actor(in: 0))
        #expect(harness.takeSent(first) == [.request(mine, sequence: 1, epoch: 1)])
        #expect(harness.pendingConnections.isEmpty)
        let passedOn = harness.request(try RoutingHarness.actor(in: 1))
        #expect(harness.takeSent(first) == [.request(passedOn, sequence: 2, epoch: nil)])
        let (second, address) = try harness.nextConnection()
        #expect(address == "n2:1")
        harness.welcome(second)
        // The new connection is not used until its node has identified itself in a map response.
        let early = harness.request(try RoutingHarness.actor(in: 1))
        #expect(harness.takeSent(first) == [.request(early, sequence: 3, epoch: nil)])
        try harness.deliverMap(RoutingHarness.map([], reported: 2), from: second)
        _ = harness.takeSent(second)
        let direct = harness.request(try RoutingHarness.actor(in: 1))
        #expect(harness.takeSent(second) == [.request(direct, sequence: 4, epoch: 1)])
        #expect(harness.takeSent(first).isEmpty)
    }

    @Test("A60: a newer redirect is followed, and a stale one causes a delay and forwarding")
    func onlyNewerRedirectIsFollowed() throws {
        var (harness, first, second) = try RoutingHarness.connectedToBoth()
        func redirect(_ epoch: UInt64, _ revision: UInt64, to owner: UInt64) -> ActorError {
            .redirect(
                to: RoutingMap.Entry(
                    partition: PartitionID(0), epoch: Epoch(rawValue: epoch), revision: revision,
                    owner: NodeID(rawValue: owner)), at: "n\(owner):1")
        }
        let id = harness.request(try RoutingHarness.actor(in: 0))
        #expect(harness.takeSent(first) == [.request(id, sequence: 1, epoch: 1)])
        harness.receive(.error(id: id, redirect(2, 1, to: 2)), from: first)
        #expect(harness.takeSent(second) == [.request(id, sequence: 1, epoch: 2)])
        for (epoch, revision) in [(1, 9), (2, 1)] as [(UInt64, UInt64)] {
            harness.receive(.error(id: id, redirect(epoch, revision, to: 1)), from: second)
            #expect(harness.takeSent(first).isEmpty && harness.takeSent(second).isEmpty)
            harness.advance(.milliseconds(400))
            #expect(
                harness.takeSent(second).filter { $0 != .ping } == [.request(id, sequence: 1, epoch: nil)])
        }
        #expect(harness.replies.isEmpty)
    }

    @Test("A60: after four redirects, a request is forwarded instead")
    func redirectsAreLimited() throws {
        var (harness, first, second) = try RoutingHarness.connectedToBoth()
        let id = harness.request(try RoutingHarness.actor(in: 0))
        var epochs: [UInt64?] = []
        for hop in 0...4 {
            let here = hop % 2 == 0 ? first : second
            guard case .request(id, 1, let epoch)? = harness.takeSent(here).first else {
                Issue.record("hop \(hop) went elsewhere")
                return
            }
            epochs.append(epoch)
            let entry = RoutingMap.Entry(
                partition: PartitionID(0), epoch: Epoch(rawValue: UInt64(hop) + 2), revision: 1,
                owner: NodeID(rawValue: hop % 2 == 0 ? 2 : 1))
            guard hop < 4 else { break }
            harness.receive(.error(id: id, .redirect(to: entry, at: "n:1")), from: here)
        }
        #expect(epochs == [1, 2, 3, 4, nil])
    }

    @Test("A13: after a lost connection requests go to another node at once, in order, with their sequences")
    func requestsFailOverInOrder() throws {
        var (harness, first, second) = try RoutingHarness.connectedToBoth()
        let actor = try RoutingHarness.actor(in: 1)
        let ids = [harness.request(actor), harness.request(actor, .get), harness.request(actor)]
        let subscription = harness.subscribe(actor)
        #expect(harness.takeSent(second).count == 4)
        harness.disconnect(second)
        #expect(
            harness.takeSent(first) == [
                .subscribe(subscription), .request(ids[0], sequence: 1, epoch: nil),
                .request(ids[1], sequence: nil, epoch: nil), .request(ids[2], sequence: 2, epoch: nil),
            ])
        // The client ignores frames from the lost connection, and does not reconnect until the backoff ends.
        harness.receive(.event(id: subscription, name: "e", payload: Payload("1")), from: second)
        #expect(harness.deliveredEvents.isEmpty && harness.pendingConnections.isEmpty)
        harness.receive(.event(id: subscription, name: "e", payload: Payload("2")), from: first)
        #expect(harness.deliveredEvents == ["2"])
        #expect(harness.core.status == .connected)
        harness.advance(.seconds(1))
        _ = harness.request(actor)
        #expect(try harness.nextConnection().address == "n2:1")
    }

    @Test(
        "A13: a call fails after five lost connections, but a waiting request keeps retrying")
    func callFailsAfterFiveLostConnections() throws {
        var harness = RoutingHarness(["n1:1"])
        harness.connect()
        let limit = harness.core.settings.connectionLossesMax
        _ = harness.request(counter("a"), .call(action: "x", input: .null))
        _ = harness.request(counter("a"), .request(queue: "q", body: .null, timeoutMillis: nil))
        for _ in 1...limit {
            #expect(harness.replies.isEmpty)
            let link = try harness.nextConnection().link
            harness.welcome(link)
            let asked = harness.takeSent(link).filter { if case .request = $0 { true } else { false } }
            #expect(asked.count == 2)
            harness.disconnect(link)
            while harness.pendingConnections.isEmpty { harness.advance(.milliseconds(10)) }
        }
        #expect(harness.replies.count == 1)
        guard case .failure(.actor(let error))? = harness.replies.first else { return #expect(Bool(false)) }
        #expect(error.code == "outcome_unknown")
    }

    @Test("A13: acknowledgements never cover a request that is pending on another node")
    func pendingRequestIsNotAcknowledged() throws {
        var (harness, first, second) = try RoutingHarness.connectedToBoth()
        let open = harness.request(try RoutingHarness.actor(in: 1))
        let done = harness.request(try RoutingHarness.actor(in: 0))
        harness.receive(.reply(id: done, .destroyed), from: first)
        #expect(harness.core.ledger.acknowledgedSequence == 0)
        harness.disconnect(second)
        #expect(harness.core.ledger.acknowledgedSequence == 0)
        harness.receive(.reply(id: open, .destroyed), from: first)
        #expect(harness.core.ledger.acknowledgedSequence == 2)
    }

    @Test("A7: a stopping node gets no new requests, and rejected ones are resent immediately")
    func stoppingNodeGetsNoRequests() throws {
        var (harness, first, second) = try RoutingHarness.connectedToBoth()
        let actor = try RoutingHarness.actor(in: 1)
        let (refused, answered) = (harness.request(actor), harness.request(actor))
        harness.receive(.error(id: refused, .stopping), from: second)
        _ = harness.takeSent(second)
        #expect(harness.takeSent(first) == [.request(refused, sequence: 1, epoch: nil)])
        let later = harness.request(actor)
        #expect(harness.takeSent(first) == [.request(later, sequence: 3, epoch: nil)])
        harness.receive(.reply(id: answered, .destroyed), from: second)
        #expect(harness.replies == [.success(.destroyed)])
        #expect(harness.takeSent(second).isEmpty)
    }

    @Test("A7: a node that forwarded a request to a stopping node stays in use")
    func forwardingNodeStaysInUse() throws {
        var (harness, first, second) = try RoutingHarness.connectedToBoth()
        try harness.deliverMap(RoutingHarness.map([1, 3], epoch: 2, version: 11), from: first)
        _ = (harness.takeSent(first), harness.takeSent(second))
        let behind = harness.request(try RoutingHarness.actor(in: 1))
        #expect(harness.takeSent(first) == [.request(behind, sequence: 1, epoch: nil)])
        harness.receive(.error(id: behind, .stopping), from: first)
        let mine = harness.request(try RoutingHarness.actor(in: 0))
        #expect(harness.takeSent(first) == [.request(mine, sequence: 2, epoch: 2)])
        // The client retries through the second node, because the `stopping` error may refer to the first
        // node itself.
        harness.advance(.milliseconds(200))
        #expect(harness.takeSent(second) == [.request(behind, sequence: 1, epoch: nil)])
    }

    @Test(
        "A63: a request for a moved or unavailable actor is retried after a delay",
        arguments: [ActorError.moved, .startingInCluster, ActorError("unavailable", "", group: "node")])
    func temporaryErrorIsRetried(_ error: ActorError) throws {
        var (harness, first) = try RoutingHarness.connectedToFirst()
        let actor = try RoutingHarness.actor(in: 0)
        let (id, subscription) = (harness.request(actor), harness.subscribe(actor))
        _ = harness.takeSent(first)
        harness.receive(.error(id: id, error), from: first)
        harness.receive(.error(id: subscription, error), from: first)
        #expect(harness.takeSent(first).isEmpty)
        harness.advance(.seconds(2))
        let again = harness.takeSent(first)
        #expect(again.contains { if case .request(id, 1, _) = $0 { true } else { false } })
        #expect(again.contains(.subscribe(subscription)))
        #expect(harness.replies.isEmpty && harness.failures.isEmpty)
    }

    @Test("A14: an actor's error fails a request or subscription without a retry")
    func actorErrorIsNotRetried() throws {
        var (harness, first) = try RoutingHarness.connectedToFirst()
        let actor = try RoutingHarness.actor(in: 0)
        let (id, subscription) = (harness.request(actor), harness.subscribe(actor))
        harness.receive(.error(id: id, ActorError("no", "")), from: first)
        harness.receive(.error(id: subscription, ActorError("no", "")), from: first)
        #expect(harness.replies == [.failure(.actor(ActorError("no", "")))])
        #expect(harness.failures == [.actor(ActorError("no", ""))])
    }

    @Test("A63: deadlines apply to in-flight, delayed and queued requests")
    func deadlinesApplyInEveryState() throws {
        var (harness, first) = try RoutingHarness.connectedToFirst()
        let actor = try RoutingHarness.actor(in: 0)
        let sent = harness.request(actor, within: .seconds(1))
        let putOff = harness.request(actor, within: .seconds(1))
        harness.receive(.error(id: putOff, .moved), from: first)
        _ = harness.takeSent(first)
        harness.advance(.milliseconds(990))
        #expect(harness.replies.isEmpty)
        harness.advance(.milliseconds(20))
        #expect(harness.replies == [.failure(.timedOut), .failure(.timedOut)])
        #expect(harness.takeSent(first).contains(.cancel(sent)))
        harness.disconnect(first)
        _ = harness.request(actor, within: .seconds(1))
        harness.advance(.milliseconds(1_010))
        #expect(harness.replies.count == 3)
        #expect(harness.core.waitingIDs.isEmpty && harness.core.retryTimes.isEmpty)
    }

    @Test("A60 A63: two stale nodes cause no redirect loop, and the call times out")
    func staleNodesCauseNoRedirectLoop() throws {
        var (harness, first, second) = try RoutingHarness.connectedToBoth()
        try harness.deliverMap(RoutingHarness.map([2, 2], epoch: 5, version: 20), from: first)
        _ = (harness.takeSent(first), harness.takeSent(second))
        let id = harness.request(try RoutingHarness.actor(in: 0), within: .seconds(5))
        // Each node names the other as the owner, in an epoch that the client knows is stale.
        var sent = 0
        while harness.replies.isEmpty {
            for (link, other) in [(first, 2), (second, 1)] as [(ClientLinkID, UInt64)] {
                let requests = harness.takeSent(link).filter {
                    if case .request(id, 1, _) = $0 { true } else { false }
                }
                sent += requests.count
                #expect(requests.count <= 1)
                guard !requests.isEmpty else { continue }
                let entry = RoutingMap.Entry(
                    partition: PartitionID(0), epoch: Epoch(rawValue: 2 + other), revision: 1,
                    owner: NodeID(rawValue: other))
                harness.receive(.error(id: id, .redirect(to: entry, at: "n\(other):1")), from: link)
                #expect(harness.takeSent(first).isEmpty && harness.takeSent(second).isEmpty)
            }
            harness.advance(.milliseconds(10))
        }
        #expect(harness.replies == [.failure(.timedOut)])
        #expect(harness.now <= .milliseconds(5_020))
        // Exponential backoff, capped at one second, limits the number of retries.
        #expect((5...14).contains(sent), "\(sent) times in five seconds")
    }
}
