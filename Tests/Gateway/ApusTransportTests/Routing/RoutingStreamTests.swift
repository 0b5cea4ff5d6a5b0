import ApusBase
import ApusProtocol
import Testing

@testable import ApusTransport

@Suite("Streams of a client") struct RoutingStreamTests {
    private func openStream(_ harness: inout RoutingHarness) throws -> UInt64 {
        let actor = try RoutingHarness.actor(in: 0)
        return harness.withCore { core, now, effects in
            core.beginStream(
                actor, .call(action: "tail", input: .null), credit: 4, after: nil,
                deadline: now + .seconds(1),
                now: now, &effects, receive: { _, _ in }, reply: { _ in })
        }
    }

    @Test("A stream resumes at another node with its position and its unused credit")
    func aStreamResumesAtAnotherNodeWithItsPositionAndItsUnusedCredit() throws {
        var (harness, first, second) = try RoutingHarness.connectedToBoth()
        let id = try openStream(&harness)
        harness.receive(.opened(id: id), from: first)
        harness.advance(.milliseconds(1_200))
        harness.receive(.value(id: id, Payload("1"), at: "a"), from: first)
        #expect(harness.core.ledger.acknowledgedSequence == 1)
        harness.receive(.error(id: id, .stopping), from: first)
        #expect(harness.takeSent(second).contains(.request(id, sequence: nil, epoch: nil)))
        let frame = harness.core.ledger.pending[id]?.frame
        #expect(frame?.after == "a" && frame?.credit == 3)
        // The request has moved to the second connection, so late frames from the first are ignored.
        harness.receive(.value(id: id, Payload("2"), at: "b"), from: first)
        harness.receive(.reply(id: id, .output(.null)), from: first)
        #expect(harness.deliveredEvents == ["1"] && harness.replies.isEmpty)
    }

    @Test("A stream without positions is sent again only before its first value")
    func aStreamWithoutPositionsIsSentAgainOnlyBeforeItsFirstValue() throws {
        var (harness, first, second) = try RoutingHarness.connectedToBoth()
        let untouched = try openStream(&harness)
        let started = try openStream(&harness)
        for id in [untouched, started] { harness.receive(.opened(id: id), from: first) }
        harness.receive(.value(id: started, Payload("1")), from: first)
        harness.disconnect(first)
        #expect(harness.takeSent(second).contains(.request(untouched, sequence: 1, epoch: nil)))
        #expect(harness.replies == [.failure(.actor(.streamInterrupted))])
    }

    private var undecided: ActorError {
        var error = ActorError(.forbidden, "`authorize` failed")
        error.isUndecided = true
        return error
    }

    @Test("Only running streams, subscriptions and waits outlast a failure of authorize")
    func runningRequestsOutlastUndecidedAccess() throws {
        for isRunning in [false, true] {
            var (harness, link) = try RoutingHarness.connectedToFirst()
            let actor = try RoutingHarness.actor(in: 0)
            let streams = [try openStream(&harness), harness.subscribe(actor)]
            let wait = harness.request(actor, .call(action: "apus:await-run", input: .null))
            if isRunning {
                for id in streams { harness.receive(.opened(id: id), from: link) }
                harness.receive(.error(id: wait, ActorError(.nodeUnavailable, "try again")), from: link)
                harness.advance(.milliseconds(120))
            }
            for id in streams + [wait] { harness.receive(.error(id: id, undecided), from: link) }
            harness.advance(.milliseconds(120))
            #expect(harness.core.ledger.pendingIDs(link).count == (isRunning ? 3 : 0))
            let refusal = ActorError(.forbidden, "not a member")
            for id in streams + [wait] { harness.receive(.error(id: id, refusal), from: link) }
            #expect(harness.core.ledger.pending.isEmpty)
        }
    }

    @Test("A stream reports a lasting failure of authorize")
    func lastingUndecidedAccessEndsStream() throws {
        var settings = RoutingCore.Settings()
        settings.retryBackoff = Backoff(minimum: .milliseconds(1), maximum: .milliseconds(1))
        var (harness, link) = try RoutingHarness.connectedToFirst(settings)
        let id = try openStream(&harness)
        harness.receive(.opened(id: id), from: link)
        for _ in 0..<200 where harness.replies.isEmpty {
            harness.receive(.error(id: id, undecided), from: link)
            harness.advance(.milliseconds(10))
        }
        #expect(harness.replies == [.failure(.actor(undecided))])
    }
}
