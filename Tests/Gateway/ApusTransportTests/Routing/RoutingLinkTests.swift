import ApusBase
import ApusProtocol
import Testing

@testable import ApusTransport

@Suite("Client connection management") struct RoutingLinkTests {
    @Test("A60: one reachable seed is enough, and an unresponsive seed does not block the client")
    func oneReachableSeedIsEnough() throws {
        var harness = RoutingHarness(["a:1", "b:1", "c:1"])
        harness.connect()
        let first = try harness.nextConnection()
        harness.disconnect(first.link)
        // After a failed connection, the next seed is tried immediately.
        let second = try harness.nextConnection()
        #expect(second.address != first.address)
        // If the second seed does not respond within 500 ms, the client also tries the third.
        harness.advance(.milliseconds(490))
        #expect(harness.pendingConnections.isEmpty)
        harness.advance(.milliseconds(20))
        let third = try harness.nextConnection()
        #expect(Set([first.address, second.address, third.address]).count == 3)
        let id = harness.request(counter("a"))
        harness.welcome(third.link)
        #expect(harness.takeSent(third.link).contains(.request(id, sequence: 1, epoch: nil)))
        #expect(harness.statuses == [.connecting, .connected])
    }

    @Test("Many clients with the same list do not all begin with its first node")
    func clientsSpreadAcrossSeeds() throws {
        let begun = try (1...40).map { number in
            var harness = RoutingHarness(["a:1", "b:1", "c:1"], session: UInt64(number))
            harness.connect()
            return try harness.nextConnection().address
        }
        #expect(Set(begun).count == 3)
    }

    @Test("A63: when all nodes are down, seeds and map addresses are retried with backoff")
    func outageIsRetriedWithBackoff() throws {
        var (harness, first) = try RoutingHarness.connectedToFirst()
        harness.disconnect(first)
        let ends = [try harness.nextConnection().address]
        #expect(["n2:1", "n3:1"].contains(ends[0]))
        var tried = Set(ends)
        for _ in 0..<6 {
            harness.advance(.seconds(1))
            while let next = harness.pendingConnections.first {
                tried.insert(next.address)
                harness.pendingConnections.removeFirst()
                harness.disconnect(next.link)
            }
        }
        #expect(tried == ["n1:1", "n2:1", "n3:1"])
    }

    @Test("A single node needs one connection, which receives requests right after welcome")
    func singleNodeNeedsOneConnection() throws {
        var harness = RoutingHarness(["n1:1"])
        harness.connect()
        let (link, _) = try harness.nextConnection()
        let id = harness.request(counter("a"))
        harness.welcome(link)
        #expect(harness.takeSent(link).contains(.request(id, sequence: 1, epoch: nil)))
        try harness.rejectMap(ActorError("alone", "", group: "cluster"), from: link)
        harness.advance(.seconds(5))
        #expect(harness.takeSent(link) == [.ping] && harness.pendingConnections.isEmpty)
        #expect(harness.core.status == .connected)
    }

    @Test("A version 1 node receives no map requests")
    func olderNodeGetsNoMapRequests() throws {
        var harness = RoutingHarness(["n1:1"])
        harness.connect()
        let (link, _) = try harness.nextConnection()
        harness.welcome(link, version: 1)
        let id = harness.request(counter("a"))
        harness.advance(.seconds(5))
        #expect(harness.takeSent(link) == [.hello, .request(id, sequence: 1, epoch: nil), .ping])
    }

    @Test("Behind NAT, all requests use the reachable node")
    func requestsUseReachableNode() throws {
        var (harness, first) = try RoutingHarness.connectedToFirst()
        let actor = try RoutingHarness.actor(in: 1)
        var attempts = 0
        for number in 1...20 {
            let id = harness.request(actor)
            #expect(harness.takeSent(first).contains(.request(id, sequence: UInt64(number), epoch: nil)))
            harness.receive(.reply(id: id, .destroyed), from: first)
            while !harness.pendingConnections.isEmpty {
                attempts += 1
                harness.disconnect(harness.pendingConnections.removeFirst().link)
            }
            harness.advance(.milliseconds(100))
        }
        #expect(harness.replies.count == 20)
        // Backoff limits the attempts to an unreachable address.
        #expect(2...6 ~= attempts)
    }

    @Test("An advertised address that belongs to another cluster gets no requests")
    func otherClusterGetsNoRequests() throws {
        var (harness, first) = try RoutingHarness.connectedToFirst()
        let actor = try RoutingHarness.actor(in: 1)
        _ = harness.request(actor)
        let (second, _) = try harness.nextConnection()
        harness.welcome(second)
        // The client must reject a node of a different cluster, even if it has no other connection.
        harness.disconnect(first)
        let other = RoutingHarness.map([2, 2], reported: 2, cluster: ClusterID(high: 9, low: 9))
        try harness.deliverMap(other, from: second)
        #expect(harness.closingLinks == [second])
        _ = harness.request(actor)
        #expect(!harness.takeSent(second).contains { if case .request = $0 { true } else { false } })
    }

    @Test("A second connection to the same node is closed")
    func duplicateConnectionIsClosed() throws {
        var (harness, _) = try RoutingHarness.connectedToFirst()
        _ = harness.request(try RoutingHarness.actor(in: 1))
        let (second, _) = try harness.nextConnection()
        harness.welcome(second)
        try harness.deliverMap(RoutingHarness.map([], reported: 1), from: second)
        #expect(harness.closingLinks == [second])
        #expect(harness.core.links.count == 1)
    }

    @Test("A recreated cluster is accepted when no node of the old cluster is reachable")
    func recreatedClusterIsAccepted() throws {
        var (harness, first) = try RoutingHarness.connectedToFirst()
        harness.disconnect(first)
        let id = harness.request(try RoutingHarness.actor(in: 0))
        var reopened: ClientLinkID?
        for _ in 0..<20 where reopened == nil {
            harness.advance(.milliseconds(100))
            while !harness.pendingConnections.isEmpty {
                let next = harness.pendingConnections.removeFirst()
                if next.address == "n1:1" { reopened = next.link } else { harness.disconnect(next.link) }
            }
        }
        let link = try #require(reopened)
        harness.welcome(link)
        #expect(!harness.takeSent(link).contains(.request(id, sequence: 1, epoch: nil)))
        let other = RoutingHarness.map([1, 1], epoch: 5, cluster: ClusterID(high: 9, low: 9))
        try harness.deliverMap(other, from: link)
        #expect(harness.takeSent(link).contains(.request(id, sequence: 1, epoch: 5)))
    }

    @Test("The client polls the map on one node, and switches when that node is lost")
    func mapPollingFailsOver() throws {
        var (harness, first, second) = try RoutingHarness.connectedToBoth()
        #expect(harness.core.links[first]?.mapRequest != nil && harness.core.links[second]?.mapRequest == nil)
        try harness.deliverMap(RoutingHarness.map([2], epoch: 2, version: 11), from: first)
        guard case .map(_, after: 11, waits: true)? = harness.takeSent(first).last else {
            Issue.record("it is not asked again")
            return
        }
        let moved = harness.request(try RoutingHarness.actor(in: 0))
        #expect(harness.takeSent(second) == [.request(moved, sequence: 1, epoch: 2)])
        harness.disconnect(first)
        harness.advance(.seconds(2))
        #expect(harness.core.links[second]?.mapRequest != nil)
    }

    @Test("An older map does not overwrite newer entries")
    func olderMapKeepsNewerEntries() throws {
        var (harness, first, second) = try RoutingHarness.connectedToBoth()
        try harness.deliverMap(RoutingHarness.map([2], epoch: 2, version: 11), from: first)
        try harness.deliverMap(RoutingHarness.map([1], epoch: 1, version: 9), from: first)
        _ = (harness.takeSent(first), harness.takeSent(second))
        let id = harness.request(try RoutingHarness.actor(in: 0))
        #expect(harness.takeSent(second) == [.request(id, sequence: 1, epoch: 2)])
    }

    @Test("A63: pending requests move from an unresponsive node to another node")
    func requestsLeaveUnresponsiveNode() throws {
        var (harness, first, second) = try RoutingHarness.connectedToBoth()
        let id = harness.request(try RoutingHarness.actor(in: 1))
        _ = harness.takeSent(second)
        for _ in 0..<50 {
            harness.advance(.milliseconds(100))
            if harness.takeSent(first).contains(.ping) { harness.receive(.pong(id: 0), from: first) }
            if harness.core.ledger.pending[id]?.link == first { break }
        }
        #expect(harness.core.ledger.pending[id]?.link == first)
        #expect(harness.closingLinks == [second])
        #expect(harness.now < .seconds(5))
    }

    @Test("Idle connections are closed, and the connection limit is enforced")
    func connectionsAreLimited() throws {
        var settings = RoutingCore.Settings()
        settings.connectionsMax = 2
        var (harness, first, second) = try RoutingHarness.connectedToBoth(settings)
        try harness.deliverMap(RoutingHarness.map([3], epoch: 2, version: 11), from: first)
        _ = harness.takeSent(first)
        let id = harness.request(try RoutingHarness.actor(in: 0))
        #expect(harness.pendingConnections.isEmpty)
        #expect(harness.takeSent(first) == [.request(id, sequence: 1, epoch: nil)])
        // When a request is slow, the client polls for map changes on its other connection.
        harness.advance(.seconds(1))
        #expect(harness.core.links[second]?.mapRequest != nil)
        harness.receive(.reply(id: id, .destroyed), from: first)
        for _ in 0..<70 {
            harness.advance(.seconds(1))
            for link in [first, second] where harness.takeSent(link).contains(.ping) {
                harness.receive(.pong(id: 0), from: link)
            }
        }
        #expect(harness.closingLinks == [second])
        #expect(harness.core.links.keys.sorted() == [first])
    }

    @Test("A tick is scheduled only when work is due")
    func tickIsScheduledOnlyWhenNeeded() throws {
        var harness = RoutingHarness(["n1:1"])
        #expect(harness.core.nextTick(after: harness.now) == nil)
        harness.connect()
        let (link, _) = try harness.nextConnection()
        #expect(harness.core.nextTick(after: harness.now) == .seconds(10))
        harness.welcome(link)
        try harness.rejectMap(ActorError("alone", "", group: "cluster"), from: link)
        // With no request pending, the next tick is the heartbeat at 30 seconds.
        #expect(harness.core.nextTick(after: harness.now) == .seconds(30))
        let id = harness.request(counter("a"))
        #expect(harness.core.nextTick(after: harness.now) == .milliseconds(100))
        harness.receive(.reply(id: id, .destroyed), from: link)
        harness.disconnect(link)
        let retry = try #require(harness.core.nextTick(after: harness.now))
        #expect(.milliseconds(125) <= retry && retry <= .milliseconds(250))
        harness.withCore { core, _, effects in core.close(&effects) }
        #expect(harness.core.nextTick(after: harness.now) == nil)
    }
}
