import ApusBase
import ApusGateway
import ApusProtocol
import Testing

@Suite("Waiting requests of a connection") struct WaitingRequestTests {
    private var session: ClientSession
    private let target: ActorAddress
    private static let waitingOperation = RequestFrame.Operation.request(
        queue: "q", body: .null, timeoutMillis: nil)

    init() throws {
        var limits = SessionLimits()
        limits.inFlightMax = 4
        limits.waitingMax = 6
        limits.waitingBytesMax = 1_000
        session = ClientSession(limits: limits, node: "n")
        _ = session.receive(.hello(version: 1, session: SessionID(high: 1, low: 1)))
        target = try ActorAddress(kind: ActorKind("cart"), key: ActorKey(["a"]))
    }

    /// Sends a request. Returns the error code if the session rejects it, and nil otherwise.
    private mutating func send(_ id: UInt64, _ operation: RequestFrame.Operation, bytes: Int = 1) -> String? {
        let frame = ClientFrame.request(id: id, RequestFrame(target: target, operation: operation))
        if case .send(.error(_, let error)) = session.receive(frame, bytes: bytes) { return error.code }
        session.recordSubmission(id: id, token: RequestToken(rawValue: id))
        return nil
    }

    @Test("Waiting requests do not pause reading, and are rejected above their limit")
    mutating func waitingRequestsAreLimited() {
        let codes = (1...7).map { send($0, Self.waitingOperation) }
        #expect(codes == Array(repeating: nil, count: 6) + ["too_many_waiting"])
        let mayRead = session.mayRead()
        let call = send(8, .get)
        #expect(mayRead && call == nil)
        _ = session.receive(.cancel(id: 1))
        let large = send(9, Self.waitingOperation, bytes: 996)
        let small = send(10, Self.waitingOperation, bytes: 995)
        #expect(large == "too_many_waiting" && small == nil)
        let abandoned = session.end().map(\.rawValue).sorted()
        #expect(abandoned == [2, 3, 4, 5, 6, 8, 10])
    }

    @Test("Slow calls stop pausing the connection after the pause limit, while there is room for them")
    mutating func slowCallsStopPausingReads() {
        var reads: [Bool] = []
        for round in 0..<3 as Range<UInt64> {
            for id in 0..<4 as Range<UInt64> { _ = send(round * 4 + id, .call(action: "slow", input: .null)) }
            reads.append(session.mayRead())
            session.pauseExpired()
            reads.append(session.mayRead())
        }
        #expect(reads == [false, true, false, true, false, false])
    }
}
