import ApusNode
import Foundation
import NIOCore
import NIOHTTP1
import NIOPosix
import TestSupport
import Testing

@testable import ApusHTTP

/// Echoes each request's body.
private final class Echo: ChannelInboundHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundOut = HTTPServerResponsePart
    private var body = ByteBuffer()

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch unwrapInboundIn(data) {
        case .head: body.clear()
        case .body(var part): body.writeBuffer(&part)
        case .end:
            var head = HTTPResponseHead(version: .http1_1, status: .ok)
            head.headers.add(name: "Content-Length", value: "\(body.readableBytes)")
            context.write(wrapOutboundOut(.head(head)), promise: nil)
            context.write(wrapOutboundOut(.body(.byteBuffer(body))), promise: nil)
            context.writeAndFlush(wrapOutboundOut(.end(nil)), promise: nil)
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }
}

@Suite("HTTPS calls", .timeLimit(.minutes(1)))
struct TLSTests {
    @Test("Calls reuse connections to a trusted server and reject an untrusted one")
    func onlyTrustedServersAreCalled() async throws {
        let identity = try TestCertificate()
        defer { identity.deleteFiles() }
        let certificate = try ServerCertificate(chain: identity.file, key: identity.keyFile)
        let server = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    let pipeline = channel.pipeline.syncOperations
                    try certificate.secure(channel, within: .seconds(60))
                    try pipeline.configureHTTPServerPipeline()
                    try pipeline.addHandler(Echo())
                }
            }
            .bind(host: "127.0.0.1", port: 0).get()
        let port = try #require(server.localAddress?.port)
        let url = "https://127.0.0.1:\(port)/"
        let servers = HTTPTransport(environment: ["SSL_CERT_FILE": identity.file])
        for size in [0, 1, 16_384, 3_000_001] {
            let body = (0..<size).map { UInt8(truncatingIfNeeded: $0 &* 31) }
            let answer = try await servers.perform(HTTPCall("POST", url, body: body))
            #expect(answer.status == 200 && answer.body == body, "\(size) bytes")
        }
        func failure(_ servers: HTTPTransport, _ url: String) async throws -> String {
            let error = await #expect(throws: HTTPCallError.self) {
                _ = try await servers.perform(HTTPCall("POST", url))
            }
            guard case .unreachable(let reason)? = error else { return "\(String(describing: error))" }
            return reason
        }
        let untrusting = HTTPTransport(environment: [:])
        #expect(try await failure(untrusting, url).contains("certificate failed verification"))
        let other = "https://localhost:\(port)/"
        #expect(try await failure(servers, other).contains("certificate failed verification"))
        let missing = HTTPTransport(environment: ["SSL_CERT_FILE": "/nowhere.pem"])
        #expect(try await failure(missing, url).contains("certificate authority"))
        try await server.close()
    }

    @Test("A call to a plain-text server fails, and a call can be cancelled during its handshake")
    func plainTextServerFailsCall() async throws {
        let server = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.configureHTTPServerPipeline()
                }
            }
            .bind(host: "127.0.0.1", port: 0).get()
        let port = try #require(server.localAddress?.port)
        await #expect(throws: HTTPCallError.self) { try await HTTP.get("https://127.0.0.1:\(port)/") }
        try await server.close()
        // Accepts connections but never responds.
        let mute = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .bind(host: "127.0.0.1", port: 0).get()
        let call = Task { [port = mute.localAddress?.port ?? 0] in
            try await HTTP.get("https://127.0.0.1:\(port)/", timeout: nil)
        }
        try await Task.sleep(for: .milliseconds(20))
        call.cancel()
        await #expect(throws: CancellationError.self) { try await call.value }
        try await mute.close()
    }
}
