import Apus
import ApusStubServer
import Foundation
import Synchronization
import TestSupport
import Testing

@testable import ApusHTTP

/// Runs a test against a server, and returns the requests that the server received.
@discardableResult
func withServer(
    _ handler: @escaping StubHTTPServer.Handler, _ body: (StubHTTPServer) async throws -> Void
) async throws -> [StubRequest] {
    let seen = Mutex<[StubRequest]>([])
    let server = try await StubHTTPServer { request, response in
        seen.withLock { $0.append(request) }
        try await handler(request, response)
    }
    try await body(server)
    await server.stop()
    return seen.withLock { $0 }
}

@Suite("HTTP transport", .timeLimit(.minutes(2)))
struct TransportTests {
    /// Responds to `/STATUS?URL` with a redirect of that status to the URL, and to any other path with 200.
    private let redirectHandler: StubHTTPServer.Handler = { request, response in
        let parts = request.target.dropFirst().split(separator: "?", maxSplits: 1)
        guard parts.count == 2, let status = Int(parts[0]) else { return try await response.send() }
        try await response.send(status, headers: ["Location": String(parts[1])], body: Array("moved".utf8))
    }

    @Test("A redirect never turns a POST into a GET unless it is a 303")
    func only303ChangesPostToGet() async throws {
        let seen = try await withServer(redirectHandler) { server in
            _ = try await HTTP.get(server.url + "/302?/a")
            try await HTTP.post(server.url + "/307?b", json: 1)
            try await HTTP.post(server.url + "/303?/c", json: 2)
            await #expect(throws: HTTPStatusError.self) {
                try await HTTP.post(server.url + "/301?/d", json: 3)
            }
            let unfollowed = try await HTTP.send(HTTPCall("GET", server.url + "/302?/e"))
            #expect(unfollowed.header("location") == "/e")
        }
        let arrived = seen.filter { $0.target.count == 2 }.map {
            "\($0.method) \($0.target) \($0.body.count)"
        }
        #expect(arrived == ["GET /a 0", "POST /b 1", "GET /c 0"])
    }

    @Test("Credentials follow a redirect only to the same server, and a cycle fails")
    func credentialsStayOnSameServer() async throws {
        let headers = ["X-API-Key": "secret", "Accept": "text/plain"]
        let elsewhere = try await withServer(redirectHandler) { other in
            let here = try await withServer(redirectHandler) { server in
                _ = try await HTTP.get(server.url + "/302?/308?\(other.url)/end", headers: headers)
            }
            #expect(here.map { $0.headers["x-api-key"] } == ["secret", "secret"])
        }
        #expect(elsewhere.map { [$0.headers["x-api-key"], $0.headers["accept"]] } == [[nil, "text/plain"]])
        let cycle = try await withServer {
            try await $1.send(302, headers: ["Location": "/"])
        } _: { server in
            await #expect(throws: Unretryable.self) { try await HTTP.get(server.url) }
        }
        #expect(cycle.count == 11)
    }

    @Test("An error does not contain the password of a URL")
    func errorOmitsPassword() async throws {
        let url = "http://api:secret@127.0.0.1:1/charges"
        let invalid = await #expect(throws: Unretryable.self) { try await HTTP.get(url) }
        #expect(invalid?.description.contains("http://***@127.0.0.1:1/charges") == true)
        let unencodable = #expect(throws: Unretryable.self) { try HTTPCall("POST", url, json: Double.nan) }
        #expect(unencodable?.description.contains("secret") == false)
    }

    @Test("A compressed response is decompressed, and the size limit applies to the result")
    func limitAppliesAfterDecompression() async throws {
        // The letter "a" repeated 1,000 times, compressed with gzip.
        let gzip = Array(try #require(Data(base64Encoded: "H4sIAAAAAAACA0tMHAWjYBQMdwAAA9o4mugDAAA=")))
        try await withServer {
            try await $1.send(headers: ["Content-Encoding": "gzip"], body: gzip)
        } _: { server in
            let text = try await HTTP.get(server.url).text
            #expect(text == String(repeating: "a", count: 1_000))
            var call = HTTPCall("GET", server.url)
            call.answerBytesMax = 999
            await #expect(throws: Unretryable.self) { try await HTTP.send(call) }
        }
    }

    /// The bodies were compressed with Python's zlib module.
    @Test(
        "Every valid compressed body is delivered, and a damaged one is not retried",
        arguments: [
            (204, "gzip", "", ""), (200, "gzip", "", ""), (206, "gzip", "YWI=", "ab"),
            (503, "gzip", "YWI=", ""),
            (200, "X-Gzip", "H4sIAAAAAAACA0sEAEO+t+gBAAAAH4sIAAAAAAACA0sCAPnvvnEBAAAAAAAA", "ab"),
            (200, "deflate", "eJxLTAIAASYAxA==", "ab"), (200, "deflate", "S0wCAA==", "ab"),
            (200, "gzip", "YWI=", nil), (200, "gzip", "H4sIAAAAAAACA0tMAgBtSIOeAg==", nil),
        ] as [(Int, String, String, String?)])
    func validCompressedBodiesAreDelivered(
        status: Int, coding: String, base64: String, expected: String?
    ) async throws {
        let body = Array(try #require(Data(base64Encoded: base64)))
        try await withServer {
            try await $1.send(status, headers: ["Content-Encoding": coding], body: body)
        } _: { server in
            do {
                let answer = try await HTTP.send(HTTPCall("POST", server.url))
                #expect(answer.text == expected)
            } catch { #expect(error is Unretryable && expected == nil) }
        }
        guard status == 200, let expected, ["gzip", "x-gzip", "deflate"].contains(coding.lowercased()) else {
            return
        }
        let decoder = try #require(ContentDecoder(coding: coding.lowercased()))
        var output: [UInt8] = []
        for byte in body {
            decoder.append([byte])
            while let piece = try decoder.next() { output += piece }
        }
        #expect(output == Array(expected.utf8) && decoder.isComplete)
    }

    @Test(
        "Only an idempotent method is resent when a reused connection ends", arguments: [false, true],
        ["POST", "PATCH", "LOCK"])
    func resendsOnlyIdempotentMethods(isReset: Bool, method: String) async throws {
        let used = Mutex<Set<Int>>([])
        let seen = try await withServer { request, response in
            let isFirst = used.withLock { $0.insert(request.connection).inserted }
            if isFirst { try await response.send() } else { try await response.disconnect(reset: isReset) }
        } _: { server in
            let transport = HTTPTransport(environment: [:])
            _ = try await transport.perform(HTTPCall("GET", server.url + "/first"))
            _ = try await transport.perform(HTTPCall("PUT", server.url + "/put"))
            await #expect(throws: HTTPCallError.brokenOff("closed by the peer")) {
                try await transport.perform(
                    HTTPCall(method, server.url + "/keyed", headers: ["Idempotency-Key": "k"]))
            }
        }
        #expect(seen.map(\.target) == ["/first", "/put", "/put", "/keyed"])
    }

    @Test("An unreachable redirect target does not make a sent call unreachable", arguments: [303, 307])
    func redirectIsNeverUnreachable(status: Int) async throws {
        var closed: String = ""
        _ = try await withServer {
            try await $1.send()
        } _: {
            closed = $0.url
        }
        _ = try await withServer { [closed] in
            try await $1.send(status, headers: ["Location": closed + "/receipt"])
        } _: { server in
            let error = await #expect(throws: HTTPCallError.self) { try await HTTP.post(server.url + "/pay") }
            #expect(error?.description.contains("a request was sent") == true)
            #expect(error?.leavesOutcomeUnknown == true)
        }
    }

    @Test("Characters that a URL cannot contain are escaped, and existing escapes are kept")
    func escapesInvalidURLCharacters() async throws {
        let seen = try await withServer {
            try await $1.send()
        } _: { server in
            _ = try await HTTP.get(server.url + #"/auth0|1/a%2Fb/?q={"a":[1]}&rate=5%&x=%41"#)
            _ = try await HTTP.get(server.url + "?q=1")
        }
        #expect(seen.map(\.target) == ["/auth0%7C1/a%2Fb/?q=%7B%22a%22:%5B1%5D%7D&rate=5%25&x=%41", "/?q=1"])
    }

    @Test("Requests to a slow server run concurrently beyond the initial limit")
    func limitGrowsForSlowServer() async throws {
        let count = Admission.initialLimit + 40
        let (arrivals, arrived) = AsyncStream.makeStream(of: StubResponse.self)
        try await withServer {
            arrived.yield($1)
        } _: { server in
            try await withThrowingTaskGroup(of: Int.self) { [url = server.url] group in
                for _ in 0..<count { group.addTask { try await HTTP.get(url).status } }
                // No response is sent until every request has arrived.
                let responses = await arrivals.prefix(count).reduce(into: []) { $0.append($1) }
                for response in responses { try await response.send() }
                let succeeded = try await group.reduce(0) { $0 + ($1 == 200 ? 1 : 0) }
                #expect(succeeded == count)
            }
        }
    }

    @Test("A request goes through the proxy that the environment names")
    func usesProxyFromEnvironment() async throws {
        let seen = try await withServer {
            try await $1.send(407)
        } _: { proxy in
            let transport = HTTPTransport(environment: [
                "https_proxy": "http://me:p%40ss@127.0.0.1:\(proxy.port)"
            ])
            await #expect(throws: HTTPCallError.unreachable("proxy authentication required")) {
                try await transport.perform(HTTPCall("GET", "https://service.invalid/"))
            }
        }
        #expect(seen.first.map { [$0.method, $0.target] } == ["CONNECT", "service.invalid:443"])
        #expect(seen.first?.headers["proxy-authorization"] == "Basic bWU6cEBzcw==")
    }

    @Test("NO_PROXY and loopback addresses bypass the proxy")
    func exemptHostsBypassProxy() throws {
        let settings = ConnectionSettings(environment: [
            "HTTP_PROXY": "proxy:3128", "NO_PROXY": " .Corp.test, exact.test:81,10.0.0.0/8",
        ])
        func isProxied(_ url: String) throws -> Bool {
            try settings.proxy(for: ServiceAddress(url).server) != nil
        }
        for host in ["a.corp.test", "corp.test", "exact.test:81", "10.9.8.7", "localhost", "[::1]:80"] {
            #expect(try !isProxied("http://\(host)"), "\(host)")
        }
        for host in ["notcorp.test", "exact.test", "11.0.0.1", "127.0.0.1.test"] {
            #expect(try isProxied("http://\(host)"), "\(host)")
        }
        #expect(try !isProxied("https://other.test"))
        let invalid = ConnectionSettings(environment: ["all_proxy": "ftp://me:secret@proxy"])
        let error = #expect(throws: Unretryable.self) {
            try invalid.proxy(for: ServiceAddress("https://other.test").server)
        }
        #expect(error?.description.contains("secret") == false)
    }
}
