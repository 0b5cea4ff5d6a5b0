import ApusGateway
import ApusProtocol
import TestSupport
import Testing

extension RawConnection {
    /// Requests an event stream and reads the response head.
    fileprivate func openEventStream(
        _ path: String, method: String = "GET", version: String = "1.1", headers: [String] = []
    ) async throws -> RawHTTPResponse {
        let lines = ["\(method) \(path) HTTP/\(version)", "host: test"] + headers
        try await send(lines.map { $0 + "\r\n" }.joined() + "\r\n")
        return try await takeResponse(isHead: method == "HEAD")
    }

    /// Reads one chunk of the body.
    fileprivate func takeChunk() async throws -> String {
        let count = Int(try await takeLine(), radix: 16) ?? 0
        let bytes = try await take(count + 2)
        return String(decoding: bytes.dropLast(2), as: UTF8.self)
    }
}

@Suite("Server-sent events") struct EventStreamTests {
    private static let path = "/actors/counter/a/events/changed"

    @Test("Events are sent as text/event-stream, with positions for retained events")
    func eventsAreStreamed() async throws {
        try await RunningGateway.with { running in
            let connection = try await running.connect()
            let head = try await connection.openEventStream(Self.path)
            #expect(head.status == 200)
            for (name, value) in [
                ("content-type", "text/event-stream; charset=utf-8"), ("cache-control", "no-store"),
                ("x-accel-buffering", "no"), ("transfer-encoding", "chunked"),
            ] { #expect(head.headers[name] == value) }
            #expect(try await connection.takeChunk() == ":\n\n")
            running.service.broadcast("changed", of: counter("a"), Payload("1"))
            #expect(try await connection.takeChunk() == "data: 1\n\n")
            running.service.broadcast("changed", of: counter("a"), Payload("{\r\n\"a\":\r\n2\n}"), at: "7.1")
            #expect(
                try await connection.takeChunk() == "id: 7.1\ndata: {\ndata: \"a\":\ndata: 2\ndata: }\n\n")
            // When the host ends the subscription, the response ends and the connection is reusable.
            running.service.endSubscriptions("changed", of: counter("a"), .internalError)
            #expect(try await connection.takeChunk() == "")
            #expect(running.service.subscriptionCount == 0)
            #expect(try await connection.request("GET", "/healthz").status == 200)
        }
    }

    @Test("A client resumes after the event in Last-Event-ID, or else in the query")
    func clientResumesAfterLastEvent() async throws {
        try await RunningGateway.with { running in
            let query = Self.path + "?x=1&lastEventId=7%2E1"
            _ = try await running.connect().openEventStream(query)
            _ = try await running.connect().openEventStream(query, headers: ["last-event-id: 8.1"])
            #expect(running.service.startPositions == ["7.1", "8.1"])
        }
    }

    @Test("HEAD gets no stream, and HTTP/1.0 gets no chunked encoding")
    func headAndHTTP10AreSupported() async throws {
        try await RunningGateway.with { running in
            let head = try await running.connect()
            #expect(
                try await head.openEventStream(Self.path, method: "HEAD").headers["content-type"]
                    == "text/event-stream; charset=utf-8")
            #expect(await head.takeAll() == "")
            #expect(running.service.subscriptionCount == 0)
            let old = try await running.connect()
            let answer = try await old.openEventStream(Self.path, version: "1.0")
            #expect(answer.headers["transfer-encoding"] == nil && answer.headers["connection"] == "close")
            running.service.broadcast("changed", of: counter("a"), Payload("1"))
            let expected = ":\n\ndata: 1\n\n"
            #expect(String(decoding: try await old.take(expected.utf8.count), as: UTF8.self) == expected)
        }
    }

    @Test("Unknown events and kinds get 404, and a key may end like an event path")
    func unknownEventsAreRejected() async throws {
        try await RunningGateway.with { running in
            let connection = try await running.connect()
            let unknown = try await connection.request("GET", "/actors/counter/a/events/nope")
            #expect(unknown.status == 404 && unknown.body.contains("has no event"))
            #expect(try await connection.request("GET", "/actors/nothing/a/events/changed").status == 404)
            #expect(try await connection.request("PUT", "/actors/counter/a/events/nope").status == 201)
            let actor = try await connection.request("GET", "/actors/counter/a/events/nope")
            #expect(actor.status == 200 && actor.body.contains("count"))
        }
    }

    @Test("An idle stream receives keep-alive comments")
    func idleStreamGetsKeepAlives() async throws {
        var configuration = GatewayConfiguration()
        configuration.deadlines.heartbeat = .milliseconds(30)
        try await RunningGateway.with(configuration) { running in
            let connection = try await running.connect()
            _ = try await connection.openEventStream(Self.path)
            for _ in 0..<3 { #expect(try await connection.takeChunk() == ":\n\n") }
        }
    }

    @Test("A client can request more frequent keep-alive comments, at most one per second")
    func clientChoosesKeepAliveInterval() async throws {
        var configuration = GatewayConfiguration()
        configuration.deadlines.heartbeat = .seconds(3_600)
        try await RunningGateway.with(configuration) { running in
            let connection = try await running.connect()
            let head = try await connection.openEventStream(Self.path, headers: ["X-Keep-Alive-Ms: -5"])
            #expect(head.headers["x-keep-alive-ms"] == "1000")
            for _ in 0..<2 { #expect(try await connection.takeChunk() == ":\n\n") }
        }
    }

    @Test("A42: a slow subscriber is disconnected, and a slow reader of changes catches up")
    func slowSubscriberIsDisconnected() async throws {
        var configuration = GatewayConfiguration()
        configuration.session.pendingBytesMax = 256 << 10
        try await RunningGateway.with(configuration) { running in
            let payload = Payload("\"" + String(repeating: "x", count: 64 << 10) + "\"")
            let slow = try await running.connect()
            _ = try await slow.openEventStream(Self.path)
            try await slow.stopReading()
            while running.service.subscriptionCount == 1 {
                running.service.broadcast("changed", of: counter("a"), payload)
                await Task.yield()
            }
            let observer = try await running.connect()
            _ = try await observer.openEventStream("/actors/counter/a/events/@changes")
            try await observer.stopReading()
            while running.service.subscriptionCount == 1 {
                running.service.broadcast(ClientWire.changesEvent, of: counter("a"), payload, at: "1")
                await Task.yield()
            }
            try await observer.resumeReading()
            while running.service.subscriptionCount == 0 { await Task.yield() }
            #expect(running.service.startPositions.last == "1")
            running.service.broadcast(ClientWire.changesEvent, of: counter("a"), Payload("2"), at: "2")
            while try await !observer.takeChunk().hasSuffix("id: 2\ndata: 2\n\n") {}
        }
    }

    @Test("Stopping ends all streams, and disconnecting ends the subscription")
    func stopAndDisconnectEndStreams() async throws {
        try await RunningGateway.with { running in
            let leaving = try await running.connect()
            _ = try await leaving.openEventStream(Self.path)
            try await leaving.close()
            await running.service.waitUntil {
                $0.contains { if case .unsubscribed = $0 { true } else { false } }
            }
            let staying = try await running.connect()
            _ = try await staying.openEventStream(Self.path)
            _ = try await staying.takeChunk()
            async let stopped: Void = running.gateway.stop(within: .seconds(30))
            #expect(await staying.takeAll() == "0\r\n\r\n")
            await stopped
            #expect(running.service.subscriptionCount == 0)
        }
    }

    @Test("Only allowed origins can open a stream")
    func streamRequiresAllowedOrigin() async throws {
        var configuration = GatewayConfiguration()
        _ = configuration.origins.allow("https://shop.example")
        try await RunningGateway.with(configuration) { running in
            let forbidden = try await running.connect().openEventStream(
                Self.path, headers: ["origin: https://evil.example"])
            #expect(forbidden.status == 403 && running.service.startPositions.isEmpty)
            let friend = try await running.connect().openEventStream(
                Self.path, headers: ["origin: https://shop.example"])
            #expect(friend.headers["access-control-allow-origin"] == "https://shop.example")
        }
    }
}
