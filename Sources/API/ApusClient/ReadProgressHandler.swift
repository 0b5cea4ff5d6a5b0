import NIOCore

/// Reports the progress of a download to both ends of a WebSocket. It is the pipeline's first handler, so it
/// also sees incomplete frames and TLS records.
final class ReadProgressHandler: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    /// A node's ping waits behind its other output, so the client sends unsolicited pongs at this interval.
    private static let bytesBetweenPongs: Int = 64 << 10

    private let owner: any SocketOwner
    private var bytesSincePong: Int = 0

    init(owner: any SocketOwner) { self.owner = owner }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        owner.socketProgressed()
        bytesSincePong += unwrapInboundIn(data).readableBytes
        if bytesSincePong >= Self.bytesBetweenPongs {
            bytesSincePong = 0
            var pong = ByteBuffer()
            MaskedFrames.append(opcode: 10, [], mask: .random(in: .min ... .max), to: &pong)
            context.channel.writeAndFlush(pong, promise: nil)
        }
        context.fireChannelRead(data)
    }
}
