import ApusGateway
import TestSupport
import Testing

@Suite("Hosts, request targets and content encodings", .timeLimit(.minutes(2)))
struct RequestTargetTests {
    private func status(
        _ running: RunningGateway, _ target: String, host: String, _ headers: String = ""
    ) async throws -> Int {
        let http = try await running.connect()
        try await http.send("GET \(target) HTTP/1.1\r\nhost: \(host)\r\n\(headers)\r\n")
        return try await http.takeResponse().status
    }

    @Test("A node without tokens rejects names that anyone could register")
    func aNodeWithoutTokensRejectsNamesThatAnyoneCouldRegister() async throws {
        var configuration = GatewayConfiguration()
        for name in ["https://Apus.Example:8443/", "*.nodes.example"] {
            configuration.access.hosts.allow(name)
        }
        _ = configuration.origins.allow("https://shop.example")
        let allowed = [
            "127.0.0.1:1", "[::1]:1", "localhost", "node1:7420", "apus.default.svc.cluster.local",
            "apus.example.",
            "a.nodes.example:1", "shop.example",
        ]
        let foreign = [
            "evil.example:1", "127.0.0.1.evil.example", "localhost.example", "evilnodes.example",
            "evil.example.",
        ]
        let upgrade =
            "connection: upgrade\r\nupgrade: websocket\r\nsec-websocket-version: 13\r\n"
            + "sec-websocket-key: AAAAAAAAAAAAAAAAAAAAAA==\r\n"
        try await RunningGateway.with(configuration) { (running) async throws in
            for host in allowed {
                #expect(try await status(running, "/status", host: host) == 200, "\(host)")
            }
            for host in foreign {
                for path in ["/status", "/audit", "/"] {
                    #expect(try await status(running, path, host: host) == 403, "\(host)")
                }
                #expect(try await status(running, "/connect", host: host, upgrade) == 403)
                #expect(try await status(running, "/healthz", host: host) == 200)
            }
        }
    }

    @Test("A node with tokens accepts any name")
    func aNodeWithTokensAcceptsAnyName() async throws {
        try await AccessMatrixTests.withGateway { (running, _) async throws in
            let token = "authorization: Bearer \(AccessMatrixTests.operatorToken)\r\n"
            #expect(try await status(running, "/status", host: "any.example", token) == 200)
        }
    }

    @Test("An absolute target replaces the host header")
    func anAbsoluteTargetReplacesTheHostHeader() async throws {
        try await RunningGateway.with { (running) async throws in
            #expect(
                try await status(running, "HTTP://localhost:1/audit?limit=1", host: "evil.example") == 200)
            #expect(try await status(running, "http://localhost", host: "localhost") == 200)
            #expect(try await status(running, "http://evil.example/status", host: "localhost") == 403)
        }
    }

    @Test("A compressed body is rejected with its cause")
    func aCompressedBodyIsRejectedWithItsCause() async throws {
        try await RunningGateway.with { (running) async throws in
            let http = try await running.connect()
            let path = "/actors/counter/a/actions/increment"
            let answer = try await http.request("POST", path, "1", headers: ["Content-Encoding: GZIP"])
            #expect(answer.status == 415 && answer.headers["accept-encoding"] == "identity")
            #expect(
                try await http.request("POST", path, "1", headers: ["Content-Encoding: identity"]).status
                    == 200)
        }
    }
}
