import ApusBase
import ApusProtocol
import Testing

@testable import ApusTransport

@Suite("Requests of a client") struct RequestLedgerTests {
    private func ledger() -> RequestLedger { RequestLedger(session: SessionID(high: 1, low: 2)) }

    @Test("A13: only a contiguous prefix of sequences is acknowledged, and reads have no sequence")
    func contiguousPrefixIsAcknowledged() {
        var ledger = ledger()
        let ids = (0..<4).map { _ in ledger.begin(counter("a"), .destroy, deadline: nil) { _ in } }
        let reading = ledger.begin(counter("a"), .get, deadline: nil) { _ in }
        #expect(ledger.finish(ids[1]) != nil && ledger.finish(ids[1]) == nil)
        #expect(ledger.acknowledgedSequence == 0)
        #expect(ledger.finish(reading)?.frame.sequence == nil)
        _ = ledger.finish(ids[0])
        #expect(ledger.acknowledgedSequence == 2)
        _ = ledger.finish(ids[3])
        #expect(ledger.acknowledgedSequence == 2)
        _ = ledger.finish(ids[2])
        #expect(ledger.acknowledgedSequence == 4)
    }

    @Test("Completed requests do not accumulate behind a slow request")
    func completedRequestsDoNotAccumulate() {
        var ledger = ledger()
        let first = ledger.begin(counter("a"), .destroy, deadline: nil) { _ in }
        for _ in 0..<10_000 {
            let id = ledger.begin(counter("a"), .destroy, deadline: nil) { _ in }
            _ = ledger.finish(id)
            #expect(ledger.acknowledgedSequence == 0 && ledger.sequencedRequests.count <= 67)
        }
        _ = ledger.finish(first)
        #expect(ledger.acknowledgedSequence == 10_001 && ledger.sequencedRequests.count <= 67)
    }

    @Test("A63: backoff doubles from the minimum to the maximum")
    func backoffDoublesUpToMaximum() {
        let backoff = Backoff(minimum: .milliseconds(250), maximum: .seconds(30))
        #expect(
            (1...3).map { backoff.delay(attempts: $0, jitter: 1) } == [
                .milliseconds(250), .milliseconds(500), .seconds(1),
            ])
        #expect(backoff.delay(attempts: 3, jitter: 0) == .milliseconds(500))
        #expect(backoff.delay(attempts: 1000, jitter: 1) == .seconds(30))
        #expect(backoff.delay(attempts: 0, jitter: 0) == .milliseconds(250))
    }
}
