import ApusBase
import ApusGateway
import ApusProtocol
import TestSupport
import Testing

@Suite("Browsers and proxies") struct BrowserTests {
    private static func configuration(_ origins: String...) -> GatewayConfiguration {
        var configuration = GatewayConfiguration()
        for origin in origins {
            let isTaken = configuration.origins.allow(origin)
            #expect(isTaken)
        }
        return configuration
    }

    @Test("Common spellings of origins are accepted, and invalid origins are rejected")
    func originsAreValidated() {
        var origins = BrowserOrigins()
        for text in [
            "https://shop.example", "HTTPS://Shop.Example/", "http://localhost:3000", "*", "null",
            "capacitor://localhost", "http://[::1]:3000",
        ] {
            let isTaken = origins.allow(text)
            #expect(isTaken, "\(text)")
        }
        for text in [
            "", "shop.example", "https://", "https://shop.example/path", "https://a b", "https://u@a", "**",
        ] {
            let isTaken = origins.allow(text)
            #expect(!isTaken, "\(text)")
        }
    }

    @Test("Requests from other origins are rejected, and requests without an origin are served")
    func otherOriginsAreRejected() async throws {
        try await RunningGateway.with { running in
            let http = try await running.connect()
            let path = "/actors/counter/a/actions/increment"
            for origin in ["https://foreign.example", "null", "http://test", "http://127.0.0.1:1"] {
                let refused = try await http.request("POST", path, "1", headers: ["Origin: \(origin)"])
                #expect(refused.status == 403 && refused.body.contains("foreign_origin"), "\(origin)")
                #expect(refused.headers["access-control-allow-origin"] == nil)
                let asked = try await http.request(
                    "OPTIONS", path, headers: ["Origin: \(origin)", "Access-Control-Request-Method: POST"])
                #expect(asked.status == 403)
            }
            #expect(running.service.requests.isEmpty)
            #expect(try await http.request("POST", path, "1").status == 200)
            let handshake = RawWebSocket.upgradeRequest.replacing(
                "\r\n\r\n", with: "\r\norigin: https://foreign.example\r\n\r\n")
            try await http.send(handshake)
            #expect(try await http.takeResponse().status == 403)
        }
    }

    @Test("An allowed origin passes the preflight and receives CORS headers")
    func allowedOriginGetsCORSHeaders() async throws {
        try await RunningGateway.with(Self.configuration("https://Shop.example:443/")) { running in
            let http = try await running.connect()
            let path = "/actors/counter/a/actions/increment"
            let origin = "Origin: https://shop.example"
            let asked = try await http.request(
                "OPTIONS", path,
                headers: [
                    origin, "Access-Control-Request-Method: POST",
                    "Access-Control-Request-Headers: content-type,idempotency-key",
                ])
            #expect(asked.status == 204 && asked.body.isEmpty)
            #expect(asked.headers["access-control-allow-methods"]?.contains("POST") ?? false)
            #expect(asked.headers["access-control-allow-headers"]?.contains("Idempotency-Key") ?? false)
            for (method, path, status) in [("POST", path, 200), ("GET", "/actors/nothing/a", 404)] {
                let answer = try await http.request(method, path, "1", headers: [origin])
                #expect(answer.status == status)
                #expect(answer.headers["access-control-allow-origin"] == "https://shop.example")
                #expect(answer.headers["vary"] == "Origin")
            }
            try await http.send(
                RawWebSocket.upgradeRequest.replacing("\r\n\r\n", with: "\r\n\(origin)\r\n\r\n"))
            #expect(try await http.takeResponse().status == 101)
        }
    }

    @Test("Same-origin requests are allowed for IP addresses and localhost, but not for domains")
    func sameOriginNeedsIPOrLocalhost() async throws {
        try await RunningGateway.with { running in
            let http = try await running.connect()
            for (host, status) in [
                ("127.0.0.1:7420", 200), ("localhost:7420", 200), ("[::1]:7420", 200), ("evil.example", 403),
                ("7.evil.example", 403),
            ] {
                try await http.send(
                    "GET /healthz HTTP/1.1\r\nhost: \(host)\r\norigin: http://\(host)\r\n\r\n")
                #expect(try await http.takeResponse().status == status, "\(host)")
            }
        }
    }

    @Test("An HTTP/2 upgrade request is served with HTTP/1.1, and the connection stays usable")
    func http2UpgradeIsIgnored() async throws {
        try await RunningGateway.with { running in
            let http = try await running.connect()
            let path = "/actors/counter/a/actions/increment"
            let upgrade = ["Connection: Upgrade, HTTP2-Settings", "Upgrade: h2c", "HTTP2-Settings: AAMAAABk"]
            for _ in 0..<3 {
                #expect(try await http.request("POST", path, "1", headers: upgrade).status == 200)
                #expect(try await http.request("GET", "/healthz").status == 200)
            }
            // Pipeline the next requests before the first response.
            let head = "GET /healthz HTTP/1.1\r\nhost: t\r\n"
            let asks = head + upgrade.joined(separator: "\r\n") + "\r\n\r\n"
            try await http.send(asks + asks + head + "\r\n")
            for _ in 0..<3 { #expect(try await http.takeResponse().status == 200) }
        }
    }

    @Test(
        "Responding to an upgrade request before it ends does not break the server")
    func earlyUpgradeResponseIsSafe() async throws {
        try await RunningGateway.with { running in
            let upgrade = "host: t\r\nconnection: upgrade\r\nupgrade: h2c\r\n"
            for (head, status) in [
                ("GET /nothing HTTP/1.1\r\n\(upgrade)expect: 100-continue\r\n\r\n", 404),
                (
                    "POST /actors/counter/a/queues/q HTTP/1.1\r\n\(upgrade)content-length: 99999999\r\n\r\n{",
                    413
                ),
                (
                    "GET /connect HTTP/1.1\r\nhost: t\r\nconnection: upgrade\r\nupgrade: websocket\r\n"
                        + "content-length: 1\r\n\r\nx", 426
                ),
            ] {
                let http = try await running.connect()
                try await http.send(head)
                #expect(try await http.takeResponse().status == status)
            }
            // Unusual headers: an empty Upgrade value, and a token with a trailing tab.
            for odd in ["upgrade:\r\nconnection: upgrade", "upgrade: h2c\r\nconnection: upgrade\t"] {
                let http = try await running.connect()
                let ask = "GET /healthz HTTP/1.1\r\nhost: t\r\n\(odd)\r\n\r\n"
                try await http.send(ask + ask + ask)
                #expect(try await http.takeResponse().status == 200)
            }
            let http = try await running.connect()
            #expect(try await http.request("GET", "/healthz").status == 200)
        }
    }

    @Test("A reused connection can upgrade to WebSocket and pipeline its first frame")
    func reusedConnectionCanUpgrade() async throws {
        try await RunningGateway.with { running in
            let http = try await running.connect()
            for _ in 0..<2 { #expect(try await http.request("GET", "/healthz").status == 200) }
            // A rejected upgrade leaves the connection usable.
            let wrong = RawWebSocket.upgradeRequest.replacing("apus.v1.json", with: "other")
            try await http.send(wrong)
            #expect(try await http.takeResponse().status == 426)
            var hello: [UInt8] = []
            ClientFrame.hello(version: 1, session: .init(high: 1, low: 2)).encode(into: &hello)
            try await http.send(Array(RawWebSocket.upgradeRequest.utf8) + RawWebSocket.frame(hello))
            #expect(try await http.takeResponse().status == 101)
            #expect(try await http.take(1) == [0x81])
        }
    }
}
