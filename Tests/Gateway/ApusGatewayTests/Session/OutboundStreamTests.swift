import ApusBase
import ApusGateway
import ApusProtocol
import Testing

@Suite("Streamed replies of a session") struct OutboundStreamTests {
    private func session(streamsMax: Int = 8) -> ClientSession {
        var limits = SessionLimits()
        limits.streamsMax = streamsMax
        limits.inFlightMax = 2
        var session = ClientSession(limits: limits, node: "n")
        _ = session.receive(.hello(version: 2, session: SessionID(high: 1, low: 1)))
        return session
    }

    /// Opens a stream. Returns the error code if the session rejects the request, and nil otherwise.
    @discardableResult
    private func open(
        _ id: UInt64, credit: UInt64, after: String? = nil, in session: inout ClientSession
    ) throws -> String? {
        let target = try #require(ActorAddress(path: "radio/a"))
        var frame = RequestFrame(target: target, operation: .call(action: "tail", input: .null))
        frame.credit = credit
        frame.after = after
        if case .send(.error(_, let error)) = session.receive(.request(id: id, frame)) { return error.code }
        _ = session.streamOpened(id: id)
        return nil
    }

    private func drain(_ session: inout ClientSession) -> [String] {
        var sent: [String] = []
        while let output = session.streams.next() {
            switch output {
            case .value(let id, .value(_, let value, _), _): sent.append("\(id):\(value.text)")
            case .value: sent.append("?")
            case .end(let id, _):
                _ = session.completeRequest(id: id)
                sent.append("\(id):end")
            }
        }
        return sent
    }

    @Test("Streams take turns within their credit and end after their values")
    func streamsTakeTurnsWithinTheirCreditAndEndAfterTheirValues() throws {
        var session = session()
        try open(1, credit: 2, in: &session)
        try open(2, credit: 9, in: &session)
        for id: UInt64 in [1, 2] {
            for value in ["7", "8", "9"] { session.streams.append(Payload(value), position: nil, to: id) }
            session.streams.finish(id, with: .success(.output(.null)))
        }
        #expect(drain(&session) == ["1:7", "2:7", "1:8", "2:8", "2:9", "2:end"])
        _ = session.receive(.credit(id: 1, .max))
        _ = session.receive(.credit(id: 1, .max))
        #expect(drain(&session) == ["1:9", "1:end"])
        session.stop()
        #expect(session.streams.openCount == 0 && session.isDrained)
    }

    @Test("A value skips the buffer only within its credit and behind no other value")
    func aValueSkipsTheBufferOnlyWithinItsCredit() throws {
        var session = session()
        try open(1, credit: 1, in: &session)
        var taken: [Bool] = [2, 1, 1].map { session.streams.takeCredit(of: $0) }
        session.streams.append(Payload("7"), position: nil, to: 1)
        _ = session.receive(.credit(id: 1, 2))
        taken.append(session.streams.takeCredit(of: 1))
        #expect(drain(&session) == ["1:7"])
        taken.append(session.streams.takeCredit(of: 1))
        #expect(taken == [false, true, false, false, true])
    }

    @Test("Open streams are limited and do not pause reading")
    func openStreamsAreLimitedAndDoNotPauseReading() throws {
        var session = session(streamsMax: 3)
        for id: UInt64 in 1...3 { #expect(try open(id, credit: 1, in: &session) == nil) }
        let mayRead = session.mayRead()
        #expect(mayRead)
        #expect(try open(4, credit: 1, in: &session) == "too_many_waiting")
        session.streams.append(.null, position: nil, to: 1)
        _ = session.receive(.cancel(id: 1))
        #expect(drain(&session).isEmpty)
        #expect(try open(4, credit: 1, after: "a\nb", in: &session) == "validation_error")
        #expect(try open(4, credit: 1, in: &session) == nil)
    }
}
