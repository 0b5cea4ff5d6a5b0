import ApusGateway
import ApusProtocol
import TestSupport
import Testing

@Suite("Bursts of events and replies") struct BurstTests {
    private static let hold = RequestFrame(
        target: counter("a"), operation: .call(action: "hold", input: .null))

    private static func text(bytes: Int) -> Payload {
        Payload("\"" + String(repeating: "x", count: bytes) + "\"")
    }

    @Test("A42: a subscriber that reads receives a whole burst", arguments: [(3_000, 20), (60, 40 << 10)])
    func subscriberReceivesBurst(count: Int, bytes: Int) async throws {
        try await RunningGateway.with { running in
            let socket = try await RawWebSocket(running)
            try await socket.send(.subscribe(id: 1, counter("a"), event: "changed"))
            #expect(try await socket.takeFrame() == .subscribed(id: 1))
            let stream = try await running.connect()
            try await stream.send("GET /actors/counter/a/events/changed HTTP/1.0\r\n\r\n")
            #expect(try await stream.takeResponse(isHead: true).status == 200)
            let payload: Payload = Self.text(bytes: bytes)
            for _ in 0..<count { running.service.broadcast("changed", of: counter("a"), payload) }
            for _ in 0..<count { _ = try await socket.take() }
            let expected: String = ":\n\n" + String(repeating: "data: \(payload.text)\n\n", count: count)
            let received: [UInt8] = try await stream.take(expected.utf8.count)
            let isComplete: Bool = String(decoding: received, as: UTF8.self) == expected
            #expect(isComplete && running.service.subscriptionCount == 2)
        }
    }

    @Test("A40: an event stream requests the next page of retained events")
    func eventStreamRequestsNextPage() async throws {
        try await RunningGateway.with { running in
            let stream = try await running.connect()
            try await stream.send("GET /actors/counter/a/events/changed HTTP/1.0\r\n\r\n")
            await running.service.waitForSubscriptions(1)
            running.service.broadcast("changed", of: counter("a"), Payload("1"), at: "7.1", isPartial: true)
            await running.service.waitForSubscriptions(2)
            #expect(running.service.startPositions == [nil, "7.1"] && running.service.subscriptionCount == 1)
        }
    }

    @Test("A430: requests beyond the window start after earlier replies")
    func requestsWaitForRoom() async throws {
        var configuration = GatewayConfiguration()
        configuration.session.pauseMax = .seconds(600)
        try await RunningGateway.with(configuration) { running in
            let socket = try await RawWebSocket(running)
            for id in 1...20 { try await socket.send(.request(id: UInt64(id), Self.hold)) }
            await running.service.waitForRequests(16)
            #expect(try await running.connect().request("GET", "/healthz").status == 200)
            running.service.completePending(.success(.output(Payload("1"))))
            await running.service.waitForRequests(20)
            running.service.completePending(.success(.output(Payload("2"))))
            var secondCount: Int = 0
            for _ in 1...20 {
                if case .reply(_, .output(Payload("2"))) = try await socket.takeFrame() { secondCount += 1 }
            }
            #expect(secondCount == 4)
        }
    }

    @Test("A430: a reply without room fails alone, with an error that makes the client resend it")
    func replyWithoutRoomFailsAlone() async throws {
        var configuration = GatewayConfiguration()
        configuration.session.pendingBytesMax = 1
        configuration.session.burstBytesMax = 1
        try await RunningGateway.with(configuration) { running in
            let socket = try await RawWebSocket(running)
            let changes: String = ClientWire.changesEvent
            try await socket.send(.subscribe(id: 4, counter("a"), event: changes))
            #expect(try await socket.takeFrame() == .subscribed(id: 4))
            try await socket.connection.stopReading()
            try await socket.send(.request(id: 1, Self.hold), .request(id: 2, Self.hold))
            await running.service.waitForRequests(2)
            // The first reply exceeds the socket's buffers.
            running.service.completePending(.success(.output(Self.text(bytes: 8 << 20))))
            // The gateway pauses the subscription at this event, after it has handled both replies. An
            // earlier read could make room for the second.
            running.service.broadcast(changes, of: counter("a"), Payload("1"), at: "1.1")
            while running.service.subscriptionCount == 1 { await Task.yield() }
            try await socket.connection.resumeReading()
            _ = try await socket.take()
            guard case .error(_, let error) = try await socket.takeFrame() else {
                throw ConnectionEnded(receivedText: "a second reply")
            }
            #expect(error.is(.actorMoved))
            try await socket.send(.ping(id: 3))
            #expect(try await socket.takeFrame() == .pong(id: 3))
        }
    }
}
