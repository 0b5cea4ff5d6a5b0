import NIOCore
import NIOPosix
import Synchronization

/// A loopback TCP proxy that can drop a node's replies and close all connections. To let tests corrupt a
/// message, it replaces the JSON string `"spoilt"` with `NaN` in both directions.
package final class CuttingProxy: Sendable {
    private struct State {
        var channels: [any Channel] = []
        /// Incremented by `closeConnections`. Each connection records the value when it opens, so that
        /// `dropReplies` does not affect later reconnections.
        var generation = 0
        var mutedGeneration = -1
    }

    private let state = Mutex(State())
    private let server = Mutex<(any Channel)?>(nil)

    package var port: Int { server.withLock { $0?.localAddress?.port ?? 0 } }

    /// Starts a proxy. `bytesPerSecond` limits each direction of each connection.
    package static func start(to port: Int, bytesPerSecond: Int? = nil) async throws -> CuttingProxy {
        let proxy = CuttingProxy()
        let channel = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .childChannelOption(.autoRead, value: false)
            .childChannelInitializer { client in
                let generation = proxy.state.withLock { state in
                    state.channels.append(client)
                    return state.generation
                }
                return ClientBootstrap(group: client.eventLoop)
                    .channelInitializer { upstream in
                        upstream.eventLoop.makeCompletedFuture {
                            try upstream.pipeline.syncOperations.addHandler(
                                Pipe(to: client, bytesPerSecond: bytesPerSecond) {
                                    proxy.dropsReplies(generation)
                                })
                        }
                    }
                    .connect(host: "127.0.0.1", port: port)
                    .flatMapThrowing { upstream in
                        try client.pipeline.syncOperations.addHandler(
                            Pipe(to: upstream, bytesPerSecond: bytesPerSecond) { false })
                    }
                    .flatMap { client.setOption(.autoRead, value: true) }
            }
            .bind(host: "127.0.0.1", port: 0).get()
        proxy.server.withLock { $0 = channel }
        return proxy
    }

    private func dropsReplies(_ generation: Int) -> Bool {
        state.withLock { $0.mutedGeneration >= generation }
    }

    /// Drops all replies until the next `closeConnections`.
    package func dropReplies() { state.withLock { $0.mutedGeneration = $0.generation } }

    /// Drops the replies of the open connections without closing them. New connections work normally.
    package func silenceConnections() {
        state.withLock { state in
            state.mutedGeneration = state.generation
            state.generation += 1
        }
    }

    /// Closes all connections. New connections work normally.
    package func closeConnections() {
        let channels = state.withLock { state in
            defer { state.channels = [] }
            state.generation += 1
            return state.channels
        }
        for channel in channels { channel.close(promise: nil) }
    }

    package func stop() async throws {
        closeConnections()
        try await server.withLock { $0 }?.close()
    }

    private final class Pipe: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer
        private let peer: any Channel
        private let dropsData: @Sendable () -> Bool
        private let bytesPerSecond: Int?
        /// The time at which the last delayed packet is forwarded.
        private var busyUntil: NIODeadline = .distantPast

        init(to other: any Channel, bytesPerSecond: Int?, swallows: @escaping @Sendable () -> Bool) {
            self.bytesPerSecond = bytesPerSecond
            self.peer = other
            self.dropsData = swallows
        }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            guard !dropsData() else { return }
            var bytes = unwrapInboundIn(data)
            let (good, bad) = (Array(#""spoilt""#.utf8), Array("NaN     ".utf8))
            for start in bytes.readerIndex..<max(bytes.readerIndex, bytes.writerIndex - good.count)
            where bytes.getBytes(at: start, length: good.count) == good { bytes.setBytes(bad, at: start) }
            guard let bytesPerSecond else {
                peer.writeAndFlush(bytes, promise: nil)
                return
            }
            while bytes.readableBytes > 0,
                let packet = bytes.readSlice(length: min(1_400, bytes.readableBytes))
            {
                let micros = Int64(packet.readableBytes * 1_000_000 / bytesPerSecond)
                busyUntil = max(busyUntil, .now()) + .microseconds(micros)
                context.eventLoop.scheduleTask(deadline: busyUntil) { [peer] in
                    peer.writeAndFlush(packet, promise: nil)
                }
            }
        }
        func channelInactive(context: ChannelHandlerContext) { peer.close(promise: nil) }
        func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }
    }
}
