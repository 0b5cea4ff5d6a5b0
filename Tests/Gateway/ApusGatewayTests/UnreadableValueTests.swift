import ApusBase
import ApusGateway
import ApusProtocol
import TestSupport
import Testing

/// An invalid or too deeply nested value fails one request, and its connection stays open.
@Suite("Unreadable values") struct UnreadableValueTests {
    private static func nestedArrays(_ levels: Int) -> String {
        String(repeating: "[", count: levels) + String(repeating: "]", count: levels)
    }

    @Test(
        "A14: a stored reply with invalid JSON becomes an error, in JSON and in CBOR",
        arguments: [
            ("{\"total\":NaN}", "apus.v1.json"), (nestedArrays(64), "apus.v1.json"),
            (nestedArrays(64), "apus.v1.cbor"),
        ])
    func invalidReplyBecomesError(value: String, encoding: String) async throws {
        try await RunningGateway.with { running in
            func take(_ socket: RawWebSocket) async throws -> ServerFrame {
                let payload = try await socket.take().payload
                guard encoding == "apus.v1.cbor" else { return try ServerFrame.decode(payload) }
                return try ServerFrame.decode(try CBORReader.json(from: payload, jsonBytesMax: 1 << 20))
            }
            func send(_ socket: RawWebSocket, _ frame: ClientFrame) async throws {
                var bytes: [UInt8] = []
                frame.encode(into: &bytes)
                guard encoding == "apus.v1.cbor" else { return try await socket.send(frame) }
                var cbor: [UInt8] = []
                try CBORWriter.append(json: bytes.span, to: &cbor)
                try await socket.connection.send(RawWebSocket.frame(cbor, opcode: 2))
            }
            let socket = try await RawWebSocket(running, sendsHello: false, subprotocol: encoding)
            try await send(socket, .hello(version: 1, session: SessionID(high: 1, low: 2)))
            _ = try await take(socket)
            let call = RequestFrame(target: counter("a"), operation: .call(action: "hold", input: .null))
            try await send(socket, .request(id: 1, call))
            await running.service.waitForRequests(1)
            running.service.completePending(.success(.output(Payload(value))))
            guard case .error(1, let error) = try await take(socket) else {
                throw ConnectionEnded(receivedText: "no error")
            }
            #expect(error.code == "unreadable_reply")
            try await send(socket, .ping(id: 2))
            #expect(try await take(socket) == .pong(id: 2))
        }
    }

    @Test("A14: a reply with invalid JSON becomes an error over HTTP")
    func invalidReplyBecomesHTTPError() async throws {
        try await RunningGateway.with { running in
            let http = try await running.connect()
            async let answer = http.request("POST", "/actors/counter/a/actions/hold", "1")
            await running.service.waitForRequests(1)
            running.service.completePending(.success(.output(Payload("NaN"))))
            let told = try await answer
            #expect(told.status == 500 && told.body.contains("unreadable_reply"))
        }
    }

    @Test("A40: an event with invalid JSON arrives as a string, and later events are unaffected")
    func invalidEventArrivesAsString() async throws {
        try await RunningGateway.with { running in
            let socket = try await RawWebSocket(running)
            try await socket.send(.subscribe(id: 1, counter("a"), event: "changed"))
            #expect(try await socket.takeFrame() == .subscribed(id: 1))
            for (payload, told) in [("NaN", #""NaN""#), ("5", "5")] {
                running.service.broadcast("changed", of: counter("a"), Payload(payload))
                let event = ServerFrame.event(id: 1, name: "changed", payload: Payload(told))
                #expect(try await socket.takeFrame() == event)
            }
        }
    }

    @Test("A15: an input that is nested too deeply fails only its request")
    func deepInputFailsOnlyItsRequest() async throws {
        try await RunningGateway.with { running in
            let socket = try await RawWebSocket(running)
            let call = RequestFrame(
                target: counter("a"), operation: .call(action: "echo", input: Payload(Self.nestedArrays(64))))
            try await socket.send(.request(id: 7, call))
            guard case .error(7, let error) = try await socket.takeFrame() else {
                throw ConnectionEnded(receivedText: "no error")
            }
            #expect(error.code == "validation_error" && error.message.contains("nested deeper than 64"))
            try await socket.send(.ping(id: 8))
            #expect(try await socket.takeFrame() == .pong(id: 8))
        }
    }
}
