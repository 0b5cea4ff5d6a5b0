import ApusStubServer
import ApusTransport
import NIOCore
import NIOHTTP1
import NIOPosix
import TestSupport
import Testing

@Suite("Requests of the tools", .timeLimit(.minutes(2)))
struct HTTPCallerTests {
    private func caller(_ port: Int, token: String? = nil) -> HTTPCaller {
        HTTPCaller(host: "127.0.0.1", port: port, token: token, bodyBytesMax: 4)
    }

    @Test("Paths are escaped and invalid headers are never sent")
    func pathsAreEscapedAndInvalidHeadersAreNeverSent() async throws {
        let handler: StubHTTPServer.Handler = { try await $1.send() }
        let seen = try await withServer(handler) { server in
            _ = try await caller(server.port, token: "t").send(.PUT, "/a b?c=é")
            _ = try await caller(server.port).send(.GET, "/a%2Fb/../c", headers: [("Authorization", "own")])
            await #expect(throws: HTTPFailure.unreachable("invalid header field values")) {
                try await caller(server.port, token: "two\nlines").send(.GET, "/")
            }
        }
        #expect(seen.map(\.target) == ["/a%20b?c=%C3%A9", "/a%2Fb/../c"])
        #expect(seen.map { $0.headers["authorization"] } == ["Bearer t", "own"])
        #expect(seen.map { $0.headers["content-length"] } == ["0", nil])
    }

    @Test("Only a request that asks for it reuses a connection, and never one that has failed")
    func connectionsAreReusedOnRequest() async throws {
        let handler: StubHTTPServer.Handler = { request, response in
            if request.target == "/cut" { try await response.disconnect() } else { try await response.send() }
        }
        let seen = try await withServer(handler) { server in
            let caller = caller(server.port)
            _ = try await caller.send(.GET, "/", reusesConnection: true)
            _ = try await caller.send(.GET, "/")
            await #expect(throws: HTTPFailure.closedByPeer) {
                try await caller.send(.GET, "/cut", reusesConnection: true)
            }
            _ = try await caller.send(.GET, "/", reusesConnection: true)
        }
        #expect(seen.map(\.connection) == [1, 2, 1, 3])
    }

    @Test("Incomplete and oversized responses are classified")
    func incompleteAndOversizedResponsesAreClassified() async throws {
        let handler: StubHTTPServer.Handler = { request, response in
            try await response.start()
            try await response.write([1, 2, 3, 4])
            switch request.target {
            case "/cut": try await response.disconnect()
            case "/stall": try await response.stall()
            case "/large": try await response.write([5])
            default: try await response.end()
            }
        }
        try await withServer(handler) { server in
            let caller = caller(server.port)
            let reply = try await caller.send(.GET, "/")
            #expect(reply.body == [1, 2, 3, 4])
            await #expect(throws: HTTPFailure.closedByPeer) { try await caller.send(.GET, "/cut") }
            await #expect(throws: HTTPFailure.brokenOff("the response is too large")) {
                try await caller.send(.GET, "/large")
            }
            await #expect(throws: HTTPFailure.timedOut) {
                try await caller.send(.GET, "/stall", timeout: .milliseconds(100))
            }
        }
    }

    @Test("A response during the upload ends the request")
    func aResponseDuringTheUploadEndsTheRequest() async throws {
        let server = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    let pipeline = channel.pipeline.syncOperations
                    try pipeline.configureHTTPServerPipeline()
                    try pipeline.addHandler(NIOHTTPServerRequestAggregator(maxContentLength: 1))
                }
            }
            .bind(host: "127.0.0.1", port: 0).get()
        defer { server.close(promise: nil) }
        let port = try #require(server.localAddress?.port)
        let reply = try await caller(port).send(.POST, "/", body: [UInt8](repeating: 0, count: 16 << 20))
        #expect(reply.status == 413)
    }
}
