import ApusHTTP
import NIOCore
import NIOHTTP1
import NIOPosix
import Testing

/// Responds with 401 as soon as a request's head arrives.
private final class EarlyRejection: ChannelInboundHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundOut = HTTPServerResponsePart

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard case .head = unwrapInboundIn(data) else { return }
        let head = HTTPResponseHead(version: .http1_1, status: .unauthorized)
        context.write(wrapOutboundOut(.head(head)), promise: nil)
        context.write(wrapOutboundOut(.body(.byteBuffer(ByteBuffer(string: "no")))), promise: nil)
        context.writeAndFlush(wrapOutboundOut(.end(nil)), promise: nil)
    }
}

@Suite("Early responses", .timeLimit(.minutes(1)))
struct EarlyResponseTests {
    @Test("A rejection that arrives before the body is sent keeps its status")
    func earlyRejectionKeepsStatus() async throws {
        let server = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.configureHTTPServerPipeline()
                    try channel.pipeline.syncOperations.addHandler(EarlyRejection())
                }
            }
            .bind(host: "127.0.0.1", port: 0).get()
        let url = "http://127.0.0.1:\(try #require(server.localAddress?.port))"
        for size in Array(repeating: 10, count: 100) + [16 << 20, 10] {
            let answer = try await HTTP.send(HTTPCall("POST", url, body: [UInt8](repeating: 0, count: size)))
            #expect(answer.status == 401 && answer.text == "no", "\(size) bytes")
        }
        try await server.close()
    }
}
