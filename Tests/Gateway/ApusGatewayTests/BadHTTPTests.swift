#if SYSTEM_TIER
import ApusGateway
import ApusProtocol
import TestSupport
import TestTiers
import Testing

@Suite("Invalid HTTP requests", .systemTier) struct BadHTTPTests {
    static let path = "/actors/counter/a/actions/echo"

    @Test("A15: an oversized body is rejected by its Content-Length before it is sent")
    func rejectsOversizedContentLength() async throws {
        try await RunningGateway.with { running in
            let http = try await running.connect()
            try await http.send("POST \(Self.path) HTTP/1.1\r\nhost: t\r\ncontent-length: 4194305\r\n\r\n")
            let answer = try await http.takeResponse()
            #expect(answer.status == 413 && answer.body.contains("too_large"))
            #expect(answer.headers["connection"] == "close")
            #expect(running.service.requests.isEmpty)
        }
    }

    @Test("A15: a chunked body is rejected only when it exceeds the limit")
    func chunkedBodyIsLimited() async throws {
        var configuration = GatewayConfiguration()
        configuration.inputBytesMax = 64
        try await RunningGateway.with(configuration) { running in
            let http = try await running.connect()
            let head = "POST \(Self.path) HTTP/1.1\r\nhost: t\r\ntransfer-encoding: chunked\r\n\r\n"
            try await http.send(head + "3\r\n\"ab\r\n2\r\nc\"\r\n0\r\n\r\n")
            #expect(try await http.takeResponse().body == #"{"output":"abc"}"#)
            try await http.send(head + "41\r\n" + String(repeating: "1", count: 65) + "\r\n")
            #expect(try await http.takeResponse().status == 413)
        }
    }

    @Test("Expect: 100-continue gets 100 or a rejection before the body is sent")
    func expectContinueIsSupported() async throws {
        try await RunningGateway.with { running in
            let http = try await running.connect()
            let expect = "host: t\r\ncontent-length: 3\r\nexpect: 100-continue\r\n\r\n"
            try await http.send("POST \(Self.path) HTTP/1.1\r\n" + expect)
            #expect(try await http.takeResponse().status == 100)
            try await http.send("123")
            #expect(try await http.takeResponse().body == #"{"output":123}"#)
            try await http.send("POST /nowhere HTTP/1.1\r\n" + expect)
            #expect(try await http.takeResponse().status == 404)
        }
    }

    @Test("HTTP/1.0 gets no 100 response, and cannot reuse its connection after a chunked body")
    func http10LacksNewerFeatures() async throws {
        try await RunningGateway.with { running in
            let http = try await running.connect()
            let head = "POST \(Self.path) HTTP/1.0\r\nconnection: keep-alive\r\n"
            try await http.send(head + "expect: 100-continue\r\ncontent-length: 1\r\n\r\n1")
            let first = try await http.takeResponse()
            try #require(first.status == 200 && first.headers["connection"] == "keep-alive")
            try await http.send(head + "transfer-encoding: chunked\r\n\r\n1\r\n1\r\n0\r\n\r\n")
            let second = try await http.takeResponse()
            try #require(second.status == 200 && second.headers["connection"] == "close")
            #expect(await http.takeAll() == "")
        }
    }

    struct BrokenHead: CustomTestStringConvertible {
        var testDescription: String
        var text: String
        var status: String
        init(_ name: String, _ text: String, _ status: String) {
            (testDescription, self.text, self.status) = (name, text, status)
        }
    }

    static let brokenHeads = [
        BrokenHead("no version", "GET\r\n\r\n", "400"),
        BrokenHead("noise", "\u{0}\u{1}\u{2}\r\n\r\n", "400"),
        BrokenHead("space in a name", "GET / HTTP/1.1\r\nbad header\r\n\r\n", "400"),
        BrokenHead(
            "long field", "GET / HTTP/1.1\r\nx: \(String(repeating: "y", count: 40_000))\r\n\r\n", "431"),
        BrokenHead(
            "many fields", "GET / HTTP/1.1\r\n" + String(repeating: "a: b\r\n", count: 200) + "\r\n", "431"),
        BrokenHead(
            "two lengths", "POST /healthz HTTP/1.1\r\ncontent-length: 1\r\ncontent-length: 2\r\n\r\n", "400"),
        BrokenHead("negative length", "GET /healthz HTTP/1.1\r\ncontent-length: -1\r\n\r\n", "400"),
    ]

    @Test("A malformed head gets 400 or 431 and closes only its connection", arguments: brokenHeads)
    func malformedHeadClosesConnection(_ head: BrokenHead) async throws {
        try await RunningGateway.with { running in
            let other = try await running.connect()
            let http = try await running.connect()
            http.sendWithoutWaiting(Array(head.text.utf8))
            let all = await http.takeAll()
            #expect(all.hasPrefix("HTTP/1.1 \(head.status) "), "\(all.prefix(80))")
            #expect(try await other.request("GET", "/healthz").status == 200)
        }
    }

    @Test("A stalled body gets 408 and closes the connection")
    func stalledBodyTimesOut() async throws {
        var configuration = GatewayConfiguration()
        configuration.deadlines.partialMessage = .milliseconds(50)
        configuration.linger = .milliseconds(10)
        try await RunningGateway.with(configuration) { running in
            let http = try await running.connect()
            try await http.send("POST \(Self.path) HTTP/1.1\r\nhost: t\r\ncontent-length: 10\r\n\r\n123")
            #expect(await http.takeAll().hasPrefix("HTTP/1.1 408 "))
            #expect(running.service.requests.isEmpty)
        }
    }

    @Test("A71: a connection that sends nothing times out")
    func silentConnectionTimesOut() async throws {
        var configuration = GatewayConfiguration()
        configuration.deadlines.handshake = .milliseconds(50)
        try await RunningGateway.with(configuration) { running in
            let silent = try await running.connect()
            #expect(await silent.takeAll() == "")
        }
    }

    @Test("A71: a connection times out within a head and between requests")
    func inactiveConnectionTimesOut() async throws {
        var configuration = GatewayConfiguration()
        configuration.deadlines.partialMessage = .milliseconds(50)
        configuration.deadlines.keepAlive = .milliseconds(50)
        try await RunningGateway.with(configuration) { running in
            let half = try await running.connect()
            try await half.send("GET /heal")
            #expect(await half.takeAll() == "")
            let idle = try await running.connect()
            #expect(try await idle.request("GET", "/healthz").status == 200)
            #expect(await idle.takeAll() == "")
        }
    }

    @Test("A71: a connection over the limit gets 503, and the others keep working")
    func excessConnectionIsRejected() async throws {
        var configuration = GatewayConfiguration()
        configuration.connectionsMax = 2
        try await RunningGateway.with(configuration) { running in
            let first = try await running.connect()
            let second = try await running.connect()
            #expect(try await first.request("GET", "/healthz").status == 200)
            #expect(try await second.request("GET", "/healthz").status == 200)
            let rejection = try await running.connect().request("PUT", "/actors/counter/a")
            #expect(rejection.status == 503 && rejection.body.contains("limit of 2 connections"))
            await #expect(throws: (any Error).self) { _ = try await RawWebSocket(running) }
            #expect(try await first.request("GET", "/healthz").status == 200)
        }
    }

    @Test("A node at its connection limit responds to probes, even among silent clients")
    func fullNodeRespondsToProbes() async throws {
        var configuration = GatewayConfiguration()
        configuration.connectionsMax = 1
        try await RunningGateway.with(configuration) { running in
            var silent: [RawConnection] = []
            for _ in 0..<40 { silent.append(try await running.connect()) }
            #expect(try await silent[1].takeResponse().status == 503)
            for path in ["/healthz", "/readyz", "/metrics"] {
                let response = try await running.connect().request("GET", path)
                #expect(response.status == 200 && response.headers["connection"] == "close")
            }
            #expect(try await silent[0].request("PUT", "/actors/counter/a").status == 201)
        }
    }

    @Test("A pipelining client that never reads is paused and then disconnected")
    func nonReadingClientIsDisconnected() async throws {
        var configuration = GatewayConfiguration()
        configuration.deadlines.stalledWrite = .seconds(3)
        try await RunningGateway.with(configuration) { running in
            let nonReadingClient = try await running.connect()
            try await nonReadingClient.stopReading()
            let request = "POST /actors/counter/a/actions/large HTTP/1.1\r\nhost: t\r\n\r\n"
            // The responses total 128 MiB, far more than the socket buffers hold.
            nonReadingClient.sendWithoutWaiting(Array(String(repeating: request, count: 2000).utf8))
            await nonReadingClient.waitUntilClosed()
            #expect(running.service.executionCount < 2000)
            let other = try await running.connect()
            #expect(try await other.request("GET", "/healthz").status == 200)
        }
    }

    @Test("A slow reader receives a complete large response, followed by the next one")
    func slowReaderGetsFullResponse() async throws {
        try await RunningGateway.with { running in
            let slow = try await running.connect()
            try await slow.stopReading()
            let body = "\"" + String(repeating: "x", count: 3 << 20) + "\""
            let request =
                "POST \(Self.path) HTTP/1.1\r\nhost: t\r\ncontent-length: \(body.utf8.count)\r\n\r\n"
            slow.sendWithoutWaiting(Array((request + body + "GET /healthz HTTP/1.1\r\nhost: t\r\n\r\n").utf8))
            await running.service.waitForRequests(1)
            try await slow.resumeReading()
            #expect(try await slow.takeResponse().body.utf8.count == body.utf8.count + 11)
            #expect(try await slow.takeResponse().status == 200)
        }
    }

    @Test("Stopping completes running requests and closes idle connections")
    func stopCompletesRunningRequests() async throws {
        try await RunningGateway.with { running in
            let idle = try await running.connect()
            #expect(try await idle.request("GET", "/healthz").status == 200)
            let busy = try await running.connect()
            try await busy.send("POST /actors/counter/a/actions/hold HTTP/1.1\r\nhost: t\r\n\r\n")
            await running.service.waitForRequests(1)
            async let stopped: Void = running.gateway.stop(within: .seconds(30))
            #expect(await idle.takeAll() == "")
            running.service.completePending(.success(.output(Payload("7"))))
            let answer = try await busy.takeResponse()
            #expect(answer.body == #"{"output":7}"# && answer.headers["connection"] == "close")
            await stopped
        }
    }
}
#endif
