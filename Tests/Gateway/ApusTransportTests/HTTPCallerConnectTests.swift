import ApusTransport
import NIOCore
import NIOHTTP1
import NIOPosix
import TestTiers
import Testing

// Only Linux leaves a connection in the connecting state while the accept queue is full.
#if os(Linux)
@Suite("Requests to a node that accepts connections late", .timeLimit(.minutes(3)))
struct HTTPCallerConnectTests {
    private final class Responder: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            context.writeAndFlush(NIOAny(ByteBuffer(string: "HTTP/1.1 204 No Content\r\n\r\n")), promise: nil)
        }
    }

    /// Runs `body` with a listener whose accept queue is full until its `autoRead` option is set.
    private func withFullListener(_ body: (any Channel, HTTPCaller) async throws -> Void) async throws {
        let group = MultiThreadedEventLoopGroup.singleton
        let listener = try await ServerBootstrap(group: group)
            .serverChannelOption(.backlog, value: 0)
            .serverChannelOption(.autoRead, value: false)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(Responder())
                }
            }
            .bind(host: "127.0.0.1", port: 0).get()
        defer { listener.close(promise: nil) }
        let port = try #require(listener.localAddress?.port)
        let queued = try await ClientBootstrap(group: group).connect(host: "127.0.0.1", port: port).get()
        defer { queued.close(promise: nil) }
        try await body(listener, HTTPCaller(host: "127.0.0.1", port: port))
    }

    #if SYSTEM_TIER
    @Test("Connecting may take the whole timeout of the request", .systemTier)
    func connectingMayTakeTheWholeTimeout() async throws {
        try await withFullListener { listener, caller in
            async let reply = caller.send(.GET, "/", timeout: .seconds(120))
            try await Task.sleep(for: .seconds(5.5))
            try await listener.setOption(.autoRead, value: true).get()
            let status = try await reply.status
            #expect(status == 204)
        }
    }
    #endif

    @Test("A request that times out while connecting is reported as not sent")
    func timeoutWhileConnectingIsNotSent() async throws {
        try await withFullListener { _, caller in
            await #expect(throws: HTTPFailure.unreachable("connection timed out")) {
                try await caller.send(.POST, "/", timeout: .milliseconds(200))
            }
        }
    }
}
#endif
