import ApusBase
import Testing

@testable import ApusClusterCore

@Suite("Merging and disseminating gossip updates")
struct GossipUpdateTests {
    private static let first = Incarnation(rawValue: 1)
    private static let second = Incarnation(rawValue: 2)

    @Test("Member statuses are totally ordered")
    func statusesAreTotallyOrdered() {
        let ascending: [MemberStatus] = [
            MemberStatus(.alive, Self.first, 0), MemberStatus(.suspect, Self.first, 0),
            MemberStatus(.unreachable, Self.first, 0), MemberStatus(.alive, Self.first, 1),
            MemberStatus(.suspect, Self.first, 1), MemberStatus(.unreachable, Self.first, 1),
            MemberStatus(.left, Self.first, 0), MemberStatus(.left, Self.first, 1),
            MemberStatus(.alive, Self.second, 0),
            MemberStatus(.suspect, Self.second, 0),
        ]
        for (place, earlier) in ascending.enumerated() {
            for later in ascending[(place + 1)...] { #expect(earlier < later && !(later < earlier)) }
            #expect(!(earlier < earlier))
        }
    }

    @Test("Updates converge to the same status in any delivery order")
    func updatesConvergeInAnyOrder() {
        let updates = [
            SwimHarness.update(2, .alive(NodeMeta())), SwimHarness.suspect(2, by: 3),
            SwimHarness.update(2, .unreachable(by: SwimHarness.node(3))),
            SwimHarness.update(2, .alive(NodeMeta()), swim: 1),
            SwimHarness.suspect(2, by: 4, swim: 1), SwimHarness.update(2, .alive(NodeMeta()), swim: 2),
        ]
        for rotation in 0..<updates.count {
            for isReversed in [false, true] {
                var harness = SwimHarness(5)
                var rumours = Array(updates[rotation...] + updates[..<rotation])
                if isReversed { rumours.reverse() }
                for rumour in rumours { harness.receive(5, .gossip, [rumour]) }
                #expect(
                    harness.swim.members[SwimHarness.node(2)]?.status == MemberStatus(.alive, Self.first, 2))
                #expect(harness.swim.suspicions.isEmpty)
            }
        }
    }

    @Test("The time to refute shrinks with independent confirmations")
    func confirmationsShortenSuspicion() throws {
        // For N nodes, confirmations reduce the timeout from 6 x T to T, where T is 4 x max(1, log10 N) probe
        // periods.
        let table: [(size: UInt64, confirmations: Int, seconds: Double)] = [
            (3, 0, 4), (3, 1, 4), (10, 0, 24), (10, 1, 11.38), (10, 2, 4), (10, 3, 4), (100, 0, 48),
            (100, 2, 8), (1_000, 0, 72), (1_000, 1, 34.14), (1_000, 2, 12),
        ]
        for row in table {
            var suspicion = Suspicion(
                start: .seconds(5), clusterSize: Int(row.size), settings: SwimSettings())
            for _ in 0..<row.confirmations { suspicion.confirm() }
            let seconds = (suspicion.deadline - .seconds(5)) / .seconds(1)
            #expect(abs(seconds - row.seconds) < 0.01, "\(row)")
        }
    }

    @Test("A node probes a suspect itself before it accepts another node's suspicion")
    func suspectIsProbedBeforeSuspicionExpires() {
        var harness = SwimHarness(10)
        harness.swim.nextProbe = harness.now + .seconds(60)
        harness.receive(3, .gossip, [SwimHarness.suspect(2, by: 3)])
        let sent = SwimHarness.sentMessages(harness.tick(for: .seconds(23))).filter { sent in
            if case .ping = sent.body { sent.to == SwimHarness.node(2) } else { false }
        }
        #expect(sent.count == 1)
        #expect(sent.first?.rumours.first?.status.state == .suspect)
        harness.tick(for: .seconds(2))
        #expect(harness.state(2) == .unreachable)
        // Late confirmations can shorten the timeout to a time that has already passed. The suspect must
        // still be probed before it is declared unreachable.
        harness = SwimHarness(10)
        harness.swim.nextProbe = harness.now + .seconds(60)
        harness.receive(3, .gossip, [SwimHarness.suspect(2, by: 3)])
        harness.tick(for: .seconds(15))
        for accuser in 4...5 as ClosedRange<UInt64> {
            harness.receive(accuser, .gossip, [SwimHarness.suspect(2, by: accuser)])
        }
        let asked = SwimHarness.sentMessages(harness.tick(for: .milliseconds(100)))
        #expect(asked.contains { $0.to == SwimHarness.node(2) } && harness.state(2) == .suspect)
        harness.tick(for: .milliseconds(900))
        #expect(harness.state(2) == .suspect)
        harness.receive(2, .gossip, swim: 1)
        harness.tick(for: .seconds(5))
        #expect(harness.state(2) == .alive)
    }

    @Test("Repeated suspicions from the same accuser count once")
    func repeatedSuspicionsCountOnce() {
        var harness = SwimHarness(10)
        harness.receive(3, .gossip, [SwimHarness.suspect(2, by: 3)])
        for _ in 0..<3 { harness.receive(4, .gossip, [SwimHarness.suspect(2, by: 3)]) }
        #expect(harness.swim.suspicions[SwimHarness.node(2)]?.confirmations == 0)
        for _ in 0..<3 { harness.receive(4, .gossip, [SwimHarness.suspect(2, by: 5)]) }
        #expect(harness.swim.suspicions[SwimHarness.node(2)]?.confirmations == 1)
        harness.receive(4, .gossip, [SwimHarness.suspect(2, by: 6)])
        #expect(
            harness.swim.members[SwimHarness.node(2)]?.accusers == [3, 5, 6].map { SwimHarness.node($0) })
        harness.tick(for: .seconds(4), answering: Set(3...10))
        #expect(harness.state(2) == .unreachable)
    }

    @Test("A suspect becomes alive only by refuting with a higher SWIM incarnation")
    func refutationRequiresHigherIncarnation() {
        var harness = SwimHarness(3)
        harness.receive(3, .gossip, [SwimHarness.suspect(2, by: 3)])
        harness.receive(3, .gossip, [SwimHarness.update(2, .alive(NodeMeta()))])
        harness.receive(2, .ping(1))
        #expect(harness.state(2) == .suspect)
        harness.receive(3, .gossip, [SwimHarness.update(2, .alive(NodeMeta()), swim: 1)])
        #expect(harness.state(2) == .alive)
        // A stale accusation is ignored.
        harness.receive(3, .gossip, [SwimHarness.update(2, .unreachable(by: SwimHarness.node(3)))])
        #expect(harness.state(2) == .alive)
    }

    @Test("An accused node refutes in its response and worsens its local health score")
    func accusedNodeRefutes() {
        for accusation in [
            SwimHarness.suspect(1, by: 3), SwimHarness.update(1, .unreachable(by: SwimHarness.node(3))),
        ] {
            var harness = SwimHarness(3)
            let effects = harness.receive(2, .ping(9), [accusation])
            #expect(effects.contains(.accused(by: SwimHarness.node(3))))
            #expect(harness.swim.presence.swimIncarnation == 1)
            #expect(harness.swim.localHealth == 1)
            guard case .send(let answer, _) = effects.last else {
                Issue.record("\(effects)")
                return
            }
            #expect(answer.sender.swimIncarnation == 1)
            // The same accusation is not refuted twice.
            harness.receive(2, .ping(10), [accusation])
            #expect(harness.swim.presence.swimIncarnation == 1)
            // The refutation is also spread to other nodes.
            let rumours = SwimHarness.sentMessages(harness.tick(for: .milliseconds(400))).flatMap(\.rumours)
            #expect(rumours.contains { $0.status == MemberStatus(.alive, Self.first, 1) })
        }
    }

    @Test("The next message to a suspect includes the suspicion")
    func messageToSuspectIncludesSuspicion() {
        var harness = SwimHarness(10)
        harness.receive(3, .gossip, [SwimHarness.suspect(2, by: 3)])
        for _ in 0..<40 { harness.receive(3, .ping(1)) }
        let sent = SwimHarness.sentMessages(harness.receive(2, .ping(5)))
        #expect(sent.first?.rumours.first == SwimHarness.suspect(2, by: 3))
    }

    @Test("A new incarnation starts alive, and messages from the old incarnation are ignored")
    func newIncarnationStartsAlive() {
        var harness = SwimHarness(3)
        harness.receive(3, .gossip, [SwimHarness.update(2, .left)])
        harness.receive(2, .ping(1), swim: 5)
        #expect(harness.state(2) == .left)
        harness.receive(2, .ping(1), incarnation: 2)
        #expect(harness.swim.members[SwimHarness.node(2)]?.status == MemberStatus(.alive, Self.second, 0))
        let late = harness.receive(2, .ping(1), swim: 9)
        #expect(late.isEmpty)
        // A new incarnation in the partition map also resets the member to alive.
        harness.receive(
            3, .gossip, [SwimHarness.update(2, .unreachable(by: SwimHarness.node(3)), incarnation: 2)])
        #expect(harness.state(2) == .unreachable)
        harness.handle(
            .members([
                .init(SwimHarness.node(2), Incarnation(rawValue: 3), isUp: true),
                .init(SwimHarness.node(3), Incarnation(rawValue: 1), isUp: true),
            ]))
        #expect(harness.state(2) == .alive)
        // If gossip mentions a newer incarnation of the local node, the detector reports `.succeeded` but
        // does not adopt that number. Only the control plane assigns incarnations.
        let effects = harness.receive(
            2, .gossip, [SwimHarness.update(1, .left, incarnation: 4)], incarnation: 3)
        #expect(effects.contains(.succeeded(by: Incarnation(rawValue: 4))))
        #expect(harness.swim.presence.incarnation == Self.first)
    }

    @Test("A node that leaves gracefully announces it and then sends no more messages")
    func leavingNodeAnnouncesDeparture() {
        var harness = SwimHarness(5)
        let sent = SwimHarness.sentMessages(harness.handle(.leave))
        #expect(Set(sent.map(\.to)).count == 4)
        #expect(sent.allSatisfy { $0.rumours == [SwimHarness.update(1, .left)] })
        let after = harness.tick(for: .seconds(5)) + harness.receive(2, .ping(1))
        #expect(after.isEmpty)
    }

    @Test("The least-sent updates go first, with limits on retransmissions and updates per message")
    func leastSentUpdatesGoFirst() {
        var settings = SwimSettings()
        settings.updatesPerMessage = 2
        var harness = SwimHarness(12, settings: settings)
        for number in 3...7 as ClosedRange<UInt64> {
            harness.receive(2, .gossip, [SwimHarness.update(number, .left)])
        }
        var counts: [NodeID: Int] = [:]
        for _ in 0..<60 {
            let rumours = SwimHarness.sentMessages(harness.receive(2, .ping(1))).flatMap(\.rumours)
            #expect(rumours.count <= 2)
            for rumour in rumours { counts[rumour.node, default: 0] += 1 }
            let spread = (3...7).map { counts[SwimHarness.node($0)] ?? 0 }
            #expect((spread.max() ?? 0) - (spread.min() ?? 0) <= 1)
        }
        // Each update is sent 4 x ceil(log10(N + 1)) times, which is 8 for 12 nodes.
        #expect(counts == Dictionary(uniqueKeysWithValues: (3...7).map { (SwimHarness.node($0), 8) }))
        #expect(harness.swim.queue.isEmpty)
    }

    @Test("Gossip is sent to three nodes every 200 ms, only while updates are queued")
    func gossipReachesThreeNodes() {
        var harness = SwimHarness(12)
        harness.swim.nextProbe = harness.now + .seconds(60)
        harness.swim.nextPushPull = harness.now + .seconds(60)
        let without = harness.tick(for: .seconds(1))
        #expect(without.isEmpty)
        harness.receive(2, .gossip, [SwimHarness.update(3, .left)])
        let sent = SwimHarness.sentMessages(harness.tick(for: .milliseconds(400)))
        #expect(sent.count == 6 && sent.allSatisfy { $0.body == .gossip && $0.to != SwimHarness.node(3) })
        #expect(sent.allSatisfy { $0.rumours == [SwimHarness.update(3, .left)] })
    }

    @Test("Health changes are broadcast, and other metadata is piggybacked on the node's messages")
    func healthChangesAreBroadcast() {
        var harness = SwimHarness(5)
        harness.handle(.facts(mapVersion: 9, health: 0, backlog: 3))
        #expect(harness.swim.queue.isEmpty && harness.swim.presence.meta.mapVersion == 9)
        harness.handle(.facts(mapVersion: 9, health: 7, backlog: 3))
        #expect(harness.swim.queue.count == 1 && harness.swim.presence.meta.revision == 2)
        harness.handle(.facts(mapVersion: 9, health: 200, backlog: 3))
        #expect(harness.swim.presence.meta.health == NodeMeta.healthMax)
        // A receiver keeps the newer metadata and relays only new information.
        var meta = NodeMeta(mapVersion: 4, health: 6)
        meta.revision = 8
        harness = SwimHarness(5)
        harness.receive(2, .gossip, [SwimHarness.update(3, .alive(meta))])
        #expect(harness.swim.members[SwimHarness.node(3)]?.meta == meta && harness.swim.queue.count == 1)
        var older = NodeMeta(health: 1)
        older.revision = 7
        harness.receive(2, .gossip, [SwimHarness.update(3, .alive(older))])
        #expect(harness.swim.members[SwimHarness.node(3)]?.meta == meta)
    }

    @Test("A restarted node's health replaces that of its previous process", arguments: [true, false])
    func restartReplacesHealth(isListedFirst: Bool) {
        var (harness, slow, healthy) = (SwimHarness(2), NodeMeta(health: 5), NodeMeta(health: 1))
        (slow.revision, healthy.revision) = (80, 1)
        let node = SwimHarness.node(2)
        harness.receive(2, .gossip, meta: slow)
        if isListedFirst {
            harness.handle(.members([Swim.ListedNode(node, Incarnation(rawValue: 2), isUp: true)]))
        }
        harness.receive(2, .gossip, incarnation: 2, meta: healthy)
        #expect(harness.swim.members[node]?.meta == healthy)
    }

    @Test("A pull returns the full state, and its unreachable reports are treated as suspicions")
    func pullReturnsFullState() {
        var harness = SwimHarness(5)
        harness.receive(4, .gossip, [SwimHarness.update(5, .left)])
        let sent = SwimHarness.sentMessages(
            harness.receive(2, .pull, [SwimHarness.update(3, .unreachable(by: SwimHarness.node(2)))]))
        #expect(sent.map(\.body) == [.push] && sent.map(\.to) == [SwimHarness.node(2)])
        #expect(sent.first?.rumours.map(\.node.rawValue) == [2, 3, 4, 5])
        #expect(sent.first?.rumours.map(\.status.state) == [.alive, .suspect, .alive, .left])
        #expect(harness.state(3) == .suspect)
    }

    @Test("A new node pulls the full state until it succeeds, and rarely afterwards")
    func newNodePullsFullState() {
        var harness = SwimHarness(5)
        func pulls(_ effects: [Swim.Effect]) -> Int {
            SwimHarness.sentMessages(effects).count { $0.body == .pull }
        }
        let first = harness.tick(for: .seconds(5))
        #expect(pulls(first) >= 4)
        harness.receive(2, .push)
        harness.tick(for: .seconds(2), answering: Set(2...5))
        harness.swim.localHealth = 0
        let count = harness.effects.count
        harness.tick(for: .seconds(60), answering: Set(2...5))
        #expect(1...3 ~= pulls(Array(harness.effects[count...])))
    }
}
