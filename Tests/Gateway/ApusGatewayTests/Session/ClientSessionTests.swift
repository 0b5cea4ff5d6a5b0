import ApusBase
import ApusProtocol
import Testing

@testable import ApusGateway

/// Wraps `#expect`, because the macro's argument cannot contain a call to a mutating method.
private func expect(_ value: Bool, _ comment: Comment? = nil, at location: SourceLocation = #_sourceLocation)
{
    #expect(value, comment, sourceLocation: location)
}

@Suite("Client session") struct ClientSessionTests {
    // `try!` is safe: the kind and the key are valid.
    static let actor = ActorAddress(kind: try! ActorKind("counter"), key: try! ActorKey(["a"]))
    static let sessionID = SessionID(high: 1, low: 2)
    static let call = RequestFrame(target: actor, operation: .get, sequence: 7, acknowledged: 6)

    private func openSession(_ limits: SessionLimits = .init()) -> ClientSession {
        var session = ClientSession(limits: limits, node: "n")
        _ = session.receive(.hello(version: 1, session: Self.sessionID))
        return session
    }

    private static func event(
        _ name: String, at position: String? = nil, isPartial: Bool = false
    )
        -> EventDelivery
    {
        EventDelivery(
            actor: actor, event: name, payload: .null, position: position, isPartial: isPartial)
    }

    private func subscribe(
        _ session: inout ClientSession, id: UInt64, to event: String = "e", as subscription: UInt64
    ) {
        guard
            case .subscribe(let asked) = session.receive(.subscribe(id: id, Self.actor, event: event))
        else { return #expect(Bool(false), "not taken") }
        session.subscriptions.add(asked, as: RequestToken(rawValue: subscription))
    }

    private func isClose(_ directive: ClientSession.Directive) -> Bool {
        if case .close = directive { true } else { false }
    }

    private static var ending: EventDelivery {
        var event = Self.event("e")
        event.ending = .overloaded
        return event
    }

    @Test("A61: hello must be the first frame, occurs once, and negotiates the lower version")
    func helloComesFirstAndOnce() {
        var session = ClientSession(limits: .init(), node: "n")
        expect(isClose(session.receive(.ping(id: 1))))
        guard
            case .send(.welcome(version: 2, node: "n")) = session.receive(
                .hello(version: 3, session: Self.sessionID))
        else { return #expect(Bool(false), "no welcome") }
        expect(isClose(session.receive(.hello(version: 1, session: Self.sessionID))))
    }

    @Test("A61: an older client gets its own protocol version")
    func olderClientKeepsItsVersion() {
        var session = ClientSession(limits: .init(), node: "n")
        guard
            case .send(.welcome(version: 1, node: "n")) = session.receive(
                .hello(version: 1, session: Self.sessionID))
        else { return #expect(Bool(false), "no welcome") }
    }

    @Test("A13: a request carries its session, sequence and acknowledgement")
    func requestCarriesItsIdentity() {
        var session = openSession()
        guard case .submit(id: 5, let request) = session.receive(.request(id: 5, Self.call)) else {
            return #expect(Bool(false), "not submitted")
        }
        #expect(request.identity == .session(Self.sessionID, sequence: 7, acknowledged: 6))
        expect(isClose(session.receive(.request(id: 5, Self.call))), "an id under way is used again")
        expect(session.completeRequest(id: 5))
        expect(!session.completeRequest(id: 5), "a second reply is not wanted")
    }

    @Test("A cancelled request is abandoned, and its late reply dropped")
    func cancelledRequestIsAbandoned() {
        var session = openSession()
        _ = session.receive(.request(id: 1, Self.call))
        session.recordSubmission(id: 1, token: RequestToken(rawValue: 9))
        guard case .abandon(RequestToken(rawValue: 9)) = session.receive(.cancel(id: 1)) else {
            return #expect(Bool(false), "not abandoned")
        }
        expect(!session.completeRequest(id: 1))
    }

    @Test("Reading pauses at the in-flight limit and resumes at half of it")
    func readingPausesAtLimit() {
        var limits = SessionLimits()
        limits.inFlightMax = 4
        var session = openSession(limits)
        for id in 1...4 as ClosedRange<UInt64> {
            expect(session.mayRead())
            _ = session.receive(.request(id: id, Self.call))
        }
        expect(!session.mayRead())
        _ = session.completeRequest(id: 1)
        expect(!session.mayRead())
        _ = session.completeRequest(id: 2)
        expect(session.mayRead())
    }

    @Test("A42: an event closes the connection only after the socket has long refused a full buffer")
    func stalledSocketClosesConnection() {
        var limits = SessionLimits()
        limits.pendingBytesMax = 100
        var session = openSession(limits)
        subscribe(&session, id: 1, as: 1)
        #expect(session.handleEvent(Self.event("e"), id: 1, pauses: 0) == .send)
        #expect(session.handleEvent(Self.event("e"), id: 2, pauses: 0) == .drop)
        #expect(session.handleEvent(Self.ending, id: 2, pauses: 0) == .drop)
        for _ in 0..<2 { session.outbound.recordWrite(bytes: 100) }
        expect(!session.mayRead())
        #expect(session.handleEvent(Self.event("e"), id: 1, pauses: 0, now: .seconds(20)) == .send)
        session.outbound.recordFlush(bytes: 100, frames: 1)
        #expect(session.handleEvent(Self.event("e"), id: 1, pauses: 0, now: .seconds(40)) == .send)
        #expect(session.handleEvent(Self.event("e"), id: 1, pauses: 0, now: .seconds(49)) == .send)
        let last = session.handleEvent(Self.event("e"), id: 1, pauses: 0, now: .seconds(50))
        #expect(last == .close(.slowReader))
    }

    @Test("A42: at the limit of a burst, a retained event pauses and another event closes the connection")
    func burstIsLimited() {
        var session = openSession()
        subscribe(&session, id: 1, as: 1)
        subscribe(&session, id: 2, as: 2)
        for _ in 0..<3_000 { session.outbound.recordWrite(bytes: 10) }
        #expect(session.handleEvent(Self.event("e", at: "1.1"), id: 1, pauses: 0) == .send)
        session.outbound.recordWrite(bytes: SessionLimits().burstBytesMax)
        let retained = session.handleEvent(Self.event("e", at: "1.2"), id: 1, pauses: 0)
        #expect(retained == .pause(RequestToken(rawValue: 1), sends: false))
        #expect(session.handleEvent(Self.event("e"), id: 2, pauses: 0) == .close(.slowReader))
        session.outbound.recordFlush(bytes: session.outbound.pendingBytes, frames: 3_001)
        expect(session.takeResumable().map(\.lastPosition) == ["1.1"])
    }

    @Test("A430: small replies and slow requests widen the window of a burst, and large replies narrow it")
    func windowFollowsReplies() {
        var session = openSession()
        var ids: Range<UInt64> = 0..<0
        func fill() -> Int {
            ids = ids.upperBound..<ids.upperBound
            while ids.count < 1_000, session.mayReceive(.request(id: ids.upperBound, Self.call)) {
                _ = session.receive(.request(id: ids.upperBound, Self.call))
                ids = ids.lowerBound..<ids.upperBound + 1
            }
            return ids.count
        }
        var counts: [Int] = [fill()]
        expect(session.mayReceive(.ping(id: 1)))
        session.pauseExpired()
        counts.append(fill())
        for bytes in [10, 4 << 20] {
            for id in ids { _ = session.completeRequest(id: id, replyBytes: bytes) }
            counts.append(fill())
        }
        for id in ids { _ = session.completeRequest(id: id, replyBytes: 4 << 20) }
        session.recordEmptyBacklog()
        counts.append(fill())
        for id in ids { _ = session.completeRequest(id: id) }
        session.outbound.recordWrite(bytes: 1 << 20)
        counts.append(fill())
        #expect(counts == [16, 32, 1_000, 2, 16, 0])
    }

    @Test("A slow reader of changes is paused and resumes after its last position")
    func slowObserverIsPaused() {
        var limits = SessionLimits()
        limits.pendingBytesMax = 100
        var session = openSession(limits)
        subscribe(&session, id: 1, to: ClientWire.changesEvent, as: 7)
        #expect(session.handleEvent(Self.event("@changes", at: "1"), id: 1, pauses: 0) == .send)
        session.outbound.recordWrite(bytes: 100)
        let late = Self.event("@changes", at: "2")
        #expect(
            session.handleEvent(late, id: 1, pauses: 0) == .pause(RequestToken(rawValue: 7), sends: false))
        #expect(session.handleEvent(late, id: 1, pauses: 0) == .drop)
        expect(session.takeResumable().isEmpty, "nothing was read yet")
        expect(session.end().isEmpty, "the host has no subscriptions left")
    }

    @Test("The rest of a long history is requested after its first part is read")
    func historyIsRequestedInParts() {
        var session = openSession()
        subscribe(&session, id: 1, to: ClientWire.changesEvent, as: 7)
        let part = Self.event("@changes", at: "1.5", isPartial: true)
        #expect(
            session.handleEvent(part, id: 1, pauses: 0) == .pause(RequestToken(rawValue: 7), sends: true))
        let renewals = session.takeResumable()
        #expect(renewals.map(\.lastPosition) == ["1.5"] && renewals.map(\.event) == ["@changes"])
        session.subscriptions.add(renewals[0], as: RequestToken(rawValue: 8))
        // Late callbacks from before the pause (`pauses: 0`) must not affect the resumed subscription.
        #expect(session.handleEvent(Self.ending, id: 1, pauses: 0) == .drop)
        #expect(session.handleEvent(part, id: 1, pauses: 0) == .drop)
        #expect(session.handleEvent(Self.event("@changes", at: "2"), id: 1, pauses: 1) == .send)
        #expect(session.subscriptions.tokens == [RequestToken(rawValue: 8)])
        #expect(session.handleEvent(Self.ending, id: 1, pauses: 1) == .end(.overloaded))
        expect(session.takeResumable().isEmpty && session.subscriptions.tokens.isEmpty)
    }

    @Test("A71: subscriptions are limited, and the error includes the limit")
    func subscriptionsAreLimited() {
        var limits = SessionLimits()
        limits.subscriptionsMax = 1
        var session = openSession(limits)
        subscribe(&session, id: 1, as: 1)
        guard
            case .send(.error(id: 2, let error)) = session.receive(.subscribe(id: 2, Self.actor, event: "e"))
        else { return #expect(Bool(false), "not refused") }
        #expect(error.metadata["limit"] == "1" && error.httpStatus == 429)
        expect(isClose(session.receive(.subscribe(id: 1, Self.actor, event: "e"))))
    }

    @Test("A stopping session rejects requests and is drained after its last reply")
    func stoppingSessionDrains() {
        var session = openSession()
        _ = session.receive(.request(id: 1, Self.call))
        session.stop()
        guard case .send(.error(id: 2, .stopping)) = session.receive(.request(id: 2, Self.call)) else {
            return #expect(Bool(false), "not refused")
        }
        #expect(!session.isDrained)
        _ = session.completeRequest(id: 1)
        session.outbound.recordWrite(bytes: 5)
        #expect(!session.isDrained)
        session.outbound.recordFlush(bytes: 5, frames: 1)
        #expect(session.isDrained)
    }

    @Test("Ending a session releases its resources exactly once")
    func endReleasesResourcesOnce() {
        var session = openSession()
        _ = session.receive(.request(id: 1, Self.call))
        session.recordSubmission(id: 1, token: RequestToken(rawValue: 9))
        subscribe(&session, id: 2, as: 3)
        #expect(session.end() == [RequestToken(rawValue: 9), RequestToken(rawValue: 3)])
        expect(session.end().isEmpty)
    }
}

@Suite("Deadlines") struct DeadlineTests {
    private func deadlines() -> ConnectionDeadlines { ConnectionDeadlines(settings: .init(), now: .zero) }

    @Test("A71: a handshake times out after 10 s, even if bytes keep arriving")
    func handshakeTimesOut() {
        var deadlines = deadlines()
        deadlines.record(.handshake, now: .seconds(9))
        #expect(deadlines.nextDeadline == .seconds(10))
        expect(deadlines.check(now: .seconds(9)) == .wait)
        expect(deadlines.check(now: .seconds(10)) == .close(.handshakeTimedOut))
    }

    @Test("A partial message times out after 30 s of inactivity, and a head after 30 s in total")
    func partialMessageTimesOut() {
        var deadlines = deadlines()
        deadlines.record(.partialMessage, now: .seconds(1))
        deadlines.record(.partialMessage, now: .seconds(29))
        expect(deadlines.check(now: .seconds(58)) == .wait)
        expect(deadlines.check(now: .seconds(59)) == .close(.partialMessage))
        deadlines.record(.partialHead, now: .seconds(60))
        deadlines.record(.partialHead, now: .seconds(80))
        expect(deadlines.check(now: .seconds(90)) == .close(.partialMessage))
    }

    @Test("An idle socket is pinged, and closed unless it sends data")
    func idleSocketIsPinged() {
        var deadlines = deadlines()
        deadlines.record(.open, now: .zero)
        expect(deadlines.check(now: .seconds(24)) == .wait)
        expect(deadlines.check(now: .seconds(25)) == .ping)
        deadlines.record(.open, now: .seconds(26))
        expect(deadlines.check(now: .seconds(51)) == .ping)
        expect(deadlines.check(now: .seconds(110)) == .wait)
        expect(deadlines.check(now: .seconds(111)) == .close(.noPong))
    }

    @Test("A slow response does not time out, but a stalled write does")
    func onlyStalledWriteTimesOut() {
        var deadlines = deadlines()
        deadlines.record(.answering, now: .zero)
        expect(deadlines.check(now: .seconds(100_000)) == .wait)
        deadlines.setWriteState(pending: true, now: .seconds(100_000))
        deadlines.recordWriteProgress(now: .seconds(100_050))
        expect(deadlines.check(now: .seconds(100_060)) == .wait)
        expect(deadlines.check(now: .seconds(100_110)) == .close(.notReading))
    }
}

@Suite("Messages") struct MessageAssemblerTests {
    private func frame(_ opcode: UInt8, _ bytes: Int, isFinal: Bool = true) -> MessageAssembler.Frame {
        .init(opcode: opcode, isFinal: isFinal, isMasked: true, hasReservedBits: false, byteCount: bytes)
    }

    @Test("Fragments are joined with control frames between them, up to the limit")
    func fragmentsAreJoined() {
        var assembler = MessageAssembler(bytesMax: 10, expectsMask: true)
        expect(assembler.receive(frame(1, 10)) == .message)
        expect(assembler.receive(frame(1, 4, isFinal: false)) == .fragment)
        expect(assembler.receive(frame(9, 1)) == .ping)
        #expect(assembler.isInsideMessage)
        expect(assembler.receive(frame(0, 6)) == .lastFragment)
        #expect(!assembler.isInsideMessage)
        expect(assembler.receive(frame(1, 4, isFinal: false)) == .fragment)
        expect(assembler.receive(frame(0, 7)) == .close(.tooLarge(limit: 10)))
    }
}
