import ApusBase
import Testing

@testable import ApusClusterCore

@Suite("Probes of the failure detector")
struct ProbingTests {
    @Test("A ping is acknowledged immediately with its sequence number")
    func pingIsAcknowledgedImmediately() {
        var harness = SwimHarness(3)
        let sent = SwimHarness.sentMessages(harness.receive(2, .ping(77)))
        #expect(sent.map(\.body) == [.ack(77)])
        #expect(sent.map(\.to) == [SwimHarness.node(2)])
    }

    @Test("Every member is probed once per round")
    func everyMemberIsProbedOncePerRound() {
        var harness = SwimHarness(9)
        harness.tick(for: .seconds(16), answering: Set(2...9))
        let pinged = SwimHarness.sentMessages(harness.effects).compactMap { sent in
            if case .ping = sent.body { sent.to } else { nil }
        }
        #expect(pinged.count >= 16)
        #expect(Set(pinged.prefix(8)).count == 8)
        #expect(Set(pinged[8..<16]).count == 8)
    }

    @Test("A silent member is probed indirectly, then suspected, and then stays unreachable")
    func silentMemberBecomesUnreachable() throws {
        var harness = SwimHarness(3)
        let number = try harness.awaitPing(to: 2)
        let asked = SwimHarness.sentMessages(harness.tick(for: .milliseconds(300)))
        let request = SwimMessage.Body.pingRequest(number, target: SwimHarness.node(2))
        #expect(asked.contains { $0.body == request && $0.to == SwimHarness.node(3) })
        #expect(harness.state(2) == .alive)
        harness.receive(3, .nack(number))
        let suspectedAfter = try harness.awaitState(.suspect, of: 2, limit: .seconds(1))
        #expect(suspectedAfter == .milliseconds(700))
        // The suspicion expires after the minimum of four probe periods, because the cluster has too few
        // other nodes to confirm it.
        let suspected = harness.now
        while harness.state(2) == .suspect, harness.now - suspected < .seconds(60) {
            harness.tick(for: .milliseconds(100), answering: [3])
        }
        #expect(harness.now - suspected == .seconds(4))
        #expect(harness.state(2) == .unreachable)
        harness.tick(for: .seconds(60), answering: [3])
        #expect(harness.state(2) == .unreachable && harness.state(3) == .alive)
        #expect(harness.swim.members[SwimHarness.node(2)]?.accusers == [SwimHarness.localNode])
    }

    @Test("An indirect ack counts only from a node that was asked to probe")
    func unrequestedIndirectAckIsIgnored() throws {
        var harness = SwimHarness(3)
        let number = try harness.awaitPing(to: 2)
        harness.receive(3, .ack(number))
        harness.tick(for: .milliseconds(300))
        #expect(!harness.swim.probes.isEmpty)
        harness.receive(3, .ack(number))
        #expect(harness.swim.probes.isEmpty)
        harness.tick(for: .seconds(1), answering: [2, 3])
        #expect(harness.state(2) == .alive)
    }

    @Test("Lifeguard: silent helpers worsen the local health score, but nacks do not")
    func silentHelpersWorsenLocalHealth() throws {
        for (nacks, expected) in [(0, 3), (1, 2), (3, 0)] {
            var harness = SwimHarness(8)
            let number = try harness.awaitPing(to: 2)
            let asked = SwimHarness.sentMessages(harness.tick(for: .milliseconds(400))).compactMap { sent in
                if case .pingRequest(number, _) = sent.body { sent.to } else { nil }
            }
            #expect(asked.count == 3)
            for helper in asked.prefix(nacks) { harness.receive(helper.rawValue, .nack(number)) }
            harness.tick(for: .milliseconds(600))
            #expect(harness.swim.localHealth == expected, "\(nacks) nacks")
        }
    }

    @Test("The local health score extends deadlines, decreases with each ack, and is bounded")
    func localHealthExtendsDeadlines() throws {
        var harness = SwimHarness(2)
        harness.swim.localHealth = 2
        let number = try harness.awaitPing(to: 2)
        let probe = try #require(harness.swim.probes[number])
        #expect(probe.directDeadline == harness.now + .milliseconds(900))
        #expect(probe.deadline == harness.now + .seconds(3))
        harness.receive(2, .ack(number))
        #expect(harness.swim.localHealth == 1)
        for _ in 0..<20 { harness.swim.changeLocalHealth(by: 3) }
        #expect(harness.swim.localHealth == 8)
        for _ in 0..<20 { harness.swim.changeLocalHealth(by: -1) }
        #expect(harness.swim.localHealth == 0)
    }

    @Test("A helper pings the target and relays the ack, or sends a nack before the deadline")
    func helperRelaysAckOrSendsNack() throws {
        var harness = SwimHarness(4)
        harness.tick(for: .milliseconds(100))
        let pings = SwimHarness.sentMessages(
            harness.receive(2, .pingRequest(50, target: SwimHarness.node(3))))
        guard case .ping(let own) = pings.first?.body else {
            Issue.record("\(pings)")
            return
        }
        #expect(pings.first?.to == SwimHarness.node(3))
        let acks = SwimHarness.sentMessages(harness.receive(3, .ack(own), swim: 4))
        #expect(acks.map(\.body) == [.ack(50)] && acks.map(\.to) == [SwimHarness.node(2)])
        // The ack includes the target's own status.
        #expect(acks.first?.rumours.first?.status == MemberStatus(.alive, Incarnation(rawValue: 1), 4))

        harness.receive(2, .pingRequest(51, target: SwimHarness.node(3)))
        let nacks = SwimHarness.sentMessages(harness.tick(for: .milliseconds(300))).filter {
            $0.body == .nack(51)
        }
        #expect(nacks.map(\.to) == [SwimHarness.node(2)])
        // A request to ping an unknown node gets a nack.
        let refused = SwimHarness.sentMessages(
            harness.receive(2, .pingRequest(52, target: SwimHarness.node(99))))
        #expect(refused.map(\.body) == [.nack(52)])
    }

    @Test("The number of relayed pings is bounded")
    func relaysAreBounded() {
        var settings = SwimSettings()
        settings.relaysMax = 2
        var harness = SwimHarness(4, settings: settings)
        for number in 1...3 as ClosedRange<UInt64> {
            harness.receive(2, .pingRequest(number, target: SwimHarness.node(3)))
        }
        #expect(harness.swim.relays.count == 2)
        #expect(SwimHarness.sentMessages(harness.effects).last?.body == .nack(3))
    }

    @Test("A connection change triggers an immediate probe")
    func connectionChangeTriggersProbe() {
        var harness = SwimHarness(9)
        let first = SwimHarness.sentMessages(harness.handle(.linkChanged(SwimHarness.node(5))))
        #expect(first.map(\.to) == [SwimHarness.node(5)])
        // The same ping is resent, because it may have been lost with the connection.
        let second = SwimHarness.sentMessages(harness.handle(.linkChanged(SwimHarness.node(5))))
        #expect(first.map(\.body) == second.map(\.body))
        #expect(harness.swim.probes.count == 1)
        for number in 2...9 as ClosedRange<UInt64> { harness.handle(.linkChanged(SwimHarness.node(number))) }
        #expect(harness.swim.probes.count == 8)
        let unknown = harness.handle(.linkChanged(SwimHarness.node(99)))
        #expect(unknown.isEmpty)
    }

    @Test("Unreachable members are still probed, so that a healed partition is detected")
    func unreachableMembersAreStillProbed() {
        var harness = SwimHarness(3)
        harness.receive(3, .gossip, [SwimHarness.update(2, .unreachable(by: SwimHarness.node(3)))])
        #expect(harness.state(2) == .unreachable)
        let sent = SwimHarness.sentMessages(harness.tick(for: .seconds(3))).filter {
            $0.to == SwimHarness.node(2)
        }
        #expect(sent.count >= 2)
        // Each message tells the member that it is considered unreachable, because only the member itself can
        // refute that.
        #expect(sent.allSatisfy { $0.rumours.first?.status.state == .unreachable })
        guard case .ping(let number) = sent.last?.body else {
            Issue.record("\(sent)")
            return
        }
        harness.receive(2, .ack(number))
        #expect(harness.state(2) == .unreachable)
        harness.receive(2, .ack(number), swim: 1)
        #expect(harness.state(2) == .alive)
    }

    @Test("A failed probe of an earlier incarnation does not affect the next incarnation")
    func staleProbeFailureIsIgnored() throws {
        var harness = SwimHarness(2)
        _ = try harness.awaitPing(to: 2)
        harness.handle(.members([.init(SwimHarness.node(2), Incarnation(rawValue: 2), isUp: true)]))
        harness.tick(for: .milliseconds(1_000))
        #expect(harness.state(2) == .alive)
    }
}
