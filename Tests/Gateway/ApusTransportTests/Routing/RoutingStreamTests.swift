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
}
