import ApusBase
import Testing

@testable import ApusClusterCore

@Suite("Failure detector membership and self-checks")
struct MembersTests {
    @Test("D33: a node does not suspect others because of its own stall")
    func ownStallCausesNoSuspicion() throws {
        var harness = SwimHarness(3)
        harness.receive(3, .gossip, [SwimHarness.suspect(2, by: 3)])
        _ = try harness.awaitPing(to: 3)
        #expect(!harness.swim.probes.isEmpty)
        harness.now += .seconds(20)
        let effects = harness.handle(.tick)
        #expect(effects.contains(.stalled(.seconds(20))))
        #expect(harness.state(2) == .suspect && harness.state(3) == .alive)
        #expect(harness.swim.probes.isEmpty && harness.swim.localHealth >= 1)
        // Suspicions must not expire right after the stall, because refutations may be waiting in socket
        // buffers.
        harness.tick(for: .milliseconds(200))
        #expect(harness.state(2) == .suspect && harness.state(3) == .alive)
        harness.receive(2, .gossip, swim: 1)
        #expect(harness.state(2) == .alive)
    }

    @Test("D25 D33: an isolated node reports its isolation and does not spread its own suspicions")
    func isolatedNodeSpreadsNoSuspicion() throws {
        var harness = SwimHarness(8)
        while !harness.swim.isIsolated, harness.now < .seconds(200) { harness.tick(for: .milliseconds(100)) }
        #expect(harness.effects.contains(.isolationChanged(true)))
        // Check only the nodes that still appear alive. Suspicions of the others were queued for gossip
        // before this node detected its isolation.
        let later = (2...8 as ClosedRange<UInt64>).filter { harness.state($0) == .alive }
        // The node relays other nodes' suspicions without confirming them.
        let other = try #require(later.first)
        harness.receive(other == 8 ? 7 : 8, .gossip, [SwimHarness.suspect(other, by: 99)])
        let sent = SwimHarness.sentMessages(harness.tick(for: .seconds(120))).filter { $0.body != .pull }
        #expect(later.count > 1 && later.allSatisfy { harness.state($0) == .unreachable })
        for (_, receiver, rumours) in sent {
            for rumour in rumours where rumour.node != receiver && later.contains(rumour.node.rawValue) {
                #expect(rumour == SwimHarness.suspect(other, by: 99))
            }
        }
        // An incoming ping must not end the isolation, because it does not prove that outgoing messages
        // arrive.
        harness.receive(2, .ping(1), swim: 8)
        harness.tick(for: .milliseconds(100))
        #expect(harness.swim.isIsolated)
        harness.tick(for: .seconds(20), answering: [2])
        #expect(!harness.swim.isIsolated && harness.effects.contains(.isolationChanged(false)))
    }

    @Test("One silent member does not make a node consider itself isolated")
    func oneSilentMemberIsNotIsolation() {
        var harness = SwimHarness(3)
        harness.tick(for: .seconds(60), answering: [3])
        #expect(harness.state(2) == .unreachable && !harness.swim.isIsolated)
    }

    @Test("A node missing from the map is tracked as unlisted, is not probed, and expires")
    func unlistedNodeExpires() {
        var settings = SwimSettings()
        settings.unlistedMax = 2
        var harness = SwimHarness(3, settings: settings)
        for number in 50...59 as ClosedRange<UInt64> {
            harness.receive(2, .gossip, [SwimHarness.update(number, .alive(NodeMeta()))])
        }
        #expect(harness.swim.members.values.count { !$0.isListed } == 2)
        harness.tick(for: .seconds(20), answering: [2, 3])
        #expect(SwimHarness.sentMessages(harness.effects).allSatisfy { $0.to.rawValue < 50 })
        // Acknowledge an unlisted node's ping, because the local map may be outdated.
        let answer = SwimHarness.sentMessages(harness.receive(50, .ping(3)))
        #expect(answer.map(\.body) == [.ack(3)])
        harness.handle(.members(SwimHarness.listedNodes(1...3) + SwimHarness.listedNodes(50...50)))
        #expect(harness.swim.members[SwimHarness.node(50)]?.isListed == true)
        harness.tick(for: .seconds(300), answering: [2, 3, 50])
        #expect(Set(harness.swim.members.keys.map(\.rawValue)) == [2, 3, 50])
    }

    @Test("Removing a node from the map discards all gossip state about it")
    func removalDiscardsGossipState() {
        var harness = SwimHarness(5)
        harness.receive(3, .gossip, [SwimHarness.suspect(2, by: 3)])
        harness.handle(.linkChanged(SwimHarness.node(2)))
        harness.handle(.members(SwimHarness.listedNodes(3...5)))
        #expect(harness.swim.members.count == 3)
        #expect(harness.swim.suspicions.isEmpty && harness.swim.queue.isEmpty && harness.swim.probes.isEmpty)
        #expect(
            !harness.swim.probeOrder.contains(SwimHarness.node(2))
                && !harness.swim.activeView.contains(SwimHarness.node(2)))
    }

    @Test("A node that is not up in the map is unreachable until its process starts")
    func downNodeIsUnreachable() {
        var harness = SwimHarness(2)
        let zero = Incarnation(rawValue: 0)
        let (second, third) = (SwimHarness.listedNodes(2...2)[0], SwimHarness.node(3))
        harness.handle(.members([second, .init(third, zero, isUp: false)]))
        #expect(harness.state(3) == .unreachable)
        harness.handle(.members([second, .init(third, Incarnation(rawValue: 1), isUp: true)]))
        #expect(harness.state(3) == .alive)
        // Once the node has been alive, marking it down in the partition map does not change its gossip
        // state.
        harness.handle(.members([second, .init(third, Incarnation(rawValue: 1), isUp: false)]))
        #expect(harness.state(3) == .alive)
    }

    @Test("Above 64 nodes, updates are sent to a small, stable active view")
    func largeClusterUsesActiveView() throws {
        #expect(SwimHarness(64).swim.activeView.count == 63)
        var harness = SwimHarness(1_000)
        let view = harness.swim.activeView
        #expect(view.count == 13 && Set(view).count == 13)
        harness.handle(.members(SwimHarness.listedNodes(1...1_001)))
        #expect(harness.swim.activeView == view)
        let lost = try #require(view.first)
        harness.receive(view[1].rawValue, .gossip, [SwimHarness.update(lost.rawValue, .left)])
        #expect(harness.swim.activeView.count == 13 && !harness.swim.activeView.contains(lost))
        #expect(Set(view.dropFirst()).isSubset(of: harness.swim.activeView))
        let recipients = SwimHarness.sentMessages(harness.tick(for: .seconds(1))).filter {
            $0.body == .gossip
        }.map(
            \.to)
        #expect(!recipients.isEmpty && Set(recipients).isSubset(of: harness.swim.activeView))
    }

    @Test("A recovered node is as likely as any other to enter an active view")
    func recoveredNodeReentersActiveViews() {
        var harness = SwimHarness(100)
        var count = 0
        for time in 0..<200 as Range<UInt64> {
            harness.receive(
                3, .gossip, [SwimHarness.update(2, .unreachable(by: SwimHarness.node(3)), swim: time)])
            harness.receive(2, .gossip, swim: time + 1)
            if harness.swim.activeView.contains(SwimHarness.node(2)) { count += 1 }
        }
        // The view holds 10 of the 99 other nodes, so about 20 of the 200 trials should select this node.
        #expect(8...40 ~= count)
        #expect(harness.swim.activeView.count == 10)
    }

    @Test("The same seed produces the same effects")
    func sameSeedProducesSameEffects() {
        func run(_ seed: UInt64) -> [Swim.Effect] {
            var harness = SwimHarness(20, seed: seed)
            harness.tick(for: .seconds(30))
            return harness.effects
        }
        #expect(run(3) == run(3))
        #expect(run(3) != run(4))
    }
}
